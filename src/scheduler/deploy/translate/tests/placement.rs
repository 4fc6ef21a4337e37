//! The rules that keep the behaviour of one host.

use engines::files::Place;
use fleet_types::{HomeNeed, Image, Restart, Service};

use super::folder::{Folder, at_home, on_laptop};
use crate::translate::project::{Context, Translated};

const SOCKET: &str = "volumes: ['/var/run/docker.sock:/var/run/docker.sock']";

/// What ties the service `a` to a host, and what travels with it.
fn ties(translated: &Translated) -> String {
    let definition = &translated.deployment.services["a"];
    let placement = &definition.service.placement;
    let mut all = Vec::new();
    all.extend(placement.home.iter().map(|why| format!("home: {why}")));
    all.extend(placement.stays.iter().map(|why| format!("stays: {why}")));
    all.extend(placement.with.iter().map(|(other, why)| format!("with {other}: {why}")));
    all.extend(placement.volumes.iter().map(|name| format!("volume {name}")));
    all.extend(placement.external_networks.iter().map(|name| format!("network {name}")));
    all.extend(
        placement.ports.iter().map(|port| format!("port {}/{}", port.number, port.protocol)),
    );
    all.extend(
        definition
            .template
            .deliveries
            .iter()
            .map(|delivery| format!("{:?} {}", delivery.kind, delivery.name)),
    );
    all.join("; ")
}

fn check(cases: &[(&str, &str, &str)]) {
    let folder = Folder::new();
    for (keys, rest, expected) in cases {
        assert_eq!(
            ties(&folder.translate(keys, rest, &at_home()).unwrap()),
            *expected,
            "{keys} {rest}"
        );
    }
}

#[test]
fn a_folder_that_is_written_through_a_bound_volume_is_data() {
    let (folder, reads) = (Folder::new(), "volumes: ['./conf:/c:ro']");
    let device = folder.load(reads, "").working_dir.join("conf").display().to_string();
    for (access, expected) in [("rw", "home: mounts ./conf"), ("ro", "ReadOnly ./conf")] {
        let rest = format!(
            "  b: {{image: box, volumes: ['vol:/v:{access}']}}
volumes: {{vol: {{driver_opts: {{type: none, o: bind, device: '{device}'}}}}}}"
        );
        assert_eq!(ties(&folder.translate(reads, &rest, &at_home()).unwrap()), expected);
    }
}

