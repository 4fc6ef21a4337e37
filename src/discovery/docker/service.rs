//! Decides which services a container is (pure).
//!
//! Each port of a container that others can reach (`place`) is one service. Its name is the one that
//! the container chooses with `SERVICE_NAME`, or else the name of its Compose service, or else the
//! name of its image. If there are several ports, the port follows the name, unless the container
//! names the service of this port.

use std::collections::BTreeMap;

use agent::CheckSpec;
use base::codec;
use base::container_naming::ContainerNaming;
use base::go_format::GoError;
use base::limits::{BODY_BYTES_MAX, META_KEY_BYTES_MAX, META_PAIRS_MAX, META_VALUE_BYTES_MAX};
use base::model::{CONTAINER_META, CheckKind, CheckStatus, NAMED_IN_META, Service};
use definitions::{CheckDraft, DefinitionError, complete_service};

use super::check::{self, Target};
use super::container::{COPY_LABEL, Container, ContainerPort};
use super::place::{NoService, Place, Places, is_unspecified};
use super::settings::{Settings, split_list};
use super::traefik::{self, Registered};

/// The TTL of the checks whose status the agent sets itself, in nanoseconds.
const NEVER: i64 = agent::TTL_NEVER_MS.cast_signed() * 1_000_000;
/// The output for a copy that gets no connections.
const PASSED_OVER: &str =
    "this replica is not ready or is about to stop, so other replicas get the connections";

/// How containers become services.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// How services are named.
    pub naming: ContainerNaming,
    /// The name of this host. It is part of Registrator's ids.
    pub host_name: String,
    /// The address of this host, for checks of ports that are open on all its addresses.
    pub address: String,
}

/// A service of a container, ready to be registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Definition {
    pub(super) service: Service,
    pub(super) checks: Vec<CheckSpec>,
    /// The results that the agent sets itself: that of the container's own health check, the balancer's choice, and the
    /// reason why a check was refused.
    pub(super) results: Vec<KnownResult>,
}

/// The result of a check that the agent doesn't run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KnownResult {
    /// The id of the service's check.
    pub(super) check: String,
    pub(super) status: CheckStatus,
    pub(super) output: String,
}

/// Returns for each port of a container its service, or the reason why there is none.
pub(super) fn services(
    container: &Container,
    options: &Options,
) -> Vec<(ContainerPort, Result<Definition, NoService>)> {
    let places = Places::new(container, options.naming);
    let ports = container.ports.iter().map(|(inside, published)| {
        let place = places.find(inside, published);
        (inside, place.and_then(|place| Port::new(container, inside, place, options)))
    });
    let ports: Vec<_> = ports.collect();
    let registered = ports.iter().filter_map(|(_, port)| port.as_ref().ok().map(Port::registered));
    let mut tags = traefik::tags(&container.labels, &registered.collect::<Vec<_>>()).into_iter();
    let services = ports.into_iter().map(|(inside, port)| {
        (inside.clone(), port.and_then(|port| port.service(tags.next().unwrap_or_default())))
    });
    services.collect()
}

/// The id of the check that a container asks for with `SERVICE_CHECK_…`.
pub(super) fn check_id(service: &str) -> String {
    format!("service:{service}")
}

/// A port of a container that is a service.
struct Port<'a> {
    container: &'a Container,
    inside: &'a ContainerPort,
    place: Place,
    options: &'a Options,
    settings: Settings,
    /// The name of the service.
    name: String,
}

impl<'a> Port<'a> {
    fn new(
        container: &'a Container,
        inside: &'a ContainerPort,
        place: Place,
        options: &'a Options,
    ) -> Result<Self, NoService> {
        let settings = Settings::new(&container.settings, inside.number);
        if settings.get("ignore").is_some() {
            return Err(NoService::intended("the container sets SERVICE_IGNORE".to_owned()));
        }
        let default = || default_name(container, options.naming);
        let mut name = settings.get("name").map_or_else(default, str::to_owned);
        if place.is_one_of_several && !settings.is_of_port("name") {
            name = format!("{name}-{}", inside.number);
        }
        Ok(Self { container, inside, place, options, settings, name })
    }

