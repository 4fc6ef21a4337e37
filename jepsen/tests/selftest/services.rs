//! Tests the checkers for locks, sessions, watches, the catalog, DNS, membership and logs. Each
//! test uses a small history that satisfies or violates one guarantee.

use portolan_jepsen::checkers::{Verdict, catalog, dns, hygiene, lock, membership, session, watch};
use portolan_jepsen::history::{Action, Answer, Condition, Instance, Level, Op, Outcome, Write};

use crate::rng::Rng;
use crate::{assert_invalid, assert_valid};

const SECOND: u64 = 1_000_000_000;

fn op(client: u32, (invoked, completed): (u64, u64), action: Action, answer: Answer) -> Op {
    Op { client, node: client % 3, invoked, completed, action, outcome: Outcome::Ok(answer) }
}

fn written(revision: u64) -> Answer {
    Answer::Written { revision: Some(revision) }
}

/// Runs a case at a hundred random start times. Its valid variant must pass, and its broken variant
/// must fail.
fn check_both_variants(make: impl Fn(u64, bool) -> Verdict, context: &str) {
    for seed in 0..100 {
        let start = Rng::new(seed).below(100 * SECOND) + 30 * SECOND;
        assert_valid(&make(start, false), &format!("{context}, from {start}"));
        assert_invalid(&make(start, true), &format!("{context} broken, from {start}"));
    }
}

#[test]
fn stale_tokens_and_overlapping_uses_are_found() {
    let make = |start: u64, broken: bool| {
        let acquire = |client, time, token| {
            let action = Action::Acquire { key: "k".into(), session: format!("s{client}") };
            op(client, (time, time + 5), action, Answer::Acquired { token: Some(token) })
        };
        let use_resource = |client, time, token, accepted| {
            let action = Action::Use { key: "k".into(), token };
            op(client, (time, time + 5), action, Answer::Used { accepted })
        };
        let ops = [
            acquire(1, start, 5),
            use_resource(1, start + 10, 5, true),
            acquire(2, start + 20, 8),
            use_resource(2, start + 30, 8, true),
            use_resource(1, start + 40, 5, broken),
        ];
        lock::check(&ops, &lock::Options::default())
    };
    check_both_variants(make, "stale token");
    let make = |start: u64, broken: bool| {
        let used = |client, from, to| {
            let action = Action::UseUnfenced { key: "k".into(), session: format!("s{client}") };
            op(client, (from, to), action, Answer::Used { accepted: true })
        };
        let second = if broken { start + 50 } else { start + 150 };
        let ops = [used(1, start, start + 100), used(2, second, second + 100)];
        lock::check(&ops, &lock::Options::default())
    };
    check_both_variants(make, "overlap");
}

#[test]
fn early_and_late_ends_of_sessions_are_found() {
    let history = |start: u64, dead: u64, alive: bool| {
        let session = || "s".to_owned();
        let ops = [
            op(
                1,
                (start, start + 5),
                Action::CreateSession { ttl: 10_000 },
                Answer::SessionCreated { session: session() },
            ),
            op(
                1,
                (start + SECOND, start + SECOND + 5),
                Action::Renew { session: session() },
                Answer::Alive { alive: true },
            ),
            op(
                2,
                (start + dead, start + dead + 5),
                Action::SessionInfo { session: session() },
                Answer::Alive { alive },
            ),
        ];
        session::check(&ops, &session::Options::default())
    };
    let early =
        |start, broken| history(start, if broken { 10 * SECOND } else { 12 * SECOND }, false);
    check_both_variants(early, "early expiry");
    let late = |start, broken| history(start, if broken { 14 * SECOND } else { 12 * SECOND }, true);
    check_both_variants(late, "late expiry");
}

#[test]
fn missed_wakeups_are_found() {
    let make = |start: u64, broken: bool| {
        let key = || "k".to_owned();
        let write = Write { key: key(), value: Some(7), condition: Condition::Always };
        let woken = start + if broken { 3 * SECOND } else { SECOND / 2 };
        let response = Answer::Value { value: Some(7), revision: 20, store: None };
        let ops = [
            op(1, (start, start + 5), Action::Write(write), written(20)),
            op(2, (start - 10, woken), Action::Watch { key: key(), after: 10 }, response),
        ];
        watch::check(&ops, &watch::Options::default())
    };
    check_both_variants(make, "missed wake");
}

