//! The reading side of the store: it answers each query with data and an index, and lists the
//! topics that a blocking read of this query waits for.
//!
//! A query for a key that does not exist has an answer too. A blocking read of such a key waits
//! until the key is created, as in Consul since version 1.11.
#![deny(clippy::wildcard_enum_match_arm)]

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::codec;
use base::model::{
    Answer, Backup, Check, CheckStatus, ClusterTime, Command, DATACENTERS_PREFIX, Execution, Index,
    Instance, KvEntry, NodeServices, Query, RESERVED_PREFIX, Service, Session, SessionId, Space,
    Topic, Unresolved,
};
use base::space::Progress;
use bytes::Bytes;
use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};
use tokio::sync::{oneshot, watch};
use uuid::Uuid;

use super::backup::Scope;
use super::encoding::{self, Digest};
use super::image::{Image, ImageOrder};
use super::spaces::{Notifier, Spaces};
use super::step::ANY_STATE;
use super::tables::{NodeRecord, OnNode, Tables, fold};
use super::{backup, expiry, txn};

/// The reading side of a [`super::Store`]. It is cheap to clone and works on any thread.
///
/// Each call sees the state between two batches, never a part of a batch.
#[derive(Clone, Debug)]
pub struct View {
    tables: Arc<RwLock<Tables>>,
    changes: Arc<AtomicU64>,
    applied: Arc<Mutex<Option<Bytes>>>,
    notifier: Notifier,
    pub(super) image_order: Arc<ImageOrder>,
}

/// The answer to a query, with its indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evaluation {
    /// The data.
    pub answer: Arc<Answer>,
    /// The index that clients see. 0 if no such data was ever stored, which [`Index::shown`] turns
    /// into 1.
    pub index: Index,
    /// The index at which the answer last changed. A blocking read returns when this index is
    /// higher than its `after`. It can be lower than `index`: some queries return the index of a
    /// whole table, but their answer depends only on a part of that table.
    pub changed: Index,
}

impl Evaluation {
    /// An answer whose index increases only when the answer itself may have changed.
    fn new(answer: Answer, index: Index) -> Self {
        Self { answer: Arc::new(answer), index, changed: index }
    }

    /// The same answer, but `changed` differs from `index`.
    fn changed_at(self, changed: Index) -> Self {
        Self { changed, ..self }
    }
}

impl View {
    pub(crate) fn new(
        tables: Arc<RwLock<Tables>>,
        changes: Arc<AtomicU64>,
        applied: Arc<Mutex<Option<Bytes>>>,
        notifier: Notifier,
    ) -> Self {
        Self { tables, changes, applied, notifier, image_order: Arc::default() }
    }

    /// Asks for the image of the state after the entry whose only renewal is `mark`.
    #[doc(hidden)]
    pub fn image_at(&self, mark: SessionId) -> oneshot::Receiver<Image> {
        self.image_order.place(mark)
    }

    /// Counts the batches that changed anything, including changes that increase no index, such as
    /// a new output of a check. If the count is the same before a query and at a later time, the
    /// answer is correct at that time too. The count starts at 0 with each start of the process.
    pub fn change_count(&self) -> u64 {
        // The count changes under the writer's lock, so a reader that takes the lock sees all
        // earlier changes.
        let _tables = self.tables.read();
        self.changes.load(Ordering::Relaxed)
    }

    /// Answers a query. The cost depends on the size of the answer, not of the store.
    ///
    /// # Panics
    ///
    /// If an answer's `index` is lower than its `changed`, which would be a bug in the store.
    pub fn query(&self, query: &Query) -> Evaluation {
        let tables = self.tables.read();
        let floor = tables.counters.last.restored;
        let mut found = evaluate(tables, query);
        found.index = found.index.max(floor);
        found.changed = found.changed.max(floor);
        assert!(found.changed <= found.index, "the index is not older than what woke the reader");
        found
    }

