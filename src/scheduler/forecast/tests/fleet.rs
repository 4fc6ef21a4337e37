//! A fleet whose services have templates with their mounts, and whose hosts can keep a standby.

use fleet_types::api::{Change, Deployment};
use fleet_types::keys;
use fleet_types::standby::Support;
use fleet_types::template::{Blobs, NamedVolume};
use fleet_types::what_if::KnownRisks;
use planner::testing::Fleet;
use serde_json::{Value, json};

use crate::review;

pub(super) const STANDBY: &str = "x-standby: {max_loss: 30s}, added with \"up -d --convert\"";

/// A fleet whose first three hosts are servers.
pub(super) fn fleet(hosts: usize, services: &Value) -> Fleet {
    let mut fleet = Fleet::new(hosts);
    fleet.state.servers = fleet.state.hosts.keys().take(3).cloned().collect();
    for host in fleet.state.hosts.values_mut() {
        host.standby = Some(Support::default());
    }
    up(&mut fleet, services);
    fleet
}

/// Besides its record, a service may have `binds`, and in `volume` the settings of its named volumes.
pub(super) fn deployment(services: &Value) -> Box<Deployment> {
    let Change::Up(mut deployment) = Fleet::deployment(services) else { unreachable!() };
    for (name, definition) in &mut deployment.services {
        let given = &services[name];
        let settings = given.get("volume").cloned().unwrap_or(json!({}));
        for volume in &definition.service.placement.volumes {
            let declared: NamedVolume = serde_json::from_value(settings.clone()).unwrap();
            definition.template.volumes.insert(volume.clone(), declared);
            let record = serde_json::from_value(settings.clone()).unwrap();
            deployment.volumes.insert(volume.clone(), record);
        }
        definition.template.request.insert("HostConfig".into(), json!({"Binds": given["binds"]}));
    }
    deployment
}

pub(super) fn up(fleet: &mut Fleet, services: &Value) {
    fleet.change(&Change::Up(deployment(services)));
}

pub(super) fn blobs(fleet: &Fleet) -> Blobs {
    let all = fleet.blobs.iter();
    Blobs::among(all.map(|(id, blob)| (format!("{}p/{id}", keys::BLOB), blob.clone())))
}

pub(super) fn with_volume(name: &str) -> Value {
    json!({"image": {"name": name}, "placement": {"volumes": [name]}})
}

/// `SERVICE@HOST ...: REMEDY; ...` of the new risks.
pub(super) fn told(fleet: &Fleet, known: &mut KnownRisks) -> String {
    let result = review(fleet.state.clone(), "p", known, &[], &blobs(fleet));
    *known = result.known;
    let mut names = Vec::new();
    for (host, services) in &result.new.hosts {
        names.extend(services.iter().map(|name| format!("{name}@{host}")));
    }

    let text = format!("{}: {}", names.join(" "), result.new.remedies.join("; "));
    text.trim_matches([':', ' ']).to_owned()
}

pub(super) fn first_time(fleet: &Fleet) -> String {
    told(fleet, &mut KnownRisks::default())
}
