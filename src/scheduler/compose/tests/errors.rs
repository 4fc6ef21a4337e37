//! Each error names its file, its line and a cure.

use super::helpers::{load, load_with, options, web};

/// Keys whose error is in their last line.
const IN_SERVICE: &[(&str, &str)] = &[
    ("enviroment: []", "did you mean \"environment\"?"),
    ("extend: a", "did you mean \"extends\"?"),
    ("deploy:\n  resources:\n    zzz: 1", "in services.web.deploy.resources; check its indent"),
    ("user: 1000", "services.web.user is a number, but must be a string; put it in quotes"),
    ("command:\n  - a\n  - 1", "put it in quotes"),
    ("volumes:", "give it a value, or remove it"),
    ("environment:\n  - A: b", "remove the dash"),
    ("environment: ['A =b']", "ends in a space"),
    ("environment: {1: a}", "the key 1 is a number"),
    ("image: y", "already in line 3"),
    ("<<: {}\n<<: {}", "second <<"),
    ("user: a\n\ttty: true", "indented with a tab"),
    ("user: *nowhere", "define the anchor"),
    ("user: ${UNSET:?ask $SET}", "UNSET has no value (ask set); set it"),
    ("user: ${SET/a/b}", "or $$ for a dollar sign"),
    ("command: a 'b", "write the command as a list"),
    ("ports:\n  - 80\n  - 1-2:3-5", "ranges differ in length"),
    ("ports: [{published: 80}]", "lacks the key `target`"),
    ("volumes: ['${UNSET}:/a']", "check that its variables are set"),
    ("volumes:\n  - data/x:/x", "or begin a path with ./"),
    ("volumes: [/data]\ntmpfs: /data", "mounts \"/data\" twice"),
    ("networks: [defualt]", "did you mean \"default\"?"),
    ("networks: [default]\nnetwork_mode: host", "remove one"),
    ("secrets: [key]", "declare it there"),
    ("stop_grace_period: 30", "such as 30s"),
    ("mem_limit: 1x", "such as 512m"),
    ("healthcheck: {test: [curl]}", "put \"CMD\" before"),
    ("container_name: one\nscale: 2", "remove `container_name`"),
    ("deploy: {replicas: 1}\nscale: 2", "differs from `deploy.replicas`"),
    ("gpus: [{count: 1, device_ids: [a]}]", "both `count` and `device_ids`"),
    ("post_start: [{command: a, image: b}]", "outside of `pre_start`"),
    ("links: [db]", "\"db\", which is no service"),
    ("depends_on: [web]", "cycle: web -> web"),
    ("extends: web", "cycle: web -> web"),
    ("extends: {file: compose.yaml, service: web}", "forms a cycle"),
    ("extends: wep", "did you mean \"web\"?"),
    ("env_file: absent.env", "absent.env doesn't exist"),
];

#[test]
fn errors_in_a_service_name_line_and_cure() {
    for (keys, expected) in IN_SERVICE {
        let error = load(&web(keys)).expect_err(keys).to_string();
        let place = format!("compose.yaml:{}: ", 3 + keys.lines().count());
        assert!(error.starts_with(&place) && error.contains(expected), "{keys}: {error}");
    }
}

#[test]
fn the_health_check_of_an_inactive_service_is_not_checked() {
    load(&web("profiles: [other]\nhealthcheck: {test: [curl]}")).unwrap();
}

#[test]
fn errors_in_a_project_name_line_and_cure() {
    for (text, expected) in [
        ("# nothing", "compose.yaml: the file is empty"),
        ("```yaml\nservices: {}", "which is from Markdown"),
        ("x-a: 1\nname:\u{a0}a\nservices: {}", "no-break space"),
        ("- a", "compose.yaml:1: the file is a list"),
        ("web: {image: x}", "put services below `services:`"),
        ("service: {}", "did you mean \"services\"?"),
        ("services:\n  a b: {image: x}", ":2: \"a b\" can't be a name"),
        ("services:\n  a: {user: x}", ":2: the service a has neither `image` nor `build`"),
        ("secrets:\n  a: {file: a, environment: A}", ":2: secrets.a needs exactly one of"),
        ("volumes:\n  a:\n    external: true\n    driver: x", ":4: volumes.a.driver can't be set"),
        ("include: [compose.yaml]", "cycle: compose.yaml -> compose.yaml"),
        ("include: ['oci://a/b']", "download the file"),
        ("x-a: &a [*a]", "a value that contains it"),
        ("x-a: [1]\n---\nx-a: 1", ":3: x-a is a number here, but a list at compose.yaml:1"),
        ("services: {a: {image: x, links: [b]}, b: {image: x, profiles: [p]}}", "add --profile p"),
        ("services: {a: &a {image: x, container_name: cc}, b: *a}", "same container_name as a"),
    ] {
        let error = load(text).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn errors_in_env_files_name_the_line_but_no_value() {
    for text in ["A='1\n2'\nB=\"secret", "A=1\n\nB secret", "\n#\nB=${secret"] {
        let files = [("compose.yaml", "services: {}"), (".env", text)];
        let error = load_with(&files, &options()).unwrap_err().to_string();
        assert!(error.starts_with(".env:3: ") && !error.contains("secret"), "{error}");
    }
}

#[test]
fn env_file_with_only_carriage_returns_is_refused() {
    let files = [("compose.yaml", "services: {}"), (".env", "A=1\rB=2\r")];
    assert!(load_with(&files, &options()).unwrap_err().to_string().contains("CR alone"));
}
