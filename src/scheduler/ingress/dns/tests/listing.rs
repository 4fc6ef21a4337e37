//! Which addresses of entry hosts are in DNS.

use std::time::Duration;

use fleet_types::ingress::{Entrance, Reach};

use super::address;
use crate::dns::listing::{Candidate, Test, listing};
use crate::dns::reach::{Needs, combine};

/// Decides anew, and returns the hosts in DNS. Each of h1 and h2 is `STATE SECONDS`.
fn decide(entrance: &mut Entrance, hosts: [&str; 2]) -> String {
    let mut candidates = Vec::new();
    for ((host, number), text) in [("h1", 1), ("h2", 2)].into_iter().zip(hosts) {
        let (state, seconds) = text.split_once(' ').unwrap();
        let since = Duration::from_secs(seconds.parse().unwrap());
        candidates.push(Candidate {
            host,
            address: address(number),
            serves: !matches!(state, "down" | "away" | "rebooting"),
            serves_for: since,
            test: match state {
                "closed" | "rebooting" => Test::Fails(Reach::Closed),
                "untested" => Test::Unknown,
                _ => Test::Passes,
            },
            test_for: since,
            is_away: matches!(state, "away" | "rebooting"),
            is_reserve: state == "drained",
        });
    }
    let next = listing(entrance, &candidates);
    entrance.published = next.published;
    entrance.failed = next.failed;
    entrance.unreached = next.unreached;
    entrance.published.keys().cloned().collect::<Vec<_>>().join(" ")
}

fn follow(steps: &[([&str; 2], &str)]) -> Entrance {
    let mut entrance = Entrance::default();
    for (hosts, expected) in steps {
        assert_eq!(decide(&mut entrance, *hosts), *expected, "{hosts:?}");
    }
    entrance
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
        (["closed 99", "down 99"], "h1"),
    ]);
}

#[test]
fn a_drained_host_leaves_at_once_and_one_that_is_upgraded_stays() {
    follow(&[
        (["up 0", "up 0"], "h1 h2"),
        (["away 30", "up 9"], "h1 h2"),
        (["drained 0", "up 9"], "h2"),
        (["up 0", "up 9"], "h1 h2"),
        (["rebooting 5", "up 9"], "h2"),
    ]);
}

#[test]
fn an_address_comes_only_after_its_test_and_leaves_when_that_fails() {
    let entrance = follow(&[
        (["untested 0", "closed 0"], ""),
        (["up 0", "closed 9"], "h1"),
        (["up 9", "up 0"], "h1 h2"),
        (["untested 0", "untested 0"], "h1 h2"),
        (["closed 4", "up 9"], "h1 h2"),
        (["closed 10", "up 9"], "h2"),
    ]);
    assert_eq!(entrance.unreached, [(address(1), Reach::Closed)].into());
}

#[test]
fn a_former_entry_host_stays_until_its_successor_works() {
    follow(&[
        (["up 0", "down 0"], "h1"),
        (["drained 0", "closed 99"], "h1"),
        (["drained 9", "untested 0"], "h1"),
        (["drained 9", "up 0"], "h2"),
    ]);
}

#[test]
fn where_no_test_gets_through_only_a_dead_host_leaves() {
    let entrance = follow(&[
        (["up 0", "up 0"], "h1 h2"),
        (["closed 99", "closed 4"], "h1 h2"),
        (["closed 99", "closed 99"], "h1 h2"),
        (["down 5", "closed 99"], "h2"),
    ]);
    assert_eq!(entrance.unreached.len(), 1);
}

#[test]
fn a_host_is_its_own_witness_only_if_no_other_can_be() {
    use Reach::{Closed, Open, Untested};
    for (of_others, expected) in [
        (&[][..], Open),
        (&[Some(Untested)], Open),
        (&[None], Untested),
        (&[Some(Closed), None], Closed),
        (&[Some(Closed), Some(Open)], Open),
    ] {
        let mut results: Vec<_> = of_others.iter().map(|result| ("h2", *result)).collect();
        results.push(("h1", Some(Open)));
        assert_eq!(combine("h1", &results), expected, "{of_others:?}");
    }
}

#[test]
fn a_site_needs_only_its_own_ports() {
    let passes = |http, https| {
        [Reach::OnlyHttp, Reach::OnlyHttps, Reach::OtherCluster]
            .map(|reach| Needs { http, https }.judge(reach) == Test::Passes)
    };
    assert_eq!(passes(true, false), [true, false, false]);
    assert_eq!(passes(false, true), [false, true, false]);
    assert_eq!(passes(true, true), [false; 3]);
}