    /// The topics that a blocking read of a query subscribes to before it reads. Empty if the query
    /// does not block.
    pub fn topics(query: &Query) -> Vec<Topic> {
        match query {
            Query::Kv(key) => vec![Topic::Key(key.as_str().into())],
            Query::KvTree(prefix)
            | Query::KvKeys { prefix, separator: _ }
            | Query::KvChanges { prefix, since: _ } => {
                vec![Topic::Prefix(prefix.as_str().into())]
            }
            Query::Session(id) => vec![Topic::Session(*id)],
            Query::NodeSessions(node) => vec![Topic::NodeSessions(fold(node))],
            Query::Sessions => vec![Topic::Sessions],
            Query::Nodes => vec![Topic::Nodes],
            Query::Services => vec![Topic::Services],
            Query::CatalogService(name) => vec![Topic::ServiceCatalog(fold(name))],
            Query::HealthService(name) => vec![Topic::Service(fold(name))],
            Query::NodeServices(node) => vec![Topic::Node(fold(node))],
            Query::NodeChecks(node) => vec![Topic::NodeChecks(fold(node))],
            Query::ServiceChecks(name) => vec![Topic::ServiceChecks(fold(name))],
            Query::ChecksInState(word) => vec![Topic::State(word.clone())],
            Query::Prepared(_) | Query::AllPrepared => vec![Topic::Prepared],
            Query::Coordinates | Query::NodeCoordinates(_) => vec![Topic::Coordinates],
            // Any instance may be a proxy for this service, so the query waits for changes of all
            // instances, nodes and checks.
            Query::ConnectService(_) => {
                vec![Topic::Services, Topic::Nodes, Topic::State(ANY_STATE.to_owned())]
            }
            Query::NodesByAddress(_)
            | Query::InstancesByAddress(_)
            | Query::Txn(_)
            | Query::Backup
            | Query::Resolve(_)
            | Query::Execute { .. }
            | Query::CoordinatesOf(_)
            | Query::Autopilot => Vec::new(),
        }
    }

    /// Whether a read would have to wait for a writer at this moment.
    #[doc(hidden)]
    pub fn is_being_written(&self) -> bool {
        self.tables.is_locked_exclusive()
    }

    /// The store's index.
    pub fn index(&self) -> Index {
        self.tables.read().counters.index
    }

    /// Cluster time of the last applied command.
    pub fn clock(&self) -> ClusterTime {
        self.tables.read().counters.clock
    }

    /// The session with this id.
    pub fn session(&self, id: SessionId) -> Option<Arc<Session>> {
        self.tables.read().sessions.get(id).map(Arc::clone)
    }

    /// The leases of a host. No query returns them.
    #[doc(hidden)]
    pub fn leases_of(&self, host: &str) -> Vec<SessionId> {
        let all = self.tables.read().sessions.of_node(&fold(host));
        all.into_iter().filter(|id| id.is_lease()).collect()
    }

    /// Whether a session has locked a reserved key.
    #[doc(hidden)]
    pub fn holds_reserved_keys(&self, id: SessionId) -> bool {
        self.tables.read().kv.held_by(id).iter().any(|key| key.starts_with(RESERVED_PREFIX))
    }

    /// The entry of a key.
    #[doc(hidden)]
    pub fn entry(&self, key: &str) -> Option<Arc<KvEntry>> {
        self.keys(&Query::Kv(key.to_owned())).pop()
    }

    /// The entries below a prefix.
    #[doc(hidden)]
    pub fn entries(&self, prefix: &str) -> Vec<Arc<KvEntry>> {
        self.keys(&Query::KvTree(prefix.to_owned()))
    }

    fn keys(&self, query: &Query) -> Vec<Arc<KvEntry>> {
        let answer = Arc::unwrap_or_clone(self.query(query).answer);
        if let Answer::Kv(entries) = answer { entries } else { Vec::new() }
    }

    /// Whether the cluster has any record for links to other datacenters.
    #[doc(hidden)]
    pub fn has_links(&self) -> bool {
        self.tables.read().kv.under(DATACENTERS_PREFIX).next().is_some()
    }

    /// The id of the restore that has begun, and the number of its parts that are stored.
    #[doc(hidden)]
    pub fn staged(&self) -> Option<(u64, usize)> {
        let tables = self.tables.read();
        let parts = tables.staged.parts();
        Some((parts.first()?.id, parts.len()))
    }

