//! Fuzz targets for the state machine: encoded envelopes from other servers, and sequences of
//! commands. However the commands are split into batches, loading the stored rows must give the
//! same state as in memory.

use std::collections::BTreeMap;

use base::codec;
use base::fuzz::{Input, Target, pieces};
use base::model::{
    Autopilot, Behavior, Check, CheckStatus, CheckUpdate, ClusterTime, Command, Coordinate,
    Deregistration, Envelope, Index, KvOp, KvVerb, Node, NodeCoordinate, PreparedId, PreparedQuery,
    PreparedService, PreparedTemplate, RecordVerb, Registration, Renewal, Service, SessionId,
    SessionSpec, TxnOp, Written,
};
use bytes::Bytes;
use uuid::Uuid;

use super::engine::Batch;
use super::spaces::SpaceChange;
use super::step::{Journal, Step};
use super::tables::{Counters, Progress, RemovalId, Removed, Tables};
use super::{apply, backup, encoding, invariants, machine, view};

/// The fuzz targets of this module.
pub const TARGETS: &[Target] = &[
    Target {
        name: "store-envelopes",
        about: "encoded envelopes: none causes a panic, and the stored rows equal the tables",
        memory: 64 * 1024 * 1024,
        run: envelopes,
        seeds: envelope_seeds,
    },
    Target {
        name: "store-sequence",
        about: "a sequence of commands: batches of any size, the stored rows and a backup give the same state",
        memory: 64 * 1024 * 1024,
        run: sequence,
        seeds: sequence_seeds,
    },
];

/// The tables, with the rows that would be on disk.
#[derive(Default)]
struct Machine {
    tables: Tables,
    stored: BTreeMap<Vec<u8>, Vec<u8>>,
    spaces: BTreeMap<Vec<u8>, Option<Bytes>>,
    counters: Vec<u8>,
    cluster: Option<Uuid>,
}

impl Machine {
    /// Applies envelopes as one batch.
    fn apply(&mut self, envelopes: &[Envelope]) -> Vec<Written> {
        let mut journal = Journal::default();
        let mut replies = Vec::new();
        for envelope in envelopes {
            let space = Command::space_of(&envelope.command);
            if space.is_some_and(|(space, version)| !self.tables.spaces.reads(space, version)) {
                continue; // a server stops before it applies this
            }
            replies.push(apply::apply(Step::begin(&mut self.tables, &mut journal), envelope));
            invariants::check_all(&self.tables);
        }
        let mut batch = machine::batch(&self.tables, &mut journal, Bytes::new());
        let removals = std::mem::take(&mut batch.removals).into_iter();
        batch.complete(removals.map(|removal| self.finish(removal)).collect());
        self.store(&batch);
        replies
    }

    fn finish(&mut self, removal: RemovalId) -> Removed {
        loop {
            match self.tables.kv.continue_removal(removal, 1) {
                Progress::Unfinished => invariants::check_all(&self.tables),
                Progress::Finished(removed) => return removed,
                Progress::Replaced => panic!("the tables were not replaced"),
            }
        }
    }

    /// Stores the changes of a batch like the database does.
    fn store(&mut self, batch: &Batch) {
        if batch.wiped {
            self.stored.clear();
        }
        for (row, record) in batch.bulk.iter().rev().chain(&batch.rows) {
            let name = encoding::name(row);
            match record {
                Some(record) => drop(self.stored.insert(name, encoding::value(record))),
                None => drop(self.stored.remove(&name)),
            }
        }
        for change in &batch.spaces {
            match change {
                SpaceChange::Row(prefix, (name, value)) => {
                    self.spaces.insert([&prefix[..], name].concat(), value.clone());
                }
                SpaceChange::Clear { prefix, .. } => {
                    self.spaces.retain(|name, _| !name.starts_with(prefix));
                }
            }
        }
        self.counters = codec::encode(&batch.counters);
        self.cluster = batch.cluster;
    }

