//! Gives the Engine's defaults for bridges to `docker_gwbridge`, which publishes the ports of containers in
//! the cluster's networks and leads them outside. The Engine leaves them out when it creates that bridge.
//!
//! `host_binding_ipv4`, `enable_ip_masquerade`, `host_ipv4`, `gateway_mode_ipv4` and `trusted_host_interfaces` take effect through this
//! bridge. `driver.mtu` and `container_iface_prefix` apply to all interfaces of the host's containers. Inside an overlay network, that
//! network's own option takes precedence, and the MTU never exceeds what the hosts can carry.
//!
//! Docker can't change a bridge that is in use, so a changed default takes effect only after the containers have stopped. New
//! containers of Compose projects get a new default address at once, and keep it until they are replaced. If an administrator has
//! created the bridge, it keeps its subnet and the administrator's options.
//!
//! A port that is bound to a default address is never forwarded from or to that host. If no replica runs on the home host, `status`
//! reports the port as closed there.

use std::collections::BTreeMap;

use agent::engine_error;
use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{Network, NetworkCreateRequest};
use overlay::{DOCKERS_GATEWAY, Overlay, Problem};

use super::follow::ask;

/// The options of a network's driver.
pub(super) type Options = BTreeMap<String, String>;

pub(super) const ICC: &str = "com.docker.network.bridge.enable_icc";
pub(super) const IPV4: &str = "com.docker.network.enable_ipv4";
pub(super) const IPV6: &str = "com.docker.network.enable_ipv6";
const NAME: &str = "com.docker.network.bridge.name";
const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";
/// The label that lists the options which came from the defaults. All others are the administrator's.
const INHERITED: &str = "portolan.inherited-options";

pub(super) fn options_of(network: &Network) -> Options {
    network.options.clone().into_iter().flatten().collect()
}

/// The request for the bridge, unless it is right, or the Engine would create the right one.
fn plan(present: Option<&Network>, defaults: &Options) -> Option<NetworkCreateRequest> {
    // Containers of different networks share the bridge, so they must not reach each other there.
    let usual = [(NAME, DOCKERS_GATEWAY), (ICC, "false")]
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    let before = present.map_or_else(|| usual.into(), options_of);
    let mut labels = present.and_then(|network| network.labels.clone()).unwrap_or_default();
    let earlier = labels.remove(INHERITED).unwrap_or_default();
    let mut options = before.clone();
    options.retain(|name, value| {
        let is_from_engine = name == MASQUERADE && value == "true" && defaults.contains_key(name);
        !is_from_engine && !earlier.split(',').any(|inherited| inherited == name)
    });
    let mut inherited = defaults.clone();
    inherited.retain(|name, _| !options.contains_key(name) && name != IPV4 && name != IPV6);
    labels.insert(INHERITED.to_owned(), inherited.keys().cloned().collect::<Vec<_>>().join(","));
    options.append(&mut inherited);
    let is_needed = options != before || present.is_none() && !defaults.is_empty();
    is_needed.then(|| NetworkCreateRequest {
        name: DOCKERS_GATEWAY.to_owned(),
        driver: Some("bridge".to_owned()),
        internal: present.and_then(|network| network.internal),
        ipam: present.and_then(|network| network.ipam.clone()),
        enable_ipv4: Some(true),
        enable_ipv6: present.and_then(|network| network.enable_ipv6).or(Some(false)),
        options: Some(options.into_iter().collect()),
        labels: Some(labels),
        ..NetworkCreateRequest::default()
    })
}

/// Creates or replaces the bridge. `listed` are the Engine's networks.
pub(super) async fn keep(
    engine: &Docker,
    overlay: &Overlay,
    listed: &[Network],
    defaults: &Options,
) -> Option<Problem> {
    let present = listed.iter().find(|network| network.name.as_deref() == Some(DOCKERS_GATEWAY));
    let (request, host) = (plan(present, defaults)?, overlay.host());
    // The bridge must not take the subnet of a network.
    overlay.hold_subnets(&overlay.networks()?).await;
    let replaced = async {
        if present.is_some() {
            ask(engine.remove_network(DOCKERS_GATEWAY)).await?;
        }
        ask(engine.create_network(request)).await
    };
    let cure = match replaced.await.err()? {
        Error::DockerResponseServerError { status_code: 403, .. } if present.is_some() => format!(
            "Stop the containers in networks of the cluster on {host} for 15 s, so that the agent can replace it."
        ),
        error => format!("The agent tries again every ten seconds: {}.", engine_error(&error)),
    };
    let problem = format!(
        "The default-network-opts of Docker on {host} don't hold in networks of the cluster, because the \
         bridge {DOCKERS_GATEWAY} was not created with {defaults:?}."
    );
    Some(Problem { problem, cure })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn the_bridge_follows_the_defaults_and_keeps_what_its_creator_chose() {
        let inherited = json!({"Options": {"mtu": "1300"}, "Labels": {INHERITED: "mtu"}});
        let of_engine = json!({"Options": {MASQUERADE: "true"}});
        for (present, defaults, expected) in [
            (&Value::Null, json!({}), Value::Null),
            (
                &Value::Null,
                json!({ICC: "true", "mtu": "1300"}),
                json!({NAME: DOCKERS_GATEWAY, ICC: "false", "mtu": "1300"}),
            ),
            (&of_engine, json!({IPV6: "true"}), Value::Null),
            (&of_engine, json!({MASQUERADE: "false"}), json!({MASQUERADE: "false"})),
            (&inherited, json!({"mtu": "1300"}), Value::Null),
            (&inherited, json!({"mtu": "1400"}), json!({"mtu": "1400"})),
            (&inherited, json!({}), json!({})),
            (&json!({"Options": {"mtu": "1200"}}), json!({"mtu": "1300"}), Value::Null),
        ] {
            let network: Option<Network> = from_value(present.clone()).unwrap();
            let request = plan(network.as_ref(), &from_value(defaults.clone()).unwrap());
            assert_eq!(json!(request)["Options"], expected, "{present} {defaults}");
        }
    }
}
