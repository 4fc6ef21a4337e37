//! `create`, which starts no container.

use fleet_types::Wanted;
use fleet_types::api::Change;
use serde_json::json;

use crate::testing::Fleet;

#[test]
fn an_unchanged_service_still_fails_over_after_create() {
    let mut fleet = Fleet::new(3);
    fleet.up(&json!({"web": {}}));
    let mut create = Fleet::deployment(&json!({"web": {}, "new": {}}));
    if let Change::Up(deployment) = &mut create {
        deployment.create_only = deployment.services.keys().cloned().collect();
    }
    fleet.change(&create);
    let first = fleet.hosts("web");
    fleet.cut(&[&first], 60);
    assert_ne!(fleet.hosts("web"), first);
    let copies = fleet.state.assignments["p"].values().flat_map(|own| own.instances.values());
    let started: Vec<_> =
        copies.filter(|copy| copy.wanted == Wanted::Run).map(|copy| &copy.service).collect();
    assert_eq!(started, ["web"]);
}
