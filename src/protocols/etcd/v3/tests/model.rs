//! Compares random operations with a model that keeps a full copy of the keys for each revision.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{Compare, PutRequest, RangeRequest};
use etcd_proto::mvccpb::KeyValue;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::fixture::{Fixture, bytes, delete, txn};
use crate::auth::Identity;
use crate::{HistoryHash, Keyspace, Operation, Position, Scan, Version};

type Keys = BTreeMap<Bytes, KeyValue>;
/// The keys of a scan, their count, and whether there are more.
type Found = (Vec<KeyValue>, usize, bool);

const LEASES: [i64; 5] = [0, 0, 0, 1, -2];

fn select(keys: &Keys, key: &[u8], end: &[u8]) -> Vec<KeyValue> {
    let is_in = |pair: &&KeyValue| match end {
        [] => pair.key == key,
        _ => pair.key >= key && (end == [0] || pair.key < end),
    };
    keys.values().filter(is_in).cloned().collect()
}

#[derive(Default)]
struct Model {
    revision: i64,
    compacted: i64,
    copies: BTreeMap<i64, Keys>,
    events: Vec<KeyValue>,
    leases: Vec<i64>,
}

#[derive(Default)]
struct Draft {
    keys: Keys,
    events: Vec<KeyValue>,
    found: Vec<Found>,
}

impl Model {
    fn run(&mut self, requests: &[Request]) -> Option<Vec<Found>> {
        let mut draft = Draft { keys: self.copies[&self.revision].clone(), ..Draft::default() };
        requests.iter().try_for_each(|request| self.step(request, &mut draft))?;
        self.revision += i64::from(!draft.events.is_empty());
        self.copies.insert(self.revision, draft.keys);
        self.events.extend(draft.events);
        Some(draft.found)
    }

    fn step(&self, request: &Request, draft: &mut Draft) -> Option<()> {
        let mod_revision = self.revision + 1;
        match request {
            Request::RequestRange(range) => draft.found.push(self.range(range, &draft.keys)?),
            Request::RequestPut(put) => {
                (put.lease == 0 || self.leases.contains(&put.lease)).then_some(())?;
                let old = select(&draft.keys, &put.key, b"");
                let (create_revision, version) = old
                    .first()
                    .map_or((mod_revision, 1), |old| (old.create_revision, old.version + 1));
                let PutRequest { key, value, lease, .. } = put.clone();
                let pair = KeyValue { key, create_revision, mod_revision, version, value, lease };
                draft.keys.insert(put.key.clone(), pair.clone());
                draft.events.push(pair);
                draft.found.push((old.clone(), old.len(), false));
            }
            Request::RequestDeleteRange(delete) => {
                let old = select(&draft.keys, &delete.key, &delete.range_end);
                draft.found.push((old.clone(), old.len(), false));
                for KeyValue { key, .. } in old {
                    draft.keys.remove(&key);
                    draft.events.push(KeyValue { key, mod_revision, ..KeyValue::default() });
                }
            }
            Request::RequestTxn(txn) => {
                let Compare { key, range_end, .. } = &txn.compare[0];
                let holds = select(&self.copies[&self.revision], key, range_end)
                    .iter()
                    .all(|pair| pair.version < 2);
                for operation in if holds { &txn.success } else { &txn.failure } {
                    self.step(operation.request.as_ref()?, draft)?;
                }
            }
        }
        Some(())
    }

    fn range(&self, range: &RangeRequest, current: &Keys) -> Option<Found> {
        let keys = match range.revision {
            0 => current,
            revision => self.copies.get(&revision).filter(|_| revision >= self.compacted)?,
        };
        let mut pairs = select(keys, &range.key, &range.range_end);
        let count = pairs.len();
        pairs.retain(|pair| pair.mod_revision >= range.min_mod_revision);
        if range.sort_order != 0 {
            pairs.sort_by_key(|pair| -pair.create_revision);
        }
        let limit = usize::try_from(range.limit).ok()?;
        let has_more = pairs.len() > limit;
        pairs.truncate(limit);
        Some((pairs, count, has_more))
    }

    fn revoke(&mut self, id: i64) {
        self.leases.retain(|lease| *lease != id);
        let attached = self.copies[&self.revision].values().filter(|pair| pair.lease == id);
        let deletions: Vec<_> =
            attached.map(|pair| delete(&String::from_utf8_lossy(&pair.key), "")).collect();
        self.run(&deletions);
    }