/// A watch on a partitioned server may miss the last write and return the state at its invocation.
/// A watch that is invoked after that write must not.
#[test]
fn outdated_watch_result_is_found_unless_invoked_before_the_write() {
    let make = |start: u64, broken: bool| {
        let key = || "k".to_owned();
        let write = |value| Write { key: key(), value: Some(value), condition: Condition::Always };
        let response =
            |value, revision| Answer::Value { value: Some(value), revision, store: None };
        let (invoked, after) = if broken { (start + 1, 30) } else { (start - 3 * SECOND, 20) };
        let read = Action::Read { key: key(), level: Level::Default };
        let ops = [
            op(1, (start - 5 * SECOND, start - 4 * SECOND), Action::Write(write(7)), written(20)),
            op(1, (start - 5, start), Action::Write(write(8)), written(30)),
            op(
                2,
                (invoked, start + 2 * SECOND),
                Action::Watch { key: key(), after },
                response(7, 20),
            ),
            op(1, (start + 3 * SECOND, start + 4 * SECOND), read, response(8, 30)),
        ];
        let faults = vec![(0, start + 30 * SECOND)];
        watch::check(&ops, &watch::Options { faults, ..watch::Options::default() })
    };
    check_both_variants(make, "outdated watch result");
}

fn instance(port: u16) -> Instance {
    Instance { node: "n".into(), id: "i".into(), port, passing: true }
}

fn registered(start: u64, port: u16) -> Op {
    let action = Action::Register { service: "web".into(), instance: instance(port) };
    op(1, (start, start + 5), action, written(start))
}

#[test]
fn stale_catalogs_and_names_are_found() {
    let response =
        |port| Answer::Instances { instances: vec![instance(port)], store: None, age: None };
    let lookup = |start: u64, broken: bool| {
        let action = Action::Lookup { service: "web".into(), level: Level::Default };
        let answer = response(if broken { 1 } else { 2 });
        let ops = [
            registered(start, 1),
            registered(start + 10, 2),
            op(2, (start + 20, start + 30), action, answer),
        ];
        catalog::check(&ops, &catalog::Options::default())
    };
    check_both_variants(lookup, "stale lookup");
    let resolved = |start: u64, broken: bool| {
        let time = start + if broken { 9 * SECOND } else { 4 * SECOND };
        let action = Action::Resolve { service: "web".into() };
        let ops = [
            registered(start, 1),
            registered(start + 10, 2),
            op(2, (time, time + 5), action, response(1)),
        ];
        dns::check(&ops, &dns::Options::default())
    };
    check_both_variants(resolved, "stale name");
    let empty = |start: u64, broken: bool| {
        let time = start + if broken { 9 * SECOND } else { 4 * SECOND };
        let action = Action::Resolve { service: "web".into() };
        let none = Answer::Instances { instances: Vec::new(), store: None, age: None };
        let ops = [registered(start, 1), op(2, (time, time + 5), action, none)];
        dns::check(&ops, &dns::Options::default())
    };
    check_both_variants(empty, "no such name");
}

#[test]
fn removed_voter_that_reappears_is_found() {
    let make = |start: u64, broken: bool| {
        let members = |time, index, names: &[&str]| {
            let voters = names.iter().map(|name| (*name).to_owned()).collect();
            let answer =
                Answer::Membership { index: Some(index), voters, learners: vec![], leader: None };
            op(1, (time, time + 5), Action::Members { level: Level::Strong }, answer)
        };
        let gone = membership::Change {
            name: "c".into(),
            added: false,
            invoked: start + 10,
            completed: Some(start + 20),
        };
        let options = membership::Options {
            initial: ["a", "b", "c"].map(str::to_owned).to_vec(),
            changes: vec![gone],
            ..Default::default()
        };
        let last: &[&str] = if broken { &["a", "b", "c"] } else { &["a", "b"] };
        let ops = [members(start, 1, &["a", "b", "c"]), members(start + 30, 4, last)];
        membership::check(&ops, &options)
    };
    check_both_variants(make, "removed voter");
}

#[test]
fn log_problems_and_resource_growth_are_found() {
    let options = hygiene::LogOptions {
        allowed: vec!["peer is gone".into()],
        secrets: vec!["hunter2!".into()],
    };
    let check = |text| hygiene::check_log("node-1", text, &options);
    assert_valid(&check("INFO fine\nERROR raft: peer is gone\nINFO key=MY_ERROR_X\n"), "clean");
    assert_invalid(&check("ERROR store: bytes are wrong\n"), "error");
    assert_invalid(&check("thread 'main' panicked at src/x.rs:1:2:\n"), "panic");
    assert_invalid(&check("INFO joined with hunter2!\n"), "secret");
    let growing = |step: u64| {
        let sample = |second: u64| hygiene::Sample {
            time: (10 + second) * SECOND,
            memory: (100 << 20) + second * step,
            descriptors: 40,
        };
        let samples: Vec<_> = (0..60).map(sample).collect();
        hygiene::check_growth("node-1", &samples, &hygiene::GrowthOptions::default())
    };
    assert_valid(&growing(1 << 16), "steady");
    assert_invalid(&growing(4 << 20), "growing");
}
