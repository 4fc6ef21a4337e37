//! Which entry hosts are in DNS, and what `status -what-if` says of a site.

use std::collections::BTreeMap;
use std::time::Duration;

use fleet_types::State;
use fleet_types::ingress::{Entrance, Zone};
use fleet_types::template::Blobs;
use fleet_types::what_if::{Harm, Target};

use super::entry_hosts::{serve, servers};
use crate::forecast;
use crate::ingress::entries::is_kept;
use crate::ingress::listing::{Candidate, listing};
use crate::what_if::sites_with_one_entry;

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
fn the_forecast_for_a_site_depends_on_its_hosts_its_zone_and_the_quorum() {
    let effects = |state: State, working: usize| {
        let voters: BTreeMap<_, _> =
            (1..=3).map(|number| (format!("h{number}"), number <= working)).collect();
        let all =
            forecast(state, &voters, Some("h1"), &Blobs::default()).hosts.remove("h1").unwrap();
        all.into_iter()
            .map(|effect| (effect.target, effect.harm, effect.remedy.unwrap_or_default()))
            .collect::<Vec<_>>()
    };
    let site = |harm, remedy: &str| (Target::Site, harm, remedy.to_owned());
    assert_eq!(effects(with_zone(), 3), [site(Harm::Pauses, "")]);
    assert_eq!(
        effects(servers(), 3),
        [site(Harm::Stops, "portolan ingress dns add --provider NAME --addresses ZONE")]
    );

    let mut at_home = servers();
    at_home.ingress.settings = None;
    assert_eq!(
        effects(at_home, 3),
        [site(Harm::Stops, "portolan ingress set --entry-hosts servers")]
    );

    let without_quorum = effects(with_zone(), 2);
    assert_eq!((without_quorum[0].0, &without_quorum[1]), (Target::Quorum, &site(Harm::Stops, "")));
}

#[test]
fn up_names_a_site_with_one_entry_host_and_the_advice_gives_it_a_second() {
    let mut state = servers();
    let project = state.projects.keys().next().unwrap().clone();
    assert_eq!(sites_with_one_entry(&state, &project), []);

    state.servers = ["h1".to_owned()].into();
    let site = sites_with_one_entry(&state, &project).remove(0);
    assert_eq!(site.host, "h1");
    assert_eq!(site.remedy, "portolan node label HOST ingress=yes, for two hosts");

    for host in ["h1", "h2"] {
        let settings = state.settings.entry(host.to_owned()).or_default();
        settings.labels.insert("ingress".to_owned(), "yes".to_owned());
    }
    assert_eq!(sites_with_one_entry(&state, &project), []);
}

#[test]
fn a_shorter_ttl_counts_only_when_the_longer_one_has_run_out() {
    let (mut entrance, zone) = (Entrance::default(), Zone { ttl: 5, ..Zone::default() });
    entrance.note_ttl(60, 0);
    assert_eq!(entrance.cache_seconds(&zone, 1000), 60);
    entrance.note_ttl(5, 1000);
    assert_eq!([1010, 1060].map(|now| entrance.cache_seconds(&zone, now)), [50, 5]);
}
