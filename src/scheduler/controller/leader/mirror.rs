//! The leader's copy of all records, and the projects that have to be planned.

use std::collections::{BTreeMap, BTreeSet};

use base::model::Index;
use base::time;
use client::{Change, Client, Raw, Stored, Watcher};
use fleet_types::{Concerns, Standing, State, keys};
use tokio::time::Instant;

use crate::store;

pub(super) struct Mirror {
    /// One watcher has all kinds of records, so that they are of one moment.
    watcher: Watcher<Raw>,
    pub state: State,
    /// The projects whose plans may have changed.
    pub dirty: BTreeSet<String>,
    /// Since when each host is not up, with the version that its record had then, and whether it had a lease.
    down_since: BTreeMap<String, (Instant, (Option<u64>, bool))>,
}

impl Mirror {
    pub(super) fn new(client: &Client) -> Self {
        Self {
            watcher: store::records(client, "").watch(),
            state: State::default(),
            dirty: BTreeSet::new(),
            down_since: BTreeMap::new(),
        }
    }

    /// Waits for changes, and takes them in. Cancel safe.
    pub(super) async fn follow(&mut self) {
        let mut hosts = BTreeSet::new();
        let mut concerns_all = false;
        for Change { name, .. } in self.watcher.next().await {
            match store::follow(&mut self.state, &self.watcher, &name) {
                Concerns::Nothing => {}
                Concerns::All => concerns_all = true,
                Concerns::Project(project) => drop(self.dirty.insert(project)),
                Concerns::Host(host) => {
                    concerns_all = true;
                    hosts.insert(host);
                }
            }
            // A host that was removed before this leader began is known only by its assignments.
            let assigned = name.strip_prefix(keys::ASSIGN).and_then(|rest| rest.rsplit_once('/'));
            hosts.extend(assigned.map(|(host, _)| host.to_owned()));
        }
        if concerns_all {
            self.touch_all();
        }
        for host in hosts {
            self.note_standing(host);
        }
    }

    pub(super) fn touch_all(&mut self) {
        self.dirty.extend(self.state.projects.keys().chain(self.state.standbys.keys()).cloned());
    }

    fn note_standing(&mut self, host: String) {
        let is_assigned = || self.state.assignments.values().any(|all| all.contains_key(&host));
        let is_down = match self.state.standing(&host) {
            Standing::Up => false,
            Standing::Removed => is_assigned(),
            Standing::Down | Standing::Lost => true,
        };
        // A host writes its record with each lease, so another version means that it was back meanwhile.
        // A host whose Engine has failed still has a lease, and fences nothing. So the end of that lease counts too.
        let version =
            (self.state.host_versions.get(&host).copied(), self.state.live.contains(&host));
        if !is_down {
            self.down_since.remove(&host);
        } else if self.down_since.get(&host).is_none_or(|(_, seen)| *seen != version) {
            self.down_since.insert(host, (time::now(), version));
        }
    }

    /// Tells the state for how long hosts have been down.
    pub(super) fn read_clock(&mut self) {
        let hosts = self.down_since.iter();
        self.state.down_for =
            hosts.map(|(host, (since, _))| (host.clone(), since.elapsed())).collect();
    }

    /// Whether a host is down and not yet lost.
    pub(super) fn has_undecided_hosts(&self) -> bool {
        self.down_since.keys().any(|host| self.state.standing(host) == Standing::Down)
    }

    /// A record as the store has it. `key` is without `sched/`.
    pub(super) fn stored(&self, key: &str) -> Option<&Stored<Raw>> {
        self.watcher.records().get(key)
    }

    pub(super) fn version(&self, key: &str) -> Index {
        self.stored(key).map_or(Index(0), Stored::version)
    }

    /// The keys that begin with `prefix`.
    pub(super) fn keys_under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let from = self.watcher.records().range(prefix.to_owned()..);
        from.map(|(key, _)| key.as_str()).take_while(move |key| key.starts_with(prefix))
    }
}