#[test]
#[rustfmt::skip]
fn configuration_travels_and_data_stays() {
    let reads = "volumes: ['./conf:/c:ro']";
    let bound = "volumes: {vol: {driver_opts: {type: none, o: bind, device: /srv}}}";
    check(&[
        ("volumes: ['vol:/v']", "volumes: {vol: }", "volume p_vol"),
        ("volumes: ['vol:/v']", bound, "home: its volume vol is bound to /srv; volume p_vol"),
        ("volumes: ['/v']", "", "stays: has an anonymous volume at /v"),
        ("volumes: ['./app.conf:/c']", "", "home: mounts ./app.conf"),
        ("volumes: ['./app.conf:/c'], deploy: {mode: global}", "", "Writable ./app.conf"),
        ("volumes: ['./app.conf:/c:ro']", "", "ReadOnly ./app.conf"),
        ("volumes: ['./app.conf:/c']", "  b: {image: box, volumes: ['./app.conf:/c:ro']}", "home: mounts ./app.conf"),
        (reads, "", "ReadOnly ./conf"),
        (reads, "  b: {image: box, volumes: ['./conf:/c:ro', '/:/host']}", "ReadOnly ./conf"),
        (reads, "  b: {image: box, volumes: ['./conf/sub:/c']}", "home: mounts ./conf"),
        (reads, "  b: {image: box, volumes: ['.:/c'], profiles: [x]}", "home: mounts ./conf"),
        ("volumes: ['./conf:/c']", "", "home: mounts ./conf"),
        ("volumes: ['./large:/c:ro']", "", "ReadOnly ./large"),
        ("volumes: ['./empty:/c:ro']", "", "home: mounts ./empty"),
        ("volumes: ['./missing:/c:ro']", "", "home: mounts ./missing"),
        ("volumes: ['./missing:/c'], deploy: {mode: global}", "", "home: mounts ./missing"),
        ("volumes: ['/srv:/c']", "", "home: mounts /srv"),
        ("volumes: ['/etc/localtime:/c', '/etc/timezone:/d:ro']", "", ""),
        ("volumes: ['/proc:/c'], deploy: {mode: global}", "", ""),
        ("volumes: ['/srv:/c'], deploy: {placement: {constraints: [node.role==worker]}}", "", "stays: writes to /srv"),
        ("secrets: [s]", "secrets: {s: {file: password}}", "Secret secrets.s"),
        ("configs: [c]", "configs: {c: {file: large/file}}", "home: mounts ./large/file"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_service_stays_with_what_it_uses_of_a_host() {
    let proxies = format!("  b: {{image: other, {SOCKET}}}\n  c: {{image: traefik, {SOCKET}}}");
    let global = format!("  c: {{image: traefik, {SOCKET}, deploy: {{mode: global}}}}");
    let on_host = "  b: {image: box, network_mode: host, environment: {DB: 'localhost:5432'}}";
    check(&[
        (SOCKET, "", "home: mounts /var/run/docker.sock"),
        ("labels: [traefik.enable=true]", &proxies, "with c: c finds it by its labels"),
        ("labels: [traefik.enable=false]", &proxies, ""),
        ("labels: [traefik.enable=true]", &global, ""),
        ("environment: [VIRTUAL_HOST=x]", &proxies, "with b: b finds it by VIRTUAL_HOST"),
        ("ports: ['80:80', '53:53/udp', '81', '9000-9005:90']", "", "port 80/tcp; port 53/udp"),
        ("ports: ['0.0.0.0:80:80', '[::]:80:80']", "", "port 80/tcp"),
        ("ports: ['127.0.0.1:80:80']", "", "home: publishes a port on 127.0.0.1; port 80/tcp"),
        ("network_mode: host", "", "home: uses the host's network"),
        ("networks: [n]", "networks: {n: {external: true, name: host}}", "home: uses the host's network"),
        ("networks: [n]", "networks: {n: {external: true}}", "network n"),
        ("pid: host", "", "home: uses the host's processes"),
        ("ipc: host", "", "home: uses the host's shared memory"),
        ("extra_hosts: ['h:host-gateway']", "", "home: reaches its host through host-gateway"),
        ("ports: ['5432:5432']", on_host, "home: b reaches it at the host's address; port 5432/tcp"),
        ("ports: ['543:543']", on_host, "port 543/tcp"),
        ("command: [get, 'http://172.17.0.1']", on_host, "home: reaches b at the host's address"),
        ("network_mode: 'service:b'", "  b: {image: box}", "with b: uses the network of b"),
        ("volumes_from: [b]", "  b: {image: box}", "with b: uses the volumes of b"),
        ("pid: 'container:xy'", "", "home: uses the processes of xy"),
        ("pid: 'container:xy'", "  b: {image: box, container_name: xy}", "with b: uses the processes of xy"),
        ("links: ['b:c']", "  b: {image: box}", ""),
        ("devices: [/dev/fuse]", "", "home: uses the device /dev/fuse"),
        ("gpus: all", "", "home: uses a GPU"),
        ("gpus: all, deploy: {placement: {constraints: [node.labels.gpu==yes]}}", "", ""),
    ]);
}

#[test]
fn volumes_of_the_image_count_unless_a_mount_covers_them() {
    let (folder, mut context) = (Folder::new(), at_home());
    let image = Image { volumes: ["/data/".to_owned()].into(), ..Image::default() };
    context.images.insert("a".to_owned(), image);
    let found = |keys| ties(&folder.translate(keys, "volumes: {vol: }", &context).unwrap());
    assert_eq!(found("volumes: ['vol:/data']"), "volume p_vol");
    assert_eq!(found("tmpfs: ['/data:size=1m']"), "");
    assert_eq!(
        found("volumes: ['vol:/data/x']"),
        "stays: its image keeps data in /data/; volume p_vol"
    );
}

#[test]
fn from_another_machine_data_gets_a_place_on_the_home_host() {
    let folder = Folder::new();
    let context = Context { place: Some(Place::Agent("/lasting".into())), ..on_laptop() };
    let found =
        |mount: &str| folder.translate(&format!("volumes: ['{mount}']"), "", &context).unwrap();
    assert_eq!(ties(&found("/srv:/c")), "home: mounts /srv");
    assert!(
        found("./conf:/c:ro").deployment.services["a"].template.deliveries[0].original.is_none()
    );
    assert_eq!(found("./large:/c:ro").large.into_values().collect::<Vec<_>>(), ["./large"]);
    for (name, path) in [
        ("./missing", "/lasting/project/missing"),
        ("./app.conf", "/lasting/project/app.conf"),
        ("./conf/sub", "/lasting/project/conf/sub"),
        ("../beside", "/lasting/parent-1/beside"),
    ] {
        let translated = found(&format!("{name}:/c"));
        let request = &translated.deployment.services["a"].template.request;
        assert_eq!(request["HostConfig"]["Binds"][0], format!("{path}:/c:rw"));
        assert_eq!(ties(&translated), format!("home: mounts {name}"));
        assert_eq!(translated.data.into_keys().collect::<Vec<_>>(), [name]);
    }
}

#[test]
fn a_fleet_of_an_earlier_release_refuses_what_it_cannot_get_from_another_machine() {
    let (folder, context) = (Folder::new(), Context { trees: None, ..on_laptop() });
    let found = |mount: &str| folder.translate(&format!("volumes: ['{mount}']"), "", &context);
    assert_eq!(ties(&found("./app.conf:/c").unwrap()), "Writable ./app.conf");
    for (path, access, why) in [
        ("./missing", "ro", "doesn't exist"),
        ("./conf", "rw", "add :ro"),
        ("./large", "ro", "upgraded"),
    ] {
        let error = found(&format!("{path}:/c:{access}")).unwrap_err().to_string();
        assert!(error.starts_with(&format!("compose.yaml:3: service a: {path} can't")), "{error}");
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_record_without_the_kind_of_its_reason_is_the_same_service() {
    for (keys, need) in [
        ("volumes: ['./data:/d']", HomeNeed::ProjectPath),
        (SOCKET, HomeNeed::Mount),
        ("volumes: [{type: image, source: box, target: /d}]", HomeNeed::Mount),
        ("network_mode: host", HomeNeed::Other),
    ] {
        let translated = Folder::new().translate(keys, "", &at_home()).unwrap();
        let service = &translated.deployment.services["a"].service;
        assert_eq!(service.placement.home_need(), Some(need), "{keys}");

        let mut stored = serde_json::to_value(service).unwrap();
        stored["placement"].as_object_mut().unwrap().remove("home_for").unwrap();
        let earlier: Service = serde_json::from_value(stored).unwrap();
        assert!(fleet_commands::is_same(Some(&earlier), Some(service)), "{keys}");
    }
}

#[test]
fn only_a_written_x_placement_takes_a_service_from_its_project() {
    for (keys, spreads) in [("init: true", false), ("x-placement: spread", true)] {
        let deployment = Folder::new().translate(keys, "", &at_home()).unwrap().deployment;
        assert_eq!(deployment.services["a"].service.placement.spreads, spreads);
    }
}

#[test]
fn the_planner_learns_which_guesses_about_storage_may_be_overruled() {
    use fleet_types::OwnData::{Anonymous, Named};
    let on_h2 = "deploy: {placement: {constraints: [node.hostname == h2]}}";
    let first = "deploy: {update_config: {order: start-first}}";
    for (keys, stays_for, is_exclusive) in [
        ("volumes: [/cache]".to_owned(), Some(Anonymous), true),
        (format!("volumes: [/cache, '/srv:/srv'], {on_h2}"), Some(Named), true),
        (format!("volumes: [/cache, '/srv:/srv'], {first}"), Some(Anonymous), false),
        (format!("volumes: ['/srv:/srv'], devices: [/dev/fuse], {first}"), None, true),
    ] {
        let deployment = Folder::new().translate(&keys, "", &at_home()).unwrap().deployment;
        let service = &deployment.services["a"].service;
        let found = (service.placement.stays_for, service.why_exclusive().is_some());
        assert_eq!(found, (stays_for, is_exclusive), "{keys}");
    }
}

#[test]
fn the_user_is_told_once_why_a_path_keeps_a_service_at_home() {
    let (folder, mut context) = (Folder::new(), at_home());
    let large = folder.load("", "").working_dir.join("large").display().to_string();
    context.trees =
        Some([(large, Err(crate::UnsentTree::Unreadable("it is huge".to_owned())))].into());
    let keys = "volumes: ['./app.conf:/a', './large:/b:ro', './missing:/c']";
    let warnings = folder.translate(keys, "", &context).unwrap().warnings;
    assert!(warnings.len() == 2 && warnings[0].contains("add :ro"), "{warnings:?}");
    assert!(warnings[1].ends_with("./large keeps it on h1; it is huge"), "{warnings:?}");
    context.kept_home.insert("a".to_owned());
    assert_eq!(folder.translate(keys, "", &context).unwrap().warnings, [""; 0]);
}

#[test]
fn the_planner_gets_the_keys_of_deploy() {
    let keys = "x-placement: pack, restart: always, stop_grace_period: 1m, network_mode: 'service:b', \
        volumes: ['vol:/v'], deploy: {replicas: 3, restart_policy: {condition: on-failure}, \
        resources: {reservations: {cpus: '0.25', memory: 1M}}, placement: {max_replicas_per_node: 2, \
        constraints: ['node.platform.arch != x86_64'], preferences: [{spread: node.labels.Zone}]}}";
    let rest = "  b: {image: box, x-singleton: true}\nvolumes: {vol: {driver_opts: {type: nfs, device: ':/x'}}}";
    let deployment = Folder::new().translate(keys, rest, &at_home()).unwrap().deployment;
    let service = &deployment.services["a"].service;
    let placement = &service.placement;
    assert_eq!(
        (service.replicas, service.restart, service.stop_seconds),
        (3, Restart::OnFailure, 60)
    );
    assert_eq!((placement.reserved.millicpus, placement.reserved.memory), (250, 1 << 20));
    assert_eq!((placement.packs, placement.copies_a_host, &placement.home), (true, Some(2), &None));
    assert_eq!(placement.constraints[0].to_string(), "node.platform.arch != amd64");
    assert_eq!(placement.spread_over[0].to_string(), "node.labels.Zone");
    assert!(service.depends_on["b"].is_attached && deployment.volumes["p_vol"].is_remote);
    assert!(deployment.services["b"].service.is_singleton);
}

#[test]
fn a_network_keeps_its_options() {
    let rest = "networks: {n: {internal: true, driver: overlay, enable_ipv6: true, ipam: {config: [\
        {subnet: 10.5.0.0/24, gateway: 10.5.0.254, ip_range: 10.5.0.0/25}, {subnet: 'fd00::/64'}]}}}";
    let translated = Folder::new().translate("networks: [n]", rest, &at_home()).unwrap();
    let network = serde_json::json!(translated.deployment.networks["p_n"]);
    for (field, value) in [
        ("/subnet", "10.5.0.0/24"),
        ("/ipv6", "fd00::/64"),
        ("/options/gateway", "10.5.0.254"),
        ("/options/range", "10.5.0.0/25"),
        ("/options/labels/com.docker.compose.network", "n"),
    ] {
        assert_eq!(network.pointer(field).unwrap(), value);
    }
    assert_eq!(network["options"]["internal"], true);
}