    fn registered(&self) -> Registered<'_> {
        let is_named = self.settings.get("name").is_some();
        Registered { inside: self.inside, name: &self.name, is_named, port: self.place.port }
    }

    fn service(&self, traefik_tags: Vec<String>) -> Result<Definition, NoService> {
        let id = self.settings.get("id").map_or_else(|| self.id(), str::to_owned);
        let mistake = |error: DefinitionError| NoService::mistake(error.into_text());
        let (drafts, results) = self.checks(&id).map_err(|error| mistake(error.into()))?;
        let address = if is_unspecified(&self.place.address) { "" } else { &self.place.address };
        let service = Service {
            id,
            name: self.name.clone(),
            port: self.place.port,
            address: address.to_owned(),
            tags: self.tags(traefik_tags),
            meta: self.meta(),
            tagged_addresses: self.place.tagged_addresses.clone(),
            ..Service::default()
        };
        let specs: Vec<_> = drafts.iter().map(|draft| (&draft.spec, &draft.status)).collect();
        if codec::encode(&(&service, specs)).len() > BODY_BYTES_MAX {
            let why = format!("its labels and settings are longer than {BODY_BYTES_MAX} bytes");
            return Err(NoService::mistake(why));
        }
        let service = complete_service(service).map_err(mistake)?;
        // No check counts as coming from a file: whoever starts a container must not run programs on the host.
        let checks: Result<Vec<_>, _> = drafts.into_iter().map(CheckDraft::of_service).collect();
        let mut checks = checks.map_err(mistake)?;
        for check in &mut checks {
            check.how.is_direct = true;
            if matches!(
                check.check.kind,
                CheckKind::Http | CheckKind::Tcp | CheckKind::Grpc | CheckKind::Script
            ) {
                check.how.namespace.clone_from(&self.place.namespace);
            }
        }
        Ok(Definition { service, checks, results })
    }

    fn id(&self) -> String {
        let ContainerPort { number, protocol } = self.inside;
        let protocol = if protocol == "tcp" { String::new() } else { format!(":{protocol}") };
        let first = match self.options.naming {
            ContainerNaming::Compose => "docker",
            ContainerNaming::Registrator => &self.options.host_name,
        };
        format!("{first}:{}:{number}{protocol}", self.container.name)
    }

    fn tags(&self, traefik_tags: Vec<String>) -> Vec<String> {
        let mut tags = split_list(self.settings.get("tags").unwrap_or_default());
        if self.options.naming == ContainerNaming::Registrator {
            tags.reverse(); // Registrator registers them in this order
        }
        if self.inside.protocol == "udp" {
            tags.push("udp".to_owned());
        }
        if self.options.naming == ContainerNaming::Compose {
            let labels = &self.container.labels;
            tags.extend(labels.get("com.docker.compose.project").cloned());
            tags.extend(traefik_tags);
        }
        tags.extend(self.container.role.map(str::to_owned));
        tags
    }

    /// The container's id, its Compose project and service, and its own further settings. Everybody
    /// can read them. So only labels count, and not variables, which may hold passwords. With
    /// Registrator's naming, both count as there.
    fn meta(&self) -> BTreeMap<String, String> {
        let Container { settings, labels, .. } = self.container;
        let is_registrator = self.options.naming == ContainerNaming::Registrator;
        let labels_only: Vec<_> = labels.clone().into_iter().collect();
        let settings = if is_registrator { settings } else { &labels_only };
        let settings = Settings::new(settings, self.inside.number);
        let is_own = |name: &str| {
            !matches!(name, "name" | "id" | "tags")
                && (is_registrator || !name.starts_with("check_"))
                && !name.starts_with("consul-")
        };
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        let fits = |name: &str, value: &str| {
            !name.is_empty()
                && name.bytes().all(is_allowed)
                && name.len() <= META_KEY_BYTES_MAX
                && value.len() <= META_VALUE_BYTES_MAX
        };
        let found = settings.iter().filter(|(name, value)| is_own(name) && fits(name, value));
        let found = found.take(META_PAIRS_MAX - 4); // the pairs below have room too
        let mut meta: BTreeMap<_, _> =
            found.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        meta.insert(CONTAINER_META.to_owned(), self.container.short_id().to_owned());
        for name in ["project", "service"] {
            let value = labels.get(&format!("com.docker.compose.{name}"));
            meta.extend(value.map(|value| (format!("compose-{name}"), value.clone())));
        }
        if labels.contains_key(COPY_LABEL)
            && self.settings.get("name").is_none()
            && let Some(project) = labels.get("com.docker.compose.project")
        {
            meta.insert(NAMED_IN_META.to_owned(), project.clone());
        }
        meta
    }

    /// The checks of the service, and the results that are known. A
    /// check that is refused is critical, so that nobody takes the service for healthy.
    fn checks(&self, id: &str) -> Result<(Vec<CheckDraft>, Vec<KnownResult>), GoError> {
        let Self { container, inside, place, options, .. } = self;
        let host = if is_unspecified(&place.address) { &options.address } else { &place.address };
        let (mut checks, mut results) = (Vec::new(), Vec::new());
        let check = check_id(id);
        match (Target { container, inside, place, host }).check(&self.settings) {
            Ok(None) => {}
            Ok(Some(mut asked)) => {
                asked.numbers = check::numbers(&self.settings, &asked)?;
                asked.spec.check.id = check;
                checks.push(asked);
            }
            Err(refused) => {
                checks.push(set_by_agent(&check, "", ""));
                let output = format!("the check is refused: {refused}");
                results.push(KnownResult { check, status: CheckStatus::Critical, output });
            }
        }
        if let Some((status, output)) = container.health.clone() {
            let (check, first) = ([id, agent::HEALTH_SUFFIX].concat(), status.as_str());
            checks.push(set_by_agent(&check, "Docker", first));
            results.push(KnownResult { check, status, output });
        }
        if let Some(is_chosen) = container.is_balanced_to {
            let status = if is_chosen { CheckStatus::Passing } else { CheckStatus::Critical };
            let (check, output) = (format!("{id}:ready"), if is_chosen { "" } else { PASSED_OVER });
            checks.push(set_by_agent(&check, "Ready", status.as_str()));
            results.push(KnownResult { check, status, output: output.to_owned() });
        }
        Ok((checks, results))
    }
}

