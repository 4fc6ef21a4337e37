//! Each key of the Compose format with a token for one project. `confinement.txt` has the cases.

use engines::files::Place;
use fleet_types::State;
use fleet_types::api::Deployment;
use fleet_types::confinement::{Claims, ambiguous_volume};
use serde_json::{Value, from_value, json};
use sha2::{Digest as _, Sha256};

use super::folder::{Folder, on_laptop};
use crate::translate::project::Context;

/// Nothing below these keys reaches a server.
const NOT_SENT: &str = "build credential_spec develop env_file extends models provider";
const SEEDS: u8 = 3;

fn cases() -> impl Iterator<Item = [&'static str; 3]> {
    let lines = include_str!("confinement.txt").lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
        let mut parts = line.split(" | ");
        [(); 3].map(|()| parts.next().unwrap_or_default())
    })
}

/// Two other projects, a host, and a service that an administrator has deployed in project `p`.
fn neighbours() -> State {
    let port = |number| json!([{ "number": number, "protocol": "tcp" }]);
    let routes = json!([{ "host": "blog.test" }, { "host": "*.blog.test" }]);
    let web = json!({ "placement": { "ports": port(8080) }, "routes": routes });
    let projects = json!({
        "blog": { "services": { "web": web }, "volumes": { "p_of_blog": {} } },
        "p_x": { "services": { "web": {} } },
        "p": { "services": { "tool": { "placement": { "volumes": ["p_of_tool"] } } } },
    });
    let hosts = json!({ "h1": { "volumes": { "p_by_hand": null }, "local_networks": ["p_by_hand"],
        "foreign_ports": { "plain": port(9000) } } });
    State {
        projects: from_value(projects).unwrap(),
        hosts: from_value(hosts).unwrap(),
        ..State::default()
    }
}

fn translated(folder: &Folder, keys: &str, rest: &str) -> Option<Deployment> {
    let context = Context { place: Some(Place::Agent("/data".into())), ..on_laptop() };
    folder.translate(keys, rest, &context).ok().map(|done| done.deployment)
}

/// `ok`, or the key that the server refuses.
fn result(deployment: &Deployment) -> String {
    let checked = Claims::new(&neighbours(), "p", |_| None).deployment(deployment);
    checked.map_or_else(|forbidden| forbidden.key, |()| "ok".to_owned())
}

#[test]
fn each_key_of_the_format_has_a_case() {
    // `x-standby` is refused in a service.
    let own = crate::KEYS.iter().filter(|(key, _)| *key != "x-standby");
    let own = own.map(|(key, _)| format!("services.*.{key}"));
    let mut paths: Vec<_> = compose::keys().into_iter().map(|key| key.path).chain(own).collect();
    paths.retain(|path| {
        let path = path.replace("[]", "");
        let words: Vec<_> =
            path.split('.').filter(|word| !matches!(*word, "*" | "services")).collect();
        let is_sent = path.contains('*')
            && (words.len() < 2 || !NOT_SENT.split(' ').any(|key| key == words[0]));
        let is_in = |text: &str| {
            words
                .iter()
                .try_fold(text, |rest, word| Some(rest.split_once(&format!("{word}:"))?.1))
                .is_some()
        };
        is_sent
            && !cases().any(|[_, keys, rest]| {
                is_in(if path.starts_with("services") { keys } else { rest })
            })
    });
    assert!(paths.is_empty(), "{paths:?}");
}

