//! `x-standby`, and the paths that it keeps.

use engines::files::Place;
use fleet_types::standby::Rule;

use super::folder::{Folder, at_home, on_laptop};
use crate::translate::project::Context;
use crate::translate::standby_rule;

fn times(rule: Option<Rule>) -> Option<(Option<u64>, u64, u64)> {
    rule.map(|rule| (rule.max_loss_ms, rule.every_ms, rule.after_ms))
}

/// Loads `compose.yaml` with this top level, beside a second file.
fn load_two(top: &str, name: &str, second: &str) -> Result<compose::Project, compose::Error> {
    let folder = Folder::new();
    folder.write("compose.yaml", &format!("name: p\nservices: {{a: {{image: box}}}}\n{top}\n"));
    folder.write(name, second);
    compose::load(&compose::Options {
        current_dir: folder.0.path().to_owned(),
        ..Default::default()
    })
}

#[test]
fn the_short_and_the_long_form_are_read() {
    let folder = Folder::new();
    for (value, expected) in [
        ("true", Some((None, 5000, 60_000))),
        ("'${UNSET:-True}'", Some((None, 5000, 60_000))),
        ("false", None),
        ("{after: 2m}", Some((None, 5000, 120_000))),
        ("{max_loss: 5s}", Some((Some(5000), 1250, 60_000))),
        ("{max_loss: '${UNSET:-1m}'}", Some((Some(60_000), 5000, 60_000))),
        ("{max_loss: 30s, every: 15s, after: 10s}", Some((Some(30_000), 15_000, 10_000))),
    ] {
        let rule = standby_rule(&folder.load("", &format!("x-standby: {value}"))).unwrap();
        assert_eq!(times(rule), expected, "{value}");
    }

    assert_eq!(standby_rule(&folder.load("", "")), Ok(None));
    let project = folder.load("", "x-standby: {constraints: [node.labels.zone != a]}");
    let constraints = standby_rule(&project).unwrap().unwrap().constraints;
    assert_eq!((constraints[0].is_equal, constraints[0].value.as_str()), (false, "a"));
}

#[test]
fn a_mistake_is_refused_with_its_line() {
    let folder = Folder::new();
    for (keys, rest, line, words) in [
        ("", "x-standby:", 4, "it is empty"),
        ("", "x-standby: {}", 4, "it is empty"),
        ("", "x-standby: '${UNSET:-}'", 4, "it is empty"),
        ("", "x-standby: 30s", 4, "max_loss: 30s"),
        ("", "x-standby:\n  every: 1s\n  max-loss: 9s", 6, "unknown key; use max_loss"),
        ("", "x-standby:\n  max_loss: 4s", 5, "from 5s to 24h"),
        ("", "x-standby: {max_loss: 30}", 4, "with its unit"),
        ("", "x-standby: {max_loss: 25h}", 4, "to 24h"),
        ("", "x-standby: {every: 100ms}", 4, "from 500ms"),
        ("", "x-standby: {after: 9s}", 4, "from 10s"),
        ("", "x-standby: {max_loss: 30s, every: 16s}", 4, "at most 15s"),
        ("", "x-standby: {max_loss: 5s, every: 2s}", 4, "at most 1.5s"),
        ("", "x-standby: {constraints: node.id == 1}", 4, "write a list"),
        ("", "x-standby: {constraints: [zone == a]}", 4, "can't evaluate"),
        ("x-standby: true", "", 3, "top level"),
        ("deploy: {x-standby: true}", "", 3, "top level"),
        ("volumes: ['db:/v']", "volumes: {db: {x-standby: true}}", 4, "top level"),
    ] {
        let error = standby_rule(&folder.load(keys, rest)).unwrap_err().to_string();
        let has_line = error.contains(&format!("compose.yaml:{line}"));
        assert!(has_line && error.contains(words), "{keys}{rest}: {error}");
    }
}

#[test]
fn the_loader_refuses_the_key_in_an_included_file_and_without_its_prefix() {
    for (top, place) in [
        ("include: [other.yaml]", "other.yaml:1"),
        ("x_standby: true", "compose.yaml:3"),
        ("X-Standby: true", "compose.yaml:3"),
    ] {
        let error = load_two(top, "other.yaml", "x-standby: true").unwrap_err().to_string();
        assert!(error.contains(place) && error.to_lowercase().contains("standby"), "{error}");
    }
}

#[test]
fn a_later_file_adds_settings_or_replaces_the_form() {
    for (first, second, expected) in [
        ("{max_loss: 1m}", "{every: 1s}", Some((Some(60_000), 1000, 60_000))),
        ("true", "{every: 1s}", Some((None, 1000, 60_000))),
        ("{max_loss: 1m}", "false", None),
    ] {
        let second = format!("x-standby: {second}");
        let project = load_two(&format!("x-standby: {first}"), "compose.override.yaml", &second);
        assert_eq!(times(standby_rule(&project.unwrap()).unwrap()), expected, "{first} {second}");
    }
}

#[test]
fn a_kept_path_is_never_replaced_by_what_this_folder_has() {
    let folder = Folder::new();
    for mount in ["./empty:/d", "./empty:/d:ro", "./conf:/d:ro", "./missing:/d:ro"] {
        for context in [at_home(), on_laptop()] {
            let path = mount.split(':').next().unwrap().replace("./", "/srv/app/");
            let place = Some(Place::Project("/srv/app".into()));
            let context = Context { place, standby_paths: [path.clone()].into(), ..context };
            let translated = folder.translate(&format!("volumes: ['{mount}']"), "", &context);
            let template = &translated.unwrap().deployment.services["a"].template;
            let request = serde_json::to_string(&template.request).unwrap();
            assert!(
                template.deliveries.is_empty() && request.contains(&path),
                "{mount}: {request}"
            );
        }
    }
}

#[test]
fn a_writable_path_with_a_standby_is_not_said_to_keep_its_service_on_one_host() {
    let folder = Folder::new();
    for (line, count) in [("x-standby: true", 0), ("x-standby: false", 1)] {
        let warnings =
            folder.translate("volumes: ['./conf:/c']", line, &at_home()).unwrap().warnings;
        assert_eq!(warnings.len(), count, "{warnings:?}");
    }
}
