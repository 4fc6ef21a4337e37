//! Tables for the decisions without I/O. This datacenter is named `own`, and each key is its owner's name.

use std::collections::BTreeMap;
use std::time::Duration;

use base::model::{Member, MemberStatus};
use client::Secret;

use crate::admission::{Candidate, Reason, admit};
use crate::announcement::{Announcement, Directory, Path, Site};
use crate::bounds::Bounds;
use crate::limits::{ANNOUNCEMENT_BYTES_MAX, DATACENTERS_MAX};
use crate::line::{Line, join_targets, with_port};
use crate::messages::to_json;
use crate::records::LinkKind::{self, Invited, Joined};
use crate::records::{Dismissal, Link, Unlinked};
use crate::routes::{Offer, Way, choose_connections, choose_route};
use crate::sites::Topology;
use crate::takeover::{is_surplus, needs_connection};
use crate::wire::Refusal;

/// A link whose other side announces these paths, each written as `VIA VIA TARGET`.
fn link(name: &str, kind: LinkKind, paths: &[&str]) -> (String, Link) {
    let sites = paths.iter().map(|path| {
        let mut via: Vec<String> = path.split(' ').map(str::to_owned).collect();
        let key = via.pop().unwrap();
        (key.clone(), Site { key, via, is_joined: true, servers: Vec::new() })
    });
    let directory = Directory { servers: vec![server(name)], sites: sites.collect() };
    (name.to_owned(), Link { kind, key: name.to_owned(), directory, ..Link::default() })
}

/// `gone` was unlinked while the invitation `old` existed.
fn topology(links: impl IntoIterator<Item = (String, Link)>) -> Topology {
    let (key, invitations) = ("gone".to_owned(), ["old".to_owned()].into());
    let ban = (key.clone(), Unlinked { key, invitations, ..Unlinked::default() });
    Topology::new("own", links.into_iter().collect(), [ban].into())
}

fn server(datacenter: &str) -> Member {
    Member {
        id: String::new(),
        name: "s1".to_owned(),
        address: "192.0.2.1".to_owned(),
        port: 8302,
        server_port: 8300,
        datacenter: datacenter.to_owned(),
        expect: 0,
        bootstrapped: true,
        tags: BTreeMap::new(),
        status: MemberStatus::Alive,
        generation: 2,
        raft: 1,
    }
}

/// A connection whose other end reaches all that it has announced.
fn offer(topology: &Topology, name: &str, millis: u64) -> Offer {
    let sites = topology.links[name].directory.sites.iter();
    let path = |site: &Site| Path { via: site.via.clone(), round_trip: Duration::ZERO };
    Offer {
        way: Way { link: name.to_owned(), ..Way::default() },
        round_trip: Duration::from_millis(millis),
        paths: sites.map(|(name, site)| (name.clone(), path(site))).collect(),
        ..Offer::default()
    }
}

#[test]
fn admission_depends_on_name_key_and_reason() {
    use Reason::{AutomaticJoin, JoinHere, JoinThere, LinkHere, LinkThere, Reconnect};
    use Refusal::{NameTaken, NotLinked, SameName, Unlinked as Banned};
    let topology = topology([link("guest", Invited, &["far"]), link("peer", Joined, &["next"])]);
    let invitation = |name: &str| LinkThere(name.to_owned());
    for (name, key, reason, is_name_up, expected) in [
        ("new", "new", invitation("old"), false, Ok(Invited)),
        ("new", "new", AutomaticJoin, false, Ok(Joined)),
        ("new", "new", Reconnect, false, Err(NotLinked)),
        ("own", "new", JoinHere, false, Err(SameName)),
        ("guest", "guest", Reconnect, true, Ok(Invited)),
        ("guest", "guest", AutomaticJoin, true, Ok(Invited)),
        ("guest", "new", JoinThere, false, Err(NameTaken)),
        ("guest", "new", invitation("new"), false, Err(NameTaken)),
        ("peer", "peer", Reconnect, false, Err(NotLinked)),
        ("peer", "peer", LinkHere, true, Ok(Invited)),
        ("peer", "new", AutomaticJoin, false, Ok(Joined)),
        ("peer", "new", JoinHere, true, Err(NameTaken)),
        ("peer", "new", invitation("new"), false, Err(NameTaken)),
        ("far", "far", Reconnect, true, Err(NotLinked)),
        ("far", "far", LinkHere, true, Ok(Invited)),
        ("far", "new", JoinThere, false, Err(NameTaken)),
        ("next", "new", JoinThere, false, Ok(Joined)),
        ("gone", "gone", Reconnect, false, Err(Banned)),
        ("gone", "new", AutomaticJoin, false, Err(Banned)),
        ("renamed", "gone", JoinThere, false, Err(Banned)),
        ("gone", "gone", invitation("old"), false, Err(Banned)),
        ("gone", "gone", invitation("new"), false, Ok(Invited)),
        ("gone", "gone", JoinHere, false, Ok(Joined)),
    ] {
        let candidate =
            Candidate { name, key, reason: &reason, is_name_up, known: &BTreeMap::new() };
        assert_eq!(admit(&topology, &candidate), expected, "{candidate:?}");
    }
}

