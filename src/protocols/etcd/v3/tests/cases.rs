//! Large data, time, the quota, restores and limits.

use std::hash::{DefaultHasher, Hasher as _};

use base::space::Machine as _;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::compare::TargetUnion;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{Compare, PutRequest, RangeRequest};

use super::fixture::{Fixture, all_of, bytes, delete, put, range, txn};
use crate::{Applied, Keyspace, Operation, Row, State, Step, validate};

fn with_keys(count: usize) -> Fixture {
    let mut fixture = Fixture::default();
    fixture.run(all_of((0..count).map(|number| put(&format!("k{number:05}"), "old"))));
    fixture
}

#[test]
fn rows_keep_their_format() {
    let mut fixture = Fixture::default();
    fixture.run(put("k", "v"));
    assert_eq!(fixture.stored.len(), 1);
    fixture.grant(3, 1).expect("a lease");
    let rows: Vec<_> = fixture.stored.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    let expected: [(&[u8], &[u8]); 2] = [
        (b"l\0\0\0\0\0\0\0\x03", b"\x01\x02\xfb\xe8\x03"),
        (b"v\0\0\0\0\0\0\0\x02\0\0\0\0", b"\x0a\x01k\x10\x02\x18\x02\x20\x01\x2a\x01v"),
    ];
    assert_eq!(rows, expected);
    assert_eq!(
        Row::State(State::new(3, 2)).encode().1[..],
        *b"\x01\x06\x04\0\0\0\0\xfc\0\0\0\x80\0"
    );
}

#[test]
fn large_range_stays_at_its_revision_until_that_is_removed() {
    let mut fixture = with_keys(3000);
    let [mut first, second] = [(); 2].map(|()| fixture.begin(range("k", "l")).expect("a range"));
    first.advance(&fixture.keyspace).expect("a piece");
    assert!(!first.is_complete());
    fixture.run(all_of([put("k02999", "new"), delete("k02998", ""), put("k9", "new")]));
    fixture.compact();
    let first = fixture.finish(first).expect("nothing is removed yet");
    assert_eq!(first.found(), 3000);
    assert!(first.scans[0].found.iter().all(|version| version.revision() == 2));
    fixture.settle();
    assert_eq!(fixture.finish(second).err(), Some(Error::Compacted));
}

#[test]
fn large_condition_reaches_its_last_key_and_writes_have_a_limit() {
    let mut fixture = with_keys(3000);
    let target_union = Some(TargetUnion::Version(1));
    let unchanged =
        Compare { key: bytes("k"), range_end: bytes("l"), target_union, ..Compare::default() };
    let costly = txn(vec![unchanged.clone(); 400], vec![put("a", "")], Vec::new());
    assert_eq!(fixture.begin(costly).err(), Some(Error::TooManyOps));
    let query = txn(vec![unchanged], Vec::new(), Vec::new());
    assert!(matches!(fixture.run(query.clone()).step, Step::Txn { succeeded: true, .. }));
    fixture.run(put("k02999", "new"));
    assert!(matches!(fixture.run(query).step, Step::Txn { succeeded: false, .. }));
}

#[test]
fn large_results_of_a_write_survive_a_compaction_for_a_moment() {
    let mut fixture = with_keys(5000);
    let outcome = fixture.begin(delete("k", "l")).expect("a deletion");
    assert_eq!(outcome.found(), 0);
    fixture.run(put("a", ""));
    fixture.compact();
    fixture.restart();
    fixture.settle();
    assert_eq!(fixture.finish(outcome).expect("the history is held").found(), 5000);
    assert!(fixture.keyspace.has_deadlines());
    fixture.now.0 += 3000;
    assert_eq!(fixture.settle(), 5);
    assert_eq!(fixture.keyspace.versions().iter().count(), 1);
    assert!(!fixture.keyspace.has_deadlines());
}

