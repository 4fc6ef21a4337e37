//! The printed project, the table of keys, and properties over generated inputs.

use super::forms::SHORT_FORMS;
use super::helpers::{json, load, web};
use crate::{fuzz, keys};

/// Returns a source of numbers below a bound that is the same in each run.
fn numbers() -> impl FnMut(usize) -> usize {
    let mut state = 35_u64;
    move |bound| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(state >> 33).unwrap() % bound
    }
}

#[test]
fn json_has_doubled_dollars_and_only_top_level_extensions() {
    let project = load(&(web("user: $$a\nx-a: 1") + "x-b: 2.0")).unwrap();
    let expected = r#"{"name": "app", "x-b": 2, "networks": {"default": {"name": "app_default", "ipam": {}}},
        "services": {"web": {"command": null, "entrypoint": null, "image": "x", "user": "$$a",
        "networks": {"default": null}}}}"#;
    assert_eq!(json(&project.to_json().unwrap()), json(expected));
}

#[test]
fn printed_yaml_is_loaded_as_the_same_services() {
    let more = ["x-a: {b: 1}", "ulimits: {a: 0}", "develop: {watch: [{path: a, action: rebuild}]}"];
    for keys in SHORT_FORMS.iter().map(|(keys, _)| *keys).chain(more) {
        let mut project = load(&web(keys)).unwrap();
        let again = load(&project.to_yaml().unwrap()).unwrap();
        let mounts = project.services.values_mut().flat_map(|service| &mut service.volumes);
        mounts.for_each(|mount| mount.relative = false);
        assert_eq!(again.services, project.services, "{keys}");
    }
}

#[test]
fn any_value_survives_printing_and_loading() {
    let pieces: Vec<_> =
        "0|1|9|_|.|e|x|-|+|:| |\n|\t|\r|#|$|{|}|'|\"|\\|~|null|2024-01-02|\u{e9}|\u{85}"
            .split('|')
            .collect();
    let mut next = numbers();
    let mut project = load(&web("")).unwrap();
    for _ in 0..40 {
        let mut text = || (0..next(5)).map(|_| pieces[next(pieces.len())]).collect::<String>();
        let environment = (0..50).map(|_| (text(), Some(text()))).collect();
        project.services.get_mut("web").unwrap().environment = environment;
        let printed = project.to_yaml().unwrap();
        let again = load(&printed).unwrap_or_else(|error| panic!("{error} in {printed}"));
        assert_eq!(again.services["web"].environment, project.services["web"].environment);
    }
}

#[test]
fn damaged_projects_cause_no_panic() {
    let mut next = numbers();
    for seed in fuzz::seeds() {
        assert!(fuzz::load(&seed).is_ok(), "{:?}", fuzz::load(&seed));
        for _ in 0..300 {
            let mut input = seed.clone();
            input[next(seed.len())] = seed[next(seed.len())];
            input.remove(next(seed.len()));
            fuzz::check(&input);
        }
    }
}

/// Builds the smallest file that has a key, with an empty mapping as its value.
fn file_with(path: &str) -> String {
    path.rsplit('.').fold("{}".to_owned(), |inner, part| match part.strip_suffix("[]") {
        Some(key) => format!("{{{key}: [{inner}]}}"),
        None => format!("{{{}: {inner}}}", part.replace('*', "a")),
    })
}

#[test]
fn loader_knows_each_key_of_the_table() {
    let is_unknown = |path: &str| {
        let error = load(&file_with(path)).err().map(|error| error.to_string());
        error.is_some_and(|error| error.contains("unknown key"))
    };
    let table = keys();
    for key in &table {
        assert!(!is_unknown(&key.path) && key.about.ends_with('.'), "{key:?}");
    }
    assert!(is_unknown("services.*.deploy.placement.preferences[].other"));
    let of_service =
        |path: &str| path.strip_prefix("services.*.").is_some_and(|k| !k.contains('.'));
    assert_eq!(table.iter().filter(|key| of_service(&key.path)).count(), 93);
}
