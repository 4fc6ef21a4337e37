//! One node. Its path and data share one allocation, so that it is small and cheap to clone.

use std::sync::Arc;

use base::model::ClusterTime;
use serde::{Deserialize, Serialize};
use zookeeper_proto::{Acl, Stat};

use crate::acl;

/// The memory that a node needs besides its path and data, in bytes.
const OVERHEAD: usize = 150;

pub(crate) const CONFIG: &str = "/zookeeper/config";
pub(crate) const QUOTAS: &str = "/zookeeper/quota";
/// The nodes of a new tree. They can't be deleted.
pub(crate) const BUILT_IN: [&str; 4] = ["/", "/zookeeper", CONFIG, QUOTAS];

/// The depth of a node and its path. In this order, siblings are adjacent and come after their parent.
pub(crate) type Key<'a> = (u16, &'a [u8]);

/// The empty path names the root too, as in ZooKeeper.
pub(crate) fn key_of(path: &str) -> Key<'_> {
    if path.is_empty() || path == "/" {
        return (0, b"/");
    }
    let depth = path.bytes().filter(|byte| *byte == b'/').count();
    (u16::try_from(depth).unwrap_or(u16::MAX), path.as_bytes())
}

pub(crate) fn parent_of(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(parent, _)| if parent.is_empty() { "/" } else { parent })
}

/// The part of a [`Stat`] that is about the node itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Versions {
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub aversion: i32,
}

/// What ends a node that is not persistent. A deadline counts only while the node has no children.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Lifetime {
    Session(i64),
    /// It has no deadline until its children have come and gone.
    Container(Option<ClusterTime>),
    Ttl {
        millis: u64,
        deadline: ClusterTime,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    content: Arc<[u8]>,
    path_bytes: u16,
    depth: u16,
    /// Null and empty data differ.
    has_data: bool,
    pub acl: Arc<[Acl]>,
    pub versions: Versions,
    pub lifetime: Option<Box<Lifetime>>,
    pub pzxid: i64,
    /// How many children were ever created. It is the number of the next sequential one.
    pub created: i32,
    pub children: i32,
}

impl Node {
    /// A persistent node without children. The path must be valid.
    pub(crate) fn new(
        path: &str,
        data: Option<&[u8]>,
        acl: Arc<[Acl]>,
        versions: Versions,
    ) -> Self {
        Self {
            content: [path.as_bytes(), data.unwrap_or_default()].concat().into(),
            path_bytes: u16::try_from(path.len()).unwrap_or(u16::MAX),
            depth: key_of(path).0,
            has_data: data.is_some(),
            acl,
            versions,
            lifetime: None,
            pzxid: versions.czxid,
            created: 0,
            children: 0,
        }
    }

    pub(crate) fn built_in(path: &str) -> Self {
        let (acl, aversion) = if path == CONFIG {
            (acl::for_anyone(Acl::READ), -1)
        } else {
            (Arc::clone(&acl::OPEN), 0)
        };
        Self::new(path, Some(&[]), acl, Versions { aversion, ..Versions::default() })
    }

    pub(crate) fn key(&self) -> Key<'_> {
        (self.depth, &self.content[..usize::from(self.path_bytes)])
    }

    pub(crate) fn path(&self) -> &str {
        str::from_utf8(self.key().1).unwrap_or_default()
    }

    pub(crate) fn data(&self) -> Option<&[u8]> {
        self.has_data.then(|| &self.content[usize::from(self.path_bytes)..])
    }

    pub(crate) fn data_length(&self) -> i32 {
        i32::try_from(self.data().map_or(0, <[u8]>::len)).unwrap_or(i32::MAX)
    }

    pub(crate) fn with_data(&self, data: Option<&[u8]>) -> Self {
        let content = [self.key().1, data.unwrap_or_default()].concat().into();
        Self { content, has_data: data.is_some(), ..self.clone() }
    }

    /// Whether the two differ at most in what their children change.
    pub(crate) fn has_same_content(&self, other: &Self) -> bool {
        self.versions == other.versions
            && self.lifetime == other.lifetime
            && self.has_data == other.has_data
            && (Arc::ptr_eq(&self.content, &other.content) || self.content == other.content)
            && (Arc::ptr_eq(&self.acl, &other.acl) || self.acl == other.acl)
    }

    pub(crate) fn owner(&self) -> Option<i64> {
        match self.lifetime.as_deref()? {
            Lifetime::Session(id) => Some(*id),
            Lifetime::Container(_) | Lifetime::Ttl { .. } => None,
        }
    }

    pub(crate) fn deadline(&self) -> Option<ClusterTime> {
        match self.lifetime.as_deref().filter(|_| self.children == 0)? {
            Lifetime::Session(_) => None,
            Lifetime::Container(deadline) => *deadline,
            Lifetime::Ttl { deadline, .. } => Some(*deadline),
        }
    }

    pub(crate) fn restart_ttl(&mut self, now: ClusterTime) {
        if let Some(Lifetime::Ttl { millis, deadline }) = self.lifetime.as_deref_mut() {
            *deadline = ClusterTime(now.0.saturating_add(*millis));
        }
    }

    /// Sets the deadline, if this is a container whose children have come and gone.
    pub(crate) fn schedule_container(&mut self, now: ClusterTime, delay_ms: u32) {
        if let Some(Lifetime::Container(deadline)) = self.lifetime.as_deref_mut()
            && self.children == 0
            && self.created != 0
        {
            *deadline = Some(ClusterTime(now.0.saturating_add(delay_ms.into())));
        }
    }

    pub(crate) fn content_bytes(&self) -> u64 {
        self.content.len() as u64
    }

    /// What the node counts for the quota of the whole tree.
    pub(crate) fn size(&self) -> u64 {
        let acl = if acl::is_open(&self.acl) { 0 } else { acl::size(&self.acl) };
        (OVERHEAD + self.content.len() + acl) as u64
    }

    pub(crate) fn stat(&self) -> Stat {
        let Versions { czxid, mzxid, ctime, mtime, version, aversion } = self.versions;
        Stat {
            czxid,
            mzxid,
            ctime,
            mtime,
            version,
            // A child that is gone was two changes, and one that exists was one.
            cversion: self.created.wrapping_mul(2).wrapping_sub(self.children),
            aversion,
            ephemeral_owner: self.owner().unwrap_or(0),
            data_length: self.data_length(),
            num_children: self.children,
            pzxid: self.pzxid,
        }
    }
}
