//! No key is dropped in silence.

use std::collections::BTreeSet;
use std::path::Path;

use super::folder::{Folder, at_home};
use crate::translate::keys::KEYS;
use crate::translate::project::translate;

#[test]
#[rustfmt::skip]
fn what_the_fleet_cannot_do_is_refused_with_file_and_line() {
    let folder = Folder::new();
    for (keys, rest, line, text) in [
        ("provider: {type: x}", "", 3, "provider is not supported"),
        ("models: [m]", "models: {m: {model: x}}", 3, "models is not supported"),
        ("use_api_socket: true", "", 3, "use_api_socket"),
        ("credential_spec: {file: x}", "", 3, "credential_spec"),
        ("cpu_count: 2", "", 3, "cpu_count exists only on Windows"),
        ("isolation: hyperv", "", 3, "isolation"),
        ("pre_start: [{command: x, per_replica: true}]", "", 3, "per_replica"),
        ("pre_start: [{command: x}], x-cron: '@daily'", "", 3, "can't have pre_start"),
        ("x-swarm: maybe", "", 3, "must be true or false"),
        ("volumes: [{type: npipe, source: x, target: /y}]", "", 3, "npipe"),
        ("x-singleton: maybe", "", 3, "x-singleton must be true or false"),
        ("x-singleton: true, scale: 2", "", 3, "x-singleton allows only one replica"),
        ("x-store: {}", "", 3, "x-store must be true or false"),
        ("x-store: true, network_mode: host", "", 3, "remove network_mode: host"),
        ("x-store: true, network_mode: 'service:b'", "  b: {image: box}", 3, "remove network_mode: service:b"),
        ("x-store: true, runtime: runsc", "", 3, "its own kernel"),
        ("x-store: true, environment: [CONSUL_HTTP_TOKEN=x]", "", 3, "x-store sets CONSUL_HTTP_TOKEN"),
        ("x-autoscale: 3", "", 3, "write { min: 2"),
        ("x-autoscale: {max: 3, cpus: 60%}", "", 3, "unknown field `cpus`"),
        ("x-autoscale: {max: 3}", "", 3, "it needs cpu, memory or connections"),
        ("x-autoscale: {min: 0, max: 3, cpu: 60%}", "", 3, "min must be a whole number from 1"),
        ("x-autoscale: {min: 4, max: 3, cpu: 60%}", "", 3, "more than max"),
        ("x-autoscale: {max: 3, cpu: 60}", "", 3, "a share such as 60%"),
        ("x-autoscale: {max: 3, cpu: 95%}, cpus: 1", "", 3, "at most 85% of its limit"),
        ("x-autoscale: {max: 3, memory: 60%}", "", 3, "needs a limit or a reservation"),
        ("x-autoscale: {max: 3, memory: 60}", "", 3, "a size such as 300m"),
        ("x-autoscale: {max: 3, cpu: 60%}, container_name: xy", "", 3, "it has a container_name"),
        ("x-autoscale: {max: 3, cpu: 60%}, volumes: ['vol:/v']", "volumes: {vol: }", 3, "it has storage: the volume p_vol"),
        ("x-autoscale: {max: 3, cpu: 60%}, volumes: ['/v']", "", 3, "it has storage: it has an anonymous volume"),
        ("x-autoscale: {max: 3, cpu: 60%}, volumes: ['/srv:/v']", "", 3, "it has storage"),
        ("x-rebalance: true, volumes: ['/v']", "", 3, "can't move it, because it has storage"),
        ("x-heal: true, healthcheck: {disable: true}", "", 3, "x-heal needs a health check"),
        ("x-cron: '0 25 * * *'", "", 3, "is no schedule"),
        ("x-cron: '@reboot'", "", 3, "is no schedule"),
        ("x-cron: '0 0 30 2 *'", "", 3, "never comes"),
        ("x-cron: 'CRON_TZ=UTC 0 3 * * *'", "", 3, "timezone: Europe/Berlin"),
        ("x-cron: {schedule: '@daily', timezone: Mars/Olympus}", "", 3, "is no time zone"),
        ("x-cron: '@daily', restart: always", "", 3, "never starts twice"),
        ("x-cron: '@daily', scale: 2", "", 3, "a run has one container"),
        ("depends_on: [b]", "  b: {image: box, x-cron: '@daily'}", 3, "can't wait for b"),
        ("x-placement: tight", "", 3, "x-placement must be pack or spread"),
        ("x-publish: some", "", 3, "x-publish must be all or home"),
        ("x-publish: all, ports: ['127.0.0.1:80:80', '81']", "", 3, "needs a fixed TCP or UDP port"),
        ("deploy: {endpoint_mode: other}", "", 3, "use vip or dnsrr"),
        ("container_name: xy, deploy: {mode: global}", "", 3, "container_name allows only one"),
        ("deploy: {mode: other}", "", 3, "deploy.mode"),
        ("deploy: {placement: {constraints: [engine.labels.x==y]}}", "", 3, "engine.labels.x"),
        ("deploy: {placement: {constraints: [node.role]}}", "", 3, "can't evaluate"),
        ("restart: sometimes", "", 3, "restart can't be"),
        ("security_opt: ['seccomp=absent.json']", "", 3, "absent.json"),
        ("secrets: [s]", "secrets: {s: {external: true}}", 4, "the cluster has no secret s"),
        ("secrets: [s]", "secrets: {s: {file: absent}}", 4, "./absent doesn't exist"),
        ("secrets: [s]", "secrets: {s: {environment: UNSET}}", 4, "UNSET is not set"),
        ("configs: [c]", "configs: {c: {external: true}}", 4, "the cluster has no secret c"),
        ("networks: [n]", "networks: {n: {driver: macvlan}}", 4, "macvlan"),
        ("networks: [n]", "networks: {n: {driver_opts: {encrypted: ''}}}", 4, "encrypted"),
    ] {
        let error = folder.translate(keys, rest, &at_home()).expect_err(keys).to_string();
        assert!(error.starts_with(&format!("compose.yaml:{line}: ")) && error.contains(text), "{error}");
    }
}

