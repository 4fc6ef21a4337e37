//! The hosts on which the members of a cluster are restored.

use fleet_types::backups::{Part, Saved};
use fleet_types::template::{NamedVolume, Template};
use planner::testing::Fleet;
use serde_json::json;

use crate::{Recovery, losses};

/// Three peers on h1 to h3 lose these hosts. Returns the hosts of their volumes after the recovery.
fn restored(hosts: usize, lost: &[&str], has_no_peers: bool) -> String {
    let names = ["db1", "db2", "db3"];
    let mut services = json!({});
    for name in names {
        services[name] = json!({"image": {"name": "db"}, "placement": {"volumes": [name]}});
    }
    let mut fleet = Fleet::new(3);
    fleet.up(&services);

    let state = &mut fleet.state;
    let grown = Fleet::new(hosts).state;
    for (name, host) in grown.hosts {
        state.hosts.entry(name).or_insert(host).files.get_or_insert_default();
    }
    state.live = grown.live;
    state.hosts.retain(|name, _| !lost.contains(&name.as_str()));
    // The id of each template is the name of its volume.
    for (name, service) in &mut state.projects.get_mut("p").unwrap().services {
        service.template.clone_from(name);
        service.has_no_peers = has_no_peers;
    }

    let all = losses(state, |_, volume| {
        let volumes = [(volume.to_owned(), NamedVolume::default())].into();
        Some(Template { volumes, ..Template::default() })
    });
    for loss in &all {
        let backups = loss.services.iter().map(|lost| {
            let parts = [(Part::Volume(lost.service.clone()), 1)].into_iter().collect();
            (lost.name(), vec![Saved { parts, ..Saved::default() }])
        });
        let recovery = Recovery::new(loss, &backups.collect());
        let host = recovery.hosts(state).unwrap().remove(0);
        recovery.apply(state, &host);
    }

    let mut hosts = names.map(|name| state.volumes[name].host.as_str());
    hosts.sort_unstable();
    hosts.join(" ")
}

#[test]
fn restored_peers_get_different_hosts_where_there_are_enough() {
    assert_eq!(restored(4, &["h2"], false), "h1 h3 h4");
    assert_eq!(restored(5, &["h2", "h3"], false), "h1 h4 h5");
    assert_eq!(restored(6, &["h1", "h2", "h3"], false), "h4 h5 h6");
    assert_eq!(restored(3, &["h2"], false), "h1 h1 h3");
    assert_eq!(restored(4, &["h2"], true), "h1 h1 h3");
}