    /// Asserts that loading the stored rows gives the same state as in memory.
    fn assert_restorable(&self) {
        let mut loaded = Tables::default();
        for (name, value) in &self.stored {
            let (row, record) = encoding::read(name, value).expect("a stored row can be decoded");
            assert!(
                loaded.load(row.clone(), record),
                "the record that row {row:?} belongs to is missing"
            );
        }
        for (name, value) in &self.spaces {
            let Some(value) = value else { continue };
            loaded.spaces.load(name, value).expect("a stored row of a keyspace can be loaded");
        }
        if !self.counters.is_empty() {
            let counters: Counters =
                codec::decode(&self.counters).expect("stored counters can be decoded");
            loaded.counters = counters;
        }
        loaded.cluster = self.cluster;
        invariants::check_all(&loaded);
        assert_eq!(
            view::digest(&loaded),
            view::digest(&self.tables),
            "the stored rows equal the tables"
        );
        assert_eq!(
            loaded.counters.clock, self.tables.counters.clock,
            "the stored clock is the same"
        );
    }
}

fn envelopes(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut machine = Machine::default();
    machine.apply(&[of(0, Vec::new(), &Command::Register(Box::new(registration(0, 0))))]);
    while !input.is_empty() {
        let Ok(envelope) = codec::decode::<Envelope>(input.piece()) else { continue };
        let again = codec::decode::<Envelope>(&codec::encode(&envelope));
        assert_eq!(
            again.ok().as_ref(),
            Some(&envelope),
            "an envelope stays equal when it is encoded again"
        );
        machine.apply(&[envelope]);
    }
    machine.assert_restorable();
}

fn of(at: u64, renewals: Vec<Renewal>, command: &Command) -> Envelope {
    let command = codec::to_bytes(command);
    Envelope { at: ClusterTime(at), renewals, command }
}

fn sequence(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let (mut whole, mut single) = (Machine::default(), Machine::default());
    let mut at = 0;
    while !input.is_empty() {
        let count = usize::from(input.byte() % 4) + 1;
        let batch: Vec<Envelope> = (0..count).map(|_| next(&mut input, &mut at)).collect();
        let replies = whole.apply(&batch);
        let one_by_one = batch.iter().flat_map(|one| single.apply(std::slice::from_ref(one)));
        assert_eq!(
            replies,
            one_by_one.collect::<Vec<_>>(),
            "a batch has the same replies as single commands"
        );
    }
    assert_eq!(
        view::digest(&whole.tables),
        view::digest(&single.tables),
        "a batch has the same state as single commands"
    );
    assert_eq!(whole.stored, single.stored, "a batch stores the same rows as single commands");
    whole.assert_restorable();
    restored(whole);
}

/// Asserts that restoring a backup gives the same records. Only the deadlines of sessions differ,
/// because their TTLs start again.
fn restored(mut machine: Machine) {
    let taken = backup::gather(&machine.tables).copy();
    let restore = Command::Restore(Box::new(taken.clone()));
    machine.apply(&[of(0, Vec::new(), &restore)]);
    machine.assert_restorable();
    let mut found = backup::gather(&machine.tables).copy();
    let mut taken = taken;
    for session in taken.sessions.iter_mut().chain(&mut found.sessions) {
        session.deadline = None;
    }
    assert_eq!(found, taken, "a restored backup has the same records");
}

/// Reads the next command from the input. There are few different names, so that commands affect
/// each other.
fn next(input: &mut Input<'_>, at: &mut u64) -> Envelope {
    let kind = input.byte();
    let renewals = match kind >> 6 {
        3 => vec![Renewal { id: session_id(input.byte()), at: ClusterTime(*at) }],
        bits => {
            *at += u64::from(bits) * 20_000;
            Vec::new()
        }
    };
    let (one, two) = (input.byte(), input.byte());
    of(*at, renewals, &command(kind & 0x3f, one, two, input))
}

