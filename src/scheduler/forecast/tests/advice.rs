//! Each advice is followed on its example. It has to be accepted, and to end the risk.

use fleet_types::api::Change;
use fleet_types::standby::{Rule, Support};
use fleet_types::what_if::KnownRisks;
use planner::standby;
use planner::testing::{Fleet, database, on};
use serde_json::{Value, json};

use super::fleet::{STANDBY, deployment, first_time, fleet, told, up, with_volume};

const LATER: &str = "x-standby, but only once this is solved: ";

/// Checks that the line has the advice, and that no risk is left when `follow` has run.
fn check(mut fleet: Fleet, advice: &str, follow: impl FnOnce(&mut Fleet)) {
    let mut known = KnownRisks::default();
    let line = told(&fleet, &mut known);
    assert!(line.contains(advice), "{line}");

    // A service that no longer runs would stay among the known risks.
    follow(&mut fleet);
    assert_eq!(told(&fleet, &mut known), "", "after {line}");
    assert!(known.services.is_empty(), "{known:?} after {line}");
}

fn max_loss(seconds: u64) -> Rule {
    Rule { max_loss_ms: Some(seconds * 1000), ..Rule::default() }
}

/// Runs `up -d --convert` with `x-standby`, and lets the data move in.
fn add_standby(fleet: &mut Fleet, services: &Value, rule: Rule) -> Result<(), String> {
    let mut deployment = deployment(services);
    deployment.standby = Some(rule);
    deployment.converts_standby = true;
    let change = Change::Up(deployment);
    fleet.change(&change);

    let project = ("p", &fleet.state.projects["p"]);
    let commanded =
        standby::apply(&fleet.state, project, &change, &|id| fleet.blobs.get(id).cloned());
    let record = commanded.map_err(|refusal| refusal.to_string())?.record.unwrap();
    standby::best_host(&fleet.state, "p", &record).map_err(|error| error.to_string())?;
    standby::assume_done(&mut fleet.state, "p", record);
    Ok(())
}

fn remove(fleet: &mut Fleet, services: &[&str]) {
    let services = services.iter().map(|name| (*name).to_owned()).collect();
    fleet.change(&Change::Remove { services, volumes: false });
}

/// Changes the record of a volume as the end of `volume move` does.
fn move_volume(fleet: &mut Fleet, volume: &str, host: &str) {
    let record = fleet.state.volumes.get_mut(volume).unwrap();
    let former = std::mem::replace(&mut record.host, host.to_owned());
    host.clone_into(&mut record.id);
    fleet.state.hosts.get_mut(&former).unwrap().volumes.remove(volume);
    fleet.state.hosts.get_mut(host).unwrap().volumes.insert(volume.to_owned(), None);
    fleet.settle();
}

fn add_hosts(fleet: &mut Fleet, total: usize) {
    let grown = super::fleet::fleet(total, &json!({})).state;
    for (name, host) in grown.hosts {
        fleet.state.hosts.entry(name).or_insert(host);
    }
    fleet.state.live = grown.live;
    fleet.state.servers = grown.servers;
}

fn peers(count: usize) -> Value {
    let mut services = json!({});
    for name in (1..=count).map(|number| format!("db{number}")) {
        services[&name] = json!({"image": {"name": "db"}, "placement": {"volumes": [name]}});
    }
    services
}

#[test]
fn a_standby_is_advised_where_it_is_accepted() {
    let folder = json!({"placement": {"home": "mounts ./data"}, "binds": ["/srv/p/data:/data"]});
    let socket = json!({"placement": {"home": "mounts /var/run/docker.sock"}});
    let mut attached = json!({"vpn": {}, "db": with_volume("db")});
    attached["db"]["placement"]["with"] = json!({"vpn": "uses its network"});
    for services in [
        json!({"db": with_volume("db")}),
        json!({"app": folder}),
        json!({"db": with_volume("db"), "proxy": socket}),
        attached,
    ] {
        let line = first_time(&fleet(3, &services));
        assert!(line.ends_with(&format!("@h1: {STANDBY}")), "{line}");
        check(fleet(3, &services), STANDBY, |fleet| {
            add_standby(fleet, &services, max_loss(30)).unwrap();
        });
    }
}

#[test]
fn a_standby_that_would_be_refused_is_advised_with_what_comes_first() {
    let db = with_volume("db");
    let mut with_options = db.clone();
    with_options["volume"] = json!({"options": {"type": "ext4", "device": "/dev/sdb"}});
    let mut external = with_volume("old");
    external["volume"] = json!({"is_external": true});
    external["cron"] = json!({"schedule": "0 0 1 1 *"});
    let global = json!({"is_global": true, "placement": {"volumes": ["db"]}});
    for (services, why) in [
        (json!({"db": with_options}), "it has driver_opts"),
        (json!({"db": db, "other": external}), "it is external"),
        (json!({"db": db, "other": {"binds": ["/var/log:/log"]}}), "it belongs to the host"),
        (json!({"db": db, "other": global}), "other is global"),
    ] {
        let refusal = add_standby(&mut fleet(3, &services), &services, max_loss(30)).unwrap_err();
        assert!(refusal.contains(why), "{refusal}");
        let fleet = fleet(3, &services);
        assert_eq!(first_time(&fleet), format!("db@h1: {LATER}{refusal}"));

        check(fleet, why, |fleet| {
            remove(fleet, &["other"]);
            add_standby(fleet, &json!({ "db": db }), max_loss(30)).unwrap();
        });
    }
}

