//! Publishes what this host has under a lease. If the host dies, all of it disappears from the store
//! ten to eleven seconds after the last renewal.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{interval, sleep};
use uuid::Uuid;

use super::addresses::IdleBlocks;
use super::directory::{DirectoryError, entries, json};
use super::host::{Overlay, text};
use super::journal::State;
use super::records::{
    BlockRecord, HostRecord, NetworkRecord, host_key, hosts_prefix, names_prefix, revision_key,
};
use crate::lifecycle::Shutdown;
use crate::model::{
    Behavior, Command, KvOp, KvVerb, Query, ReadOptions, Reply, SessionId, SessionSpec, TxnOp,
    Unavailable,
};
use crate::telemetry::LastProblem;

/// Half of the time for which the lease lasts without a renewal. It is shorter than that of any
/// session of a client, so each renewal counts.
const TTL: Duration = Duration::from_secs(5);
const RENEW_INTERVAL: Duration = Duration::from_secs(3);
/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Maximum number of operations in a transaction.
const OPERATIONS_MAX: usize = 128;

/// What is in the store: keys with their values.
type Records = BTreeMap<String, Bytes>;

/// Describes a new lease of `host`. `name` says what it is for.
pub(super) fn new_lease(name: &str, host: &str) -> SessionSpec {
    SessionSpec {
        id: SessionId(Uuid::new_v4()),
        name: name.to_owned(),
        node: host.to_owned(),
        lock_delay_ms: 0,
        behavior: Behavior::Delete,
        ttl_ms: u64::try_from(TTL.as_millis()).ok(),
        ttl_text: format!("{}s", TTL.as_secs()),
        node_checks: Vec::new(),
        service_checks: None,
        checks: None,
    }
}

impl Overlay {
    /// Keeps what this host has in the store until the shutdown. The lease goes on then, because
    /// the containers do, and the next start takes it over.
    pub async fn publish(self, mut shutdown: Shutdown) {
        let mut last_problem = LastProblem::default();
        loop {
            let attempt = async {
                let Err(why) = self.hold_lease().await;
                if last_problem.is_new(&why) {
                    tracing::info!(why, "cannot publish this host's containers; trying again");
                }
                sleep(RETRY_PAUSE).await;
            };
            // Dropping an attempt is safe: the next one begins with the state of the store.
            tokio::select! {
                () = attempt => {}
                () = shutdown.wait() => return,
            }
        }
    }

    /// Holds one lease until it ends or the store can't be reached.
    async fn hold_lease(&self) -> Result<std::convert::Infallible, String> {
        // A host without containers in networks needs no lease, but it takes part as soon as a
        // network exists, so that the others know its address.
        loop {
            let changed = self.inner.changed.notified();
            if self.state().all_networks().next().is_some() {
                break;
            }
            changed.await;
        }
        let mtu = self.inner.kernel.mtu().await.map_err(|error| error.to_string())?;
        self.confirm_blocks().await?;
        let lease = self.lease().await?;
        let mut published = self.published(lease).await?;
        let mut revision = self.revision().await?;
        let mut ticks = interval(RENEW_INTERVAL);
        let (mut removed, mut idle) = (Vec::new(), IdleBlocks::default());
        loop {
            let changed = self.inner.changed.notified();
            let state = self.state();
            if !state.old_networks.is_empty() && state.old_networks != removed {
                self.bring_back(&state.old_networks).await?;
                removed.clone_from(&state.old_networks);
            }
            let wanted = self.records(&state, mtu);
            if published != wanted {
                revision = self.write(lease, &published, &wanted).await?;
                published = wanted;
            }
            tokio::select! {
                () = changed => {}
                _ = ticks.tick() => {
                    let renewed = self.directory().client().renew(lease).await;
                    if renewed.map_err(|error| error.to_string())?.is_none() {
                        self.note(|state| state.lease = None);
                        return Err("the lease has ended".to_owned());
                    }
                    self.give_back_idle(&mut idle).await?;
                    if self.revision().await? != revision {
                        return Err("the store was restored from a backup".to_owned());
                    }
                }
            }
        }
    }

