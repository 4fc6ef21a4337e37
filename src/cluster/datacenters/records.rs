//! The records of links. Only servers reach them, and a cluster that never links has none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::model::{DATACENTERS_PREFIX, Index, KvEntry};
use client::{Record, Secret, Stored};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::announcement::Directory;
use crate::sites::Topology;
use crate::wire::LinkKey;

/// The names of the kinds of records, after [`DATACENTERS_PREFIX`].
pub(crate) const KEY: &str = "key";
pub(crate) const LINKS: &str = "link/";
pub(crate) const UNLINKED: &str = "unlinked/";
pub(crate) const INVITATIONS: &str = "invitation/";

/// The format of a record. A release raises the number if earlier ones must not act on its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Format;

impl Format {
    const NUMBER: u32 = 1;
}

impl Serialize for Format {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::NUMBER.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Format {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match u32::deserialize(deserializer)? {
            Self::NUMBER => Ok(Self),
            other => Err(D::Error::custom(format!("format {other}"))),
        }
    }
}

/// The key that identifies this datacenter. Unlike the cluster's id, it survives a rebuild from a full backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OwnKey {
    pub(crate) format: Format,
    pub(crate) secret: Secret,
}

/// How a link was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LinkKind {
    /// With an invitation. The two sides share nothing.
    #[default]
    Invited,
    /// With `join -wan`. Each connection proves that both sides share their gossip key or authority.
    Joined,
}

/// A link, under the name of the other datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Link {
    pub(crate) format: Format,
    pub(crate) kind: LinkKind,
    /// The public key of the other datacenter.
    pub(crate) key: String,
    /// The addresses that an operator has given. They are dialled besides those of the servers.
    pub(crate) addresses: Vec<String>,
    /// Whether this side has made the first contact. If not, the other side may be behind NAT.
    pub(crate) dials_first: bool,
    /// Whether the other side has unlinked this datacenter.
    pub(crate) is_refused: bool,
    /// What the other side has last announced.
    pub(crate) directory: Directory,
    /// The order in which the datacenters in the directories of all links have appeared, by name.
    pub(crate) ranks: BTreeMap<String, u64>,
    /// The servers after `force-leave`, by `NODE.DATACENTER`.
    pub(crate) dismissed: BTreeMap<String, Dismissal>,
}

/// The effect of `force-leave` on a failed server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Dismissal {
    /// It ends when the server starts again.
    pub(crate) generation: u64,
    pub(crate) is_pruned: bool,
}

/// A datacenter that has no rights here, under its name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Unlinked {
    pub(crate) format: Format,
    pub(crate) key: String,
    /// The invitations that existed at the time. None of them lets it return.
    pub(crate) invitations: BTreeSet<String>,
}

/// An invitation, under a random name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Invited {
    pub(crate) format: Format,
    pub(crate) secret: Secret,
    /// Seconds since 1970.
    pub(crate) expires: u64,
    /// The only name that it admits; `None` for any but that of the primary datacenter.
    pub(crate) guest: Option<String>,
    /// The name and key that have used it. They may repeat that, because the answer can get lost.
    pub(crate) used_by: Option<(String, String)>,
}

/// All records, decoded.
#[derive(Default)]
pub(crate) struct Records {
    /// The index of their last change; `None` until this server can read its store.
    pub(crate) index: Option<Index>,
    pub(crate) key: Option<LinkKey>,
    pub(crate) links: BTreeMap<String, Stored<Link>>,
    pub(crate) unlinked: BTreeMap<String, Stored<Unlinked>>,
    pub(crate) invitations: BTreeMap<String, Stored<Invited>>,
    /// Whether this version can't read one of them. Such a link carries nothing.
    pub(crate) has_newer: bool,
    pub(crate) topology: Topology,
}

impl Records {
    pub(crate) fn decode(own: &str, index: Index, entries: &[Arc<KvEntry>]) -> Self {
        let mut all = Self { index: Some(index), ..Self::default() };
        let key = all.read::<OwnKey>(entries, KEY).remove("");
        all.key = key.map(|stored| LinkKey::from_secret(&stored.value.secret));
        all.links = all.read(entries, LINKS);
        all.unlinked = all.read(entries, UNLINKED);
        all.invitations = all.read(entries, INVITATIONS);
        let links = all.links.iter().map(|(name, stored)| (name.clone(), stored.value.clone()));
        // The name counts even if the record is unreadable.
        let unlinked = of_kind(entries, UNLINKED).map(|(name, entry)| {
            (name.to_owned(), Unlinked::decode(&entry.value).unwrap_or_default())
        });
        all.topology = Topology::new(own, links.collect(), unlinked.collect());
        all
    }

    fn read<T: Record>(
        &mut self,
        entries: &[Arc<KvEntry>],
        kind: &str,
    ) -> BTreeMap<String, Stored<T>> {
        let readable = of_kind(entries, kind).filter_map(|(name, entry)| {
            let stored = Stored::decode(Arc::clone(entry)).ok();
            self.has_newer |= stored.is_none();
            Some((name.to_owned(), stored?))
        });
        readable.collect()
    }
}

fn of_kind<'a>(
    entries: &'a [Arc<KvEntry>],
    kind: &'a str,
) -> impl Iterator<Item = (&'a str, &'a Arc<KvEntry>)> {
    entries.iter().filter_map(move |entry| {
        Some((entry.key.strip_prefix(DATACENTERS_PREFIX)?.strip_prefix(kind)?, entry))
    })
}
