//! The files of a full backup that hold the keyspaces of other protocols.
//!
//! A keyspace that was never used has no file, so earlier versions can read the backups of such a cluster. A
//! file has a magic line, then the name and the value of each row, both after their length in four bytes.

use std::io::{self, Cursor, Read};

use base::model::{SpaceRefusal, SpaceRow, Unavailable};
use base::space::{Keyspaces, Machine, Replicated as _, Rows};
use bytes::{Buf as _, Bytes};
use etcd_v2::Tree;
use etcd_v3::Keyspace;

use super::archive::ArchiveError;

pub(super) const MAGIC: &[u8] = b"portolan rows 1\n";
const V3: &str = "etcd.bin";
const V2: &str = "etcd-v2.bin";
pub const ZOOKEEPER_FILE: &str = "zookeeper.bin";
pub(super) const SPACE_FILES: [&str; 3] = [V3, V2, ZOOKEEPER_FILE];

/// Maximum length of the file of a keyspace, and of an archive with such files, in bytes. It is twice the
/// largest quota that etcd recommends. Both are in memory during a restore, so only administrators get this limit.
pub const SPACE_BYTES_MAX: usize = 16 << 30;

/// The files that a full backup would have now.
pub fn files_in_use(replica: &impl Keyspaces) -> Vec<&'static str> {
    let progress = [
        replica.keyspace::<Keyspace>().subscribe(),
        replica.keyspace::<Tree>().subscribe(),
        replica.keyspace::<zookeeper_tree::Tree>().subscribe(),
    ];
    let all = SPACE_FILES.into_iter().zip(progress);
    all.filter(|(_, progress)| progress.borrow().changes > 0).map(|(name, _)| name).collect()
}

/// A keyspace at one moment.
pub struct SavedSpace {
    pub(super) name: &'static str,
    /// The same bytes twice, because tar needs the length first.
    pub(super) content: [Encoder; 2],
}

impl SavedSpace {
    /// Takes the keyspaces in use. The caller has waited for the consistency that it needs.
    pub fn all(replica: &impl Keyspaces, pause: fn()) -> Vec<Self> {
        let save = |name| match name {
            V3 => Self::of(name, &*replica.keyspace::<Keyspace>().read(), pause),
            V2 => Self::of(name, &*replica.keyspace::<Tree>().read(), pause),
            _ => Self::of(name, &*replica.keyspace::<zookeeper_tree::Tree>().read(), pause),
        };
        files_in_use(replica).into_iter().map(save).collect()
    }

    fn of(name: &'static str, machine: &impl Machine, pause: fn()) -> Self {
        Self { name, content: std::array::from_fn(|_| Encoder::new(machine.rows(), pause)) }
    }
}

/// Encodes rows while it is read.
pub(super) struct Encoder {
    rows: std::iter::Fuse<Rows>,
    unread: Cursor<Vec<u8>>,
    pause: fn(),
}

impl Encoder {
    pub(super) fn new(rows: Rows, pause: fn()) -> Self {
        Self { rows: rows.fuse(), unread: Cursor::new(MAGIC.to_vec()), pause }
    }
}

impl Read for Encoder {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        (self.pause)();
        if !self.unread.has_remaining() {
            let mut bytes = Vec::new();
            while bytes.len() < into.len()
                && let Some((name, value)) = self.rows.next()
            {
                for part in [name, value] {
                    bytes
                        .extend(u32::try_from(part.len()).map_err(io::Error::other)?.to_be_bytes());
                    bytes.extend_from_slice(&part);
                }
            }
            self.unread = Cursor::new(bytes);
        }
        self.unread.read(into)
    }
}

/// The file of a keyspace from an archive. It yields the rows.
#[derive(Clone)]
pub struct SpaceFile {
    pub name: &'static str,
    rest: Bytes,
}

impl SpaceFile {
    pub(super) fn decode(name: &'static str, content: &Bytes) -> Result<Self, ArchiveError> {
        let invalid = || ArchiveError::State(format!("{name} is damaged, or of a later version"));
        let file = Self {
            name,
            rest: content.slice_ref(content.strip_prefix(MAGIC).ok_or_else(invalid)?),
        };
        let mut rows = file.clone();
        while !rows.rest.is_empty() {
            rows.next().ok_or_else(invalid)?;
        }
        Ok(file)
    }

    /// Replaces the keyspace, whatever it has.
    pub async fn restore(
        self,
        replica: &impl Keyspaces,
    ) -> Result<Result<(), SpaceRefusal>, Unavailable> {
        match self.name {
            V3 => replica.restore_keyspace::<Keyspace>(self, true).await,
            V2 => replica.restore_keyspace::<Tree>(self, true).await,
            _ => replica.restore_keyspace::<zookeeper_tree::Tree>(self, true).await,
        }
    }
}

impl Iterator for SpaceFile {
    type Item = SpaceRow;

    fn next(&mut self) -> Option<SpaceRow> {
        let mut part = || {
            let length = self.rest.try_get_u32().ok()? as usize;
            (length <= self.rest.len()).then(|| self.rest.split_to(length))
        };
        Some((part()?, part()?))
    }
}
