//! Volumes and names of single copies.

use serde_json::json;

use super::folder::{Folder, at_home};
use crate::translate::{Context, own_volumes};

const MOUNT: &str = "volumes: ['data:/d'], scale: 2";
const MARKED: &str = "volumes: {data: {x-per-replica: true}}";

#[test]
fn each_copy_gets_its_volume_and_its_name() {
    for (volume, second) in [
        ("x-per-replica: true", "p_data-2"),
        ("x-per-replica: 'true', name: own", "own-2"),
        ("name: '{{ .Task.Slot }}x'", "2x"),
        ("name: '{{.Service.Name}}.{{.Task.Slot}}', x-per-replica: true", "p_a.2"),
    ] {
        let folder = Folder::new();
        let rest = format!("volumes: {{data: {{{volume}}}}}");
        let translated = folder.translate(MOUNT, &rest, &at_home()).unwrap();
        let own = &translated.deployment.services["a"];
        assert_eq!(own.service.volumes_of_copy(2).collect::<Vec<_>>(), [second]);
        assert!(own.template.has_placeholders && translated.warnings.is_empty(), "{volume}");
        assert_eq!(own.template.endpoints[0].settings["Aliases"], json!(["a", "a-{{.Task.Slot}}"]));
        assert_eq!(own.template.request["Env"][1], "PORTOLAN_COPY_NAME=a-{{.Task.Slot}}");
        let known = [second, "p_data", "own"].map(str::to_owned);
        let deleted = own_volumes(&folder.load(MOUNT, &rest), known.iter());
        assert_eq!(known.map(|name| deleted.contains(&name)), [true, false, false]);
    }
}

#[test]
fn both_names_of_the_key_give_the_same_deployment() {
    let folder = Folder::new();
    let expected = folder.translate(MOUNT, MARKED, &at_home()).unwrap().deployment;
    assert!(expected.services["a"].service.has_copy_volumes());

    for volume in ["x-per-copy: true", "x-per-copy: 'true', x-per-replica: true"] {
        let rest = format!("volumes: {{data: {{{volume}}}}}");
        let translated = folder.translate(MOUNT, &rest, &at_home()).unwrap();
        assert_eq!(translated.deployment, expected, "{volume}");
        assert!(translated.warnings.is_empty(), "{volume}");

        let known = ["p_data-2", "p_data"].map(str::to_owned);
        let deleted = own_volumes(&folder.load(MOUNT, &rest), known.iter());
        assert_eq!(known.map(|name| deleted.contains(&name)), [true, false], "{volume}");
    }
}

/// With other words in this reason, the first `up` after an upgrade would count as a change of the service.
#[test]
fn a_stored_reason_keeps_its_former_words() {
    let rest = "volumes: {data: {name: 'd{{.Node.ID}}'}}";
    let translated = Folder::new().translate(MOUNT, rest, &at_home()).unwrap();
    let stays = &translated.deployment.services["a"].service.placement.stays;
    assert_eq!(stays.as_deref(), Some("each copy has its own volume data"));
}

#[test]
fn what_cant_be_honoured_is_refused() {
    for (keys, rest, expected) in [
        (MOUNT, "volumes: {data: {x-per-replica: often}}", "true or false"),
        (MOUNT, "volumes: {data: {x-per-replica: true, name: '{{.Node.ID}}'}}", "all hosts"),
        (
            MOUNT,
            "volumes: {data: {x-per-replica: true, driver_opts: {device: ':/a'}}}",
            "same device",
        ),
        ("volumes: ['data:/d'], deploy: {mode: global}", MARKED, "global"),
        (MOUNT, "volumes: {data: {x-per-copy: often}}", "true or false"),
        (MOUNT, "volumes: {data: {x-per-replica: true, x-per-copy: often}}", "true or false"),
        (MOUNT, "volumes: {data: {x-per-replica: true, x-per-copy: false}}", "different values"),
        (MOUNT, "volumes: {data: {x-per-replica: false, x-per-copy: true}}", "different values"),
        ("x-per-copy: true", "", "belongs to a volume"),
        ("x-per-replica: true", "", "belongs to a volume"),
        (MOUNT, "  a-2: {image: box}\nvolumes: {data: {x-per-replica: true}}", "service a-2"),
    ] {
        let error = Folder::new().translate(keys, rest, &at_home()).unwrap_err();
        assert!(error.message.contains(expected), "{error}");
    }
}

#[test]
fn a_fleet_with_an_earlier_release_gets_no_new_field() {
    let old = Context { is_fleet_old: true, ..at_home() };
    for (keys, rest) in [(MOUNT, MARKED), ("x-store: true", ""), ("x-primary: {test: 'true'}", "")]
    {
        let error = Folder::new().translate(keys, rest, &old).unwrap_err();
        assert!(error.message.contains("finish the upgrade"), "{error}");
    }
    let for_swarm =
        Folder::new().translate(MOUNT, "volumes: {data: {name: 'd{{.Task.Slot}}'}}", &old);
    let service = &for_swarm.unwrap().deployment.services["a"].service;
    assert!(service.placement.stays.is_some() && !service.is_replicating());
}
