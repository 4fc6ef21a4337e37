//! The volumes of one simulated host, and what its containers have written to them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// How the name of an anonymous volume begins.
pub(super) const ANONYMOUS: &str = "anonymous-";

/// Each run of a container writes twice to each of its named volumes. The text is the id of the run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Write {
    /// The write at the start of a run.
    First(String),
    /// The write at its end. A copy of a volume that was still in use lacks it.
    Last(String),
}

/// The version of a database's data in one volume. A test writes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rows {
    /// The numbers of its rows.
    pub numbers: BTreeSet<u32>,
    /// Whether its files say that it is the primary.
    pub leads: bool,
}

/// The files of a volume. A move copies them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Data {
    /// Names the empty volume from which this data has grown. No other has the same text.
    pub origin: String,
    pub writes: BTreeSet<Write>,
    pub rows: Rows,
}

#[derive(Clone)]
pub(super) struct Volume {
    pub project: Option<String>,
    /// The inode of its folder, which stays with the data when that gets another name.
    pub inode: u64,
    pub data: Data,
    /// It lies beside the data, and stays when that is exchanged.
    pub stamp: u64,
    pub foreign_writers: BTreeMap<String, Option<String>>,
}

#[derive(Clone, Default)]
pub(super) struct Volumes {
    pub by_name: BTreeMap<String, Volume>,
    pub host: String,
    last_inode: u64,
}

impl Volumes {
    pub(super) fn new(host: &str) -> Self {
        Self { host: host.to_owned(), ..Self::default() }
    }

    /// A volume that exists stays as it is.
    pub(super) fn create(&mut self, name: &str, project: Option<&str>) -> &mut Volume {
        self.last_inode += 1;
        let (inode, project) = (self.last_inode, project.map(str::to_owned));
        let data = Data {
            origin: format!("{}@{inode}", self.host),
            writes: BTreeSet::new(),
            rows: Rows::default(),
        };
        self.by_name.entry(name.to_owned()).or_insert(Volume {
            project,
            inode,
            data,
            stamp: 0,
            foreign_writers: BTreeMap::new(),
        })
    }

    /// The volumes that a host lists. Copies of an anonymous one have names of their own.
    pub(super) fn named(&self) -> impl Iterator<Item = (&String, &Volume)> {
        self.by_name.iter().filter(|(name, _)| !name.starts_with(ANONYMOUS) || name.contains('.'))
    }

    pub(super) fn has_data(&self, name: &str) -> bool {
        self.by_name.get(name).is_some_and(|volume| !volume.data.writes.is_empty())
    }

    pub(super) fn inode(&self, name: &str) -> Option<u64> {
        self.by_name.get(name).map(|volume| volume.inode)
    }

    /// Exchanges the folders of two volumes. One that doesn't exist is created first.
    pub(super) fn exchange(&mut self, one: &str, other: &str) {
        let first = self.create(one, None);
        let folder = (first.inode, first.data.clone());
        let second = self.create(other, None);
        let folder = (
            std::mem::replace(&mut second.inode, folder.0),
            std::mem::replace(&mut second.data, folder.1),
        );
        let first = self.create(one, None);
        (first.inode, first.data) = folder;
    }
}