#[test]
fn a_key_is_allowed_or_named_whatever_stands_beside_it() {
    let (folder, mut wrong) = (Folder::new(), Vec::new());
    let (free, others): (Vec<_>, Vec<_>) = cases().partition(|[result, ..]| *result == "free");
    for (seed, [expected, keys, rest]) in
        (0..SEEDS).flat_map(|seed| others.iter().map(move |case| (seed, *case)))
    {
        let coins = Sha256::digest(format!("{seed} {keys} {rest}"));
        let beside = free.iter().zip(coins).filter(|(_, coin)| coin % 2 == 0);
        let keys =
            beside.map(|([_, keys, _], _)| *keys).chain([keys]).collect::<Vec<_>>().join(", ");
        let found = translated(&folder, &keys, rest).as_ref().map_or("never".to_owned(), result);
        if !found.contains(expected) {
            wrong.push(format!("seed {seed}: {found}, not {expected}: {keys} {rest}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_deployment_that_no_file_gives_is_refused() {
    let keys = "volumes: ['own:/v', './conf:/c:ro'], ports: ['8081:80'], x-ingress: shop.test";
    let honest = translated(&Folder::new(), keys, "volumes: {own: {}}").unwrap();
    assert_eq!(result(&honest), "ok");
    let driver = json!({ "DriverConfig": { "Options": { "device": "/" } } });
    for (path, value) in [
        ("HOST/privileged", json!(true)),
        ("HOST/VolumeDriver", json!("other")),
        ("HOST/NetworkMode", Value::Null),
        ("HOST/Binds", json!(["blog_data:/v:rw"])),
        ("HOST/Mounts", json!([["/v", "/", "bind"]])),
        ("HOST/Mounts", json!([{ "Type": "volume", "VolumeOptions": driver }])),
        ("HOST/PortBindings", json!({ "80/tcp": [{ "HostPort": "8080" }] })),
        ("A/template/request/NetworkingConfig", json!({})),
        ("A/template/request/Labels/com.docker.compose.project", json!("blog")),
        ("A/template/request/Labels/com.docker.compose.service", json!("tool")),
        ("A/template/image/name", json!("other")),
        ("A/template/deliveries/0/original", json!({ "host": "h1", "path": "/etc" })),
        ("A/template/deliveries/0/tree", json!("../a")),
        ("A/service/routes/0/target", json!("db.blog_default")),
        ("A/service/reach/networks/blog_default", json!({ "names": ["db"] })),
        ("A/service/placement/volumes", json!(["blog_data"])),
        ("/volumes/blog_data", json!({})),
        ("/networks/blog_default", json!({})),
        ("/networks/p_default/former_subnet", json!("10.0.0.0/8")),
        ("/take_over", json!("h1")),
        ("/data_folder", json!("/etc")),
    ] {
        let path =
            path.replace("HOST/", "A/template/request/HostConfig/").replace("A/", "/services/a/");
        let (mut forged, (parent, field)) = (json!(honest), path.rsplit_once('/').unwrap());
        forged.pointer_mut(parent).unwrap()[field] = value;
        assert_ne!(result(&from_value(forged).unwrap()), "ok", "{path}");
    }
}

#[test]
fn a_service_keeps_what_an_administrator_has_given_it() {
    let keys = "ports: ['127.0.0.1:443:80'], x-ingress: {host: blog.test, path: /shop}, x-backup: true, volumes: ['own:/v']";
    let (folder, mut state) = (Folder::new(), neighbours());
    let deployment = |keys: &str| translated(&folder, keys, "volumes: {own: {}}").unwrap();
    let given = deployment(keys).services.remove("a").unwrap();
    state.projects.get_mut("p").unwrap().services = [("a".to_owned(), given.service)].into();
    let claims = Claims::new(&state, "p", |_| Some(given.template.clone()));
    assert_eq!(claims.deployment(&deployment(keys)), Ok(()));
    for (old, new, key) in [
        ("127.0.0.1:", "", "ports"),
        ("/shop", "/login", "x-ingress"),
        ("true", "false", "x-backup"),
        ("true", "{keep: {daily: 1}}", "x-backup"),
    ] {
        assert_eq!(claims.deployment(&deployment(&keys.replace(old, new))).unwrap_err().key, key);
    }
}

#[test]
fn a_later_project_does_not_get_a_volume_because_names_run_together() {
    let volumes = from_value(json!({ "p_x_data": { "project": "p" } })).unwrap();
    let state = State { volumes, ..State::default() };
    for (project, is_external, is_refused) in
        [("p_x", false, true), ("p_x", true, false), ("p", false, false), ("blog", false, false)]
    {
        let sent = from_value(json!({ "volumes": { "p_x_data": { "is_external": is_external } } }))
            .unwrap();
        assert_eq!(ambiguous_volume(&state, project, &sent).is_some(), is_refused, "{project}");
    }
}

#[test]
fn in_a_zone_a_token_has_only_the_names_that_it_was_given() {
    let (folder, mut state) = (Folder::new(), neighbours());
    let grants = json!({ "grants": { "p": ["*.p.shop.test"], "blog": ["shop.test"] } });
    state.ingress.zones.insert("shop.test".to_owned(), from_value(grants).unwrap());

    let is_allowed = |name: &str| {
        let deployment = translated(&folder, &format!("x-ingress: {{host: {name}, port: 80}}"), "");
        Claims::new(&state, "p", |_| None).deployment(&deployment.unwrap()).is_ok()
    };
    let names = ["a.p.shop.test", "elsewhere.test", "shop.test", "mail.shop.test"];
    assert_eq!(names.map(is_allowed), [true, true, false, false]);
}
