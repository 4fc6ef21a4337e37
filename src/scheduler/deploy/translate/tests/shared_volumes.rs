//! `x-shared`, and the keys of a service that writes to a volume that all hosts reach.

use super::folder::{Folder, at_home};

const MOUNT: &str = "volumes: ['data:/d']";
const SHARED: &str = "volumes: {data: {driver: nas, x-shared: true}}";

#[test]
fn the_key_makes_a_volume_remote() {
    for (volume, is_remote) in [
        ("driver: nas", false),
        ("driver: nas, x-shared: false", false),
        ("driver: nas, x-shared: 'true'", true),
        ("external: true, name: p_data, x-shared: true", true),
        ("driver_opts: {type: nfs}, x-shared: true", true),
    ] {
        let rest = format!("volumes: {{data: {{{volume}}}}}");
        let translated = Folder::new().translate(MOUNT, &rest, &at_home()).unwrap();
        assert_eq!(translated.deployment.volumes["p_data"].is_remote, is_remote, "{volume}");
    }
}

#[test]
fn a_wrong_key_is_refused() {
    for (volume, expected) in [
        ("x-shared: true", "a local volume is on one host"),
        ("driver: local, x-shared: true", "a local volume is on one host"),
        ("driver: nas, x-shared: all", "true or false"),
        ("driver: nas, x-shared: true, x-per-replica: true", "can't be combined"),
    ] {
        let rest = format!("volumes: {{data: {{{volume}}}}}");
        let error = Folder::new().translate(MOUNT, &rest, &at_home()).unwrap_err();
        assert!(error.message.contains(expected), "{volume}: {error}");
    }
}

#[test]
fn only_the_opt_out_is_stored() {
    for (keys, rest, is_stored) in [
        ("volumes: ['data:/d'], x-singleton: false", SHARED, true),
        ("volumes: ['data:/d'], x-singleton: true", SHARED, false),
        ("volumes: ['data:/d']", SHARED, false),
        ("x-singleton: false", "", true),
    ] {
        let translated = Folder::new().translate(keys, rest, &at_home()).unwrap();
        let record = serde_json::to_string(&translated.deployment.services["a"].service).unwrap();
        assert_eq!(record.contains("allows_several_writers"), is_stored, "{keys}, {rest}");
    }
}

#[test]
fn a_key_without_effect_on_the_only_writer_names_the_opt_out() {
    for key in ["deploy: {update_config: {order: start-first}}", "restart: 'on-failure:3'"] {
        for (more, warns) in [("", true), (", x-singleton: false", false), (", scale: 2", false)] {
            let keys = format!("{MOUNT}, {key}{more}");
            let warnings = Folder::new().translate(&keys, SHARED, &at_home()).unwrap().warnings;
            let names_it = warnings.iter().any(|text| text.contains("\"x-singleton: false\""));
            assert_eq!(names_it, warns, "{keys}: {warnings:?}");
        }
    }
}

#[test]
fn the_key_in_a_service_causes_a_warning() {
    let warnings = Folder::new().translate("x-shared: true", "", &at_home()).unwrap().warnings;
    assert!(warnings.iter().any(|text| text.contains("belongs to a volume")), "{warnings:?}");
}