#[test]
fn history_of_a_hot_key_is_removed_in_batches() {
    let mut fixture = Fixture::default();
    for number in 0..10_000 {
        fixture.run(put(
            &if number % 100 == 0 { format!("cold{number}") } else { "hot".to_owned() },
            "",
        ));
    }
    let copy = fixture.keyspace.versions();
    fixture.compact();
    fixture.apply(&Operation::Maintain).expect("a batch");
    assert!((7000..9000).contains(&fixture.stored.len()));
    fixture.restart();
    fixture.settle();
    fixture.restart();
    assert_eq!((fixture.keyspace.versions().iter().count(), copy.iter().count()), (101, 10_000));
}

#[test]
fn late_expiry_spares_a_renewed_lease_and_late_renewal_fails() {
    let mut fixture = Fixture::default();
    fixture.grant(1, 5).and(fixture.grant(2, 5)).expect("leases");
    fixture.now.0 = 4999;
    assert_eq!(fixture.settle(), 0);
    fixture.apply(&Operation::Renew(vec![1])).expect("a renewal");
    fixture.now.0 = 5000;
    fixture.apply(&Operation::Expire(vec![1])).expect("an expiry");
    assert!(
        matches!(fixture.apply(&Operation::Renew(vec![1, 2])), Ok(Applied::Renewed(ttls)) if ttls == [5, 0])
    );
    fixture.now.0 = 10_000;
    assert_eq!((fixture.settle(), fixture.keyspace.lease_count()), (1, 0));
    assert_eq!(fixture.grant(1, i64::MAX), Err(Error::LeaseTtlTooLarge));
}

#[test]
fn quota_counts_history_and_its_alarm_lifts_itself() {
    let mut fixture = Fixture { quota: Some(10_000), ..Fixture::default() };
    let large = put("k", &"x".repeat(1000));
    assert_eq!((0..20).filter(|_| fixture.begin(large.clone()).is_ok()).count(), 8);
    fixture.restart();
    assert_eq!(fixture.begin(all_of([all_of([put("a", "")])])).err(), Some(Error::NoSpace));
    assert_eq!(fixture.grant(1, 5), Err(Error::NoSpace));
    fixture.run(delete("k", ""));
    fixture.now.0 += 60_000;
    fixture.settle();
    assert_eq!(fixture.keyspace.alarms()[0].member_id, 7);
    fixture.compact();
    fixture.settle();
    assert_eq!(fixture.keyspace.alarms(), []);

    assert!(
        fixture.begin(put("k", &"x".repeat(20_000))).is_err()
            && fixture.begin(large.clone()).is_err()
    );
    fixture.quota = Some(u64::MAX);
    fixture.run(large);
}

#[test]
fn kubernetes_can_prepare_a_compaction_without_room() {
    let mut fixture = Fixture { quota: Some(1), ..Fixture::default() };
    assert!(fixture.begin(put("compact_rev_key", &"1".repeat(21))).is_err());
    assert_eq!(
        (0..2000).filter(|_| fixture.begin(all_of([put("compact_rev_key", "1")])).is_ok()).count(),
        1024
    );
}

#[test]
fn sorted_range_with_a_small_limit_holds_few_keys() {
    let mut fixture = with_keys(3000);
    fixture.run(put("k01500", "new"));
    let newest = RangeRequest {
        key: bytes("k"),
        range_end: bytes("l"),
        limit: 2,
        sort_order: 2,
        sort_target: 3,
        ..RangeRequest::default()
    };
    let mut outcome = fixture.begin(Request::RequestRange(newest)).expect("a range");
    outcome.advance(&fixture.keyspace).expect("a piece");
    outcome.trim();
    assert_eq!(outcome.found(), 3);
    let scan = &fixture.finish(outcome).expect("the rest").scans[0];
    assert_eq!([scan.found[0].key(), scan.found[1].key()], [b"k01500", b"k00000"]);
    assert_eq!((scan.count, scan.has_more), (3000, true));
}