    /// All records, also those that [`Query::Backup`] leaves out, and the store's index.
    #[doc(hidden)]
    pub fn full_backup(&self) -> (Backup, Index) {
        copy_all(self.tables.read(), Scope::All)
    }

    /// A hash that changes when a client of any protocol changes a key that is meant to last, or a prepared query. Locks and
    /// other keys that end with a session, a lease or a TTL don't count. This looks at each key, but at no value.
    pub fn lasting_keys_hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let tables = self.tables.read();
        hasher.write_u64(tables.counters.last.prepared.0);
        for entry in tables.kv.under("").filter(|entry| entry.session.is_none()) {
            hasher.write_u64(entry.modify.0);
        }

        tables.spaces.machine::<etcd_v3::Keyspace>().hash_lasting_keys(&mut hasher);
        tables.spaces.machine::<etcd_v2::Tree>().hash_lasting_keys(&mut hasher);
        tables.spaces.machine::<zookeeper_tree::Tree>().hash_lasting_keys(&mut hasher);
        hasher.finish()
    }

    /// A backup of some reserved keys and their sessions.
    #[doc(hidden)]
    pub fn backup_of(&self, keys: &[String]) -> Backup {
        backup::of_named_keys(&self.tables.read(), keys)
    }

    /// The index at which the answer to a query last changed. For [`Query::HealthService`], this
    /// does not build the answer.
    pub fn changed(&self, query: &Query) -> Index {
        if let Query::HealthService(name) = query {
            return self.service_index(name);
        }
        self.query(query).changed
    }

    /// The index at which the answer to [`Query::HealthService`] last changed, without building the
    /// answer.
    pub fn service_index(&self, name: &str) -> Index {
        let tables = self.tables.read();
        let record = tables.catalog.service(&fold(name));
        let last = &tables.counters.last;
        record.map_or(last.service_extinction, |record| record.last.health).max(last.restored)
    }

    /// Returns at most `most` commands. The first commands end the sessions that have expired at
    /// `now`. The last command removes old tombstones, if there are any. A session that is renewed
    /// before its command is applied does not end.
    pub fn due(&self, now: ClusterTime, most: usize) -> Vec<Command> {
        expiry::due(&self.tables.read(), now, most)
    }

    /// Whether anything depends on cluster time: sessions with a TTL, lock delays, or deleted keys.
    pub fn has_deadlines(&self) -> bool {
        expiry::has_deadlines(&self.tables.read())
    }

    /// The keyspaces of other protocols. No command is applied while the guard lives.
    #[doc(hidden)]
    pub fn spaces(&self) -> MappedRwLockReadGuard<'_, Spaces> {
        RwLockReadGuard::map(self.tables.read(), |tables| &tables.spaces)
    }

    /// Is notified after each batch that changes a keyspace.
    #[doc(hidden)]
    pub fn subscribe_space(&self, space: Space) -> watch::Receiver<Progress> {
        self.notifier.subscribe(space)
    }

    /// The id of the cluster; `None` if it has none yet.
    pub fn cluster(&self) -> Option<Uuid> {
        self.tables.read().cluster
    }

    /// The store's index, and a hash over all rows and counters except the clock.
    ///
    /// Two replicas that have applied the same log up to the same entry have the same digest.
    /// Renewals and new outputs of checks change the digest but not the index, so compare only
    /// while no commands are applied. This reads the whole store and is meant for tests and audits.
    ///
    /// # Panics
    ///
    /// If the tables contradict each other, which would be a bug in the store.
    pub fn digest(&self) -> (Index, u64) {
        digest(&self.tables.read())
    }

    /// [`View::digest`] with the log position of the same state.
    pub fn digest_with_position(&self) -> ((Index, u64), Option<Bytes>) {
        let tables = self.tables.read();
        (digest(&tables), self.applied.lock().clone())
    }
}

