//! The host's connection to the store: its lease, its assignments and its reports.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::model::{Feature, Unavailable};
use base::telemetry::LastProblem;
use base::time;
use client::{
    Batch, Client, Lease, LeaseError, LeaseOptions, Operation, Raw, Record as _, StoreError, Stored,
};
use fleet_types::limits::{LEASE_TTL, RETRY_PAUSE, SINGLETON_PATIENCE};
use fleet_types::standby::Machine;
use fleet_types::{Assignment, Host, Status, keys};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::leasing::{keep_leases, lift_leases};
use super::reconcile::Reconciler;
use crate::Candidates;
use crate::Docker;
use crate::runtime::Runtime;
use crate::standby::{Standbys, Supervisor};
use crate::store;

/// How often a host looks whether the store still has what it has written. A restore takes that back.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(20);
/// How long a report waits for the containers that are just being created or started. So a host writes
/// once for all of them, and not for each step.
const LINGER: Duration = Duration::from_millis(500);
/// How long the last write at a shutdown may take.
const FAREWELL_MAX: Duration = Duration::from_secs(1);

/// The assignments by project; `None` for one that a later version has written.
pub(super) type Assignments = BTreeMap<String, Option<Arc<Assignment>>>;
/// The reports by project.
pub(super) type Statuses = BTreeMap<Arc<str>, Arc<Status>>;

/// What the store wants of this host.
#[derive(Clone, Debug)]
pub(super) struct Desired {
    /// `None` until they were read under the present lease.
    pub assignments: Option<Arc<Assignments>>,
    /// When singletons have to stop, unless the lease is renewed.
    pub singletons_until: Instant,
    /// What this host has reported before the agent started. It is read before the first assignments.
    pub earlier_statuses: Option<Arc<Statuses>>,
}

/// What the store should have of this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Observed {
    /// `None` until the Engine has answered once.
    pub host: Option<Host>,
    /// `None` while the assignments or the containers are unknown.
    pub statuses: Option<Statuses>,
    /// Whether an order is in the middle of its steps.
    pub is_busy: bool,
}

/// The scheduler's part on a host.
#[derive(Clone)]
pub struct HostAgent {
    /// The store.
    pub client: Client,
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub id: String,
    /// The address at which other hosts reach this one.
    pub address: String,
}

#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error(transparent)]
    Lease(#[from] LeaseError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error("the store has other records of this host than it has written")]
    Differs,
    #[error("the record of this host's lease has a new version")]
    Overtaken,
}

