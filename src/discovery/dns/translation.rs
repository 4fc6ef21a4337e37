//! Chooses among the tagged addresses of nodes and services (pure).
//!
//! With `translate_wan_addrs`, clients get the WAN addresses of what runs in another datacenter. The HTTP API
//! rewrites whole answers with [`translate`], and DNS asks [`Scope`] for single addresses.
//!
//! An address that is tagged for a family, such as `wan_ipv4`, takes precedence over `wan`. Each WAN address
//! that is missing is replaced by its counterpart in the LAN. Source: Consul 1.8.7.
//!
//! A service's port comes only from `wan`. Its `wan_ipv4` defaults to its own address, so its definition must set both tags.

use std::sync::Arc;

use base::model::{Answer, Instance, Node, Service};

/// The network through which a client reaches a node or a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Lan,
    Wan,
}

/// The family of addresses that a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    V4,
    V6,
    /// Either one; IPv6 is preferred.
    Any,
}

impl Scope {
    pub(crate) fn node_address(self, node: &Node, family: Family) -> &str {
        self.choose(family, &node.address, |tag| node.tagged_addresses.get(tag))
    }

    /// The result is empty if the service uses the address of its node.
    pub(crate) fn service_address(self, service: &Service, family: Family) -> &str {
        let tagged = |tag| service.tagged_addresses.get(tag).map(|tagged| &tagged.address);
        self.choose(family, &service.address, tagged)
    }

    pub(crate) fn port(self, service: &Service) -> u16 {
        match service.tagged_addresses.get("wan") {
            Some(wan) if self == Self::Wan && wan.port != 0 => wan.port,
            _ => service.port,
        }
    }

    fn choose<'a>(
        self,
        family: Family,
        plain: &'a str,
        tagged: impl Fn(&'static str) -> Option<&'a String>,
    ) -> &'a str {
        let in_wan = |tag| if self == Self::Wan { tagged(tag) } else { None };
        let either =
            |wan, lan| in_wan(wan).or_else(|| tagged(lan)).filter(|address| !address.is_empty());
        let (v4, v6) = (|| either("wan_ipv4", "lan_ipv4"), || either("wan_ipv6", "lan_ipv6"));
        let of_family = match family {
            Family::V4 => v4(),
            Family::V6 => v6(),
            Family::Any => v6().or_else(v4),
        };
        of_family.or_else(|| in_wan("wan")).map_or(plain, String::as_str)
    }
}

/// Gives the nodes and services in an answer of the catalog their WAN addresses and ports. Other kinds of
/// answers stay as they are.
pub fn translate(answer: &mut Answer) {
    match answer {
        Answer::Nodes(nodes) => nodes.iter_mut().for_each(translate_node),
        Answer::Instances(instances) => instances.iter_mut().for_each(translate_instance),
        Answer::NodeServices(Some(found)) => {
            translate_node(&mut found.node);
            found.services.iter_mut().for_each(translate_service);
        }
        _ => {}
    }
}

/// Gives an instance and its node their WAN addresses.
pub fn translate_instance(instance: &mut Instance) {
    translate_node(&mut instance.node);
    translate_service(&mut instance.service);
}

/// Gives a node its WAN address.
pub fn translate_node(node: &mut Arc<Node>) {
    let node = Arc::make_mut(node);
    let address = Scope::Wan.node_address(node, Family::Any).to_owned();
    node.address = address;
}

/// Gives a service its WAN address and port.
pub fn translate_service(service: &mut Arc<Service>) {
    let service = Arc::make_mut(service);
    let address = Scope::Wan.service_address(service, Family::Any).to_owned();
    (service.address, service.port) = (address, Scope::Wan.port(service));
}

#[cfg(test)]
mod tests {
    use base::model::ServiceAddress;

    use super::*;

    /// A service at `plain:80`. Each of its tagged addresses is the tag itself.
    fn service(tags: &str, port: u16) -> Service {
        let tagged = |tag: &str| (tag.to_owned(), ServiceAddress { address: tag.to_owned(), port });
        let tagged_addresses = tags.split_whitespace().map(tagged).collect();
        Service { address: "plain".to_owned(), port: 80, tagged_addresses, ..Service::default() }
    }

    #[test]
    fn the_family_takes_precedence_over_the_scope() {
        for (scope, tags, expected) in [
            (Scope::Wan, "lan", ["plain", "plain", "plain"]),
            (Scope::Wan, "wan", ["wan", "wan", "wan"]),
            (Scope::Wan, "wan wan_ipv4 lan_ipv4", ["wan_ipv4", "wan", "wan_ipv4"]),
            (Scope::Wan, "wan_ipv4 wan_ipv6", ["wan_ipv4", "wan_ipv6", "wan_ipv6"]),
            (Scope::Wan, "wan lan_ipv6", ["wan", "lan_ipv6", "lan_ipv6"]),
            (Scope::Lan, "wan wan_ipv6 lan_ipv4", ["lan_ipv4", "plain", "lan_ipv4"]),
        ] {
            let service = service(tags, 0);
            let found = [Family::V4, Family::V6, Family::Any]
                .map(|family| scope.service_address(&service, family));
            assert_eq!(found, expected, "{scope:?} {tags}");
        }
    }

    #[test]
    fn only_the_tag_wan_changes_the_port() {
        assert_eq!(Scope::Wan.port(&service("wan", 443)), 443);
        assert_eq!(Scope::Wan.port(&service("wan", 0)), 80);
        assert_eq!(Scope::Wan.port(&service("wan_ipv4", 443)), 80);
        assert_eq!(Scope::Lan.port(&service("wan", 443)), 80);
    }
}