    /// Adds networks again that containers of this host use: a user removed them at the moment when
    /// the first of these containers started, or the store was restored from an older backup.
    async fn bring_back(&self, removed: &[NetworkRecord]) -> Result<(), String> {
        // First, or another host could take the blocks of a network that is there again.
        self.confirm_blocks().await?;
        for network in removed {
            match self.directory().bring_back(network).await {
                Ok(()) => tracing::info!(network.name, "brought back a network with containers"),
                Err(DirectoryError::Refused(why)) => {
                    tracing::warn!(network.name, why, "containers use a network that was removed");
                }
                Err(error) => return Err(text(&error)),
            }
        }
        Ok(())
    }

    /// The lease of the last start, or a new one.
    async fn lease(&self) -> Result<SessionId, String> {
        let client = self.directory().client();
        if let Some(lease) = self.state().lease
            && client.renew(lease).await.map_err(|error| error.to_string())?.is_some()
        {
            return Ok(lease);
        }
        let spec = new_lease("networks of containers", self.host());
        let written = client.write(Command::SessionCreate(spec)).await;
        match written.map_err(|error: Unavailable| error.to_string())?.reply {
            Reply::Session(id) => {
                self.note(|state| state.lease = Some(id));
                Ok(id)
            }
            // The agent registers its node soon after the start.
            other => Err(format!("this host has no lease yet: {other:?}")),
        }
    }

    /// What the store has of this host under this lease.
    async fn published(&self, lease: SessionId) -> Result<Records, String> {
        let mut published = Records::new();
        for prefix in [hosts_prefix(), names_prefix()] {
            let read =
                self.directory().client().read(Query::KvTree(prefix), ReadOptions::default());
            let read = read.await.map_err(|error| error.to_string())?;
            let own = entries(&read.answer).into_iter().filter(|it| it.session == Some(lease));
            published.extend(own.map(|entry| (entry.key.to_string(), entry.value.clone())));
        }
        Ok(published)
    }

    /// A random value that changes with each write of this host.
    async fn revision(&self) -> Result<Option<Bytes>, String> {
        let query = Query::Kv(revision_key(self.host()));
        let read = self.directory().client().read(query, ReadOptions::default()).await;
        let read = read.map_err(|error| error.to_string())?;
        Ok(entries(&read.answer).first().map(|entry| entry.value.clone()))
    }

    /// Everything that this host publishes.
    fn records(&self, state: &State, mtu: u32) -> Records {
        let options = &self.inner.options;
        let blocks = state.used_blocks().flat_map(|(network, blocks)| {
            blocks.into_iter().map(move |subnet| BlockRecord { network, subnet })
        });
        let names = state.endpoints.values().flat_map(|endpoint| &endpoint.names);
        let host = HostRecord {
            address: options.address,
            mtu,
            blocks: blocks.collect(),
            dotted_names: names
                .filter(|name| name.contains('.'))
                .map(|name| name.to_ascii_lowercase())
                .collect(),
        };
        let mut records = Records::from([(host_key(&options.name), json(&host))]);
        records.extend(self.name_records(state));
        records
    }

    /// Makes the store equal to `wanted`, and returns the new revision. Whatever an earlier lease has
    /// left there is replaced.
    async fn write(
        &self,
        session: SessionId,
        published: &Records,
        wanted: &Records,
    ) -> Result<Option<Bytes>, String> {
        let mut operations = Vec::new();
        let mut add = |key: &str, verb| {
            operations.push(TxnOp::Kv(KvOp { key: key.to_owned(), verb }));
        };
        for key in published.keys().filter(|key| !wanted.contains_key(*key)) {
            add(key, KvVerb::Delete);
        }
        for (key, value) in wanted {
            if published.get(key) == Some(value) {
                continue;
            }
            if !published.contains_key(key) {
                add(key, KvVerb::Delete); // an earlier lease may still hold it
            }
            add(key, KvVerb::Lock { value: value.clone(), flags: 0, session });
        }
        let revision = Bytes::from(Uuid::new_v4().to_string());
        let (key, value) = (revision_key(self.host()), revision.clone());
        operations.push(TxnOp::Kv(KvOp { key, verb: KvVerb::Set { value, flags: 0 } }));
        for part in operations.chunks(OPERATIONS_MAX) {
            let command = Command::Txn(part.to_vec());
            let written = self.directory().client().write(command).await;
            let reply = written.map_err(|error| text(&error.into()))?.reply;
            if !matches!(reply, Reply::Txn(Ok(_))) {
                return Err(format!("the store refuses this host's records: {reply:?}"));
            }
        }
        Ok(Some(revision))
    }
}
