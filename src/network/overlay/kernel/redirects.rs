//! Leads the new connections to a container's own address to another container. `balance::proxied` says why.
//!
//! Each redirect has one rule for each of its ports, in the notation of `nft`:
//!
//! ```text
//! ip daddr ADDRESS tcp dport PORT ip saddr @clients ip saddr . ip daddr != @exempt dnat to TARGET
//! ```
//!
//! The rules see only the first packet of a connection, so open ones go on. They rely on the table of the services, which
//! keeps the kernel tracking connections before and after this table exists.
//!
//! The namespace answers ARP only for an address to which it has a route. So each address also gets a local route with a high
//! metric, which takes effect at the moment at which the container's own route goes.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use base::nftables::Step::{
    Address, Equals, IsBetween, IsIn, IsNotIn, Load, LoadPart, Meta, Translate,
};
use base::nftables::{Datum, Edit, Element, Field, Hook, IPV4, Part, Shape, Side};
use netlink_bindings::nftables::{MetaKeys, PayloadBase};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::route::{RouteAttribute, RouteHeader, RouteMessage, RouteProtocol};

use super::balancer::{Balancer, local_route};
use super::netlink::Change;

const TABLE: &CStr = c"portolan-redirects";
const CLIENTS: &CStr = c"clients";
const EXEMPT: &CStr = c"exempt";
/// Marks the routes of redirected addresses.
const PROTOCOL: RouteProtocol = RouteProtocol::Other(79);
/// The route of a container has the metric 0, and the lowest one wins.
const METRIC: u32 = 4096;
const TCP: u8 = 6;
const DESTINATION_PORT: Field = Field::new(PayloadBase::TransportHeader, 2, 2);

/// The redirects of one network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Redirects {
    /// The only senders whose connections are redirected.
    pub(crate) clients: BTreeSet<Ipv4Addr>,
    pub(crate) by_address: BTreeMap<Ipv4Addr, Redirect>,
}

/// Where the new TCP connections to one address go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Redirect {
    pub(crate) target: Ipv4Addr,
    /// The ports that it applies to; empty for all.
    pub(crate) ports: BTreeSet<u16>,
    /// The clients that it doesn't apply to.
    pub(crate) exempt: BTreeSet<Ipv4Addr>,
}

impl Balancer {
    /// Makes the kernel have these redirects. Call it after [`Self::keep`].
    pub(crate) async fn redirect(&mut self, wanted: Redirects) -> io::Result<()> {
        if self.redirects.as_ref() == Some(&wanted) {
            return Ok(());
        }
        self.redirects = None;

        // A connection that finds the route without its rule would be refused. So old routes go first, and new ones last.
        let addresses: BTreeSet<_> = wanted.by_address.keys().copied().map(IpAddr::V4).collect();
        let present = self.read_routes(PROTOCOL).await?;
        let old = present.difference(&addresses).copied().map(route);
        self.routes
            .change(Change::Remove, old.map(RouteNetlinkMessage::DelRoute).collect())
            .await?;
        self.commit_other_table(edit(&wanted)).await?;
        let new = addresses.difference(&present).copied().map(route);
        self.routes.change(Change::Put, new.map(RouteNetlinkMessage::NewRoute).collect()).await?;

        self.redirects = Some(wanted);
        Ok(())
    }
}

fn route(address: IpAddr) -> RouteMessage {
    let mut message = local_route(address);
    message.header.table = RouteHeader::RT_TABLE_MAIN;
    message.header.protocol = PROTOCOL;
    message.attributes.push(RouteAttribute::Priority(METRIC));
    message
}

/// The changes that replace the table.
fn edit(wanted: &Redirects) -> Edit {
    let mut edit = Edit::new(TABLE);
    edit.remove_table();
    if wanted.by_address.is_empty() {
        return edit;
    }

    edit.add_table();
    edit.add_set(CLIENTS, &[Shape::Address(IPV4)], None);
    edit.add_set(EXEMPT, &[Shape::Address(IPV4); 2], None);
    let clients = wanted.clients.iter().map(|client| element(CLIENTS, &[*client]));
    let exempt = wanted.by_address.iter().flat_map(|(address, redirect)| {
        redirect.exempt.iter().map(|client| element(EXEMPT, &[*client, *address]))
    });
    let elements: Vec<_> = clients.chain(exempt).collect();
    edit.add_elements(&elements.iter().collect::<Vec<_>>());

    let addresses: Vec<_> = wanted.by_address.keys().map(Ipv4Addr::octets).collect();
    let mut rules = Vec::new();
    for (address, redirect) in addresses.iter().zip(wanted.by_address.values()) {
        let mut ranges: Vec<_> = redirect.ports.iter().map(|port| (*port, *port)).collect();
        if ranges.is_empty() {
            ranges.push((0, u16::MAX));
        }
        rules.extend(ranges.into_iter().map(|(first, last)| {
            vec![
                Meta(MetaKeys::Nfproto),
                Equals(&[IPV4.number]),
                Load(IPV4.address(Side::Destination)),
                Equals(address),
                Meta(MetaKeys::L4Proto),
                Equals(&[TCP]),
                Load(DESTINATION_PORT),
                IsBetween(first, last),
                Load(IPV4.address(Side::Source)),
                IsIn(CLIENTS),
                Load(IPV4.address(Side::Source)),
                LoadPart(IPV4.words(), Part::Field(IPV4.address(Side::Destination))),
                IsNotIn(EXEMPT),
                Address(redirect.target),
                Translate(Side::Destination, IPV4),
            ]
        }));
    }
    edit.add_chain(c"arriving", Some(Hook::NewArriving), &rules);
    edit
}

