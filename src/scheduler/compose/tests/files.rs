//! The choice of files, of the project's name, of profiles and of services.

use std::path::Path;

use super::helpers::{load_with, options, web};
use crate::{Error, Options, Project, project_name};

fn strings(words: &str) -> Vec<String> {
    words.split_whitespace().map(str::to_owned).collect()
}

fn names(project: &Project) -> Vec<String> {
    project.services.keys().cloned().collect()
}

#[test]
fn search_goes_up_and_adds_the_override_unless_files_are_named() {
    let (main, change) = (web("user: $WHO"), web("user: changed"));
    let files = [
        ("docker-compose.yml", "not: read"),
        ("compose.yml", &*main),
        ("compose.override.yml", &*change),
        (".env", "WHO=dot"),
        ("other.env", "WHO=other"),
        ("deep/.env", "COMPOSE_FILE=../compose.override.yml:../compose.yml"),
    ];
    let user = |options| load_with(&files, &options).unwrap().services["web"].user.clone();
    let named = || Options { files: vec!["compose.yml".into()], ..options() };
    assert_eq!(user(Options { current_dir: "/app/a/b".into(), ..options() }), "changed");
    assert_eq!(user(named()), "dot");
    assert_eq!(user(Options { env_files: vec!["other.env".into()], ..named() }), "other");
    assert_eq!(user(Options { project_directory: Some("a".into()), ..named() }), "");
    assert_eq!(user(Options { current_dir: "/app/deep".into(), ..options() }), "dot");
    assert_eq!(
        user(Options { files: vec!["-".into()], stdin: Some(main.clone()), ..options() }),
        "dot"
    );
    assert_eq!(load_with(&[], &options()), Err(Error::NoFile { folder: "/app".into() }));
}

#[test]
fn name_comes_from_the_flag_the_variable_the_key_or_the_folder() {
    for (flag, dot_env, key, expected) in [
        (Some("flag"), "COMPOSE_PROJECT_NAME=dot", "key", Some("flag")),
        (None, "COMPOSE_PROJECT_NAME=dot", "key", Some("dot")),
        (None, "", "_My.App ${SET}", Some("myappset")),
        (None, "", "''", Some("app")),
        (Some("My.App"), "", "key", None),
        (None, "", "...", None),
    ] {
        let file = format!("name: {key}\nservices: {{}}");
        let options = Options { project_name: flag.map(str::to_owned), ..options() };
        let project = load_with(&[("compose.yaml", &file), (".env", dot_env)], &options);
        assert_eq!(project.ok().map(|project| project.name).as_deref(), expected, "{key}");
    }
}

#[test]
fn name_is_found_although_the_project_is_invalid() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { current_dir: folder.path().to_owned(), ..options() };
    let given = Options { project_name: Some("given".to_owned()), ..options.clone() };
    assert_eq!(project_name(&given).unwrap(), "given");
    std::fs::write(folder.path().join("compose.yaml"), "name: shop\nx-a: ${UNSET:?}").unwrap();
    assert_eq!(project_name(&options).unwrap(), "shop");
}

const PROFILED: &str = "
services:
  db: {image: x, volumes: ['data:/a']}
  web: {image: x, depends_on: {db: {condition: service_started}, cache: {condition: service_started, required: false}}}
  cache: {image: x, profiles: [fast]}
  shell: {image: x, profiles: [tools], depends_on: [proxy]}
  proxy: {image: x, profiles: [tools]}
volumes: {data: , unused: }
";

#[test]
fn profiles_and_named_services_activate_services() {
    for (profiles, services, expected) in [
        ("", "", "db web"),
        ("fast", "", "cache db web"),
        ("*", "", "cache db proxy shell web"),
        ("", "shell", "db proxy shell web"),
    ] {
        let options =
            Options { profiles: strings(profiles), services: strings(services), ..options() };
        let project = load_with(&[("compose.yaml", PROFILED)], &options).unwrap();
        assert_eq!(names(&project), strings(expected));
        assert_eq!(project.services.len() + project.disabled_services.len(), 5);
    }
}

#[test]
fn selection_drops_other_services_and_their_resources() {
    let project = load_with(&[("compose.yaml", PROFILED)], &options()).unwrap();
    assert_eq!(project.config_files, [Path::new("/app/compose.yaml")]);
    let with = project.select(&strings("web"), true).unwrap();
    assert_eq!(names(&with), ["db", "web"]);
    assert_eq!(with.volumes.values().map(|volume| &volume.name).collect::<Vec<_>>(), ["app_data"]);
    let alone = project.select(&strings("web"), false).unwrap();
    assert!(alone.volumes.is_empty() && alone.services["web"].depends_on.is_empty());
    assert!(matches!(project.select(&strings("wbe"), true), Err(Error::NoSuchService { .. })));
}
