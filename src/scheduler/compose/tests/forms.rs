//! The forms of single values: scalars, variables, short forms and env files.

use super::helpers::{first_key, json, key_of, load, load_with, options, web};

fn variable(text: &str) -> Option<String> {
    let project = load(&web(&format!("environment:\n  V: {text}"))).unwrap();
    project.services["web"].environment["V"].clone()
}

#[test]
fn scalars_reach_the_container_as_with_docker() {
    for (text, expected) in [
        ("0755", "493"),
        ("089", "89"),
        ("-0x1F", "-31"),
        ("1_000", "1000"),
        ("1.10", "1.1"),
        ("100000.0", "100000"),
        ("1000000.0", "1e+06"),
        ("0.00001", "1e-05"),
        ("True", "true"),
        ("no", "no"),
        ("22:22", "22:22"),
        ("'0755'", "0755"),
        ("!!str 1.10", "1.10"),
        ("!!binary aGk=", "hi"),
        ("2024-1-2", "2024-01-02 00:00:00 +0000 UTC"),
        ("2024-01-02T03:04:05.50+02:00", "2024-01-02 03:04:05.5 +0200 +0200"),
        ("2023-02-29", "2023-02-29"),
        ("\"a\"#comment", "a"),
        (r#""\\ it\'s""#, r"\ it's"),
    ] {
        assert_eq!(variable(text).as_deref(), Some(expected), "{text}");
    }
    assert_eq!(variable("~"), None);
}

#[test]
fn variables_are_interpolated_once() {
    for (text, expected) in [
        ("$SET.${SET}$UNSET", "set.set"),
        ("${EMPTY:-a}|${EMPTY-b}|${UNSET-c}", "a||c"),
        ("${EMPTY:+a}|${EMPTY+b}|${UNSET+c}", "|b|"),
        ("${UNSET:-${EMPTY:-$SET}}}", "set}"),
        ("${SET:-${UNSET:?never evaluated}}", "set"),
        ("${UNSET:-{{.Name}}}", "{{.Name}}"),
        ("$$SET $1 $(x) $", "$SET $1 $(x) $"),
        ("${COMPOSE_PROJECT_NAME} $PWD", "app /app"),
    ] {
        assert_eq!(variable(text).as_deref(), Some(expected), "{text}");
    }
}

pub(super) const SHORT_FORMS: &[(&str, &str)] = &[
    (r#"command: a "b c" 'd\n' e\ f "" #g"#, r#"["a", "b c", "d\\n", "e f", ""]"#),
    ("command: a $$(b c) `d;e` 2>f", r#"["a", "$(b c)", "`d;e`"]"#),
    ("command: [wget, -O, -]", r#"["wget", "-O", "-"]"#),
    ("entrypoint: ''", "[]"),
    (
        "environment: [A=b=c, SET, UNSET, '${SET}=1']",
        r#"{"A": "b=c", "SET": "set", "UNSET": null, "set": "1"}"#,
    ),
    ("labels: [a, b=1]", r#"{"a": "", "b": "1"}"#),
    ("extra_hosts: ['b:[::1]', 'a=1,2']", r#"["a=1", "a=2", "b=::1"]"#),
    ("dns: ''", "null"),
    ("expose: [80, '80', 81/udp]", r#"["80", "81/udp"]"#),
    ("gpus: all", r#"[{"count": -1}]"#),
    ("tty: on", "true"),
    ("init: 'false'", "false"),
    ("cpus: '0.10'", "0.1"),
    ("shm_size: 1.5 GiB", r#""1610612736""#),
    ("stop_grace_period: 1d90s", r#""24h1m30s""#),
    ("pull_policy: if_not_present", r#""missing""#),
    ("ulimits: {a: '3', b: {soft: 0, hard: 2}}", r#"{"a": 3, "b": {"hard": 2}}"#),
    (
        "healthcheck: {test: a b, timeout: 0.5s}",
        r#"{"test": ["CMD-SHELL", "a b"], "timeout": "500ms"}"#,
    ),
    ("deploy: {replicas: '${N:-2}'}", r#"{"replicas": 2, "resources": {}, "placement": {}}"#),
    ("devices: [/a]", r#"[{"source": "/a", "target": "/a", "permissions": "rwm"}]"#),
    (
        "build: {args: [SET, UNSET]}",
        r#"{"context": "/app", "dockerfile": "Dockerfile", "args": {"SET": "set"}}"#,
    ),
    (
        "blkio_config: {device_read_bps: [{path: /a, rate: 1k}]}",
        r#"{"device_read_bps": [{"Path": "/a", "Rate": "1024"}]}"#,
    ),
    (
        "ports: ['[::1]:8-9:9-10/UDP']",
        r#"[{"mode": "ingress", "host_ip": "::1", "target": 10, "published": "9", "protocol": "udp"},
            {"mode": "ingress", "host_ip": "::1", "target": 9, "published": "8", "protocol": "udp"}]"#,
    ),
    (
        "ports: [9000-9005:90]",
        r#"[{"mode": "ingress", "target": 90, "published": "9000-9005", "protocol": "tcp"}]"#,
    ),
    (
        "volumes: ['./old:/a', '~/b:/b/:ro,z', '../a:/a', /c]",
        r#"[{"type": "bind", "source": "/a", "target": "/a", "bind": {}},
            {"type": "bind", "source": "/home/u/b", "target": "/b", "read_only": true, "bind": {"selinux": "z"}},
            {"type": "volume", "target": "/c"}]"#,
    ),
];

#[test]
fn short_forms_are_expanded() {
    for (keys, expected) in SHORT_FORMS {
        let project = load(&web(keys)).unwrap();
        assert_eq!(key_of(&project, first_key(keys)), json(expected), "{keys}");
    }
}

#[test]
fn env_files_are_read_as_with_docker() {
    for (format, text, expected) in [
        ("", "V=a b # c", "a b"),
        ("", "V=a#b", "a#b"),
        ("", "V= # note", "# note"),
        ("", "\u{feff}export V : a\r\n", "a"),
        ("", "V=pa$word", "pa"),
        ("", "SET=file\nA=1\nV=$SET$A$B\nB=2", "set1"),
        ("", "V='$SET\\n\\''", "$SET\\n'"),
        ("", "V=\"\\$SET\\n\\0101\nb\" # c", "$SET\nA\nb"),
        (", format: raw", "V=\"$SET\" # c\r\n", "\"$SET\" # c"),
    ] {
        let file = web(&format!("env_file: [{{path: e{format}}}, {{path: no, required: false}}]"));
        let project = load_with(&[("compose.yaml", &file), ("e", text)], &options()).unwrap();
        assert_eq!(key_of(&project, "environment")["V"], expected, "{text}");
    }
}

#[test]
fn environment_wins_over_later_and_earlier_env_files() {
    let file = web("env_file: [one, two]\nenvironment: [A=own, HIDDEN]");
    let files = [("compose.yaml", &*file), ("one", "A=1\nB=1\nHIDDEN=1"), ("two", "B=2\nSET\n")];
    let environment = key_of(&load_with(&files, &options()).unwrap(), "environment");
    assert_eq!(environment, json(r#"{"A": "own", "B": "2", "HIDDEN": null, "SET": "set"}"#));
}

#[test]
fn what_docker_drops_silently_causes_a_warning() {
    for (keys, expected) in [
        ("command: a && b", "ends at the unquoted '&'"),
        ("volumes: ['./a:/a:readonly']", "option \"readonly\" has no effect"),
        ("volumes: ['v:/data']", "read as a Windows path"),
        ("ports: !overide []", "the tag !overide has no effect"),
        ("user: $UNSET$UNSET", "UNSET is not set"),
    ] {
        let warnings = load(&web(keys)).unwrap().warnings;
        let [warning] = warnings.as_slice() else { panic!("{keys}: {warnings:?}") };
        assert!(warning.message.contains(expected) && warning.place.line == 4, "{warning}");
    }
}

#[test]
fn places_extensions_and_relative_paths_are_kept() {
    let keys = "x-a: 1\ndeploy:\n  x-b: 2\nvolumes:\n  - /a:/a\n  - ./b:/b";
    let project = load(&web(keys)).unwrap();
    let service = &project.services["web"];
    let lines = ["", "absent", "deploy.absent", "volumes.1"].map(|key| service.place(key).line);
    assert_eq!(lines, [2, 2, 5, 9]);
    assert_eq!(service.extensions["x-a"], 1);
    assert_eq!(service.deploy.as_ref().unwrap().extensions["x-b"], 2);
    assert_eq!([service.volumes[0].relative, service.volumes[1].relative], [false, true]);
}
