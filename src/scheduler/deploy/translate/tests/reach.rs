//! `x-publish`.

use super::folder::{Folder, at_home};
use crate::translate::project::Context;

#[test]
fn balancing_is_independent_of_the_hosts_and_changes_no_container() {
    let folder = Folder::new();
    for (value, rest, expected) in [
        ("home", "", [false, false]),
        ("all", "", [true, false]),
        ("balanced", "", [false, true]),
        ("[balanced, all]", "", [true, true]),
        ("balanced", "x-swarm: true", [true, true]),
        ("[home, balanced]", "x-swarm: true", [false, true]),
    ] {
        let [plain, chosen] = [String::new(), format!("x-publish: {value}")].map(|key| {
            let translated =
                folder.translate(&format!("ports: ['80:80'], {key}"), rest, &at_home());
            translated.unwrap().deployment.services.remove("a").unwrap()
        });

        let reach = &chosen.service.reach;
        assert_eq!([reach.is_on_all_hosts, reach.balances_ports], expected, "{value}");
        assert_eq!(chosen.template, plain.template, "{value}");
        assert!(!serde_json::to_string(&plain.service).unwrap().contains("balances_ports"));
    }
}

#[test]
fn balancing_is_refused_where_it_would_have_no_effect() {
    let folder = Folder::new();
    for (keys, lacks_balanced_ports, expected) in [
        ("[all, home], ports: ['80:80']", false, "a list such as [all, balanced]"),
        ("[], ports: ['80:80']", false, "a list such as [all, balanced]"),
        ("balanced, ports: [{target: 80, published: 80, mode: host}]", false, "needs a fixed"),
        ("balanced, ports: ['80:80'], x-primary: {test: is primary}", false, "remove balanced"),
        ("balanced, ports: ['80:80']", true, "finish the upgrade first"),
    ] {
        let context = Context { lacks_balanced_ports, ..at_home() };
        let error = folder.translate(&format!("x-publish: {keys}"), "", &context).unwrap_err();
        assert!(error.message.contains(expected), "{keys}: {error}");
    }
}