/// A check that does not run. `status` is its first one.
fn set_by_agent(id: &str, name: &str, status: &str) -> CheckDraft {
    let mut draft = CheckDraft { status: status.to_owned(), ..CheckDraft::default() };
    (draft.spec.check.id, draft.spec.check.name) = (id.to_owned(), name.to_owned());
    draft.numbers.ttl = NEVER;
    draft
}

/// The name of the Compose service. A container without one has the name of its image, without
/// registry, folder and tag.
fn default_name(container: &Container, naming: ContainerNaming) -> String {
    let Container { image, labels, name, .. } = container;
    let image = image.rsplit('/').next().unwrap_or_default();
    let image = image.split(':').next().unwrap_or_default();
    if naming == ContainerNaming::Registrator {
        return image.to_owned();
    }
    let is_digest = container.image.starts_with("sha256:") || image.is_empty();
    let other = if is_digest { name.as_str() } else { image.split('@').next().unwrap_or(image) };
    labels.get("com.docker.compose.service").map_or(other, String::as_str).to_owned()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base::model::{Instance, Node};
    use container_dns::Sandbox;

    use super::super::container::Published;
    use super::*;

    fn container(
        settings: &[(&str, &str)],
        labels: &[(&str, &str)],
        ports: &[(&str, &str)],
    ) -> Container {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let port = |(inside, address): &(&str, &str)| {
            let (number, protocol) = inside.split_once('/').unwrap();
            let number = number.parse().unwrap();
            let published = Published { address: (*address).to_owned(), port: 30_000 + number };
            let published = if address.is_empty() { Vec::new() } else { vec![published] };
            (ContainerPort { number, protocol: protocol.to_owned() }, published)
        };
        Container {
            id: "0123456789abcdef".to_owned(),
            name: "shop-web-1".to_owned(),
            image: "registry:5000/team/nginx:1.27@sha256:ab".to_owned(),
            settings: settings.iter().chain(labels).map(owned).collect(),
            labels: labels.iter().map(owned).collect(),
            ports: ports.iter().map(port).collect(),
            ..Container::default()
        }
    }

    fn options(naming: ContainerNaming) -> Options {
        Options { naming, host_name: "host7".to_owned(), address: "10.0.0.7".to_owned() }
    }

    /// Each service as `id name port tags`, or why there is none.
    fn found(container: &Container, naming: ContainerNaming) -> Vec<String> {
        let text = |(_, service): (ContainerPort, Result<Definition, NoService>)| match service {
            Ok(Definition { service: Service { id, name, port, tags, .. }, .. }) => {
                format!("{id} {name} {port} {}", tags.join(",")).trim().to_owned()
            }
            Err(no) => no.why,
        };
        services(container, &options(naming)).into_iter().map(text).collect()
    }

    #[test]
    fn names_come_from_the_container_then_compose_then_the_image() {
        let compose =
            [("com.docker.compose.service", "web"), ("com.docker.compose.project", "shop")];
        let one = [("80/tcp", "0.0.0.0")];
        for (settings, labels, name) in [
            (&[("SERVICE_NAME", "front")][..], &compose[..], "front 30080 shop"),
            (&[], &compose[..], "web 30080 shop"),
            (&[], &[], "nginx 30080"),
            (
                &[("SERVICE_TAGS", "a,b")],
                &[("traefik.enable", "true")],
                "nginx 30080 a,b,traefik.enable=true",
            ),
        ] {
            let want = format!("docker:shop-web-1:80 {name}");
            assert_eq!(found(&container(settings, labels, &one), ContainerNaming::Compose), [want]);
        }
        let digest = Container { image: "sha256:0123".to_owned(), ..container(&[], &[], &one) };
        assert_eq!(
            found(&digest, ContainerNaming::Compose),
            ["docker:shop-web-1:80 shop-web-1 30080"]
        );
    }

    #[test]
    fn each_open_port_is_a_service() {
        let ports =
            [("53/udp", "0.0.0.0"), ("80/tcp", "::"), ("81/tcp", "127.0.0.1"), ("82/tcp", "")];
        let settings = [("SERVICE_NAME", "app"), ("SERVICE_80_NAME", "web")];
        let want = [
            "docker:shop-web-1:53:udp app-53 30053 udp",
            "docker:shop-web-1:80 web 30080",
            "published on 127.0.0.1 only, where no other host reaches it",
            "not published",
        ];
        assert_eq!(found(&container(&settings, &[], &ports), ContainerNaming::Compose), want);
    }

    /// `container`, connected to two networks of the cluster.
    fn connected(settings: &[(&str, &str)], ports: &[(&str, &str)]) -> Container {
        let addresses = [("shop", "10.128.0.5"), ("back", "10.129.0.5")];
        let addresses = addresses.map(|(name, address)| (name.to_owned(), address.to_owned()));
        let (namespace, resolv_conf) = ("/run/docker/netns/0d9c".into(), "resolv.conf".into());
        Container {
            addresses: addresses.into(),
            sandbox: Some(Sandbox { namespace, resolv_conf }),
            ..container(settings, &[], ports)
        }
    }

    #[test]
    fn a_container_on_a_network_is_found_at_its_own_address() {
        let (db, both) = ([("5432/tcp", "")], [("80/tcp", "0.0.0.0"), ("5432/tcp", "")]);
        let of_shop = [("SERVICE_NETWORK", "shop")];
        for (settings, ports, want) in [
            (&[][..], &db[..], &["nginx 10.129.0.5:5432"][..]),
            (&of_shop, &db, &["nginx 10.128.0.5:5432"]),
            (&[("SERVICE_NAME", "db")], &[("53/udp", "127.0.0.1")], &["db 10.129.0.5:53 udp"]),
            // The name of a published port is the same with and without a network.
            (&[], &both, &["nginx :30080", "nginx-5432 10.129.0.5:5432"]),
            (&of_shop, &both, &["nginx-80 10.128.0.5:80", "nginx-5432 10.128.0.5:5432"]),
            (
                &[("SERVICE_80_NETWORK", "back"), ("SERVICE_5432_IGNORE", "1")],
                &both,
                &["nginx-80 10.129.0.5:80", "the container sets SERVICE_IGNORE"],
            ),
            (
                &[("SERVICE_NETWORK", "yard")],
                &db,
                &["SERVICE_NETWORK is yard, where the container has no address"],
            ),
        ] {
            let found = services(&connected(settings, ports), &options(ContainerNaming::Compose));
            let text = |(_, found): (_, Result<Definition, NoService>)| match found {
                Ok(Definition { service: Service { name, address, port, tags, .. }, .. }) => {
                    format!("{name} {address}:{port} {}", tags.join(",")).trim().to_owned()
                }
                Err(no) => no.why,
            };
            let found: Vec<_> = found.into_iter().map(text).collect();
            assert_eq!(found, want, "{settings:?} {ports:?}");
        }
    }

    #[test]
    fn other_datacenters_find_published_ports_only() {
        let ports = [("80/tcp", "0.0.0.0"), ("5432/tcp", "")];
        for settings in [&[][..], &[("SERVICE_NETWORK", "shop")]] {
            let found = services(&connected(settings, &ports), &options(ContainerNaming::Compose));
            let seen = found.into_iter().map(|(_, definition)| {
                let (node, service) = (Node::default().into(), definition.unwrap().service.into());
                let seen = client::seen_from_outside(&Instance { node, service, checks: vec![] })?;
                Some((seen.service.address.clone(), seen.service.port))
            });
            assert_eq!(seen.collect::<Vec<_>>(), [Some((String::new(), 30080)), None]);
        }
    }

    #[test]
    fn registrator_finds_published_ports_only() {
        let both = connected(&[("SERVICE_NETWORK", "shop")], &[("80/tcp", "::"), ("81/tcp", "")]);
        let want = ["host7:shop-web-1:80 nginx 30080", "not published"];
        assert_eq!(found(&both, ContainerNaming::Registrator), want);
    }

    #[test]
    fn a_range_of_exposed_ports_is_no_service() {
        let ports: Vec<_> = (1..=100).map(|port| format!("{port}/udp")).collect();
        let mut ports: Vec<_> = ports.iter().map(|port| (port.as_str(), "")).collect();
        ports.push(("3478/udp", "0.0.0.0"));
        let services = services(&connected(&[], &ports), &options(ContainerNaming::Compose));
        let (found, others): (Vec<_>, Vec<_>) =
            services.into_iter().map(|(_, service)| service).partition(Result::is_ok);
        assert_eq!((found.len(), others.len()), (1, 100));
        assert!(others.iter().all(|no| !no.as_ref().unwrap_err().is_mistake), "{others:?}");
    }

    #[test]
    fn checks_of_an_own_address_run_inside_the_container() {
        let namespace = Some(Path::new("/run/docker/netns/0d9c"));
        for (check, target, want) in [
            ("HTTP", "http://10.129.0.5:80/", namespace),
            ("TCP", "10.129.0.5:80", namespace),
            ("GRPC", "10.129.0.5:80", namespace),
            ("SCRIPT", "", namespace),
            ("CMD", "", None),
        ] {
            let one = connected(&[(&format!("SERVICE_CHECK_{check}"), "/")], &[("80/tcp", "")]);
            let mut found = services(&one, &options(ContainerNaming::Compose));
            let CheckSpec { check: found, how, .. } = found.remove(0).1.unwrap().checks.remove(0);
            assert_eq!(how.namespace.as_deref(), want, "{check}");
            assert_eq!(found.definition.http + &found.definition.tcp + &how.grpc, target);
        }
    }

    #[test]
    fn traefik_routes_to_the_port_that_its_label_names() {
        let labels = [
            ("traefik.http.routers.web.rule", "Host(`a`)"),
            ("traefik.http.services.web.loadbalancer.server.port", "80"),
        ];
        let ports = [("80/tcp", "0.0.0.0"), ("81/tcp", "0.0.0.0")];
        let want = [
            "docker:shop-web-1:80 nginx-80 30080 traefik.http.routers.web.rule=Host(`a`),\
             traefik.http.services.web.loadbalancer.server.port=30080",
            "docker:shop-web-1:81 nginx-81 30081",
        ];
        assert_eq!(found(&container(&[], &labels, &ports), ContainerNaming::Compose), want);
    }

    /// Source: Registrator's `bridge.go`. It reverses the order of the tags.
    #[test]
    fn registrators_names_ids_and_tags_are_kept() {
        let labels = [("com.docker.compose.service", "web"), ("traefik.enable", "true")];
        let settings = [("SERVICE_TAGS", "a,b,c")];
        let ports = [("53/udp", "0.0.0.0"), ("80/tcp", "0.0.0.0")];
        let want = [
            "host7:shop-web-1:53:udp nginx-53 30053 c,b,a,udp",
            "host7:shop-web-1:80 nginx-80 30080 c,b,a",
        ];
        assert_eq!(
            found(&container(&settings, &labels, &ports), ContainerNaming::Registrator),
            want
        );
    }

    #[test]
    fn metadata_has_labels_and_no_variables() {
        let settings = [("SERVICE_PASSWORD", "secret"), ("SERVICE_CHECK_HTTP", "/")];
        let labels = [("SERVICE_REGION", "eu"), ("com.docker.compose.project", "shop")];
        let one = container(&settings, &labels, &[("80/tcp", "0.0.0.0")]);
        let meta = |naming| {
            let definition = services(&one, &options(naming)).remove(0).1.unwrap();
            definition
                .service
                .meta
                .into_iter()
                .map(|(name, value)| name + "=" + &value)
                .collect::<Vec<_>>()
        };
        let want = ["compose-project=shop", "docker-container=0123456789ab", "region=eu"];
        assert_eq!(meta(ContainerNaming::Compose), want);
        assert!(meta(ContainerNaming::Registrator).contains(&"password=secret".to_owned()));
    }

    #[test]
    fn a_deployed_service_has_its_name_only_in_its_project_unless_it_chooses_one() {
        let labels = [(COPY_LABEL, "1"), ("com.docker.compose.project", "shop")];
        for (settings, expected) in [(&[][..], Some("shop")), (&[("SERVICE_NAME", "web")], None)] {
            let one = container(settings, &labels, &[("80/tcp", "0.0.0.0")]);
            let found = services(&one, &options(ContainerNaming::Compose)).remove(0).1.unwrap();
            assert_eq!(found.service.meta.get(NAMED_IN_META).map(String::as_str), expected);
        }
    }

    #[test]
    fn a_check_that_could_reach_somebody_else_is_refused() {
        let (tcp, udp) = (("80/tcp", "0.0.0.0"), ("80/udp", "0.0.0.0"));
        for (kind, value, ports, is_refused) in [
            ("HTTP", "@127.0.0.1:8500/v1/kv/a", &[tcp][..], true),
            ("HTTPS", "0/", &[tcp], true),
            ("HTTP", "/@127.0.0.1:8500/", &[tcp], false),
            ("HTTP", "/", &[udp], true),
            ("TCP", "1", &[("80/tcp", ""), udp], true),
            ("GRPC", "1", &[udp], true),
            ("TCP", "1", &[tcp, udp], false),
        ] {
            let one = container(&[(&format!("SERVICE_CHECK_{kind}"), value)], &[], ports);
            let found =
                services(&one, &options(ContainerNaming::Compose)).pop().unwrap().1.unwrap();
            let shown = (found.checks[0].check.kind == CheckKind::Ttl, found.results.len());
            assert_eq!(shown, (is_refused, usize::from(is_refused)), "{kind}={value} {ports:?}");
        }
    }

    #[test]
    fn checks_ask_the_published_port() {
        let check = |settings: &[(&str, &str)], address: &str| {
            let one = container(settings, &[], &[("80/tcp", address)]);
            services(&one, &options(ContainerNaming::Compose)).remove(0).1.map(|found| found.checks)
        };
        let http = check(&[("SERVICE_CHECK_HTTP", "/health")], "0.0.0.0").unwrap().remove(0).check;
        assert_eq!(http.definition.http, "http://10.0.0.7:30080/health");
        assert_eq!(
            (http.definition.interval_ms, http.id.as_str()),
            (10_000, "service:docker:shop-web-1:80")
        );
        let tcp =
            check(&[("SERVICE_CHECK_TCP", "true"), ("SERVICE_CHECK_INTERVAL", "3s")], "10.0.0.8");
        let tcp = tcp.unwrap().remove(0).check.definition;
        assert_eq!((tcp.tcp.as_str(), tcp.interval_ms), ("10.0.0.8:30080", 3_000));
        let ttl = check(&[("SERVICE_CHECK_TTL", "30s")], "::").unwrap().remove(0).check.definition;
        assert_eq!((ttl.ttl_ms, ttl.interval_ms), (30_000, 0));
        let wrong = check(&[("SERVICE_CHECK_TTL", "soon")], "::").unwrap_err();
        assert!(wrong.is_mistake && wrong.why.contains("soon"), "{}", wrong.why);
    }
}
