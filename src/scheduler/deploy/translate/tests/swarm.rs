//! Files that were written for Swarm.

use fleet_types::Restart;

use super::folder::{Folder, at_home};
use crate::translate::project::Context;

#[test]
fn a_file_that_looks_like_a_stack_gets_one_warning() {
    let folder = Folder::new();
    for (keys, rest, expected) in [
        ("deploy: {replicas: 2}", "", 0),
        ("deploy: {mode: global}", "  b: {image: box}", 1),
        ("restart: always, deploy: {labels: [a=b]}", "  b: {image: box}", 1),
        ("networks: [n]", "networks: {n: {driver: overlay}}", 1),
        ("deploy: {mode: global, restart_policy: {condition: none}}", "", 0),
        ("deploy: {mode: global}", "x-swarm: false", 0),
        ("deploy: {mode: global}", "x-swarm: true", 0),
    ] {
        let warnings = folder.translate(keys, rest, &at_home()).unwrap().warnings;
        assert_eq!(
            warnings.iter().filter(|text| text.contains("x-swarm: true")).count(),
            expected,
            "{keys} {rest}"
        );
    }
}

#[test]
fn the_key_gives_swarms_defaults_where_the_file_says_nothing() {
    let rest =
        "  once: {image: box, restart: 'no', x-placement: pack, x-publish: home, ports: ['81:80']}
  job: {image: box}
  own: {image: box, x-swarm: false}
x-swarm: true";
    let keys = "ports: ['80:80'], environment: ['N={{.Node.ID}}'], depends_on: {job: {condition: service_completed_successfully}}";
    let all = Folder::new().translate(keys, rest, &at_home()).unwrap().deployment.services;
    let defaults = |name: &str| {
        let service = &all[name].service;
        (service.restart, service.placement.spreads, service.reach.is_on_all_hosts)
    };
    assert_eq!(defaults("a"), (Restart::Always, true, true));
    assert!(all["a"].template.has_placeholders);
    assert_eq!(defaults("once"), (Restart::Never, false, false));
    assert_eq!(defaults("job"), (Restart::Never, true, false));
    assert_eq!(defaults("own"), (Restart::Never, false, false));
}

#[test]
fn traefiks_provider_for_swarm_gets_a_warning() {
    let folder = Folder::new();
    for (keys, expected) in [
        ("command: [--providers.swarm.endpoint=unix:///s]", true),
        ("command: [--providers.docker.swarmMode=true]", true),
        ("environment: [TRAEFIK_PROVIDERS_SWARM=true]", true),
        ("command: [--providers.docker.swarmMode=false]", false),
        ("command: [--providers.docker]", false),
    ] {
        let warnings = folder.translate(keys, "", &at_home()).unwrap().warnings;
        assert_eq!(warnings.concat().contains("consulcatalog"), expected, "{keys}");
    }
}

#[test]
fn an_encrypted_network_needs_encrypted_traffic() {
    let folder = Folder::new();
    let networks = "networks: {n: {driver_opts: {encrypted: ''}}}";
    let refusal = folder.translate("networks: [n]", networks, &at_home()).unwrap_err();
    assert!(refusal.message.contains("secure --traffic"), "{refusal}");
    let encrypted = Context { is_traffic_encrypted: true, ..at_home() };
    assert!(folder.translate("networks: [n]", networks, &encrypted).is_ok());
}