#[test]
fn alarm_of_a_client_stays_until_it_is_disarmed() {
    for (kind, error) in [(1, Error::NoSpace), (2, Error::Corrupt)] {
        let mut fixture = Fixture::default();
        fixture.grant(1, 5).expect("a lease");
        fixture.apply(&Operation::Alarm { member: 7, kind, is_active: true }).expect("an alarm");
        fixture.now.0 += 60_000;
        fixture.settle();
        assert_eq!(fixture.begin(put("k", "")).err(), Some(error));
        fixture.apply(&Operation::Alarm { member: 7, kind, is_active: false }).expect("no alarm");
        fixture.restart();
        fixture.run(put("k", ""));
    }
}

#[test]
fn restore_keeps_revisions_only_in_an_unused_keyspace() {
    let mut backup = with_keys(1);
    backup.grant(1, 5).expect("a lease");
    backup.now.0 = 60_000;
    backup.restore_over(&Keyspace::default());
    assert_eq!(
        (backup.keyspace.revision(), backup.keyspace.compacted(), backup.settle()),
        (2, -1, 0)
    );

    let mut used = with_keys(2);
    let read = used.begin(range("k", "l")).expect("a range");
    used.run(put("k", ""));
    backup.restore_over(&used.keyspace);
    assert_eq!(backup.finish(read).err(), Some(Error::Compacted));
    assert!(backup.keyspace.compacted() > used.keyspace.revision() + 1);
    backup.restart();
    backup.settle();
    assert_eq!(backup.run(range("k", "l")).found(), 1);
}

#[test]
fn report_shortens_prefixes_if_there_are_too_many() {
    let mut fixture = with_keys(1);
    fixture.run(all_of([put("/registry/pods/a/b", ""), put("/registry/pods/c", "")]));
    assert_eq!(fixture.keyspace.versions().largest_prefixes(1)[0].0, b"/registry/pods/");
    let keyspace = with_keys(5000).keyspace;
    let report = keyspace.versions().largest_prefixes(1000);
    assert_eq!(report.iter().map(|(_, bytes)| bytes).sum::<u64>(), keyspace.used_bytes());
}

#[test]
fn validation_finds_duplicates_and_deep_nesting() {
    let nested = |depth| (0..depth).fold(put("a", ""), |inner, _| all_of([inner]));
    let duplicate = Err(Error::DuplicateKey);
    for (request, expected) in [
        (all_of([put("a", ""), nested(2)]), duplicate),
        (all_of([put("e", ""), delete("b", "c"), delete("a", "f"), delete("c", "d")]), duplicate),
        (all_of([put("f", ""), delete("a", "f"), delete("a", "\0")]), Ok(())),
        (all_of([txn(Vec::new(), vec![put("a", "")], vec![put("a", "")])]), Ok(())),
        (all_of([all_of(vec![range("a", ""); 128])]), Err(Error::TooManyOps)),
        (nested(49), Err(Error::TooManyOps)),
    ] {
        assert_eq!(validate(&request, 128), expected, "{request:?}");
    }
    assert_eq!(Fixture::default().run(nested(48)).revision, 2);
}

#[test]
fn only_keys_without_a_lease_are_lasting() {
    let mut fixture = with_keys(2);
    fixture.grant(3, 60).expect("a lease");
    let leased = PutRequest { key: bytes("lock"), lease: 3, ..PutRequest::default() };
    for (request, counts) in [
        (Request::RequestPut(leased), false),
        (delete("lock", ""), false),
        (put("k00000", "new"), true),
        (delete("k00001", ""), true),
    ] {
        let before = lasting_hash(&fixture.keyspace);
        fixture.run(request.clone());
        assert_eq!(lasting_hash(&fixture.keyspace) != before, counts, "{request:?}");
    }
}

fn lasting_hash(keyspace: &Keyspace) -> u64 {
    let mut hasher = DefaultHasher::new();
    keyspace.hash_lasting_keys(&mut hasher);
    hasher.finish()
}