fn command(kind: u8, one: u8, two: u8, input: &mut Input<'_>) -> Command {
    match kind % 22 {
        0..=4 => Command::Kv(kv(kind, one, two)),
        5..=7 => Command::Txn((0..=one % 6).map(|_| operation(input)).collect()),
        8 | 9 => Command::SessionCreate(session(one, two)),
        10 => Command::SessionDestroy(session_id(one)),
        11 => Command::SessionExpire { id: session_id(one), sequence: u64::from(two % 3) },
        12 | 13 => Command::Register(Box::new(registration(one, two))),
        14 => Command::Deregister(Deregistration {
            node: node_name(one),
            service: (two & 1 > 0).then(|| format!("s{}", two >> 6)),
            check: (two & 2 > 0).then(|| format!("c{}", two >> 6)),
        }),
        15 => Command::CheckUpdate(vec![CheckUpdate {
            node: node_name(one),
            check: format!("c{}", two % 4),
            status: status(two >> 2),
            output: format!("{two}"),
        }]),
        16 => Command::TombstoneReap(Index(u64::from(one))),
        17 => Command::PreparedCreate(Box::new(prepared(one, two))),
        18 => Command::PreparedUpdate(Box::new(prepared(one, two))),
        19 => Command::PreparedDelete(prepared(one, two).id),
        20 => Command::CoordinateUpdate(vec![NodeCoordinate {
            node: node_name(one),
            segment: if two & 1 > 0 { "x".to_owned() } else { String::new() },
            coordinate: Coordinate::default(),
        }]),
        _ => Command::Autopilot {
            settings: Box::new(Autopilot { min_quorum: one.into(), ..Autopilot::default() }),
            index: (two & 1 > 0).then(|| Index(u64::from(two >> 1))),
        },
    }
}

fn session_id(of: u8) -> SessionId {
    SessionId(Uuid::from_u128(u128::from(of % 4) + 1))
}

/// `n0` to `n3`. The second name is sometimes `N1`, which means the same node.
fn node_name(of: u8) -> String {
    if of % 8 == 5 { "N1".to_owned() } else { format!("n{}", of % 4) }
}

fn key(of: u8) -> String {
    ["a", "a/", "a/b", "a/b/c", "b", "", "b/1", "c"][usize::from(of % 8)].to_owned()
}

fn status(of: u8) -> CheckStatus {
    CheckStatus::from_word(["passing", "warning", "critical", "odd"][usize::from(of % 4)])
}

fn kv(kind: u8, one: u8, two: u8) -> KvOp {
    let (value, flags) = (Bytes::from(vec![two; usize::from(two % 3)]), u64::from(one >> 3));
    let (session, index) = (session_id(two), Index(u64::from(two)));
    let verb = match (kind ^ one >> 3) % 12 {
        0 | 1 => KvVerb::Set { value, flags },
        2 => KvVerb::Cas { value, flags, index },
        3 | 4 => KvVerb::Lock { value, flags, session },
        5 => KvVerb::Unlock { value, flags, session },
        6 => KvVerb::Delete,
        7 => KvVerb::DeleteCas { index },
        8 => KvVerb::DeleteTree,
        9 => KvVerb::GetTree,
        10 => KvVerb::CheckSession { session: session.to_string() },
        _ => KvVerb::CheckNotExists,
    };
    KvOp { key: key(one), verb }
}

fn operation(input: &mut Input<'_>) -> TxnOp {
    let (kind, one, two) = (input.byte(), input.byte(), input.byte());
    let verb = match kind >> 4 {
        0..=5 => RecordVerb::Set,
        6 | 7 => RecordVerb::Cas(Index(u64::from(two))),
        8 => RecordVerb::Get,
        9..=12 => RecordVerb::Delete,
        _ => RecordVerb::DeleteCas(Index(u64::from(two))),
    };
    let Registration { node, service, mut checks, .. } = registration(one, two);
    match kind % 8 {
        0..=3 => TxnOp::Kv(kv(kind >> 3, one, two)),
        4 => TxnOp::Node { verb, node: Box::new(node) },
        5 => TxnOp::Service {
            verb,
            service: Box::new(service.unwrap_or_else(|| instance(one, two))),
        },
        6 => {
            TxnOp::Check { verb, check: Box::new(checks.pop().unwrap_or_else(|| check(one, two))) }
        }
        _ => TxnOp::InvalidOperation("no".to_owned()),
    }
}

fn session(one: u8, two: u8) -> SessionSpec {
    let checks = (two & 1 > 0).then(|| vec![format!("c{}", two >> 6)]);
    SessionSpec {
        lock_delay_ms: u64::from(two >> 4) * 5_000,
        behavior: if two & 2 > 0 { Behavior::Delete } else { Behavior::Release },
        ttl_ms: (two & 4 > 0).then_some(10_000),
        node_checks: checks.unwrap_or_default(),
        service_checks: (two & 8 > 0).then(|| vec![("c1".to_owned(), String::new())]),
        ..SessionSpec::new(session_id(one), node_name(one >> 2))
    }
}

