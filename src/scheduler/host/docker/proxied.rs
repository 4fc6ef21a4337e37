//! Finds the containers to which a proxy that reads Docker's socket sends requests (pure). The overlay redirects these
//! while a container can't answer.

use std::collections::BTreeSet;

use bollard::models::ContainerConfig;
use fleet_types::labels;

/// The ports to which such a proxy connects; empty if they are unknown. `None` if none connects to the container.
pub(super) fn proxied_ports(config: &ContainerConfig) -> Option<BTreeSet<u16>> {
    let all = config.labels.iter().flatten().map(|(name, value)| (name.as_str(), value.as_str()));
    let variables = config.env.iter().flatten().map(String::as_str);
    if !labels::is_for_proxy(all.clone(), variables.clone()) {
        return None;
    }

    // Traefik ignores the case of these parts.
    let named = all.clone().filter(|(name, _)| {
        name.starts_with("traefik.") && name.to_lowercase().ends_with(".loadbalancer.server.port")
    });
    let ports: BTreeSet<_> = named.filter_map(|(_, port)| port.parse().ok()).collect();
    let other_labels = all.filter(|(name, _)| !name.starts_with("traefik."));
    if !ports.is_empty() || labels::is_for_proxy(other_labels, variables) {
        return Some(ports);
    }

    // Traefik then takes the lowest exposed port. Another one, as for metrics, must reach this very replica.
    let exposed = config.exposed_ports.iter().flatten();
    let lowest =
        exposed.filter_map(|port| port.split(['/', '-']).next()?.parse::<u16>().ok()).min()?;
    Some([lowest].into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn labels_and_variables_show_the_proxy_and_its_ports() {
        let port = "traefik.http.services.web.loadBalancer.server.port";
        let exposed = json!({"10000/tcp": {}, "9000/tcp": {}, "9100/tcp": {}});
        for (config, expected) in [
            (json!({"Labels": {port: "8080"}}), Some(vec![8080])),
            (json!({"Labels": {port: "8080", "traefik.enable": "false"}}), None),
            (json!({"Labels": {"traefik.enable": "true", port: "http"}}), None),
            (
                json!({"Labels": {"traefik.enable": "true"}, "ExposedPorts": exposed}),
                Some(vec![9000]),
            ),
            (json!({"Labels": {port: "10000"}, "ExposedPorts": exposed}), Some(vec![10000])),
            (json!({"Labels": {"caddy": "shop.test"}, "ExposedPorts": exposed}), Some(vec![])),
            (json!({"Labels": {"caddy_1.reverse_proxy": "{{upstreams}}"}}), Some(vec![])),
            (json!({"Env": ["VIRTUAL_HOST=shop.test"]}), Some(vec![])),
            (json!({"Labels": {"ofelia.enabled": "true"}, "Env": ["A=VIRTUAL_HOST"]}), None),
        ] {
            let found = proxied_ports(&serde_json::from_value(config.clone()).unwrap());
            assert_eq!(found.map(Vec::from_iter), expected, "{config}");
        }
    }
}