impl HostAgent {
    /// Does what [`Self::run_with`] does, with a Docker Engine.
    pub fn run_on_docker(
        self,
        docker: Docker,
        standbys: Option<Standbys>,
        shutdown: Shutdown,
    ) -> BoxFuture<'static, ()> {
        Box::pin(self.run_with(docker, standbys, shutdown))
    }

    /// Does what [`Self::run_with`] does, on a host that takes no part in `x-standby`.
    pub async fn run(self, runtime: impl Runtime, shutdown: Shutdown) {
        self.run_with(runtime, None, shutdown).await;
    }

    /// Runs until the shutdown. The containers and the lease go on then, for the next start.
    pub async fn run_with(
        self,
        runtime: impl Runtime,
        standbys: Option<Standbys>,
        mut shutdown: Shutdown,
    ) {
        let singletons_until = time::now() + SINGLETON_PATIENCE;
        let first = Desired { assignments: None, singletons_until, earlier_statuses: None };
        let (desired, observed) =
            (watch::Sender::new(first), watch::Sender::new(Observed::default()));
        let runtime = Arc::new(runtime);
        let machine = Machine { name: self.name.clone(), id: self.id.clone() };
        let standby = Supervisor::new(standbys, self.client.clone(), machine);
        let mut reconciler = Reconciler::new(Arc::clone(&runtime), self.client.clone());
        if standby.is_enabled() {
            reconciler.follow_gates(standby.gates());
        }

        // The lease and the fence go on while the last snapshots are sent.
        let leave = async {
            shutdown.wait().await;
            standby.leave(async { runtime.containers().await.is_ok() }).await;
        };
        let mut standby_work = Box::pin(standby.run());
        let mut has_lease = false;
        tokio::select! {
            () = Box::pin(reconciler.run(desired.subscribe(), &observed)) => {}
            () = Box::pin(self.stay_linked(&desired, &observed, &standby, &mut has_lease)) => {}
            never = Box::pin(self.post_samples(&*runtime, &standby, desired.subscribe())) => match never {},
            never = Box::pin(self.sweep_images(&*runtime, desired.subscribe())) => match never {},
            never = Box::pin(self.remove_former_containers(&*runtime, observed.subscribe())) => match never {},
            never = Box::pin(self.remove_replaced_containers(&*runtime)) => match never {},
            never = Box::pin(runtime.check_roles()) => match never {},
            never = Box::pin(runtime.keep_left_behind()) => match never {},
            never = pass_on_candidates(&*runtime, desired.subscribe()) => match never {},
            never = Box::pin(keep_leases(&*runtime, &standby, desired.subscribe())) => match never {},
            never = &mut standby_work => match never {},
            () = Box::pin(leave) => {}
        }

        // No standby takes over automatically from a host that is recorded as away.
        let host = observed.borrow().host.clone().unwrap_or_default();
        let farewell = async {
            let is_recorded = has_lease && self.record_stop(&*runtime, host).await;
            lift_leases(&*runtime, &standby, is_recorded).await;
            if !is_recorded {
                standby.fence_if_cut_off().await;
            }
        };
        tokio::select! {
            biased;
            () = Box::pin(farewell) => {}
            never = standby_work => match never {},
        }
    }

    /// Tells the store that the agent stops. Returns whether the store knows that the containers keep running.
    async fn record_stop(&self, runtime: &impl Runtime, host: Host) -> bool {
        let write = async {
            // At a shutdown of the machine, the Engine has stopped first, and no container runs.
            let is_away = runtime.containers().await.is_ok();
            let host = Host { is_away, is_shut_down: !is_away, ..self.complete(host) };
            let set = store::records(&self.client, keys::HOST).set(&self.name, &host);
            self.client.transact([set]).await.is_ok() && is_away
        };
        timeout(FAREWELL_MAX, write).await.unwrap_or(false)
    }

    fn complete(&self, host: Host) -> Host {
        Host {
            id: self.id.clone(),
            address: self.address.clone(),
            agent_version: base::model::SERVER_VERSION,
            knows_replication: true,
            knows_forward_auth: true,
            knows_pre_start: true,
            knows_balanced_ports: true,
            ..host
        }
    }

    async fn stay_linked(
        &self,
        desired: &watch::Sender<Desired>,
        observed: &watch::Sender<Observed>,
        standby: &Supervisor,
        has_lease: &mut bool,
    ) {
        // A host without Docker takes no part.
        drop(observed.subscribe().wait_for(|observed| observed.host.is_some()).await);
        let mut last_problem = LastProblem::default();
        loop {
            let Err(why) = self.link(desired, observed.subscribe(), standby, has_lease).await;
            standby.note_end_of_lease();
            desired.send_modify(|desired| desired.assignments = None);
            if last_problem.is_new(&why.to_string()) {
                tracing::info!(%why, "cannot take orders of the scheduler; trying again");
            }
            sleep(RETRY_PAUSE + time::jitter(RETRY_PAUSE, 1, time::random())).await;
        }
    }

    /// Works under one lease.
    async fn link(
        &self,
        desired: &watch::Sender<Desired>,
        observed: watch::Receiver<Observed>,
        standby: &Supervisor,
        has_lease: &mut bool,
    ) -> Result<Infallible, LinkError> {
        let (client, name) = (&self.client, &self.name);
        if desired.borrow().earlier_statuses.is_none() {
            let statuses = Arc::new(self.earlier_statuses().await?);
            desired.send_modify(|desired| desired.earlier_statuses = Some(statuses));
        }

        let live = store::records::<Raw>(client, keys::LIVE);
        let earlier = live.get(name).await?.and_then(|stored| stored.lease());
        let asked = time::now();
        let options =
            LeaseOptions { purpose: "containers of projects", node: name, ttl: LEASE_TTL };
        let lease = Lease::resume(client, earlier, options).await?;
        let host = self.complete(observed.borrow().host.clone().unwrap_or_default());
        // The new version voids each plan that counts on this host being gone. The assignments are read
        // after it, so they have all such plans that took effect.
        let record = store::records(client, keys::HOST).set(name, &host).with_new_version();
        if !client.transact([record, self.void_late_reports(&lease)]).await?.is_applied() {
            return Err(LinkError::Differs);
        }
        *has_lease = true;
        let renewed = |sent| {
            standby.note_renewal(sent);
            // A renewal gives the reconciler nothing to do, unless it has stopped singletons.
            desired.send_if_modified(|desired| {
                std::mem::replace(&mut desired.singletons_until, sent + SINGLETON_PATIENCE)
                    < time::now() + super::reconcile::START_MARGIN
            });
        };
        renewed(asked);
        tokio::select! {
            () = lease.keep_alive(LEASE_TTL * 2, renewed) => Err(LeaseError::Ended.into()),
            never = self.follow(desired) => match never {},
            never = standby.follow() => match never {},
            failed = self.keep_publishing(&lease, host, observed) => failed,
        }
    }

    /// Gives the record of the lease a new version. Each report requires the version that it has seen, so one that is still
    /// on its way can't replace a later one. The leader would take that for a container that runs again.
    fn void_late_reports(&self, lease: &Lease) -> Operation {
        let live = store::records::<Raw>(&self.client, keys::LIVE);
        live.hold(&self.name, &Raw::default(), lease.id()).with_new_version()
    }

    /// The reports in the store, unless they come from an earlier host with this name.
    async fn earlier_statuses(&self) -> Result<Statuses, LinkError> {
        let record = store::records::<Host>(&self.client, keys::HOST).get(&self.name).await?;
        if record.is_none_or(|record| record.value.id != self.id) {
            return Ok(Statuses::new());
        }

        let statuses = store::records_of::<Status>(&self.client, keys::STATUS, &self.name);
        Ok(values(statuses.list().await?))
    }

    async fn follow(&self, desired: &watch::Sender<Desired>) -> Infallible {
        let mut watcher = store::records_of::<Raw>(&self.client, keys::ASSIGN, &self.name).watch();
        let mut assignments = Assignments::new();
        loop {
            for change in watcher.next().await {
                match change.after {
                    Some(raw) => assignments.insert(change.name, self.read_assignment(&raw)),
                    None => assignments.remove(&change.name),
                };
            }
            desired
                .send_modify(|desired| desired.assignments = Some(Arc::new(assignments.clone())));
        }
    }

    /// Leaves out the containers whose data an earlier host with this name has had. They would start without it.
    fn read_assignment(&self, raw: &Raw) -> Option<Arc<Assignment>> {
        let mut assignment = Assignment::decode(&raw.0).ok()?;
        assignment.instances.retain(|_, instance| !instance.is_of_other_machine(&self.id));
        Some(Arc::new(assignment))
    }

    /// Publishes again after a write has failed. The lease goes on meanwhile, because its renewals need no disk.
    async fn keep_publishing(
        &self,
        lease: &Lease,
        host: Host,
        observed: watch::Receiver<Observed>,
    ) -> Result<Infallible, LinkError> {
        let mut written = Some(host);
        let mut may_arrive_late = false;
        loop {
            let attempt = async {
                if may_arrive_late {
                    // If the lease has ended, this is refused, and `publish` notices that.
                    self.client.transact([self.void_late_reports(lease)]).await?;
                    may_arrive_late = false;
                }
                self.publish(lease, written.take(), observed.clone()).await
            };
            match attempt.await {
                Err(
                    LinkError::Unavailable(why) | LinkError::Store(StoreError::Unavailable(why)),
                ) => {
                    may_arrive_late |= matches!(why, Unavailable::Unknown(_));
                    tracing::debug!(%why, "cannot report to the scheduler; trying again");
                }
                Err(LinkError::Overtaken) => {}
                failed => return failed,
            }
            sleep(RETRY_PAUSE + time::jitter(RETRY_PAUSE, 1, time::random())).await;
        }
    }

    /// Writes what differs from the store. The host's record goes first, so that the leader knows of a
    /// volume when it learns of its container.
    async fn publish(
        &self,
        lease: &Lease,
        mut written: Option<Host>,
        mut observed: watch::Receiver<Observed>,
    ) -> Result<Infallible, LinkError> {
        let (client, name) = (&self.client, &self.name);
        let hosts = store::records::<Host>(client, keys::HOST);
        let statuses = store::records_of::<Status>(client, keys::STATUS, name);
        let live = store::records::<Raw>(client, keys::LIVE);
        let held = live.get(name).await?.filter(|held| held.lease() == Some(lease.id()));
        let held = held.ok_or(LinkError::Differs)?;

        let mut stored = values(statuses.list().await?);
        let mut compare_at = time::now() + time::jitter(COMPARISON_INTERVAL, 1, time::random());
        loop {
            let Observed { host: found, statuses: wanted, .. } =
                observed.borrow_and_update().clone();
            let (mut batch, found) = (Batch::default(), self.complete(found.unwrap_or_default()));
            if written.as_ref() != Some(&found) {
                batch.add(hosts.set(name, &found), 0);
            }
            if let Some(mut wanted) = wanted {
                // A leader of an earlier release would start a successor although the last look has found content.
                if !client.supports(Feature::Standby) {
                    call_no_volume_empty(&mut wanted);
                }
                for (project, status) in
                    wanted.iter().filter(|(project, new)| stored.get(*project) != Some(new))
                {
                    batch.add(statuses.set(project, status), status.reports.len() * 1024);
                }
                for project in stored.keys().filter(|project| !wanted.contains_key(*project)) {
                    batch.add(statuses.remove(project), 0);
                }
                stored = wanted;
            }
            let host = written.insert(found);
            for part in batch.parts {
                // A server of an earlier release denies a host this condition.
                let is_newest =
                    client.supports(Feature::Standby).then(|| live.expect(name, Some(&held)));
                if !client.transact(is_newest.into_iter().chain(part)).await?.is_applied() {
                    return Err(LinkError::Overtaken);
                }
            }
            if tokio::time::timeout_at(compare_at, observed.changed()).await.is_ok() {
                drop(timeout(LINGER, observed.wait_for(|observed| !observed.is_busy)).await);
                continue;
            }
            compare_at = time::now() + COMPARISON_INTERVAL;
            let live = live.get(name).await;
            // Without the store there is nothing to compare, and the lease may still last.
            if let (Ok(live), Ok(record), Ok(all)) =
                (live, hosts.get(name).await, statuses.list().await)
            {
                let is_same = live.and_then(|live| live.lease()) == Some(lease.id())
                    && record.is_some_and(|record| record.value == *host);
                if !is_same {
                    return Err(LinkError::Differs);
                }
                stored = values(all);
            }
        }
    }
}