    /// After a sweep, only the events from the compaction on are left, and the older values that it saw.
    fn assert_same_history(&self, keyspace: &Keyspace) {
        let seen = &self.copies[&self.compacted.max(1)];
        let is_kept = |pair: &&KeyValue| {
            pair.mod_revision >= self.compacted || seen.get(&pair.key) == Some(pair)
        };
        let stored: Vec<_> = keyspace.versions().iter().map(Version::key_value).collect();
        assert_eq!(stored, self.events.iter().filter(is_kept).cloned().collect::<Vec<_>>());
        for version in keyspace.versions_from(Position::after(self.compacted)) {
            let is_new = version.key_value().create_revision == version.revision();
            let previous =
                self.copies[&(version.revision() - 1)].get(version.key()).filter(|_| !is_new);
            assert_eq!(keyspace.previous(version).map(Version::key_value).as_ref(), previous);
        }
    }
}

fn pick<T: Copy, const N: usize>(random: &mut StdRng, all: [T; N]) -> T {
    all[random.random_range(0..N)]
}

fn request(random: &mut StdRng, revision: i64, depth: u8) -> Request {
    let start = pick(random, ["a", "a\0", "ab", "b", "c", "d", "e"]);
    let end = pick(random, ["", "", "\0", "b", "d"]);
    let (key, range_end) = (bytes(start), bytes(end));
    let recent = (revision + random.random_range(-12..2)).max(1);
    match random.random_range(0..if depth < 2 { 10 } else { 8 }) {
        0..4 => {
            let value = vec![random.random(); pick(random, [0, 1, 200])].into();
            Request::RequestPut(PutRequest {
                key,
                value,
                lease: pick(random, LEASES),
                prev_kv: true,
                ..PutRequest::default()
            })
        }
        4 => delete(start, end),
        5..8 => {
            let (sort_order, sort_target) =
                pick(random, [(0, 0), (SortOrder::Descend as i32, SortTarget::Create as i32)]);
            let [revision, min_mod_revision] = [(); 2].map(|()| pick(random, [0, recent]));
            let limit = pick(random, [1, 2, i64::MAX]);
            Request::RequestRange(RangeRequest {
                key,
                range_end,
                limit,
                revision,
                sort_order,
                sort_target,
                min_mod_revision,
                ..RangeRequest::default()
            })
        }
        _ => {
            let (result, target_union) =
                (CompareResult::Less as i32, Some(TargetUnion::Version(2)));
            let mut branch = || {
                (0..random.random_range(0..4))
                    .map(|_| request(random, revision, depth + 1))
                    .collect()
            };
            txn(
                vec![Compare { result, target: 0, key, range_end, target_union }],
                branch(),
                branch(),
            )
        }
    }
}

fn found(scan: &Scan) -> Found {
    (
        scan.found.iter().map(Version::key_value).collect(),
        scan.count.try_into().expect("a count"),
        scan.has_more,
    )
}

fn hash(keyspace: &Keyspace) -> u32 {
    let mut sum = HistoryHash::new(keyspace, 0).expect("the current revision");
    while !sum.advance(keyspace).expect("no compaction") {}
    sum.hash
}

#[test]
fn random_operations_match_the_model_across_restarts() {
    for seed in 0..20 {
        let (mut random, mut fixture) = (StdRng::seed_from_u64(seed), Fixture::default());
        let mut model = Model {
            revision: 1,
            compacted: -1,
            copies: [(1, Keys::new())].into(),
            ..Model::default()
        };
        for _ in 0..1000 {
            let id = pick(&mut random, [1, -2]);
            match random.random_range(0..40) {
                0 => fixture.restart(),
                1 => {
                    let before = hash(&fixture.keyspace);
                    fixture.settle();
                    assert_eq!(hash(&fixture.keyspace), before, "seed {seed}");
                    model.assert_same_history(&fixture.keyspace);
                }
                2 => {
                    let revision = model.revision + random.random_range(-10..2);
                    let is_valid = revision > model.compacted && revision <= model.revision;
                    assert_eq!(fixture.apply(&Operation::Compact(revision)).is_ok(), is_valid);
                    model.compacted = if is_valid { revision } else { model.compacted };
                }
                3 => {
                    let revoked = fixture.apply(&Operation::Revoke(Identity::Anonymous, id));
                    assert_eq!(revoked.is_ok(), model.leases.contains(&id));
                    model.revoke(id);
                }
                4..7 => {
                    assert_eq!(fixture.grant(id, 5).is_err(), model.leases.contains(&id));
                    model.leases.push(id);
                }
                _ => {
                    let request = request(&mut random, model.revision, 0);
                    let outcome =
                        fixture.begin(request.clone()).and_then(|outcome| fixture.finish(outcome));
                    let actual =
                        outcome.ok().map(|outcome| outcome.scans.iter().map(found).collect());
                    assert_eq!(actual, model.run(&[request]), "seed {seed}");
                }
            }
            assert_eq!(fixture.keyspace.revision(), model.revision, "seed {seed}");
        }
    }
}
