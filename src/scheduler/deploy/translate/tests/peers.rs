//! Which services of a file are members of one cluster.

use fleet_types::{Project, peers};

use super::folder::{Folder, at_home};
use crate::translate::project::translate;

/// The peers among two services. `#` stands for the name of each. They have the image `box`, unless they are built.
fn found(keys: &str) -> String {
    let [one, two] = ["one", "two"].map(|name| keys.replace('#', name));
    let rest = format!("  one: {{{one}}}\n  two: {{{two}}}\nvolumes: {{one: , two: , all: }}");
    let files = Folder::new();
    for name in ["one.conf", "two.conf"] {
        files.write(name, "setting");
    }
    let deployment = translate(&files.load("", &rest), &at_home()).unwrap().deployment;

    let mut project = Project::default();
    for (name, definition) in deployment.services {
        let mut service = definition.service;
        service.image.name = if keys.contains("build") { name.clone() } else { "box".to_owned() };
        project.services.insert(name, service);
    }
    peers::of(&project).concat().join(" ")
}

#[test]
fn peers_have_separate_data_that_they_can_write() {
    for (keys, are_peers) in [
        ("image: box, volumes: ['#:/data']", true),
        ("image: box, volumes: ['#:/data', './conf:/conf:ro'], command: '#'", true),
        ("image: box, volumes: ['#:/data', './password:/key'], command: '#'", true),
        ("image: box, volumes: ['./#:/data']", true),
        ("image: box, volumes: ['/srv/#:/data']", true),
        ("image: box, volumes: [/data]", true),
        ("build: ./conf, volumes: ['#:/data']", true),
        ("image: box, volumes: ['#:/data'], x-peers: true", true),
        ("image: box, volumes: ['#:/data'], x-peers: false", false),
        ("image: box, volumes: ['#:/data:ro']", false),
        ("image: box, volumes: ['./#.conf:/conf']", false),
        ("image: box, volumes: ['all:/data']", false),
        ("image: box, volumes: ['all:/data', '#:/log'], command: '#'", false),
        ("image: box, volumes: [/data], command: '#'", false),
        ("build: {context: ./conf, target: '#'}, volumes: ['#:/data']", false),
    ] {
        assert_eq!(found(keys), if are_peers { "one two" } else { "" }, "{keys}");
    }
}

#[test]
fn a_service_in_a_profile_ties_the_volumes_that_it_needs_on_one_host() {
    for (keys, is_tied) in [
        ("volumes: ['one:/a:ro', 'two:/b:ro']", true),
        ("volumes_from: [one, 'two:ro']", true),
        ("volumes: ['one:/a', './backups:/b']", true),
        ("volumes: ['one:/a', './conf:/b:ro', 'all:/c', /d]", false),
        ("volumes: ['two:/a', './backups:/b']", false),
    ] {
        let rest = format!(
            "  one: {{image: box, volumes: ['one:/data', /cache]}}\n  two: {{image: box, volumes: ['two:/data', /cache]}}\n  \
             backup: {{image: box, profiles: [tools], {keys}}}\nvolumes: {{one: , two: , all: }}"
        );
        let deployment = translate(&Folder::new().load("", &rest), &at_home()).unwrap().deployment;
        let user = peers::absent_user(&Project::default(), &deployment.services["one"].service);
        assert_eq!(user, is_tied.then_some("backup"), "{keys}");
    }
}

#[test]
fn x_peers_is_true_or_false_and_replaces_no_container() {
    let folder = Folder::new();
    let refusal = folder.translate("x-peers: db", "", &at_home()).unwrap_err();
    assert!(refusal.to_string().contains("x-peers must be false or true"));
    assert_eq!(folder.template("x-peers: false", ""), folder.template("", ""));
}
