//! Publishes what this host has under a lease. If the host dies, all of it disappears from the store
//! ten to eleven seconds after the last renewal.

use std::convert::Infallible;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::model::SessionId;
use base::telemetry::LastProblem;
use base::time;
use client::{Collection, Lease, LeaseError, LeaseOptions, Raw, Record, StoreError, Stored};
use tokio::time::{sleep, sleep_until, timeout};
use uuid::Uuid;

use super::addresses::IdleBlocks;
use super::directory::{self, DirectoryError, refused};
use super::host::{Overlay, text};
use super::journal::State;
use super::plan::{self, Records, Step};
use super::records::{BlockRecord, HOSTS, HostRecord, NAMES, NetworkRecord};
use super::traffic::Stage;

/// Half of the time for which the lease lasts without a renewal. It is shorter than that of any
/// session of a client, so each renewal counts.
const TTL: Duration = Duration::from_secs(5);
/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Maximum number of operations in a transaction.
const OPERATIONS_MAX: usize = 128;

const RESTORED: &str = "the store was restored from a backup";

/// Describes a lease of `host`.
pub(super) fn lease_options<'a>(purpose: &'a str, host: &'a str) -> LeaseOptions<'a> {
    LeaseOptions { purpose, node: host, ttl: TTL }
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

    /// Waits until all hosts can resolve the names of these connections, but at most for `time`.
    /// Connections to other networks, and those that have ended, don't count.
    pub async fn wait_for_names(&self, endpoints: &[String], time: Duration) {
        let mut named = self.inner.named.subscribe();
        let published = named.wait_for(|named| {
            let state = self.inner.state.lock();
            endpoints.iter().all(|id| named.contains(id) || !state.endpoints.contains_key(id))
        });
        drop(timeout(time, published).await); // without the store, the names follow later
    }

    /// Writes the record of this host in `records` under its lease, if it differs. Returns whether the store has it.
    pub(super) async fn publish_own<T: Record + PartialEq>(
        &self,
        records: &Collection<T>,
        value: &T,
        lease: SessionId,
    ) -> bool {
        match records.get(self.host()).await {
            Ok(Some(found)) if found.value == *value && found.lease() == Some(lease) => {
                return true;
            }
            Err(StoreError::Unavailable(_)) => return false,
            _ => {}
        }
        // An earlier lease may still hold the record.
        let operations = [records.remove(self.host()), records.hold(self.host(), value, lease)];
        self.directory().transact(operations.into()).await.unwrap_or_default()
    }

    /// Holds one lease until it ends or the store can't be reached.
    async fn hold_lease(&self) -> Result<Infallible, String> {
        // A host without containers in networks needs no lease, but it takes part as soon as a
        // network exists or the traffic is encrypted, so that the others know its address.
        loop {
            let changed = self.inner.changed.notified();
            let state = self.state();
            if state.all_networks().next().is_some()
                || !state.copies.is_empty()
                || state.traffic != Stage::Off
            {
                break;
            }
            changed.await;
        }
        let mtu = self.inner.kernel.mtu().await.map_err(|error| error.to_string())?;
        // First, so that a restore during the next steps is noticed.
        let mut revision = self.revision().await?;
        self.confirm_blocks().await?;
        let options = lease_options("networks of containers", self.host());
        let lease = Lease::resume(self.directory().client(), self.state().lease, options).await;
        let lease = lease.map_err(|error| error.to_string())?;
        self.note(|state| state.lease = Some(lease.id()));
        let mut published = self.published(&lease).await.map_err(|error| text(&error))?;
        let mut renew_at = time::now();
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
                let steps = plan::publish(&published, &wanted);
                let written = self.write(&lease, &steps, revision.as_ref()).await;
                let written = written.map_err(|error| text(&error))?;
                revision = self.revision().await?;
                if revision.as_ref().is_none_or(|stored| stored.value != written) {
                    return Err(RESTORED.to_owned());
                }
                published = wanted;
            }
            let named = state.endpoints.iter().filter(|(_, it)| !it.names.is_empty());
            self.inner.named.send_replace(named.map(|(id, _)| id.clone()).collect());
            self.inner.balancing.stored.send_replace(state.copies);
            self.inner.balancing.stored_roles.send_replace(state.roles);
            tokio::select! {
                () = changed => {}
                () = sleep_until(renew_at) => {
                    renew_at = time::next_tick(lease.renew_interval());
                    if let Err(error) = lease.renew().await {
                        if matches!(error, LeaseError::Ended) {
                            self.note(|state| state.lease = None);
                        }
                        return Err(error.to_string());
                    }
                    if lease.is_outdated() {
                        return Err("this host has got an identity, and takes a new lease".to_owned());
                    }
                    self.give_back_idle(&mut idle).await?;
                    if self.revision().await? != revision {
                        return Err(RESTORED.to_owned());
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

    /// What the store has of this host under this lease.
    async fn published(&self, lease: &Lease) -> directory::Result<Records> {
        let directory = self.directory();
        let host = directory.collection::<Raw>(HOSTS).get(self.host()).await?;
        let host = host.map(|stored| (format!("{HOSTS}{}", self.host()), stored));
        let names = directory.collection::<Raw>(NAMES).list().await?.into_iter();
        let all = names.map(|(name, stored)| (format!("{NAMES}{name}"), stored)).chain(host);
        let own = all.filter(|(_, stored)| stored.lease() == Some(lease.id()));
        Ok(own.map(|(name, stored)| (name, stored.value)).collect())
    }

    /// A random value that changes with each write of this host.
    async fn revision(&self) -> Result<Option<Stored<Raw>>, String> {
        let found = self.directory().revisions().get(self.host()).await;
        found.map_err(|error| error.to_string())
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
        let mut records = Records::from([(format!("{HOSTS}{}", options.name), Raw::of(&host))]);
        records.extend(self.name_records(state));
        records.extend(self.service_records(state));
        records
    }

    /// Carries out the steps, and returns the new revision. The store refuses them unless it still has the
    /// `last` one: a write must not hide a restore.
    async fn write(
        &self,
        lease: &Lease,
        steps: &[Step<'_>],
        last: Option<&Stored<Raw>>,
    ) -> directory::Result<Raw> {
        let (directory, revision) = (self.directory(), Raw(Uuid::new_v4().to_string().into()));
        let all = directory.collection::<Raw>("");
        let operations = steps.iter().map(|step| match step {
            Step::Remove(name) => all.remove(name),
            Step::Hold(name, value) => all.hold(name, value, lease.id()),
        });
        let is_unchanged = directory.revisions().expect(self.host(), last);
        let new = directory.revisions().set(self.host(), &revision);
        let operations: Vec<_> = operations.chain([new]).collect();
        // With an even number, a record that moves to a new lease is not missing in between.
        for part in operations.chunks(OPERATIONS_MAX - 2) {
            if !directory.transact([std::slice::from_ref(&is_unchanged), part].concat()).await? {
                return Err(refused("the store refuses this host's records"));
            }
        }
        Ok(revision)
    }
}
