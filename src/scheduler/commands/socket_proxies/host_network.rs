//! Warns of a proxy with `network_mode: host` that can't reach its services.
//!
//! The proxy connects to the containers' own addresses. A host has an address in a bridge network of Docker Compose, but none
//! in an overlay network, so the proxy answers each request with 502 while all containers are healthy. Each `up` of the proxy's
//! project or of the service's repeats the warning, because nothing else shows the fault.

use std::collections::BTreeSet;

use fleet_types::peers::listed;
use fleet_types::template::Template;

use super::marks::{
    has_traefik_setting, is_behind_proxy, is_proxy, labels_of, proxied_networks, uses_host_network,
};
use super::view::{Member, View};

/// A service with labels for a proxy, which only a container in one of its overlay networks can reach.
struct Backend<'a> {
    member: Member<'a>,
    networks: Vec<&'a str>,
}

/// A warning for each such proxy, if it or one of the services belongs to the deployed project.
pub(super) fn warnings(view: &View<'_>) -> Vec<String> {
    let members = view.members();

    // Templates can be large, so the usual cluster, which has no such proxy, decodes almost none.
    let without_networks = members.iter().filter(|member| member.service.reach.networks.is_empty());
    let proxies: Vec<_> = without_networks
        .filter_map(|member| Some((*member, view.template(member.project, member.service)?)))
        .filter(|(_, template)| uses_host_network(template) && is_proxy(template))
        .collect();
    if proxies.is_empty() {
        return Vec::new();
    }

    let backends = unserved_backends(view, &members);
    let all = proxies.iter().map(|(proxy, template)| warning(view, *proxy, template, &backends));
    all.flatten().collect()
}

/// The backends that share no network with any proxy.
fn unserved_backends<'a>(view: &View<'_>, members: &[Member<'a>]) -> Vec<Backend<'a>> {
    let mut backends = Vec::new();
    let mut served = Vec::new();
    for member in members {
        let Some(template) = view.template(member.project, member.service) else { continue };
        if is_proxy(&template) {
            served.extend(member.service.reach.networks.keys().map(String::as_str));
        } else if is_behind_proxy(&template) && !names_its_url(&template) {
            let networks = proxied_networks(member.service, &template);
            backends.push(Backend { member: *member, networks });
        }
    }

    backends.retain(|Backend { networks, .. }| {
        !networks.is_empty()
            && networks.iter().all(|network| !served.contains(network) && is_overlay(view, network))
    });
    backends
}

/// Whether a label gives Traefik another address than the container's.
fn names_its_url(template: &Template) -> bool {
    labels_of(template).any(|(name, _)| name.to_lowercase().ends_with(".loadbalancer.server.url"))
}

fn is_overlay(view: &View<'_>, network: &str) -> bool {
    // A network that the file defines becomes an overlay network, even if Docker Compose has left a bridge of that name.
    let is_defined = view.after.networks.get(network).is_some_and(|network| !network.is_external);
    is_defined || !view.state.hosts.values().any(|host| host.local_networks.contains(network))
}

fn warning(
    view: &View<'_>,
    proxy: Member<'_>,
    template: &Template,
    backends: &[Backend<'_>],
) -> Option<String> {
    let uses_published_ports = has_traefik_setting(template, "providers.docker.usebindportip");
    let mut titles = Vec::new();
    let mut networks = BTreeSet::new();
    for Backend { member, networks: of_backend } in backends {
        let is_concerned = proxy.project == view.project || member.project == view.project;
        let is_reached = uses_published_ports && !member.service.placement.ports.is_empty();
        if is_concerned && !is_reached {
            titles.push(view.title(*member));
            networks.extend(of_backend.first().copied());
        }
    }
    if titles.is_empty() {
        return None;
    }

    let noun = if networks.len() == 1 { "network" } else { "networks" };
    Some(format!(
        "{} can't reach {}, because it has \"network_mode: host\" and a host has no address in an overlay network; \
         remove network_mode, publish the proxy's ports, and put it in the {noun} {}",
        view.title(proxy),
        listed(&titles.iter().map(String::as_str).collect::<Vec<_>>()),
        listed(&Vec::from_iter(networks)),
    ))
}
