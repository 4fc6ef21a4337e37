//! Which entry hosts are in DNS.

use std::time::Duration;

use fleet_types::State;
use fleet_types::ingress::{Entrance, Zone};

use super::entry_hosts::{serve, servers};
use crate::entries::is_kept;
use crate::listing::{Candidate, listing};

/// Decides anew, and returns the hosts in DNS. Each of h1 and h2 is `STATE SECONDS`.
fn decide(entrance: &mut Entrance, hosts: [&str; 2]) -> String {
    let candidate = |(host, text): (&'static str, &str)| {
        let (state, seconds) = text.split_once(' ').unwrap();
        Candidate {
            host,
            addresses: vec![[192, 0, 2, 1].into()],
            serves: matches!(state, "up" | "drained"),
            since: Duration::from_secs(seconds.parse().unwrap()),
            is_away: state == "away",
            is_drained: state == "drained",
        }
    };
    let candidates: Vec<_> = ["h1", "h2"].into_iter().zip(hosts).map(candidate).collect();
    let next = listing(entrance, &candidates);
    (entrance.published, entrance.failed) = (next.published, next.failed);
    entrance.published.keys().cloned().collect::<Vec<_>>().join(" ")
}

fn follow(steps: &[([&str; 2], &str)]) {
    let mut entrance = Entrance::default();
    for (hosts, expected) in steps {
        assert_eq!(decide(&mut entrance, *hosts), *expected, "{hosts:?}");
    }
}

#[test]
fn a_host_that_fails_again_and_again_changes_dns_once() {
    follow(&[
        (["up 0", "down 0"], "h1"),
        (["up 1", "up 0"], "h1 h2"),
        (["up 9", "down 4"], "h1 h2"),
        (["up 9", "down 5"], "h1"),
        (["up 9", "up 50"], "h1"),
        (["up 9", "down 0"], "h1"),
        (["up 9", "up 59"], "h1"),
        (["up 9", "up 60"], "h1 h2"),
    ]);
}

#[test]
fn the_last_host_stays_and_any_host_is_better_than_none() {
    follow(&[
        (["up 0", "up 0"], "h1 h2"),
        (["down 9", "up 9"], "h2"),
        (["down 99", "down 99"], "h2"),
        (["up 0", "down 99"], "h1"),
        (["drained 9", "down 99"], "h1"),
    ]);
}

#[test]
fn a_drained_host_leaves_at_once_and_one_that_is_upgraded_stays() {
    follow(&[
        (["up 0", "up 0"], "h1 h2"),
        (["away 30", "up 9"], "h1 h2"),
        (["drained 0", "up 9"], "h2"),
        (["up 0", "up 9"], "h1 h2"),
    ]);
}

fn with_zone() -> State {
    let mut state = servers();
    state.ingress.zones.insert("a.b".to_owned(), Zone { keeps_addresses: true, ..Zone::default() });
    serve(&mut state);
    state
}

#[test]
fn a_drill_keeps_no_records() {
    let mut state = with_zone();
    assert!(is_kept(&state, "a.b") && !is_kept(&state, "c.d"));
    state.backups.settings.is_drill = true;
    assert!(!is_kept(&state, "a.b"));
}

#[test]
fn a_shorter_ttl_counts_only_when_the_longer_one_has_run_out() {
    let (mut entrance, zone) = (Entrance::default(), Zone { ttl: 5, ..Zone::default() });
    entrance.note_ttl(60, 0);
    assert_eq!(entrance.cache_seconds(&zone, 1000), 60);
    entrance.note_ttl(5, 1000);
    assert_eq!([1010, 1060].map(|now| entrance.cache_seconds(&zone, now)), [50, 5]);
}
