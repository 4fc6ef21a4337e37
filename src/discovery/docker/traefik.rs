//! Turns a container's labels for Traefik into the tags of its services (pure).
//!
//! The labels are written for Traefik's Docker provider, but its provider for Consul's catalog reads
//! the tags. Both differ in three points, which the tags make up for:
//!
//! - If the labels define no Traefik service, the Docker provider names it after the Compose service
//!   and the project. The other one takes the name in the catalog, so the `web` of all projects
//!   would be one service. Here the tags define the service.
//! - A label names the port inside the container; a tag names the port at which it is found.
//! - The Docker provider sees one container and chooses its lowest port. The other one sees each
//!   port by itself. Here only the chosen port gets the tags.
//!
//! Source: Traefik, "Docker" and "Consul Catalog" routing configuration.

use std::collections::BTreeMap;

use super::container::ContainerPort;

const PORT: &str = "loadbalancer.server.port";

/// A port of a container that is a service in the catalog.
pub(super) struct Registered<'a> {
    pub(super) inside: &'a ContainerPort,
    /// The name of the service.
    pub(super) name: &'a str,
    /// Whether the container has chosen this name.
    pub(super) is_named: bool,
    /// The port at which it is found.
    pub(super) port: u16,
}

/// A label such as `traefik.http.routers.wiki.rule`. Traefik ignores the case of all parts but the
/// name, so they are in lower case.
struct Label<'a> {
    key: &'a str,
    value: &'a str,
    protocol: String,
    section: String,
    name: &'a str,
    setting: String,
}

/// A service in Traefik's sense.
struct Backend<'a> {
    protocol: &'static str,
    name: String,
    /// The port of the container that it leads to; `None` if that is no service.
    port: Option<&'a Registered<'a>>,
    /// Whether the labels define it.
    is_defined: bool,
}

/// The tags for each of `ports`, which are in ascending order.
pub(super) fn tags(
    labels: &BTreeMap<String, String>,
    ports: &[Registered<'_>],
) -> Vec<Vec<String>> {
    let compose = |name: &str| labels.get(&format!("com.docker.compose.{name}"));
    let compose = compose("service").zip(compose("project"));
    let compose = compose.map(|(service, project)| format!("{service}-{project}"));
    let labels: Vec<_> = labels.iter().filter_map(|(key, value)| Label::new(key, value)).collect();
    let backends = ["http", "tcp", "udp"]
        .into_iter()
        .flat_map(|protocol| backends(protocol, &labels, ports, compose.as_deref()));
    let backends: Vec<_> = backends.collect();
    ports.iter().map(|port| tags_of_port(port, &labels, &backends)).collect()
}

/// The services that the labels define for a protocol, or else the one that its routers need.
fn backends<'a>(
    protocol: &'static str,
    labels: &[Label<'_>],
    ports: &'a [Registered<'a>],
    compose: Option<&str>,
) -> Vec<Backend<'a>> {
    let transport = if protocol == "udp" { "udp" } else { "tcp" };
    let find = |number: Option<&str>| {
        let mut ports = ports.iter().filter(|port| port.inside.protocol == transport);
        ports.find(|port| number.is_none_or(|number| number == port.inside.number.to_string()))
    };
    let mut defined = BTreeMap::new();
    for label in labels.iter().filter(|label| label.is_in(protocol, "services")) {
        let number = defined.entry(label.name).or_insert(None);
        if label.setting == PORT {
            *number = Some(label.value);
        }
    }
    let router = labels.iter().find(|label| label.is_in(protocol, "routers"));
    if let Some(router) = router.filter(|_| defined.is_empty()) {
        let port = find(None);
        // Without Compose, the Docker provider takes the container's name. That would separate
        // containers that serve one router together, such as replicas on several hosts.
        let name = match compose.filter(|_| port.is_some_and(|port| !port.is_named)) {
            Some(name) => normalized(name),
            None => normalized(&format!("{}-{}", port.map_or("", |port| port.name), router.name)),
        };
        return vec![Backend { protocol, name, port, is_defined: false }];
    }
    let backend = |(name, number): (&str, _)| Backend {
        protocol,
        name: name.to_owned(),
        port: find(number),
        is_defined: true,
    };
    defined.into_iter().map(backend).collect()
}

