//! Names the subnet of a new network if it is not what programs in the containers may expect.

use std::net::Ipv4Addr;

use anyhow::Result;
use cli_base::console::Console;
use deploy::FleetSnapshot;
use engines::Engines as _;
use fleet_types::Network;
use fleet_types::api::ProjectView;
use ipnet::Ipv4Net;

use super::invocation::Invocation;

/// The addresses that many images admit, because Docker's networks have them.
const DOCKERS_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(172, 16, 0, 0), 12);

/// Warns of the networks that `view` has, and that the project didn't have `before`.
pub(super) async fn warn_of_new(
    invocation: &Invocation,
    before: &FleetSnapshot,
    view: &ProjectView,
    console: &mut Console<'_>,
) -> Result<()> {
    let is_new =
        |name| before.stored.as_ref().is_none_or(|old| !old.project.networks.contains_key(name));
    let used = view.containers.iter().find(|copy| copy.is_host_up && !copy.report.id.is_empty());
    let host = used.map_or(&view.project.home, |copy| &copy.host);
    for (name, network) in &view.project.networks {
        if network.is_external || network.subnet.is_some() || !is_new(name) {
            continue;
        }
        let inspected =
            async { before.fleet.connect(host).await?.inspect_network(name, None).await };
        // If the network is missing, the deployment has failed and says why.
        let pools = Box::pin(inspected).await.ok().and_then(|found| found.ipam?.config);
        let subnet = pools.into_iter().flatten().find_map(|pool| pool.subnet?.parse().ok());
        if let Some(text) = subnet.and_then(|subnet| warning(name, network, subnet)) {
            invocation.warn(text, console)?;
        }
    }
    Ok(())
}

fn warning(name: &str, network: &Network, subnet: Ipv4Net) -> Option<String> {
    let why = match network.former_subnet {
        Some(former) if former != subnet => {
            format!("its former subnet {former} is not free on all hosts")
        }
        None if !DOCKERS_RANGE.contains(&subnet) => {
            format!("{DOCKERS_RANGE} has none that is free on all hosts")
        }
        _ => return None,
    };
    Some(format!(
        "the network {name} has the subnet {subnet}, because {why}. Add it wherever a service admits clients \
         by their addresses"
    ))
}
