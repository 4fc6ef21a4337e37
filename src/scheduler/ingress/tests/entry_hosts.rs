//! Which hosts serve a name, and for how long.

use client::Raw;
use fleet_types::ingress::{Entrance, Entry, Served, Settings, Tls};
use fleet_types::{HostSettings, State};

use super::{NOW, fleet, project, put, route, settle};
use crate::dns::Departure;
use crate::entries::sites;
use crate::records::differences;
use crate::view::{outages, problems, view};
use crate::zones::Resolved;

/// Three servers with the addresses 1.2.3.N, and the name `a.b`. h1 is its home.
pub(crate) fn servers() -> State {
    let mut state = fleet();
    for (number, (name, host)) in (1..).zip(&mut state.hosts) {
        (host.id, host.address) = (name.clone(), format!("1.2.3.{number}"));
    }
    state.servers = state.hosts.keys().cloned().collect();
    put(&mut state, "project/shop", &project(&[route("a.b", "", Tls::Off)]));
    put(
        &mut state,
        "ingress/settings",
        &Settings { servers_are_entries: Some(true), ..Settings::default() },
    );
    state
}

/// Each entry host reports that it serves what it should.
pub(crate) fn serve(state: &mut State) {
    settle(state);
    for (key, raw) in state.ingress.entries.clone() {
        let Some(host) = key.strip_suffix("/routes") else { continue };
        let Entry { names, options, .. } = client::Record::decode(&raw.0).unwrap();
        put(
            state,
            &format!("served/{host}"),
            &Served { names, options: Some(options), ..Served::default() },
        );
    }
    settle(state);
}

fn label(state: &mut State, host: &str, name: &str, value: &str) {
    let labels = [(name.to_owned(), value.to_owned())].into();
    put(state, &format!("settings/{host}"), &HostSettings { labels, ..HostSettings::default() });
}

fn chosen(state: &State) -> String {
    Vec::from_iter(sites(state)["a.b"].chosen.clone()).join(" ")
}

#[test]
fn only_a_new_cluster_makes_its_servers_entry_hosts() {
    for (is_new_cluster, stored, expected) in
        [(true, None, "h1 h2 h3"), (false, None, "h1"), (true, Some(false), "h1")]
    {
        let mut state = servers();
        put(
            &mut state,
            "ingress/settings",
            &Settings { servers_are_entries: stored, ..Settings::default() },
        );
        for (key, raw) in differences(&state, &sites(&state), is_new_cluster, |_| None) {
            state.apply(&key, raw.as_ref().map(|raw| (raw, 1)));
        }
        assert_eq!(chosen(&state), expected);
    }
}