#[test]
fn a_conflict_about_a_third_name_and_too_many_links_are_refused() {
    let known = &[("far".to_owned(), "another key".to_owned())].into();
    let candidate =
        Candidate { name: "new", key: "new", reason: &Reason::JoinThere, is_name_up: false, known };
    let refusal = admit(&topology([link("guest", Invited, &["far"])]), &candidate).unwrap_err();
    assert!(refusal.to_string().contains("the name far"), "{refusal}");
    let full = topology((0..DATACENTERS_MAX).map(|number| link(&number.to_string(), Joined, &[])));
    assert_eq!(admit(&full, &candidate), Err(Refusal::TooMany));
}

#[test]
fn announcements_add_no_loops_long_paths_or_unlinked_sites() {
    let paths = ["b", "own", "own loop", "gone", "gone behind", "1 2 four", "1 2 3 five", "1 near"];
    let topology = topology([link("a", Invited, &paths), link("b", Invited, &["near"])]);
    let ways = topology.sites.iter().map(|(name, site)| format!("{name}:{}", site.via.join(" ")));
    assert_eq!(ways.collect::<Vec<_>>(), ["a:", "b:", "four:a 1 2", "near:b"]);
    assert!(topology.directory("a", Vec::new()).sites.keys().eq(["b", "near"]));
}

#[test]
fn routes_take_the_link_or_the_nearest_relay() {
    let mut impostor = link("other", Joined, &["x"]);
    impostor.1.directory.sites.get_mut("x").unwrap().key = "another key".to_owned();
    let topology = topology([
        link("a", Joined, &["b", "guest", "x", "x y"]),
        link("b", Joined, &["x", "y"]),
        link("guest", Invited, &["b"]),
        impostor,
    ]);
    for (case, up, name, used, expected) in [
        ("a slow link", &[("a", 1), ("b", 90)][..], "b", Some("a"), Some("b")),
        ("the faster relay", &[("a", 50), ("b", 40)], "x", None, Some("b")),
        ("a small gain", &[("a", 50), ("b", 40)], "x", Some("a"), Some("a")),
        ("a large gain", &[("a", 90), ("b", 40)], "x", Some("a"), Some("b")),
        ("fewer hops", &[("a", 1), ("b", 90)], "y", None, Some("b")),
        ("a joined link is down", &[("a", 1)], "b", None, Some("a")),
        ("a guest offers it", &[("guest", 1)], "b", None, None),
        ("an invited link is down", &[("a", 1)], "guest", None, None),
        ("another site with the name", &[("other", 1)], "x", None, None),
    ] {
        let offers = up.iter().map(|(name, millis)| offer(&topology, name, *millis)).collect();
        let route = choose_route(&topology, &choose_connections(&topology, offers), name, used);
        assert_eq!(route.map(|route| route.way.link).as_deref(), expected, "{case}");
    }
}

#[test]
fn a_guest_cannot_take_the_name_or_the_requests_of_a_relayed_site() {
    let announce = |known: Topology, (name, announced): (String, Link)| {
        let (rank, mut links) = (known.next_rank(), known.links);
        links.get_mut(&name).unwrap().set_directory(&announced.directory, rank);
        topology(links)
    };
    for (kind, key) in [(Invited, "x"), (Invited, "forged"), (Joined, "x"), (Joined, "forged")] {
        let (honest, mut claim) = (link("hub", kind, &["far x"]), link("guest", Invited, &["x"]));
        claim.1.directory.sites.get_mut("x").unwrap().key = key.to_owned();
        // A joined way wins even if it comes later.
        let first = if kind == Joined { claim.clone() } else { honest.clone() };
        let empty = topology([link("guest", Invited, &[]), link("hub", kind, &[])]);
        let known = [first, claim, honest].into_iter().fold(empty, announce);
        assert_eq!((known.source("x"), known.sites["x"].key.as_str()), ("hub", "x"));
        for (up, expected) in [(&["guest", "hub"][..], Some("hub")), (&["guest"], None)] {
            let offers = up.iter().map(|name| offer(&known, name, 1)).collect();
            let route = choose_route(&known, &choose_connections(&known, offers), "x", None);
            assert_eq!(route.map(|route| route.way.link).as_deref(), expected, "{kind:?} {key}");
        }
        assert_eq!(announce(known, link("hub", kind, &[])).source("x"), "guest");
    }
}