fn tags_of_port(
    port: &Registered<'_>,
    labels: &[Label<'_>],
    backends: &[Backend<'_>],
) -> Vec<String> {
    let is_own = |backend: &&Backend<'_>| backend.port.is_some_and(|it| it.inside == port.inside);
    let own: Vec<_> = backends.iter().filter(is_own).collect();
    if own.is_empty() && !backends.is_empty() {
        return Vec::new();
    }
    let tag = |label: &Label<'_>| {
        let mut own = own.iter().filter(|backend| backend.protocol == label.protocol);
        let value = match (label.section.as_str(), label.setting.as_str()) {
            ("services", setting) => {
                own.find(|backend| backend.name == label.name)?;
                if setting == PORT { port.port.to_string() } else { label.value.to_owned() }
            }
            ("routers", "service") => own.next()?.instead_of(label.value, port.name).to_owned(),
            // Another port has all labels of this protocol.
            _ if own.next().is_none()
                && backends.iter().any(|it| it.protocol == label.protocol) =>
            {
                return None;
            }
            _ => label.value.to_owned(),
        };
        Some(format!("{}={value}", label.key))
    };
    let added = own.iter().filter(|backend| !backend.is_defined).map(|backend| {
        format!("traefik.{}.services.{}.{PORT}={}", backend.protocol, backend.name, port.port)
    });
    labels.iter().filter_map(tag).chain(added).collect()
}

impl<'a> Label<'a> {
    fn new(key: &'a str, value: &'a str) -> Option<Self> {
        let mut parts = key.strip_prefix("traefik.")?.splitn(4, '.');
        let mut next = || parts.next().unwrap_or_default();
        let (protocol, section) = (next().to_ascii_lowercase(), next().to_ascii_lowercase());
        let (name, setting) = (next(), next().to_ascii_lowercase());
        Some(Self { key, value, protocol, section, name, setting })
    }

    fn is_in(&self, protocol: &str, section: &str) -> bool {
        self.protocol == protocol && self.section == section
    }
}

impl Backend<'_> {
    /// The service for a router that names `named`. If that is the name in the catalog, the router
    /// means its own container.
    fn instead_of<'a>(&'a self, named: &'a str, in_catalog: &str) -> &'a str {
        let plain = named.strip_suffix("@consulcatalog").unwrap_or(named);
        if !self.is_defined && plain == normalized(in_catalog) { &self.name } else { named }
    }
}

/// A name as Traefik writes it: its words with a hyphen between them.
fn normalized(name: &str) -> String {
    let words = name.split(|one: char| !one.is_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tags of the ports 53/udp, 80 and 81, without `traefik.`.
    fn found(labels: &str, project: Option<&str>) -> Vec<String> {
        let label = |label: &str| {
            let (key, value) = label.split_once('=').unwrap();
            (format!("traefik.{key}"), value.to_owned())
        };
        let mut labels: BTreeMap<_, _> = labels.split_whitespace().map(label).collect();
        if let Some(project) = project {
            labels.insert("com.docker.compose.project".to_owned(), project.to_owned());
            labels.insert("com.docker.compose.service".to_owned(), "web".to_owned());
        }
        let inside = [(53, "udp"), (80, "tcp"), (81, "tcp")]
            .map(|(number, protocol)| ContainerPort { number, protocol: protocol.to_owned() });
        let ports = inside.each_ref().map(|inside| Registered {
            inside,
            name: "web",
            is_named: false,
            port: 30_000 + inside.number,
        });
        tags(&labels, &ports).iter().map(|tags| tags.join(" ").replace("traefik.", "")).collect()
    }

    #[test]
    fn routers_get_a_service_of_their_own_on_the_lowest_port() {
        for (project, name) in [(Some("my_wiki"), "web-my-wiki"), (None, "web-a")] {
            let want =
                format!("enable=true http.routers.a.rule=A http.services.{name}.{PORT}=30080");
            assert_eq!(found("enable=true http.routers.a.rule=A", project), ["", &want, ""]);
        }
        let udp = format!("udp.routers.d.entrypoints=dns udp.services.web-p.{PORT}=30053");
        let tcp = format!("tcp.routers.t.rule=T tcp.services.web-p.{PORT}=30080");
        let labels = "udp.routers.d.entrypoints=dns tcp.routers.t.rule=T";
        assert_eq!(found(labels, Some("p")), [&udp, &tcp, ""]);
    }

    #[test]
    fn a_router_that_names_the_service_of_the_catalog_means_its_container() {
        for (named, want) in
            [("web", "web-p"), ("web@consulcatalog", "web-p"), ("api@internal", "api@internal")]
        {
            let tags = found(&format!("http.routers.a.service={named}"), Some("p")).remove(1);
            assert!(tags.starts_with(&format!("http.routers.a.service={want} ")), "{tags}");
        }
    }

    #[test]
    fn defined_services_lead_to_their_ports() {
        let labels = "http.routers.a.service=a http.services.a.loadBalancer.server.port=81 \
            http.services.b.loadbalancer.passhostheader=true http.services.c.loadbalancer.server.port=9";
        let lowest = "http.routers.a.service=a http.services.b.loadbalancer.passhostheader=true";
        let named = "http.routers.a.service=a http.services.a.loadBalancer.server.port=30081";
        assert_eq!(found(labels, Some("p")), ["", lowest, named]);
    }

    #[test]
    fn labels_without_routers_and_services_are_tags_of_all_ports() {
        assert_eq!(found("enable=true", Some("p")), ["enable=true"; 3]);
    }
}
