//! What the hosts receive.

use bollard::models::{ContainerCreateBody, EndpointSettings, ExecConfig};
use fleet_types::Restart;
use fleet_types::template::{Content, Template};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::folder::{Folder, at_home};
use crate::translate::project::Context;

/// Keys of a service, each with a path in the request and the value there.
#[rustfmt::skip]
const FIELDS: &[(&str, &str, &str)] = &[
    ("annotations: {k: v}", "HostConfig/Annotations/k", r#""v""#),
    ("blkio_config: {weight: 300, weight_device: [{path: /dev/a, weight: 20}], device_read_bps: [{path: /dev/a, rate: 1k}], \
      device_read_iops: [{path: /dev/a, rate: 2}], device_write_bps: [{path: /dev/a, rate: 3}], device_write_iops: [{path: /dev/a, rate: 4}]}",
     "HostConfig/BlkioDeviceReadBps/0/Rate", "1024"),
    ("cap_add: [NET_ADMIN], cap_drop: [ALL]", "HostConfig/CapDrop", r#"["ALL"]"#),
    ("cgroup: host, cgroup_parent: x", "HostConfig/CgroupnsMode", r#""host""#),
    ("command: []", "Cmd", "[]"),
    ("entrypoint: ''", "Entrypoint", "[]"),
    ("cpu_period: 1, cpu_quota: 2, cpu_rt_period: 3, cpu_rt_runtime: 4, cpu_shares: 5, cpuset: '0'", "HostConfig/CpuRealtimeRuntime", "4"),
    ("cpus: 0.3", "HostConfig/NanoCpus", "300000000"),
    ("deploy: {resources: {limits: {cpus: '2', memory: 1k, pids: 7}}}", "HostConfig/PidsLimit", "7"),
    ("deploy: {resources: {reservations: {devices: [{capabilities: [gpu], driver: nvidia, device_ids: ['0'], options: {k: v}}]}}}",
     "HostConfig/DeviceRequests/0/Capabilities", r#"[["gpu"]]"#),
    ("deploy: {labels: {k: v}}", "Labels/k", r#""v""#),
    ("gpus: all", "HostConfig/DeviceRequests/0/Count", "-1"),
    ("devices: ['/dev/a:/dev/b:r', 'vendor.com/gpu=all'], device_cgroup_rules: ['c 1:3 r']", "HostConfig/DeviceRequests/0/Driver", r#""cdi""#),
    ("dns: 1.1.1.1, dns_opt: [ndots:1], dns_search: x, domainname: d, hostname: h", "HostConfig/Dns", r#"["1.1.1.1"]"#),
    ("environment: [A=1, B=, UNSET]", "Env", r#"["A=1","B=","UNSET"]"#),
    ("expose: ['80-81/udp'], ports: ['8080:90']", "ExposedPorts", r#"{"80/udp":{},"81/udp":{},"90/tcp":{}}"#),
    ("extra_hosts: ['h=::1'], group_add: [5]", "HostConfig/ExtraHosts", r#"["h:::1"]"#),
    ("healthcheck: {test: x, interval: 1s, timeout: 2s, retries: 3, start_period: 4s, start_interval: 5s}", "Healthcheck/StartInterval", "5000000000"),
    ("healthcheck: {disable: true}", "Healthcheck/Test", r#"["NONE"]"#),
    ("init: false", "HostConfig/Init", "false"),
    ("logging: {driver: local, options: {max-size: 1m}}", "HostConfig/LogConfig/Type", r#""local""#),
    ("mem_limit: 1k, mem_reservation: 1k, memswap_limit: -1, mem_swappiness: 5, shm_size: 1k", "HostConfig/MemorySwap", "-1"),
    ("oom_kill_disable: true, oom_score_adj: -5, pids_limit: 9, privileged: true, read_only: true", "HostConfig/ReadonlyRootfs", "true"),
    ("restart: 'on-failure:3'", "HostConfig/RestartPolicy/MaximumRetryCount", "3"),
    ("runtime: r, storage_opt: {size: 1G}, sysctls: {k: 1}, userns_mode: host, uts: host", "HostConfig/UTSMode", r#""host""#),
    ("security_opt: ['seccomp:seccomp.json', 'systempaths=unconfined']", "HostConfig/SecurityOpt", r#"["seccomp={\"defaultAction\":\"SCMP_ACT_ALLOW\"}"]"#),
    ("stdin_open: true, tty: true, user: u, working_dir: /w, stop_signal: SIGINT, stop_grace_period: 0s", "StopTimeout", "0"),
    ("tmpfs: [/a, '/b:size=1m']", "HostConfig/Tmpfs", r#"{"/a":"","/b":"size=1m"}"#),
    ("ulimits: {core: 0, nofile: {soft: 1, hard: 2}}", "HostConfig/Ulimits/1/Hard", "2"),
    ("volumes: ['vol:/v:ro,nocopy', '/x:/y:z']", "HostConfig/Binds", r#"["p_vol:/v:ro,nocopy","/x:/y:rw,z"]"#),
    ("volumes: [{type: volume, source: vol, target: /v, volume: {subpath: s, nocopy: true, labels: {k: v}}}, \
      {type: tmpfs, target: /t, tmpfs: {size: 1k, mode: 0700}}, {type: image, source: i, target: /i, image: {subpath: s}}, \
      {type: bind, source: /x, target: /y, consistency: cached, bind: {propagation: rslave, recursive: disabled}}]",
     "HostConfig/Mounts/3/BindOptions/NonRecursive", "true"),
    ("volumes_from: ['b:ro'], pid: 'service:b'", "HostConfig/VolumesFrom", r#"["p-b-1:ro"]"#),
    ("network_mode: 'service:b'", "HostConfig/NetworkMode", r#""container:p-b-1""#),
    ("network_mode: bridge, links: ['b:c']", "HostConfig/Links", r#"["p-b-1:c"]"#),
    ("links: ['b:c'], mac_address: '02:00:00:00:00:01', networks: {default: , n: {priority: 1, aliases: [x], gw_priority: 2, \
      interface_name: e, ipv4_address: 10.0.0.2, ipv6_address: 'fd00::2', link_local_ips: [169.254.0.2]}}",
     "HostConfig/NetworkMode", r#""p_n""#),
    ("post_start: [{command: x, user: u, privileged: true, working_dir: /w, environment: [A=1]}]", "Labels/com.docker.compose.service", r#""a""#),
];

/// The library drops fields that it doesn't know.
pub(super) fn assert_survives_bollard(template: &Template) {
    fn check<T: Serialize + DeserializeOwned>(object: &Map<String, Value>) {
        assert_eq!(json!(T::deserialize(object).unwrap()), json!(object));
    }
    check::<ContainerCreateBody>(&template.request);
    template.endpoints.iter().for_each(|endpoint| check::<EndpointSettings>(&endpoint.settings));
    template.post_start.iter().for_each(check::<ExecConfig>);
}

#[test]
fn keys_reach_the_engines_request() {
    let folder = Folder::new();
    for (keys, path, expected) in FIELDS {
        let template =
            folder.template(keys, "  b: {image: box}\nvolumes: {vol: }\nnetworks: {n: }");
        let found = json!(template.request).pointer(&format!("/{path}")).map(Value::to_string);
        assert_eq!(found.as_deref(), Some(*expected), "{keys}");
        assert_survives_bollard(&template);
    }
}

#[test]
fn a_template_changes_with_the_content_of_files_and_not_with_the_planners_keys() {
    let folder = Folder::new();
    let keys = "volumes: ['./conf:/c:ro', '/srv:/s'], secrets: [s]";
    let rest = "  b: {image: box}\nsecrets: {s: {file: password}}";
    let json = |more: &str| json!(folder.template(&format!("{keys}, {more}"), rest)).to_string();
    let mut last = json("");
    for more in [
        "scale: 3",
        "deploy: {mode: global, placement: {constraints: [node.role==worker]}}",
        "depends_on: [b], build: ., pull_policy: always, x-placement: pack",
    ] {
        assert_eq!(json(more), last, "{more}");
    }
    for file in ["conf/sub/b", "password"] {
        folder.write(file, "new");
        assert_ne!(std::mem::replace(&mut last, json("")), last, "{file}");
    }
}

#[test]
fn files_travel_with_their_modes_and_secrets_stay_out_of_debug_output() {
    let keys = "volumes: ['./conf:/conf:ro'], environment: [A=hush], \
                secrets: [{source: s, target: t, uid: '7', mode: 0400}], configs: [c]";
    let rest = "secrets: {s: {environment: TOKEN}}\nconfigs: {c: {content: plain}}";
    let template = Folder::new().template(keys, rest);
    assert!(!format!("{template:?}").contains("hush"));
    assert_eq!(serde_json::from_value::<Template>(json!(template)).unwrap(), template);
    let [secret, config, conf] = template.deliveries.as_slice() else { panic!("three deliveries") };
    let entry = &secret.entries[0];
    assert_eq!((secret.target.as_str(), entry.uid, entry.mode), ("/run/secrets/t", 7, 0o400));
    assert!(entry.content == Content::File("hush".into()) && secret.original.is_none());
    assert_eq!((config.target.as_str(), config.entries[0].mode), ("/c", 0o444));
    let paths: Vec<_> = conf.entries.iter().map(|entry| entry.path.as_str()).collect();
    assert_eq!(paths, ["", "link", "run.sh", "sub", "sub/b"]);
    assert!(conf.entries[1].content == Content::Link("/etc/passwd".to_owned()));
    assert_eq!(conf.entries[2].mode, 0o750);
}

#[test]
fn what_exceeds_a_template_travels_as_a_tree() {
    let folder = Folder::new();
    for name in ["x", "y", "z"] {
        folder.write(name, &name.repeat(1_000_000));
    }
    let template = folder.template("volumes: ['./x:/x:ro', './y:/y:ro', './z:/z:ro']", "");
    let forms = template.deliveries.iter().map(|file| (file.entries.len(), file.tree.is_some()));
    assert_eq!(forms.collect::<Vec<_>>(), [(1, false), (1, false), (0, true)]);
}

#[test]
fn placeholders_count_only_in_files_for_swarm() {
    let has = |keys: &str| Folder::new().template(keys, "").has_placeholders;
    assert!(has("hostname: '{{.Node.ID}}', deploy: {mode: global}"));
    assert!(!has("hostname: '{{.Node.ID}}', deploy: {replicas: 2}"));
}

#[test]
fn the_container_of_run_is_no_copy_of_its_service() {
    let folder = Folder::new();
    let mut project = folder.load("restart: always, scale: 2, volumes: ['./app.conf:/c:ro']", "");
    let mut once = project.services["a"].clone();
    once.container_name = "p-a-run-0123".to_owned();
    project.services.insert("once".to_owned(), once);
    let (one_off, one_off_of) = (Some("once".to_owned()), Some("a".to_owned()));
    let context = Context { one_off, one_off_of, ..at_home() };
    let services =
        crate::translate::project::translate(&project, &context).unwrap().deployment.services;
    assert_eq!(
        services["a"].template,
        folder.template("restart: always, volumes: ['./app.conf:/c:ro']", "")
    );
    let (service, template) = (&services["once"].service, &services["once"].template);
    assert_eq!((service.replicas, service.restart), (1, Restart::Never));
    assert_eq!((service.one_off_of.as_deref(), &service.placement.home), (Some("a"), &None));
    for (label, value) in [("service", "a"), ("oneoff", "True"), ("slug", "0123")] {
        assert_eq!(template.request["Labels"][format!("com.docker.compose.{label}")], value);
    }
    assert!(template.endpoints[0].settings.is_empty());
    assert_eq!(services["a"].template.endpoints[0].settings["Aliases"], json!(["a"]));
}