pub(super) fn digest(tables: &Tables) -> (Index, u64) {
    let mut digest = Digest::new();
    digest.add(&codec::encode(&tables.counters.index));
    digest.add(&codec::encode(&tables.counters.last));
    if let Some(id) = tables.cluster {
        digest.add(id.as_bytes());
    }
    for row in tables.rows() {
        let record = tables.record(&row).expect("a row that is listed has its record");
        digest.add(&encoding::name(&row));
        digest.add(&encoding::value(&record));
    }
    for (head, rows) in tables.spaces.contents() {
        digest.add(&head);
        for (name, value) in rows {
            digest.add(&name);
            digest.add(&value);
        }
    }
    (tables.counters.index, digest.value())
}

/// Answers a query. This takes the lock guard by value, so that a backup can release the lock
/// before it copies the records.
fn evaluate(tables: RwLockReadGuard<'_, Tables>, query: &Query) -> Evaluation {
    let last = &tables.counters.last;
    match query {
        Query::Kv(key) => key_answer(&tables, key),
        Query::KvTree(prefix) => entries_below(&tables, prefix),
        Query::KvKeys { prefix, separator } => names_below(&tables, prefix, separator),
        Query::KvChanges { prefix, since } => changes_below(&tables, prefix, *since),
        Query::Session(id) => one_session(&tables, *id),
        Query::NodeSessions(node) => {
            Evaluation::new(sessions_of(&tables, &fold(node)), last.sessions)
        }
        Query::Sessions => {
            let all = tables.sessions.all().filter(|session| !session.spec.id.is_lease());
            Evaluation::new(Answer::Sessions(shared(all)), last.sessions)
        }
        Query::Nodes => {
            let nodes = tables.catalog.nodes().values();
            Evaluation::new(Answer::Nodes(shared(nodes.map(|record| &record.node))), last.nodes)
        }
        Query::Services => {
            Evaluation::new(Answer::ServiceTags(service_tags(&tables)), last.services)
        }
        Query::CatalogService(name) => catalog_service(&tables, &fold(name)),
        Query::HealthService(name) => health_service(&tables, &fold(name)),
        Query::NodeServices(node) => node_services(&tables, node),
        Query::NodeChecks(node) => node_checks(&tables, &fold(node)),
        Query::ServiceChecks(name) => service_checks(&tables, &fold(name)),
        Query::ChecksInState(word) => state_checks(&tables, word),
        Query::NodesByAddress(address) => {
            let nodes = tables.catalog.nodes_at(address);
            Evaluation::new(Answer::Nodes(shared(nodes.map(|record| &record.node))), last.nodes)
        }
        Query::InstancesByAddress(address) => {
            Evaluation::new(instances_at(&tables, address), last.services.max(last.checks))
        }
        Query::Txn(ops) => {
            Evaluation::new(Answer::Txn(txn::read(&tables, ops)), tables.counters.index)
        }
        Query::ConnectService(name) => {
            let index = last.services.max(last.nodes).max(last.checks);
            Evaluation::new(connect_instances(&tables, &fold(name)), index)
        }
        Query::Autopilot => autopilot(&tables),
        Query::Backup => {
            let (backup, index) = copy_all(tables, Scope::Consul);
            Evaluation::new(Answer::Backup(Box::new(backup)), index)
        }
        Query::Prepared(id) => Evaluation::new(
            Answer::Prepared(shared(tables.prepared.get(*id).into_iter())),
            last.prepared,
        ),
        Query::AllPrepared => {
            Evaluation::new(Answer::Prepared(shared(tables.prepared.all())), last.prepared)
        }
        Query::Resolve(name) => {
            Evaluation::new(Answer::Resolved(tables.prepared.resolve(name)), last.prepared)
        }
        Query::Execute { name, connect } => {
            let found = execute(&tables, name, *connect);
            Evaluation::new(Answer::Executed(found.map(Box::new)), tables.counters.index)
        }
        Query::Coordinates => all_coordinates(&tables),
        Query::NodeCoordinates(node) => {
            Evaluation::new(coordinates_of(&tables, std::slice::from_ref(node)), last.coordinates)
        }
        Query::CoordinatesOf(nodes) => {
            Evaluation::new(coordinates_of(&tables, nodes), last.coordinates)
        }
    }
}

