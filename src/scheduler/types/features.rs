//! Whether a host or the servers are new enough for a [`Feature`]. The flags `knows_*` answer that for older features.

use versions::Feature;

use crate::Host;
use crate::api::FleetView;

impl Host {
    /// Whether its agent has a feature of version 12 or later. Older agents report no version.
    pub fn supports(&self, feature: Feature) -> bool {
        self.agent_version >= feature.version()
    }
}

impl FleetView {
    /// Whether all servers have a feature of version 12 or later. Older servers report no version.
    pub fn servers_support(&self, feature: Feature) -> bool {
        self.server_version >= feature.version()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::confinement::Scope;

    #[test]
    fn a_feature_needs_its_version_also_in_the_view_of_a_confined_token() {
        let feature = Feature::DnsOwners;
        let needed = feature.version();
        for (version, expected) in [(needed - 1, false), (needed, true), (needed + 1, true)] {
            let mut fleet = FleetView { server_version: version, ..FleetView::default() };
            fleet.hosts.entry("h1".to_owned()).or_default().host.agent_version = version;

            for view in [fleet.clone(), Scope([].into()).fleet(fleet)] {
                assert_eq!(view.servers_support(feature), expected, "{version}");
                assert_eq!(view.hosts["h1"].host.supports(feature), expected, "{version}");
            }
        }
    }

    #[test]
    fn a_release_that_reports_no_version_has_no_new_feature() {
        let host: Host = serde_json::from_value(json!({"knows_pre_start": true})).unwrap();
        assert!(!host.supports(Feature::DnsOwners));

        let fleet: FleetView = serde_json::from_value(json!({"server": "h1"})).unwrap();
        assert!(!fleet.servers_support(Feature::DnsOwners));
    }
}
