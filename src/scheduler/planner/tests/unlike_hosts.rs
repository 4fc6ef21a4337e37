//! Hosts with another processor, and hosts that the others can't reach.

use fleet_types::api::Change;
use fleet_types::{Platform, Wanted};
use serde_json::{Value, json};

use crate::testing::{Fleet, on};

fn in_network(mut service: Value) -> Value {
    service["reach"] = json!({"networks": {"p_default": {}}});
    json!({"s": service})
}

fn set_cut_off(fleet: &mut Fleet, host: &str, is_cut_off: bool) {
    fleet.state.hosts.get_mut(host).unwrap().is_cut_off = is_cut_off;
    fleet.settle();
}

#[test]
fn a_host_that_is_cut_off_gets_no_new_copy_in_a_network() {
    for (services, hosts, is_reported, afterwards) in [
        (in_network(json!({"replicas": 2})), "h2 h2", false, "h2 h2"),
        (in_network(json!({"placement": {"volumes": ["new"]}})), "h2", false, "h2"),
        (in_network(json!({"placement": {"constraints": on("h1")}})), "", true, "h1"),
        (in_network(json!({"is_global": true})), "h2", true, "h1 h2"),
        (json!({"s": {"is_global": true}}), "h1 h2", false, "h1 h2"),
    ] {
        let mut fleet = Fleet::new(2);
        set_cut_off(&mut fleet, "h1", true);
        fleet.up(&services);
        assert_eq!(fleet.hosts("s"), hosts, "{services}");
        let mut reasons = fleet.progress().unplaced.values();
        assert_eq!(
            reasons.any(|why| why.contains("h1 can't be reached")),
            is_reported,
            "{services}"
        );
        set_cut_off(&mut fleet, "h1", false);
        assert_eq!(fleet.hosts("s"), afterwards, "{services}");
    }
}

#[test]
fn copies_and_data_stay_on_a_host_that_is_cut_off() {
    for (mut service, after_removal) in
        [(json!({}), "h2"), (json!({"placement": {"volumes": ["data"]}}), "h1")]
    {
        let mut fleet = Fleet::new(2);
        fleet.up(&in_network(service.clone()));
        set_cut_off(&mut fleet, "h1", true);
        service["version"] = json!(2);
        fleet.up(&in_network(service.clone()));
        assert_eq!(fleet.hosts("s"), "h1");
        assert_eq!(fleet.ordered(Wanted::Run), ["s-1"]);
        fleet.change(&Change::Scale([("s".to_owned(), 0)].into()));
        assert_eq!(fleet.hosts("s"), "");
        fleet.up(&in_network(service));
        assert_eq!(fleet.hosts("s"), after_removal);
    }
}

#[test]
fn copies_go_only_where_their_image_can_run() {
    let linux = |name: &str| Platform { os: "linux".into(), architecture: name.into() };
    for (architectures, is_global, hosts) in [
        ("amd64 arm64", false, "h1 h2"),
        ("amd64 arm64", true, "h1 h2"),
        ("arm64", false, "h2 h2"),
        ("arm64", true, "h2"),
        ("riscv64", true, ""),
    ] {
        let mut fleet = Fleet::new(2);
        fleet.state.hosts.get_mut("h1").unwrap().platform = linux("amd64");
        fleet.state.hosts.get_mut("h2").unwrap().platform = linux("arm64");
        let platforms: Vec<_> = architectures.split(' ').map(linux).collect();
        fleet.up(&json!({"s": {"replicas": 2, "is_global": is_global, "image": {"platforms": platforms}}}));
        assert_eq!(fleet.hosts("s"), hosts, "{architectures}");
        let mut reasons = fleet.progress().unplaced.values();
        assert_eq!(reasons.any(|why| why.contains("h2 is linux/arm64, which")), hosts.is_empty());
    }
}