/// Releases the lock before it copies the records.
fn copy_all(tables: RwLockReadGuard<'_, Tables>, scope: Scope) -> (Backup, Index) {
    let (gathered, index) = (backup::gather(&tables), tables.counters.index);
    let is_limited = scope == Scope::Consul && backup::is_secure(&tables);
    drop(tables);
    let mut backup = gathered.copy();
    if is_limited {
        backup.remove_reserved();
    } else if scope == Scope::Consul {
        backup.remove_deployments();
        backup.kv.retain(|entry| !entry.key.starts_with(DATACENTERS_PREFIX));
    }
    (backup, index)
}

fn entries_below(tables: &Tables, prefix: &str) -> Evaluation {
    let mut written = Index(0);
    let below = tables.kv.under(prefix).inspect(|it| written = written.max(it.modify));
    let entries = below.map(Arc::clone).collect();
    let (index, changed) = prefix_index(tables, prefix, written);
    Evaluation::new(Answer::Kv(entries), index).changed_at(changed)
}

/// The index is that of the whole store, so that a reader of a quiet prefix keeps ahead of the removal
/// of tombstones.
fn changes_below(tables: &Tables, prefix: &str, since: Index) -> Evaluation {
    let (index, last) = (tables.counters.index, &tables.counters.last);
    let is_known = since > Index(0) && (last.reaped.max(last.restored)..=index).contains(&since);
    let (written, deleted, checksum) = if is_known {
        let super::tables::Changes { written, deleted, checksum } =
            tables.kv.changes(prefix, since);
        (written, Some(deleted), checksum)
    } else {
        let all = shared(tables.kv.under(prefix));
        let checksum = all.iter().fold(0_u64, |sum, entry| sum.wrapping_add(entry.checksum()));
        (all, None, checksum)
    };
    let is_same = written.is_empty() && deleted.as_ref().is_some_and(Vec::is_empty);
    let changed = if is_same { since } else { index };
    Evaluation::new(Answer::KvChanges { written, deleted, checksum }, index).changed_at(changed)
}

fn names_below(tables: &Tables, prefix: &str, separator: &str) -> Evaluation {
    let (names, written) = cut_names(tables, prefix, separator);
    let (index, changed) = prefix_index(tables, prefix, written);
    Evaluation::new(Answer::Names(names), index).changed_at(changed)
}

fn all_coordinates(tables: &Tables) -> Evaluation {
    let all = tables.catalog.nodes().values().flat_map(|it| it.coordinates.values());
    Evaluation::new(Answer::Coordinates(shared(all)), tables.counters.last.coordinates)
}

/// The store does not remember when a session ended. So for a missing session, the last change of
/// any session counts.
fn one_session(tables: &Tables, id: SessionId) -> Evaluation {
    let found = tables.sessions.get(id).filter(|_| !id.is_lease());
    let last = tables.counters.last.sessions;
    let changed = found.map_or(last, |session| session.modify);
    Evaluation::new(Answer::Sessions(shared(found.into_iter())), last).changed_at(changed)
}

fn sessions_of(tables: &Tables, node: &str) -> Answer {
    let ids = tables.sessions.of_node(node).into_iter().filter(|id| !id.is_lease());
    Answer::Sessions(ids.filter_map(|id| tables.sessions.get(id).map(Arc::clone)).collect())
}

fn instances_at(tables: &Tables, address: &str) -> Answer {
    let at = tables.catalog.services_at(address);
    let found = at.filter_map(|key| instance(tables, key, Checks::With));
    Answer::Instances(found.collect())
}

fn autopilot(tables: &Tables) -> Evaluation {
    let found = tables.autopilot.clone();
    let index = found.as_ref().map_or(Index(0), |found| found.modify);
    Evaluation::new(Answer::Autopilot(found), index)
}

/// Collects records without copying them: the answer shares them with the tables.
fn shared<'a, T: 'a>(all: impl Iterator<Item = &'a Arc<T>>) -> Vec<Arc<T>> {
    all.map(Arc::clone).collect()
}