fn element(set: &'static CStr, key: &[Ipv4Addr]) -> Element {
    Element { set, key: key.iter().flat_map(Ipv4Addr::octets).collect(), value: Datum::Nothing }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use super::super::balancer_tests::{LIMIT, PORT, Server, connect};
    use super::super::tests::{NUMBER, endpoint, run, two_hosts};
    use super::super::{Copies, Services};
    use super::*;

    /// The address of the container that accepts a connection from `client` to `address`.
    async fn receiver(client: &Server, address: IpAddr, servers: &[&Server]) -> IpAddr {
        let _open = connect(&client.namespace, address).await.unwrap();
        let deadline = base::time::now() + LIMIT;
        loop {
            for server in servers {
                server.tcp.set_nonblocking(true).unwrap();
                if server.tcp.accept().is_ok() {
                    return server.addresses[0];
                }
            }
            assert!(base::time::now() < deadline, "nobody has accepted it");
        }
    }

    /// Leads one port of the second container to the third one, except for that one itself.
    fn for_port(port: u16) -> Redirects {
        let [proxy, old, new] = [1, 2, 3].map(|number| endpoint(1, number).address);
        let redirect = Redirect { target: new, ports: [port].into(), exempt: [new].into() };
        Redirects { clients: [proxy, new].into(), by_address: [(old, redirect)].into() }
    }

    fn service_with(targets: BTreeSet<IpAddr>) -> Services {
        [([10, 0, 15, 253].into(), Copies { targets, ..Copies::default() })].into()
    }

    #[tokio::test]
    async fn new_connections_to_a_container_reach_another_one_also_after_its_end() {
        let Some(hosts) = two_hosts().await else { return };
        let proxy = Server::start(&hosts[0], 1, 1).await;
        let old = Server::start(&hosts[0], 1, 2).await;
        let new = Server::start(&hosts[0], 1, 3).await;
        let far = Server::start(&hosts[1], 2, 1).await;
        let [of_old, of_new] = [2, 3].map(|number| endpoint(1, number).address);
        let mut balancer = hosts[0].kernel.balancer(NUMBER, None).await.unwrap();
        balancer.keep(service_with([of_new.into()].into())).await.unwrap();
        let mut open = connect(&proxy.namespace, of_old.into()).await.unwrap();
        let (mut accepted, _) = old.tcp.accept().unwrap();

        balancer.redirect(for_port(PORT + 1)).await.unwrap();
        assert_eq!(receiver(&proxy, of_old.into(), &[&old, &new]).await, of_old);
        balancer.redirect(for_port(PORT)).await.unwrap();
        for (client, expected) in [(&proxy, of_new), (&new, of_old), (&far, of_old)] {
            assert_eq!(receiver(client, of_old.into(), &[&old, &new]).await, expected);
        }
        open.write_all(b"?").unwrap();
        accepted.set_read_timeout(Some(LIMIT)).unwrap();
        accepted.read_exact(&mut [0]).unwrap();

        // The proxy has to ask for the hardware address again.
        hosts[0].kernel.disconnect(NUMBER, &endpoint(1, 2).id).await.unwrap();
        run(&proxy.namespace, "ip neighbour flush all").await;
        assert_eq!(receiver(&proxy, of_old.into(), &[&new]).await, of_new);

        // The table of the services doesn't take these changes for those of another program.
        balancer.keep(service_with([].into())).await.unwrap();

        let mut of_next_agent = hosts[0].kernel.balancer(NUMBER, None).await.unwrap();
        of_next_agent.redirect(Redirects::default()).await.unwrap();
        assert_eq!(of_next_agent.read_routes(PROTOCOL).await.unwrap(), [].into());
    }
}