#[test]
fn what_has_no_effect_or_a_cure_gives_one_warning() {
    let folder = Folder::new();
    let collector = "  b: {image: grafana/promtail, volumes: ['/run/docker.sock:/s']}";
    for (keys, rest, text) in [
        ("attach: false, deploy: {endpoint_mode: dnsrr}", "version: '3'", ""),
        ("volumes: ['./missing:/c', './empty:/d']", "", ""),
        ("volumes: ['./conf:/c']", "", "add :ro"),
        ("develop: {watch: []}", "", "develop has no effect"),
        ("deploy: {update_config: {order: start-first}, rollback_config: {delay: 1s}}", "", ""),
        (
            "ports: ['80:80'], deploy: {update_config: {order: start-first}}",
            "",
            "because it publishes a fixed port",
        ),
        (
            "restart: always, volumes: ['/a:/a'], deploy: {mode: global, update_config: {order: start-first}}",
            "",
            "",
        ),
        ("deploy: {endpoint_mode: vip}", "", ""),
        ("deploy: {restart_policy: {delay: 1s}}", "", "delay has no effect"),
        ("deploy: {restart_policy: {max_attempts: 1}}", "", "limit for restarts has no effect"),
        ("restart: always, deploy: {mode: global}, hostname: '{{.Node.Other}}'", "", "placeholder"),
        (
            "x-cron: '@daily', deploy: {update_config: {delay: 1s}}",
            "",
            "update_config and rollback_config have no effect",
        ),
        ("x-healthcheck: {}, x-own: 1", "", ""),
        ("labels: [caddy=x]", "", "only on its own host"),
        ("", collector, "only the containers of its own host"),
    ] {
        let warnings = folder.translate(keys, rest, &at_home()).unwrap().warnings;
        assert_eq!(warnings.len(), usize::from(!text.is_empty()), "{keys}: {warnings:?}");
        assert!(warnings.concat().contains(text), "{keys}: {warnings:?}");
    }
}