/// For a missing key, the answer's `index` is the index of the last change of any key. But writes
/// to other keys do not affect `changed`, so that they do not wake the readers of this key.
fn key_answer(tables: &Tables, key: &str) -> Evaluation {
    let last = &tables.counters.last;
    if let Some(entry) = tables.kv.get(key) {
        return Evaluation::new(Answer::Kv(vec![Arc::clone(entry)]), entry.modify);
    }
    let deleted = tables.kv.tombstone(key).map(|tombstone| tombstone.index);
    let changed = deleted.unwrap_or_default().max(last.reaped);
    Evaluation::new(Answer::Kv(Vec::new()), last.kv).changed_at(changed)
}

/// The `index` and `changed` of the answer to a query for a prefix. `written` is the index of the
/// newest write to an existing key with the prefix. If no key is known to have existed under the
/// prefix, `index` is the index of the last change of any key, but writes to other keys do not
/// affect `changed`.
fn prefix_index(tables: &Tables, prefix: &str, written: Index) -> (Index, Index) {
    let last = &tables.counters.last;
    if prefix.is_empty() {
        return (last.kv, last.kv);
    }
    let found = written.max(tables.kv.tombstone_under(prefix));
    let changed = found.max(last.reaped);
    if found == Index(0) { (last.kv, changed) } else { (changed, changed) }
}

/// The names under a prefix, each cut off after the first separator that follows the prefix, and
/// the index of the newest write to any of their keys.
fn cut_names(tables: &Tables, prefix: &str, separator: &str) -> (Vec<String>, Index) {
    let mut names: Vec<String> = Vec::new();
    let mut written = Index(0);
    for entry in tables.kv.under(prefix) {
        written = written.max(entry.modify);
        let rest = entry.key.get(prefix.len()..).expect("a key under a prefix begins with it");
        let cut = match rest.find(separator) {
            Some(at) if !separator.is_empty() => prefix.len() + at + separator.len(),
            Some(_) | None => entry.key.len(),
        };
        let name = entry.key.get(..cut).expect("a separator ends at a character's end");
        if names.last().is_none_or(|last| last != name) {
            names.push(name.to_owned());
        }
    }
    (names, written)
}

fn service_tags(tables: &Tables) -> BTreeMap<String, Vec<String>> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let instances = tables.catalog.services().values().flat_map(|record| &record.instances);
    for service in instances.filter_map(|key| tables.catalog.instance(&key.node, &key.id)) {
        let tags = service.tags.iter().cloned();
        match all.get_mut(&service.name) {
            Some(known) => known.extend(tags),
            None => drop(all.insert(service.name.clone(), tags.collect())),
        }
    }
    for tags in all.values_mut() {
        tags.sort();
        tags.dedup();
    }
    all
}

/// Whether instances are returned with their checks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Checks {
    With,
    Without,
}

fn instance(tables: &Tables, key: &OnNode, checks: Checks) -> Option<Instance> {
    let record = tables.catalog.node(&key.node)?;
    Some(instance_on(record, record.service(&key.id)?, checks))
}

fn instance_on(record: &NodeRecord, service: &Arc<Service>, checks: Checks) -> Instance {
    let all = || record.checks_of("").chain(record.checks_of(&service.id));
    let checks = match checks {
        Checks::With => all().map(Arc::clone).collect(),
        Checks::Without => Vec::new(),
    };
    Instance { node: Arc::clone(&record.node), service: Arc::clone(service), checks }
}

fn instances(tables: &Tables, name: &str, checks: Checks) -> Answer {
    let record = tables.catalog.service(name);
    let listed = record.into_iter().flat_map(|record| &record.instances);
    let found = listed.filter_map(|key| instance(tables, key, checks));
    Answer::Instances(found.collect())
}

fn connect_instances(tables: &Tables, name: &str) -> Answer {
    let mut found = Vec::new();
    for record in tables.catalog.nodes().values() {
        let leads =
            record.services.values().filter(|service| fold(&service.connect_service) == *name);
        found.extend(leads.map(|service| instance_on(record, service, Checks::With)));
    }
    Answer::Instances(found)
}