#[test]
fn a_server_that_visitors_cannot_reach_is_passed_over_with_its_reason() {
    type Change = fn(&mut State);
    let changes: [(Change, &str); 4] = [
        (|state| label(state, "h2", "ingress", "no"), "ingress=no"),
        (
            |state| state.hosts.get_mut("h2").unwrap().address = "10.0.0.2".to_owned(),
            "no public address",
        ),
        (
            |state| {
                let port = serde_json::from_str(r#"{"number": 443, "protocol": "tcp"}"#).unwrap();
                state
                    .hosts
                    .get_mut("h2")
                    .unwrap()
                    .foreign_ports
                    .insert("nginx".to_owned(), [port].into());
            },
            "the container nginx",
        ),
        (
            |state| put(state, "served/h2", &Served { is_port_taken: true, ..Served::default() }),
            "another program",
        ),
    ];
    for (change, reason) in changes {
        let mut state = servers();
        change(&mut state);
        assert_eq!(settle(&mut state), "h1/routes h3/routes");
        assert!(view(&state, NOW).passed_over["h2"].contains(reason), "{reason}");
    }
}

#[test]
fn a_label_names_the_address_behind_nat() {
    let mut state = servers();
    state.hosts.get_mut("h2").unwrap().address = "10.0.0.2".to_owned();
    label(&mut state, "h2", "ingress.address", "1.2.3.9,2a00::9");
    assert_eq!(
        view(&state, NOW).names["a.b"].advice("a.b"),
        "DNS for a.b needs A 1.2.3.1 (h1), A 1.2.3.9, AAAA 2a00::9 (h2), A 1.2.3.3 (h3)"
    );
}

#[test]
fn a_former_entry_host_keeps_its_routes_whatever_has_changed() {
    type Change = fn(&mut State);
    let changes: [Change; 4] = [
        |state| label(state, "h1", "ingress", "yes"),
        |state| label(state, "h2", "ingress", "no"),
        |state| state.servers.retain(|host| host != "h2"),
        |state| state.ingress.settings.as_mut().unwrap().servers_are_entries = Some(false),
    ];
    for change in changes {
        let mut state = servers();
        serve(&mut state);
        change(&mut state);
        assert!(!chosen(&state).contains("h2") && settle(&mut state).contains("h2/routes"));
        assert!(problems(&state, NOW)[0].to_string().starts_with("h2 is no entry host any more"));

        state.ingress.entrances.get_mut("a.b").unwrap().hosts.remove("h2");
        assert!(!settle(&mut state).contains("h2/routes"));
    }
}

#[test]
fn a_former_entry_host_goes_when_no_resolver_can_have_its_address() {
    let address = |last: u8| std::net::IpAddr::from([1, 2, 3, last]);
    let leaving = [("h1".to_owned(), vec![address(1)])].into();
    let departure = Departure { leaving, chosen: [address(2)].into(), published: None };
    let mut entrance = Entrance { hosts: ["h1".to_owned()].into(), ..Entrance::default() };

    // The longest time that was seen counts. An unknown address may be that of a CDN.
    for (now, last, ttl, serves) in [
        (0, 1, 300, true),
        (1000, 9, 10, true),
        (2000, 2, 10, true),
        (2200, 1, 10, true),
        (2400, 2, 10, true),
        (2700, 2, 10, true),
        (2705, 2, 10, false),
    ] {
        departure.advance(&mut entrance, &Resolved { addresses: [address(last)].into(), ttl }, now);
        assert_eq!(entrance.hosts.contains("h1"), serves, "at {now}");
    }
}

#[test]
fn a_site_is_out_until_an_entry_host_serves_it_again() {
    let out = |state: &State| {
        outages(state, NOW).iter().map(|(_, why)| why.to_string()).collect::<String>()
    };
    let mut state = servers();
    serve(&mut state);
    state.live.retain(|host| host == "h3");
    assert_eq!(out(&state), "");

    state.live.clear();
    assert_eq!(out(&state), "visitors can't reach a.b: none of its entry hosts serves it");
    state.hosts.clear();
    assert!(out(&state).starts_with("a.b has no entry host"));
}

#[test]
fn an_earlier_release_gets_a_dead_end_in_place_of_a_route_with_a_login() {
    let (mut state, mut guarded) = (servers(), route("a.b", "", Tls::Off));
    let login = r#"{"project": "shop", "service": "web", "port": 1, "path": "/auth"}"#;
    guarded.options.forward_auth = Some(serde_json::from_str(login).unwrap());
    put(&mut state, "project/shop", &project(&[guarded]));
    state.hosts.get_mut("h1").unwrap().knows_forward_auth = true;
    settle(&mut state);

    let stored = |host: &str| {
        let Raw(bytes) = &state.ingress.entries[&format!("{host}/routes")];
        String::from_utf8_lossy(bytes).into_owned()
    };
    assert!(stored("h1").contains("forward_auth"));
    assert!(!stored("h2").contains("forward_auth") && !stored("h2").contains("web.n"));
    let all = problems(&state, NOW).iter().map(ToString::to_string).collect::<String>();
    assert!(
        all.contains("h2 runs a release without") && all.contains("http://a.b admits nobody"),
        "{all}"
    );
}