#[test]
fn a_standby_needs_two_hosts_that_can_keep_it() {
    let services = json!({"db": with_volume("db")});
    for (hosts, why) in
        [(&["h1"][..], "the home host h1 can't"), (&["h2", "h3"], "no other host fits")]
    {
        let mut fleet = fleet(3, &services);
        for host in hosts {
            let support = Support { obstacle: Some("it lacks btrfs".to_owned()), root: (0, 0) };
            fleet.state.hosts.get_mut(*host).unwrap().standby = Some(support);
        }

        check(fleet, &format!("{LATER}{why}"), |fleet| {
            fleet.state.hosts.get_mut(hosts[0]).unwrap().standby = Some(Support::default());
            add_standby(fleet, &services, max_loss(30)).unwrap();
        });
    }
}

#[test]
fn a_constraint_and_data_on_another_host_are_both_named() {
    let mut pinned = json!({"db": with_volume("db")});
    pinned["db"]["placement"]["constraints"] = on("h2");
    let advice = "\"portolan volume move db h1\" brings it there; deploy.placement.constraints";
    check(fleet(3, &pinned), advice, |fleet| {
        let services = json!({"db": with_volume("db")});
        up(fleet, &services);
        move_volume(fleet, "db", "h1");
        add_standby(fleet, &services, max_loss(30)).unwrap();
    });
}

#[test]
fn the_members_of_a_cluster_are_not_gathered_for_a_standby() {
    for (mut services, members, names) in
        [(database(3), &["db"][..], "db"), (peers(3), &["db1", "db2", "db3"], "db1, db2 and db3")]
    {
        services["files"] = with_volume("files");
        let advice = format!("files@h1: {STANDBY} in a project without {names}");
        check(fleet(3, &services), &advice, |fleet| {
            remove(fleet, members);
            add_standby(fleet, &json!({"files": with_volume("files")}), max_loss(30)).unwrap();
        });
    }
}

#[test]
fn max_loss_fits_the_time_between_snapshots() {
    let services = json!({"db": with_volume("db")});
    for (every_ms, seconds) in [(5_000, 30), (15_500, 31), (600_000, 1200)] {
        let mut fleet = fleet(3, &services);
        add_standby(&mut fleet, &services, Rule { every_ms, ..Rule::default() }).unwrap();
        check(fleet, &format!("x-standby: {{max_loss: {seconds}s}}"), |fleet| {
            add_standby(fleet, &services, Rule { every_ms, ..max_loss(seconds) }).unwrap();
        });
    }
}

#[test]
fn a_standby_without_a_host_that_fits_is_a_risk() {
    let services = json!({"db": with_volume("db")});
    let mut fleet = fleet(3, &services);
    add_standby(&mut fleet, &services, max_loss(30)).unwrap();
    fleet.state.standbys.get_mut("p").unwrap().misfit = Some("no other host fits".to_owned());
    check(fleet, "a standby that is ready", |fleet| {
        fleet.state.standbys.get_mut("p").unwrap().misfit = None;
    });
}

#[test]
fn a_volume_that_no_standby_can_keep_gets_other_advice() {
    for (volume, advice) in [
        (json!({"is_external": true}), "db@h1: an NFS volume"),
        (json!({"driver": "plugin"}), "db@h1: x-shared: true"),
    ] {
        let mut services = json!({"db": with_volume("db")});
        let mut fleet = fleet(3, &services);
        services["db"]["volume"] = volume;
        up(&mut fleet, &services);
        check(fleet, advice, |fleet| {
            services["db"]["volume"]["is_remote"] = true.into();
            up(fleet, &services);
        });
    }
}

#[test]
fn replicas_are_advised_for_the_hosts_that_there_are() {
    for (hosts, replicas) in [(2, 2), (5, 3)] {
        let advice = format!("{{replicas: {replicas}, placement: {{max_replicas_per_node: 1}}}}");
        check(fleet(hosts, &database(1)), &advice, |fleet| {
            let mut services = database(replicas);
            services["db"]["placement"]["copies_a_host"] = 1.into();
            up(fleet, &services);
        });
    }

    let mut grown = fleet(1, &database(2));
    add_hosts(&mut grown, 3);
    check(grown, "a host for each replica", |fleet| move_volume(fleet, "data-2", "h2"));
}

#[test]
fn peers_need_to_be_three_on_three_hosts() {
    check(fleet(3, &peers(2)), "if the two are one cluster", |fleet| up(fleet, &peers(3)));

    let mut together = fleet(1, &peers(2));
    add_hosts(&mut together, 3);
    check(together, &format!("if the two are not one cluster, {STANDBY}"), |fleet| {
        add_standby(fleet, &peers(2), max_loss(30)).unwrap();
    });

    check(fleet(2, &peers(3)), "says how; portolan node add", |fleet| {
        add_hosts(fleet, 3);
        move_volume(fleet, "db3", "h3");
    });
}

#[test]
fn a_service_without_data_needs_another_host_and_a_quorum() {
    let pinned = json!({"web": {"placement": {"constraints": on("h1")}}});
    let mut one_server = fleet(3, &pinned);
    one_server.state.servers = ["h1".to_owned()].into();
    check(one_server, "that a second host meets; three servers", |fleet| {
        add_hosts(fleet, 3);
        up(fleet, &json!({"web": {}}));
    });

    let large = json!({"placement": {"reserved": {"millicpus": 3000}}});
    let full = fleet(3, &json!({"a": large, "b": large, "c": large}));
    check(full, "portolan node add", |fleet| add_hosts(fleet, 4));
}
