//! Keeps apart the backups of clusters that come from one another (pure).
//!
//! The first cluster at a target writes history 1. A restored cluster takes the next free number, and only reads what was
//! there before. It stores how far its parent had come, so that a later restore can see whether both have gone on.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::records::{Records, Settings};

/// The history that a cluster writes at one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// Its number; `None` until a restored cluster has taken one.
    pub number: Option<u32>,
    /// The histories that it comes from, its parent last.
    pub ancestors: Vec<u32>,
    /// The number of the last backup of the cluster's state.
    pub last: u64,
    /// What was found wrong with the cluster's repository.
    pub damage: Option<String>,
}

impl Default for History {
    fn default() -> Self {
        Self { number: Some(1), ancestors: Vec::new(), last: 0, damage: None }
    }
}

impl History {
    /// Makes it a new history, whose parent is the present one.
    pub fn fork(&mut self) {
        self.ancestors.extend(self.number.take());
        self.last = 0;
        self.damage = None;
    }
}

/// Where a history comes from. Its repository stores this.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lineage {
    /// The number of the parent.
    pub parent: u32,
    /// The highest rank in each of the parent's repositories at the restore, by their folders at the target.
    pub seen: BTreeMap<String, u64>,
}

impl Lineage {
    /// Whether the parent has made no backup since. `ranks` is like [`Self::seen`].
    pub fn continues(&self, ranks: &BTreeMap<String, u64>) -> bool {
        self.seen.iter().all(|(folder, seen)| ranks.get(folder).is_none_or(|rank| rank <= seen))
    }
}

impl Settings {
    /// The history at the present target.
    pub fn history(&self) -> History {
        let stored = self.target.as_ref().and_then(|target| self.histories.get(&target.password));
        stored.cloned().unwrap_or_default()
    }

    /// Changes the history at the present target, if there is one.
    pub fn change_history(&mut self, change: impl FnOnce(&mut History)) {
        if let Some(target) = &self.target {
            change(self.histories.entry(target.password.clone()).or_default());
        }
    }
}

impl Records {
    /// Changes the records from a backup before they replace those of the `present` cluster.
    pub fn take_into(&mut self, present: &Self) {
        let settings = &mut self.settings;
        let is_related = settings.secret == present.settings.secret;
        let is_same = is_related && settings.history().number == present.settings.history().number;
        settings.is_drill |= present.settings.is_drill;
        if let Some(source) = &present.settings.source {
            settings.passwords.insert(source.url.clone(), source.password.clone());
            settings.target = Some(source.clone());
        }
        for password in settings.passwords.values() {
            let history = settings.histories.entry(password.clone()).or_default();
            if is_related && present.settings.passwords.values().any(|own| own == password) {
                *history = present.settings.histories.get(password).cloned().unwrap_or_default();
            } else {
                history.fork();
            }
        }
        for record in self.repositories.values_mut() {
            // Some of these were deleted for a good reason after the records were saved.
            record.known.clear();
            record.is_closed |= !is_same && record.place.keeper.is_none();
        }
        // A cluster that goes back to an earlier state doesn't take its repositories back with it.
        if is_related && self.settings.target == present.settings.target {
            self.repositories.extend(present.repositories.clone());
            self.services.extend(present.services.clone());
        }
    }
}
