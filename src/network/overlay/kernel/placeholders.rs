//! Routes on the host that keep Docker from choosing the subnets of the cluster's networks.
//!
//! Docker gives its own networks the first subnet to which the host has no direct route. A bridge has
//! such a route, and a network of the cluster has none, so it gets one that leads nowhere.
//!
//! The route has the type `unreachable`, and exists only for subnets in 172.16.0.0/12 and 192.168.0.0/16, from which
//! Docker chooses.

use std::collections::BTreeSet;
use std::io;

use base::netns::Namespace;
use ipnet::{IpNet, Ipv4Net};
use rtnetlink::packet_route::route::{RouteMessage, RouteScope, RouteType};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use super::entries::{own_destination, route_to};
use super::netlink::{Change, Netlink};
use super::networks::Kernel;

impl Kernel {
    /// Makes the host have such a route for each of these subnets, and for no other.
    ///
    /// # Errors
    ///
    /// That of the kernel.
    pub(crate) async fn hold_places(&self, subnets: &BTreeSet<Ipv4Net>) -> io::Result<()> {
        hold_places(&self.0.host, subnets).await
    }
}

pub(super) async fn hold_places(host: &Namespace, subnets: &BTreeSet<Ipv4Net>) -> io::Result<()> {
    let mut netlink = Netlink::open(host).await?;
    let mut request = RouteMessage::default();
    request.header.address_family = AddressFamily::Inet;
    let routes = netlink.dump(RouteNetlinkMessage::GetRoute(request)).await?;
    let present = routes.iter().filter_map(|route| match route {
        RouteNetlinkMessage::NewRoute(it) if it.header.kind == RouteType::Unreachable => {
            own_destination(it)
        }
        _ => None,
    });
    let present: BTreeSet<IpNet> = present.collect();
    let wanted: BTreeSet<IpNet> = subnets.iter().map(|subnet| (*subnet).into()).collect();
    let superfluous = present.difference(&wanted).map(|subnet| route_to(*subnet));
    let superfluous = superfluous.map(RouteNetlinkMessage::DelRoute).collect();
    netlink.change(Change::Remove, superfluous).await?;
    let missing = wanted.difference(&present).map(|subnet| {
        let mut route = route_to(*subnet);
        (route.header.kind, route.header.scope) = (RouteType::Unreachable, RouteScope::Link);
        RouteNetlinkMessage::NewRoute(route)
    });
    match netlink.change(Change::Create, missing.collect()).await {
        // The route of another program stays, and has the same effect.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}