#[test]
fn the_targets_of_autoscaling_are_shares_of_the_limit_or_else_of_the_reservation() {
    let folder = Folder::new();
    let reserved = "deploy: {resources: {reservations: {cpus: '0.2', memory: 100m}}}";
    for (keys, target, expected) in [
        ("scale: 9", "cpu: 60%", (5, Some(600), None)),
        ("cpus: 0.5", "cpu: 60%", (2, Some(300), None)),
        ("cpu_quota: 50000", "cpu: 60%", (2, Some(300), None)),
        (reserved, "cpu: 150%, memory: 50%", (2, Some(300), Some(50 << 20))),
        ("mem_limit: 1g", "memory: 300m", (2, None, Some(300 << 20))),
    ] {
        let keys = format!("{keys}, x-autoscale: {{min: '2', max: 5, {target}}}");
        let translated = folder.translate(&keys, "", &at_home()).unwrap();
        let service = &translated.deployment.services["a"].service;
        let rule = service.upkeep.autoscale.unwrap();
        assert_eq!((service.replicas, rule.millicpus, rule.memory), expected, "{keys}");
    }
}

#[test]
fn the_table_has_exactly_the_keys_of_the_loader() {
    let all = compose::keys();
    let all: BTreeSet<_> =
        all.iter().filter_map(|key| key.path.strip_prefix("services.*.")).collect();
    let listed: BTreeSet<_> = KEYS.iter().map(|(key, _)| *key).collect();
    let needs_row = |key: &&&str| !key.trim_start_matches("deploy.").contains(['.', '[']);
    let missing: Vec<_> = all.difference(&listed).filter(needs_row).collect();
    assert!(missing.is_empty(), "{missing:?}");
    let unknown: Vec<_> = listed.difference(&all).filter(|key| !key.starts_with("x-")).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
    assert!(KEYS.is_sorted_by(|a, b| a.0 < b.0));
}

#[test]
fn real_projects_are_translated() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../../shared/compose/files");
    let Ok(projects) = Path::new(folder).canonicalize().and_then(std::fs::read_dir) else {
        // `cargo test` would hide a `println!`.
        let note = b"SKIPPED (optional): real_projects_are_translated: there is no ../shared/compose/files\n";
        return std::io::Write::write_all(&mut std::io::stderr(), note).unwrap();
    };
    let mut refused = Vec::new();
    for current_dir in projects.map(|project| project.unwrap().path()) {
        let shell = std::fs::read_to_string(current_dir.join("shell.env")).unwrap_or_default();
        let variables =
            shell.lines().filter_map(|line| line.split_once('=')).chain([("HOME", "/root")]);
        let environment =
            variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let options = compose::Options { current_dir, environment, ..Default::default() };
        let mut project = compose::load(&options).unwrap();
        // The collection has only the files that loading needs, and no secrets.
        let any = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let secrets = project.secrets.values_mut().map(|secret| &mut secret.file);
        let configs = project.configs.values_mut().map(|config| &mut config.file);
        secrets.chain(configs).for_each(|file| any.clone_into(file));
        match translate(&project, &at_home()) {
            Ok(translated) => translated.deployment.services.values().for_each(|definition| {
                super::template::assert_survives_bollard(&definition.template);
            }),
            Err(error) => refused.push(format!("{}: {error}", project.name)),
        }
    }
    let [only] = refused.as_slice() else { panic!("{refused:#?}") };
    assert!(only.contains("can't be encrypted"), "{only}");
}

#[test]
fn wide_ranges_of_exposed_ports_have_a_limit_for_the_project() {
    let others = "  b: &b {image: box, expose: ['1-65535/udp']}\n  c: *b\n  d: *b";
    let error = Folder::new().translate("expose: ['1-65535']", others, &at_home()).unwrap_err();
    assert!(error.message.contains("more than 200000 ports"), "{error}");
}