#[test]
fn the_newest_connection_wins_unless_it_yields() {
    let topology = topology([link("a", Invited, &[])]);
    let offers = [(2, false), (3, true), (1, false)].map(|(number, is_yielding)| {
        let plain = offer(&topology, "a", 1);
        Offer { way: Way { number, ..plain.way.clone() }, is_yielding, ..plain }
    });
    let used = &choose_connections(&topology, offers.to_vec())["a"];
    assert_eq!(offers.each_ref().map(|own| is_surplus(own, used)), [false, false, true]);
    for (used, expected) in
        [(None, [true, true]), (Some(used), [false, false]), (Some(&offers[1]), [true, false])]
    {
        assert_eq!([false, true].map(|is_yielding| needs_connection(used, is_yielding)), expected);
    }
}

#[test]
fn force_leave_counts_for_one_start_of_a_failed_server() {
    use MemberStatus::{Alive, Failed, Left};
    for (kind, generation, is_pruned, status, has_left) in [
        (Joined, 1, true, Some(Failed), false),
        (Joined, 2, false, Some(Left), true),
        (Joined, 2, true, None, true),
        (Invited, 2, false, Some(Left), false),
    ] {
        let mut link = link("a", kind, &[]);
        link.1.dismissed.insert("s1.a".to_owned(), Dismissal { generation, is_pruned });
        let topology = topology([link]);
        let shown = |is_up| topology.servers("a", is_up).first().map(|server| server.status);
        assert_eq!(
            (shown(true), shown(false), topology.has_left("a")),
            (Some(Alive), status, has_left)
        );
    }
}

#[test]
fn an_announcement_loses_its_invalid_parts() {
    let mut directory = link("a", Invited, &["fine", "Upper", "a/b", "\u{1b} via"]).1.directory;
    directory.servers.extend([
        server("own"),
        Member { name: "\u{1b}[2J".to_owned(), ..server("a") },
        Member { address: "name.example".to_owned(), ..server("a") },
    ]);
    let mut json =
        to_json(&Announcement { directory: Some(directory), reachability: None }).to_vec();
    let parsed = Announcement::parse("a", &json).unwrap().directory;
    assert_eq!(parsed, Some(link("a", Invited, &["fine"]).1.directory));
    json.resize(ANNOUNCEMENT_BYTES_MAX + 1, b' ');
    assert!(Announcement::parse("a", &json).is_none());
}

#[test]
fn a_record_of_a_later_format_is_not_read() {
    let read = |json: &str| serde_json::from_str::<Link>(json).ok().map(|link| link.kind);
    assert_eq!(read(r#"{"format":1,"kind":"joined","later":true}"#), Some(Joined));
    assert_eq!(read(r#"{"format":2,"kind":"joined"}"#), None);
}

#[test]
fn a_line_is_read_only_as_a_whole() {
    let line = Line {
        key: "k".to_owned(),
        secret: Secret("s".to_owned()),
        addresses: vec!["h:1".to_owned()],
    };
    let mut text = line.encode().0;
    assert_eq!(text, "link1-AQFrAXMBA2g6MQ");
    assert_eq!(Line::parse(&format!(" {text}\r\n")).unwrap(), line);
    while text.pop().is_some() {
        assert!(Line::parse(&text).is_err(), "{text}");
    }
}

#[test]
fn addresses_get_the_default_port() {
    for (text, expected) in [
        ("192.0.2.1", "192.0.2.1:7"),
        ("::1", "[::1]:7"),
        ("[::1]", "[::1]:7"),
        ("[::1]:9", "[::1]:9"),
        ("dc.example", "dc.example:7"),
        ("dc.example:9", "dc.example:9"),
    ] {
        assert_eq!(with_port(text, 7).unwrap(), expected);
    }
    for text in ["", ":9", "host:", "192.0.2.1:0", "host:70000", "a b", "https://host"] {
        assert!(with_port(text, 7).is_err(), "{text}");
    }
}

#[test]
fn a_join_dials_each_address_of_a_name() {
    let all = ["wan.example:7", "192.0.2.1:7", "[::1]:7"];
    for (count, expected) in [(0, &all[..1]), (1, &all[..1]), (2, &all[..])] {
        let found = all[1..].iter().take(count).map(|text| text.parse().unwrap());
        assert_eq!(join_targets(all[0].to_owned(), found), expected);
    }
}

#[test]
fn blocking_reads_take_no_permit_from_other_requests() {
    let bounds = Bounds::new(1, 1);
    let _wait = bounds.admit(true).unwrap();
    assert!(bounds.admit(true).is_err() && !bounds.is_busy());
    let _request = bounds.admit(false).unwrap();
    assert!(bounds.admit(false).is_err() && bounds.is_busy());
}