fn call_no_volume_empty(statuses: &mut Statuses) {
    for status in statuses.values_mut() {
        if status.reports.values().all(|report| report.anonymous.is_empty()) {
            continue;
        }

        let reports = Arc::make_mut(status).reports.values_mut();
        for volume in reports.flat_map(|report| report.anonymous.values_mut()) {
            volume.is_empty = false;
        }
    }
}

fn values(all: BTreeMap<String, Stored<Status>>) -> Statuses {
    all.into_iter().map(|(project, stored)| (project.into(), Arc::new(stored.value))).collect()
}

/// Tells the checks of roles which copies may get clients. After an absence, another copy may have newer data, so
/// none may until the assignments are read again.
async fn pass_on_candidates(
    runtime: &impl Runtime,
    mut desired: watch::Receiver<Desired>,
) -> Infallible {
    loop {
        let assignments = desired.borrow_and_update().assignments.clone();
        runtime.set_candidates(assignments.map(|assignments| {
            let mut candidates = Candidates::default();
            for (project, assignment) in &*assignments {
                candidates.add(project, assignment.as_deref());
            }
            candidates
        }));
        if desired.changed().await.is_err() {
            std::future::pending::<!>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use base::codec;
    use base::model::{
        Answer, Command, Consistency, Index, KvEntry, KvOp, KvVerb, Query, Read, Reply, SessionId,
        TxnOp, Written,
    };
    use bytes::Bytes;
    use client::{Backend, Record, Request, Response};
    use parking_lot::Mutex;

    use super::*;
    use crate::simulated::Engine;

    /// A store that has only the record of the host's lease, and notes the last value that is set.
    #[derive(Clone)]
    struct Store {
        is_upgraded: bool,
        lease: SessionId,
        last_value: Arc<Mutex<Bytes>>,
    }

    impl Store {
        fn new(is_upgraded: bool) -> Self {
            Self { is_upgraded, lease: SessionId::new_lease(), last_value: Arc::default() }
        }

        fn agent(&self) -> HostAgent {
            let [name, id, address] = ["h1"; 3].map(str::to_owned);
            HostAgent { client: Client::local(self.clone()), name, id, address }
        }

        fn last<T: Record>(&self) -> T {
            T::decode(&self.last_value.lock()).unwrap()
        }

        fn write(&self, command: Command) -> Reply {
            let Command::Txn(operations) = command else { return Reply::Session(self.lease) };
            for operation in operations {
                if let TxnOp::Kv(KvOp { verb: KvVerb::Set { value, .. }, .. }) = operation {
                    *self.last_value.lock() = value;
                }
            }
            Reply::Txn(Ok(Vec::new()))
        }

        fn read(&self, query: Query) -> Answer {
            let Query::Kv(key) = query else { return Answer::Kv(Vec::new()) };
            Answer::Kv(vec![Arc::new(KvEntry {
                key: key.into(),
                value: Bytes::new(),
                flags: 0,
                session: Some(self.lease),
                lock_index: 1,
                create: Index(1),
                modify: Index(1),
            })])
        }
    }

    impl Backend for Store {
        fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, Unavailable>> {
            let response = match request {
                Request::Write(command) => {
                    let reply = self.write(codec::decode(&command).unwrap());
                    Response::Written(Written { reply, index: Index(1) })
                }
                Request::Read(query, _) => Response::Read(Read {
                    answer: Arc::new(self.read(query)),
                    index: Index(1),
                    known_leader: true,
                    last_contact: Duration::ZERO,
                }),
                _ => return Box::pin(std::future::pending()),
            };
            Box::pin(std::future::ready(Ok(response)))
        }

        fn changed_now(&self, _: &Query, _: Consistency) -> Option<Index> {
            None
        }

        fn last_contact(&self) -> Duration {
            Duration::ZERO
        }

        fn leader_changed(&self) -> BoxFuture<'_, ()> {
            Box::pin(std::future::pending())
        }

        fn supports(&self, feature: Feature) -> bool {
            self.is_upgraded || feature != Feature::Standby
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_earlier_release_is_told_of_no_empty_volume() {
        let mut status = Status::default();
        let report = status.reports.entry("c".to_owned()).or_default();
        report.anonymous.entry("/data".to_owned()).or_default().is_empty = true;
        let statuses = Some(Statuses::from([("p".into(), Arc::new(status))]));
        let observed = watch::Sender::new(Observed { statuses, ..Observed::default() });

        for is_upgraded in [false, true] {
            let store = Store::new(is_upgraded);
            let agent = store.agent();
            let options = LeaseOptions { purpose: "test", node: "h1", ttl: LEASE_TTL };
            let lease = Lease::create(&agent.client, options).await.unwrap();
            let publish = Box::pin(agent.publish(&lease, None, observed.subscribe()));
            assert!(timeout(LINGER, publish).await.is_err(), "it waits for the next change");
            assert_eq!(
                store.last::<Status>().reports["c"].anonymous["/data"].is_empty,
                is_upgraded
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_record_tells_a_shutdown_of_the_machine_from_a_stop_of_the_agent() {
        for is_shut_down in [false, true] {
            let engine = Engine::new("h1", Duration::ZERO);
            if is_shut_down {
                engine.shut_down();
            }

            let store = Store::new(true);
            store.agent().record_stop(&engine, Host::default()).await;
            let host: Host = store.last();
            assert_eq!((host.is_shut_down, host.is_away), (is_shut_down, !is_shut_down));
            assert!(host.is_unwatched());
        }
    }
}
