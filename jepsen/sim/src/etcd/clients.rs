//! The simulated clients of etcd's API: writers, watchers and holders of leases.

use std::collections::BTreeMap;
use std::time::Duration;

use portolan_jepsen::history::{Action, Answer, Condition, Level, Write};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;

use super::invoke;
use crate::clients::name;
use crate::plan::Plan;
use crate::shared::SharedState;

/// The number of keys. It is small so that transactions conflict.
const KEYS: u64 = 6;
/// The number of clients of each of the three kinds.
const CLIENTS_PER_KIND: u64 = 4;
/// The TTL of a lease in milliseconds, which is the shortest that etcd grants.
const TTL: u64 = 2_000;

/// One seed in ten tests etcd's API.
pub(crate) fn is_etcd_seed(seed: u64) -> bool {
    seed % 10 == 8
}

pub(crate) fn spawn_clients(shared: &SharedState, plan: &Plan, clients: &mut JoinSet<()>) {
    for index in 0..3 * CLIENTS_PER_KIND {
        let rng = StdRng::seed_from_u64(plan.seed ^ (index + 1) << 32);
        let servers = plan.servers + plan.joiners;
        let mut client =
            Client { shared: shared.clone(), rng, servers, seen: BTreeMap::new(), revision: 0 };
        clients.spawn(async move {
            while !client.shared.clients_stopped() {
                client.pause(0..200).await;
                match index % 3 {
                    0 => client.use_keys().await,
                    1 => client.watch().await,
                    _ => client.hold_lease().await,
                }
            }
        });
    }
}

struct Client {
    shared: SharedState,
    rng: StdRng,
    servers: u64,
    /// The value and the revision of each key in the last scan.
    seen: BTreeMap<String, (u64, u64)>,
    /// The last revision that this client has written or watched.
    revision: u64,
}

impl Client {
    async fn pause(&mut self, millis: std::ops::Range<u64>) {
        tokio::time::sleep(Duration::from_millis(self.rng.random_range(millis))).await;
    }

    async fn invoke(&mut self, action: Action) -> Option<Answer> {
        invoke(&self.shared, self.rng.random_range(1..=self.servers), action).await
    }

    async fn use_keys(&mut self) {
        let first = self.rng.random_range(0..KEYS);
        let action = match self.rng.random_range(0..100) {
            0..25 => Action::Write(self.write(first)),
            25..60 => {
                let keys = first..first + self.rng.random_range(2..=3);
                Action::Transaction { writes: keys.map(|key| self.write(key % KEYS)).collect() }
            }
            60..82 => Action::Scan { prefix: "key/".to_owned(), level: Level::Default },
            82..92 => Action::Read { key: name(first), level: Level::Default },
            92..98 => Action::Read { key: name(first), level: Level::Stale },
            _ => Action::Compact { revision: self.revision },
        };
        match self.invoke(action).await {
            Some(Answer::Values { values, .. }) => self.seen = values,
            Some(Answer::Written { revision: Some(revision) }) => self.revision = revision,
            _ => {}
        }
    }

    fn write(&mut self, key: u64) -> Write {
        let (key, value) = (name(key), Some(self.shared.next_value()));
        let as_seen = self
            .seen
            .get(&key)
            .map_or(Condition::Absent, |(_, revision)| Condition::Unchanged(*revision));
        match self.rng.random_range(0..10) {
            0..4 => Write { key, value, condition: as_seen },
            4 => Write { key, value: None, condition: Condition::Always },
            _ => Write { key, value, condition: Condition::Always },
        }
    }

    /// Resumes near the end of the last stream, on any server. For that server, this may be the past or the future.
    async fn watch(&mut self) {
        let prefix = if self.rng.random_bool(0.7) { "key/".to_owned() } else { name(0) };
        let after = self.revision.saturating_add_signed(self.rng.random_range(-5..=2));
        let answer = self.invoke(Action::Events { prefix, after }).await;
        self.revision = answer.as_ref().and_then(Answer::resume_after).unwrap_or(self.revision);
    }

    /// Takes a lease from its grant to its end. Some renewals come at the last moment.
    async fn hold_lease(&mut self) {
        let Some(Answer::SessionCreated { session }) =
            self.invoke(Action::CreateSession { ttl: TTL }).await
        else {
            return;
        };
        let key = format!("lock/{}", self.rng.random_range(0..2));
        self.invoke(Action::Acquire { key, session: session.clone() }).await;
        let mut renewals = self.rng.random_range(0..8);
        while !self.shared.clients_stopped() {
            let session = session.clone();
            let action = if renewals > 0 {
                renewals -= 1;
                let earliest = if self.rng.random_bool(0.2) { TTL - 100 } else { 0 };
                self.pause(earliest..TTL).await;
                Action::Renew { session }
            } else {
                self.pause(0..400).await;
                if self.rng.random_bool(0.03) {
                    Action::DestroySession { session }
                } else {
                    Action::SessionInfo { session }
                }
            };
            if self.invoke(action).await == Some(Answer::Alive { alive: false }) {
                return;
            }
        }
    }
}
