//! Merge keys, several files, `extends` and `include`.

use super::helpers::{first_key, json, key_of, load, load_with, options, web};

const MERGES: &[(&str, &str, &str)] = &[
    ("user: a", "user:", r#""a""#),
    ("user: a", "user: !reset", "null"),
    ("command: a", "command: [b]", r#"["b"]"#),
    ("command: a", "command:", "null"),
    ("dns: a", "dns: [b, a]", r#"["a", "b"]"#),
    ("dns: a", "dns: !override b", r#"["b"]"#),
    ("security_opt: [a]", "security_opt: [a, b]", r#"["a", "b"]"#),
    ("environment: [A=1, B=2]", "environment: {A: , C: 3}", r#"{"A": null, "B": "2", "C": "3"}"#),
    ("environment: {A: 1, B: 2}", "environment: {A: !reset }", r#"{"B": "2"}"#),
    ("environment: [A=1]", "environment: {A: !reset }", r#"{"A": "1"}"#),
    (
        "ulimits: {n: {soft: 1, hard: 3}}",
        "ulimits: {n: {soft: 2}}",
        r#"{"n": {"soft": 2, "hard": 3}}"#,
    ),
    ("ulimits: {n: {soft: 1, hard: 3}}", "ulimits: {n: 2}", r#"{"n": 2}"#),
    ("logging: {driver: a, options: {b: c}}", "logging: {driver: d}", r#"{"driver": "d"}"#),
    (
        "logging: {driver: a}",
        "logging: {options: {b: 1}}",
        r#"{"driver": "a", "options": {"b": "1"}}"#,
    ),
    (
        "healthcheck: {test: a, retries: 1}",
        "healthcheck: {test: [NONE]}",
        r#"{"test": ["NONE"], "retries": 1}"#,
    ),
    (
        "networks: {default: {aliases: [a]}}",
        "networks: [default]",
        r#"{"default": {"aliases": ["a"]}}"#,
    ),
    (
        "volumes: [./a:/a]",
        "volumes: [/b:/a]",
        r#"[{"type": "bind", "source": "/b", "target": "/a", "bind": {}}]"#,
    ),
    (
        "ports: [80]",
        "ports: ['8080:80', 80/tcp]",
        r#"[{"mode": "ingress", "target": 80, "protocol": "tcp"},
            {"mode": "ingress", "target": 80, "published": "8080", "protocol": "tcp"}]"#,
    ),
];

#[test]
fn files_documents_and_extends_merge_alike() {
    for (earlier, later, expected) in MERGES {
        let key = first_key(earlier);
        let extending = web(&format!("extends: base\n{later}"))
            + &format!("  base:\n    image: x\n    {earlier}");
        let (earlier, later) = (web(earlier), web(later));
        for project in [
            load_with(&[("compose.yaml", &earlier), ("compose.override.yml", &later)], &options()),
            load(&format!("{earlier}---\n{later}")),
            load(&extending),
        ] {
            assert_eq!(key_of(&project.unwrap(), key), json(expected), "{later}");
        }
    }
}

#[test]
fn own_key_wins_over_merge_keys_and_the_first_over_the_second() {
    let anchors = "x-a: &a {A: a, B: a}\nx-b: &b {B: b, C: b}\n";
    let project = load(&(anchors.to_owned() + &web("labels: {A: own, <<: [*a, *b]}"))).unwrap();
    assert_eq!(key_of(&project, "labels"), json(r#"{"A": "own", "B": "a", "C": "b"}"#));
}

const OTHER: &str = "
services:
  web: {build: ., user: $WHO$SET, environment: [WHO], secrets: [key]}
secrets:
  key: {environment: WHO}
";

#[test]
fn extended_file_has_its_own_folder_but_not_its_own_variables() {
    let file = web("extends: {file: sub/c.yml, service: web}\nsecrets: !reset []");
    let files = [("compose.yaml", &*file), ("sub/c.yml", OTHER), ("sub/.env", "WHO=sub")];
    let project = load_with(&files, &options()).unwrap();
    assert_eq!(key_of(&project, "build")["context"], "/app/sub");
    assert_eq!(key_of(&project, "user"), "set");
    assert_eq!(project.services["web"].place("user").to_string(), "sub/c.yml:3");
}

#[test]
fn included_project_has_its_own_variables_below_the_outer_ones() {
    let file = web("tty: true") + "include: [sub/c.yml]";
    let files = [("compose.yaml", &*file), ("sub/c.yml", OTHER), ("sub/.env", "WHO=sub\nSET=no")];
    let project = load_with(&files, &options()).unwrap();
    let service = &project.services["web"];
    assert_eq!((service.user.as_str(), service.tty), ("subset", true));
    assert_eq!(key_of(&project, "environment")["WHO"], "sub");
    assert_eq!(project.environment[&project.secrets["key"].environment], "sub");
}

#[test]
fn links_and_shared_namespaces_are_dependencies() {
    let others = "  a: {image: x}\n  b: {image: x}\n  c: {image: x}";
    let keys = "links: ['a:alias']\nnetwork_mode: service:b\nvolumes_from: ['c:ro', 'container:d']";
    let project = load(&(web(keys) + others)).unwrap();
    let service = &project.services["web"];
    let restarts: Vec<_> =
        service.depends_on.iter().map(|(n, d)| (n.as_str(), d.restart)).collect();
    assert_eq!(restarts, [("a", true), ("b", true), ("c", false)]);
    assert!(service.networks.is_empty());
}