fn health_service(tables: &Tables, name: &str) -> Evaluation {
    let last = tables.counters.last.service_extinction;
    let index = tables.catalog.service(name).map_or(last, |record| record.last.health);
    Evaluation::new(instances(tables, name, Checks::With), index)
}

/// Runs a prepared query. A query for mesh instances finds none: prepared queries do not support
/// them.
fn execute(tables: &Tables, name: &str, connect: bool) -> Result<Execution, Unresolved> {
    let query = tables.prepared.resolve(name)?;
    let asked = &query.service;
    let record = tables.catalog.service(&fold(&asked.service));
    let listed = record.filter(|_| !connect && !asked.connect).into_iter();
    let listed = listed.flat_map(|record| &record.instances);
    let found = listed.filter_map(|key| instance(tables, key, Checks::With));
    let instances = found.filter(|one| asked.matches(one)).collect();
    Ok(Execution { query, instances })
}

fn coordinates_of(tables: &Tables, nodes: &[String]) -> Answer {
    let records = nodes.iter().filter_map(|node| tables.catalog.node(&fold(node)));
    Answer::Coordinates(shared(records.flat_map(|record| record.coordinates.values())))
}

/// Returns the same index as `health_service`, but changes of checks do not wake the readers.
fn catalog_service(tables: &Tables, name: &str) -> Evaluation {
    let last = tables.counters.last.service_extinction;
    let record = tables.catalog.service(name);
    let index = record.map_or(last, |record| record.last.health);
    let changed = record.map_or(last, |record| record.last.catalog);
    Evaluation::new(instances(tables, name, Checks::Without), index).changed_at(changed)
}

fn node_services(tables: &Tables, node: &str) -> Evaluation {
    let last = &tables.counters.last;
    let by_name = tables.catalog.node(&fold(node));
    let by_id = || tables.catalog.node_of_id(node).and_then(|name| tables.catalog.node(name));
    let Some(record) = by_name.or_else(by_id) else {
        let answer = Answer::NodeServices(None);
        return Evaluation::new(answer, last.nodes).changed_at(last.node_extinction);
    };
    let services = record.services.values().map(Arc::clone).collect();
    let found = NodeServices { node: Arc::clone(&record.node), services };
    Evaluation::new(Answer::NodeServices(Some(found)), record.last.node)
}

fn node_checks(tables: &Tables, node: &str) -> Evaluation {
    let last = &tables.counters.last;
    let Some(record) = tables.catalog.node(node) else {
        let answer = Answer::Checks(Vec::new());
        return Evaluation::new(answer, last.nodes).changed_at(last.node_extinction);
    };
    let checks = record.checks.values().map(Arc::clone).collect();
    Evaluation::new(Answer::Checks(checks), record.last.checks)
}

fn service_checks(tables: &Tables, name: &str) -> Evaluation {
    let last = tables.counters.last.service_extinction;
    let Some(record) = tables.catalog.service(name) else {
        return Evaluation::new(Answer::Checks(Vec::new()), last);
    };
    let of = |key: &OnNode| {
        let record = tables.catalog.node(&key.node);
        let checks = record.into_iter().flat_map(|record: &NodeRecord| record.checks_of(&key.id));
        checks.map(Arc::clone).collect::<Vec<Arc<Check>>>()
    };
    let checks = record.instances.iter().flat_map(of).collect();
    Evaluation::new(Answer::Checks(checks), record.last.checks)
}

fn state_checks(tables: &Tables, word: &str) -> Evaluation {
    let last = &tables.counters.last;
    if word == ANY_STATE {
        let nodes = tables.catalog.nodes().values();
        let all = nodes.flat_map(|record| record.checks.values().map(Arc::clone)).collect();
        return Evaluation::new(Answer::Checks(all), last.checks);
    }
    let status = CheckStatus::from_word(word);
    let checks = tables.catalog.checks_in(&status).map(Arc::clone).collect();
    Evaluation::new(Answer::Checks(checks), last.state(&status))
}
