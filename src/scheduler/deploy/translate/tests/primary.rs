//! `x-primary`.

use fleet_types::confinement::check_template;

use super::folder::{Folder, at_home};

#[test]
fn the_commands_go_into_the_template() {
    let folder = Folder::new();
    let keys = "x-primary: {test: is primary, handover: [CMD, step, down], interval: 2s}";
    let translated = folder.translate(keys, "", &at_home()).unwrap();
    let definition = &translated.deployment.services["a"];
    assert!(definition.service.primary.unwrap().has_handover);
    let commands = definition.template.primary.as_ref().unwrap();
    assert_eq!(commands.test, ["/bin/sh", "-c", "is primary"]);
    assert_eq!(commands.handover, ["step", "down"]);
    assert_eq!(commands.interval_ms, 2000);
    check_template("p", &definition.template).unwrap();
    assert!(!serde_json::to_string(&folder.template("", "")).unwrap().contains("primary"));
}

#[test]
fn what_cannot_be_honoured_is_refused_without_quoting_a_command() {
    let folder = Folder::new();
    for (keys, rest, expected) in [
        ("hush", "", "needs a test"),
        ("{handover: hush}", "", "needs a test"),
        ("{test: hush, retries: 3}", "", "no key \"retries\""),
        ("{test: [hush]}", "", "test must be a command"),
        ("{test: ' '}", "", "test must be a command"),
        ("{test: hush, handover: [CMD]}", "", "handover must be a command"),
        ("{test: hush, interval: 1ms}", "", "interval must be a time"),
        ("{test: hush, timeout: 5}", "", "timeout must be a time"),
        ("{test: hush, handover_timeout: 5s}", "", "needs a handover"),
        ("{test: hush}, x-cron: '0 3 * * *'", "", "x-cron"),
        ("{test: hush}, network_mode: host", "", "network_mode"),
        ("{test: hush}, deploy: {endpoint_mode: dnsrr}", "", "dnsrr"),
        ("{test: hush}, deploy: {rollback_config: {parallelism: 0}}", "", "parallelism"),
        ("{test: hush}, ports: ['127.0.0.1:80:80']", "", "mode: host"),
        ("{test: hush}", "  a-replicas: {image: box}", "the name a-replicas"),
    ] {
        let error = folder.translate(&format!("x-primary: {keys}"), rest, &at_home()).unwrap_err();
        assert!(
            error.message.contains(expected) && !error.message.contains("hush"),
            "{keys}: {error}"
        );
    }
}