fn registration(one: u8, two: u8) -> Registration {
    let ids = ["", "", "aa", "bb"];
    let node = Node {
        id: ids[usize::from(two >> 6)].to_owned(),
        name: node_name(one),
        address: format!("10.0.0.{}", two % 3),
        ..Node::default()
    };
    Registration {
        node,
        skip_node_update: one & 8 > 0,
        service: (one & 16 > 0).then(|| instance(one, two)),
        checks: if one & 32 > 0 { vec![check(one, two)] } else { Vec::new() },
    }
}

fn instance(one: u8, two: u8) -> Service {
    Service {
        node: node_name(one),
        id: format!("s{}", two % 3),
        name: ["web", "Web", "db"][usize::from(two >> 2) % 3].to_owned(),
        tags: vec![format!("t{}", two % 5)],
        address: if two & 1 > 0 { "10.1.0.1".to_owned() } else { String::new() },
        connect_service: if two & 64 > 0 { "db".to_owned() } else { String::new() },
        ..Service::default()
    }
}

fn check(one: u8, two: u8) -> Check {
    Check {
        node: node_name(one),
        id: format!("c{}", two % 4),
        status: status(two >> 2),
        service_id: if two & 16 > 0 { format!("s{}", two % 3) } else { String::new() },
        ..Check::default()
    }
}

fn prepared(one: u8, two: u8) -> PreparedQuery {
    let template = if two & 1 > 0 { "geo-" } else { "" };
    PreparedQuery {
        id: PreparedId(Uuid::from_u128(u128::from(one % 4) + 100)),
        name: format!("{template}{}", ["", "p", "P", "q"][usize::from(two >> 2) % 4]),
        session: (two & 2 > 0).then(|| session_id(one >> 2)),
        token: String::new(),
        template: PreparedTemplate {
            kind: if two & 1 > 0 {
                base::model::TemplateKind::NamePrefixMatch
            } else {
                base::model::TemplateKind::None
            },
            ..PreparedTemplate::default()
        },
        service: PreparedService { service: "web".to_owned(), ..PreparedService::default() },
        dns_ttl: String::new(),
        dns_ttl_ms: None,
        create: Index(0),
        modify: Index(0),
    }
}

fn envelope_seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    let mut all = Vec::new();
    for kind in 0..22 {
        let tail = [0x04, 0x38, 0x05, 0x45, 0x10, 0x16, 0x86, 0x20, 0x31];
        let mut input = Input::new(&tail);
        let envelope = of(1_000, Vec::new(), &command(kind, 0x35, 0x1d, &mut input));
        all.push(codec::encode(&envelope));
        seeds.push(pieces(&[all.last().map_or_default(Vec::as_slice)]));
    }
    seeds.push(pieces(&all));
    seeds.push(pieces(&restores()));
    seeds
}

/// Two restores of a backup: one in a single command, and one in parts.
fn restores() -> Vec<Vec<u8>> {
    let mut machine = Machine::default();
    for kind in [12, 8, 4, 17, 20, 21] {
        let mut input = Input::new(&[]);
        machine.apply(&[of(5, Vec::new(), &command(kind, 0x30, 0x06, &mut input))]);
    }
    let records = Box::new(backup::gather(&machine.tables).copy());
    let commands = [
        Command::Restore(records.clone()),
        Command::RestorePart { id: 7, part: 0, records: records.clone() },
        Command::RestorePart { id: 7, part: 1, records },
        Command::RestoreParts { id: 7, parts: 2 },
    ];
    commands.iter().map(|command| codec::encode(&of(9, Vec::new(), command))).collect()
}

/// Pseudo-random sequences from a linear congruential generator.
fn sequence_seeds() -> Vec<Vec<u8>> {
    let seed = |seed: u32| {
        let mut state = seed;
        let next = move || {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            state.to_be_bytes()[0]
        };
        std::iter::repeat_with(next).take(160).collect()
    };
    (1..=24).map(seed).collect()
}
