//! Finds the histories at a target, and begins a new one. [`fleet_types::backups::History`] explains them.
//!
//! restic can't list the folders of a bucket. So histories have consecutive numbers, which are tried in turn.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use fleet_types::backups::{Lineage, Place, Target};

use super::error::{Fault, Result, failure};
use super::repository::{Repository, cluster_folder, host_folder};
use super::restic::Restic;
use super::snapshot::{CLUSTER_TAG, LINEAGE_TAG, ONLY_NAME, Snapshot, number_tag};

/// The search ends after so many missing numbers in a row. A user may have deleted some histories.
const GAP_MAX: u32 = 10;

/// The histories at one target.
#[derive(Debug)]
pub struct Histories<'a> {
    /// That target.
    pub target: &'a Target,
    /// A private folder for restic.
    pub folder: &'a Path,
}

/// A history with a backup of its cluster.
#[derive(Clone, Debug)]
pub struct FoundHistory {
    /// Its number.
    pub number: u32,
    /// That of the history from which it was restored.
    pub parent: Option<u32>,
    /// The last backup of the cluster's state.
    pub last: Snapshot,
    /// Whether another history was restored from this one after its last backup.
    pub is_continued: bool,
}

#[expect(clippy::missing_errors_doc, reason = "each method fails with restic's last messages")]
impl Histories<'_> {
    /// Opens the cluster's repository of a history.
    pub async fn open(&self, number: u32) -> Result<Restic> {
        Restic::open(Repository::of_cluster(self.target, number), self.folder).await
    }

    /// `None` if there is no repository in this folder of the target.
    async fn snapshots(&self, folder: &str) -> Result<Option<Vec<Snapshot>>> {
        match Restic::open(Repository::at(self.target, folder), self.folder)
            .await?
            .snapshots()
            .await
        {
            Err(error) if error.fault == Fault::Missing => Ok(None),
            found => found.map(Some),
        }
    }

    /// The snapshots of each history. One that can't be opened has its error.
    async fn all(&self) -> Result<BTreeMap<u32, Result<Vec<Snapshot>>>> {
        let mut all = BTreeMap::new();
        let mut number = 1;
        while number <= all.keys().last().unwrap_or(&0) + GAP_MAX {
            match self.snapshots(&cluster_folder(number)).await.transpose() {
                Some(Err(error))
                    if !matches!(error.fault, Fault::Damaged | Fault::WrongPassword) =>
                {
                    return Err(error);
                }
                found => all.extend(found.map(|found| (number, found))),
            }
            number += 1;
        }
        Ok(all)
    }

    /// The highest rank in each of these repositories.
    async fn ranks(&self, folders: BTreeSet<String>) -> Result<BTreeMap<String, u64>> {
        let mut ranks = BTreeMap::new();
        for folder in folders {
            let all = match self.snapshots(&folder).await {
                Err(error) if matches!(error.fault, Fault::Damaged | Fault::WrongPassword) => None,
                found => found?,
            };
            ranks.insert(
                folder,
                all.iter()
                    .flatten()
                    .filter(|own| own.is_backup())
                    .map(Snapshot::rank)
                    .max()
                    .unwrap_or(0),
            );
        }
        Ok(ranks)
    }

    /// All histories that can be restored, the oldest first, or `only` one without its parent.
    pub async fn find(&self, only: Option<u32>) -> Result<Vec<FoundHistory>> {
        let mut found = Vec::new();
        let mut continued = BTreeSet::new();
        for (number, snapshots) in self.all().await?.into_iter().rev() {
            let is_continued = continued.contains(&number);
            if is_continued && snapshots.is_err() || only.is_some_and(|only| only != number) {
                continue;
            }
            let snapshots =
                snapshots.map_err(|error| error.context(format!("history {number}")))?;
            let Some(last) = snapshots.iter().rfind(|own| own.has_tag(CLUSTER_TAG)) else {
                continue;
            };
            let mut parent = None;
            if let Some(stored) =
                snapshots.iter().find(|own| only.is_none() && own.has_tag(LINEAGE_TAG))
            {
                let lineage: Lineage =
                    self.open(number).await?.read_json(&stored.id, ONLY_NAME).await?;
                parent = Some(lineage.parent);
                if lineage.continues(&self.ranks(lineage.seen.keys().cloned().collect()).await?) {
                    continued.insert(lineage.parent);
                }
            }
            found.push(FoundHistory { number, parent, last: last.clone(), is_continued });
        }
        found.reverse();
        Ok(found)
    }

    /// Begins a history, and returns its number and the highest rank at each of the `places`. These are the repositories that
    /// only the parent's hosts write.
    pub async fn begin(&self, parent: u32, places: &[Place]) -> Result<(u32, Vec<u64>)> {
        let folders = places.iter().map(host_folder).chain([cluster_folder(parent)]).collect();
        let lineage = Lineage { parent, seen: self.ranks(folders).await? };
        let number = self.all().await?.into_keys().fold(parent, u32::max) + 1;
        let restic = self.open(number).await?;
        if !restic.init().await? {
            return Err(failure("another cluster is beginning a history at the same time"));
        }
        let folder = restic.scratch().await?;
        std::fs::write(folder.join(ONLY_NAME), serde_json::to_vec(&lineage)?)?;
        restic.save(&folder, &[LINEAGE_TAG.to_owned(), number_tag(1)], &[]).await?;
        Ok((number, places.iter().map(|place| lineage.seen[&host_folder(place)]).collect()))
    }
}
