//! Turns data of the catalog into the records of an answer. Decides which records the answer has,
//! in which order, and with which TTL. Everything here is a pure function of the data and an
//! [`AnswerContext`].

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use base::model::{CheckStatus, Execution, Instance, NAMED_IN_META, Node, Unresolved, shuffle};
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::rdata::{NS, PTR, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use super::address::{Address, InstanceAddress, instance_address, node_address, own_address};
use super::context::AnswerContext;
use super::options::{Options, seconds};
use super::records::{address_record, metadata_records, soa_record};
use super::response::{Response, Validity};

/// Maximum number of records in an answer with SRV records. Source: observed on Consul 1.8.7.
const SRV_ANSWERS_MAX: usize = 1024;
/// Maximum number of name servers in an answer. Source: observed on Consul 1.8.7.
const NAME_SERVERS_MAX: usize = 3;

/// Answers a question about a service. `instances` are all instances of the service, and `tag` is
/// in lower case.
pub(super) fn service(
    context: AnswerContext<'_>,
    instances: &[Instance],
    tag: Option<&str>,
) -> Response {
    let mut wanted: Vec<&Instance> =
        instances.iter().filter(|instance| has_tag(instance, tag)).collect();
    // Unhealthy instances count too, so that a failure sends no client to another project.
    if are_of_several_projects(&wanted) {
        return nonexistent(context);
    }

    wanted.retain(|instance| is_healthy(instance, context.options));
    let Some(first) = wanted.first() else { return nonexistent(context) };
    let ttl = context.options.service_seconds(&first.service.name.to_lowercase());
    shuffle(&mut wanted, context.seed);
    of_instances(context, wanted.into_iter(), ttl)
}

/// Whether the instances only happen to have the same name, as the `db` of production and that of a preview.
fn are_of_several_projects(instances: &[&Instance]) -> bool {
    let mut projects =
        instances.iter().filter_map(|instance| instance.service.meta.get(NAMED_IN_META));
    projects.next().is_some_and(|first| projects.any(|other| other != first))
}

/// Answers with the result of a prepared query. `instances` are in the order of the answer.
pub(super) fn prepared_query(
    context: AnswerContext<'_>,
    result: &Execution,
    instances: &[Instance],
) -> Response {
    if instances.is_empty() {
        return nonexistent(context);
    }
    let service = &result.query.service.service;
    let of_service = || context.options.service_seconds(&service.to_lowercase());
    let ttl = result.query.dns_ttl_ms.map(Duration::from_millis).map(seconds);
    let response = of_instances(context, instances.iter(), ttl.unwrap_or_else(of_service));
    // The order may depend on the client's location.
    Response { validity: Validity::ClientNetwork, ..response }
}

/// Answers about a prepared query that has not run. If its template can't be rendered, the response is
/// an error, as in Consul.
pub(super) fn unresolved(context: AnswerContext<'_>, why: &Unresolved) -> Response {
    match why {
        Unresolved::NotFound => nonexistent(context),
        Unresolved::TemplateById | Unresolved::Template(_) => {
            Response { is_authoritative: true, ..Response::with_code(ResponseCode::ServFail) }
        }
    }
}

/// Answers with the SRV records or the addresses of `instances`.
fn of_instances<'a>(
    context: AnswerContext<'_>,
    instances: impl Iterator<Item = &'a Instance>,
    ttl: u32,
) -> Response {
    let mut response = match context.kind {
        RecordType::SRV => srv_answers(context, instances, ttl),
        _ => address_answers(context, instances, ttl),
    };
    response.has_udp_limit = true;
    if response.answers.is_empty() { no_data(context) } else { response }
}

fn is_healthy(instance: &Instance, options: &Options) -> bool {
    match instance.status() {
        CheckStatus::Passing => true,
        CheckStatus::Critical => false,
        CheckStatus::Warning | CheckStatus::Other(_) => !options.only_passing,
    }
}

fn has_tag(instance: &Instance, tag: Option<&str>) -> bool {
    tag.is_none_or(|tag| instance.service.tags.iter().any(|own| own.eq_ignore_ascii_case(tag)))
}

/// The addresses of the instances without duplicates.
///
/// If there are only host names, the answer is one CNAME record with the first host name, because a
/// name can't have two CNAME records (RFC 1034, section 3.6.2). This record answers questions of
/// any type.
fn address_answers<'a>(
    context: AnswerContext<'_>,
    instances: impl Iterator<Item = &'a Instance>,
    ttl: u32,
) -> Response {
    let mut response = Response::no_error();
    let mut alias = None;
    let mut seen = BTreeSet::new();
    // Consul answers TXT questions about a service with addresses, and some clients rely on these
    // addresses.
    let kind = if context.kind == RecordType::TXT { RecordType::ANY } else { context.kind };
    for instance in instances {
        let Some(found) = instance_address(context, instance) else { continue };
        response.is_name_specific |= found.is_name_specific;
        match found.address {
            Address::Ip(ip) if includes(kind, ip) && seen.insert(ip) => {
                response.answers.push(address_record(context.name.clone(), ttl, ip));
            }
            Address::Host(host) if alias.is_none() => alias = Some(host),
            Address::Ip(_) | Address::Host(_) => {}
        }
    }
    if response.answers.is_empty()
        && let Some(host) = alias
    {
        response.add_cname(context.name.clone(), ttl, host);
    }
    response.answers_max = match context.options.a_record_limit {
        0 => usize::MAX,
        limit => limit,
    };
    response
}

/// An SRV record for each different combination of node, address and port, and the addresses of the
/// targets as additional records.
fn srv_answers<'a>(
    context: AnswerContext<'_>,
    instances: impl Iterator<Item = &'a Instance>,
    ttl: u32,
) -> Response {
    let mut response = Response::no_error();
    response.answers_max = SRV_ANSWERS_MAX;
    let mut seen = BTreeSet::new();
    for instance in instances {
        let port = context.scope.port(&instance.service);
        if !seen.insert((instance.node.name.as_str(), own_address(context, instance), port)) {
            continue;
        }
        let Some(found) = instance_address(context, instance) else { continue };
        let Some(target) = srv_target(context, &found, instance) else { continue };
        response.is_name_specific |= found.is_name_specific;
        let data = SRV::new(1, weight(instance), port, target.clone());
        response.answers.push(Record::from_rdata(context.name.clone(), ttl, RData::SRV(data)));
        match found.address {
            Address::Ip(ip) => response.additionals.push(address_record(target, ttl, ip)),
            Address::Host(host) => response.add_srv_target(host),
        }
        if context.options.node_meta_txt
            && let Some(owner) = context.node_name(&instance.node.name)
        {
            response.additionals.extend(metadata_records(&owner, ttl, &instance.node));
        }
    }
    response
}

/// Returns the target of an instance's SRV record. If the instance's address is a host name, the
/// target is this host name. If the instance uses the node's address, the target is the name of the
/// node. Otherwise, or if the node's name is not a valid domain name, the target is a name that
/// contains the address in hexadecimal.
fn srv_target(
    context: AnswerContext<'_>,
    found: &InstanceAddress,
    instance: &Instance,
) -> Option<Name> {
    match &found.address {
        Address::Host(host) => Some(host.clone()),
        Address::Ip(ip) if found.is_of_node => {
            context.node_name(&instance.node.name).or_else(|| context.address_name(*ip))
        }
        Address::Ip(ip) => context.address_name(*ip),
    }
}

/// The weight in the SRV record of an instance.
fn weight(instance: &Instance) -> u16 {
    match instance.status() {
        CheckStatus::Passing => instance.service.weights.passing,
        CheckStatus::Warning => instance.service.weights.warning,
        // The default weight. Answers never contain critical instances.
        CheckStatus::Critical | CheckStatus::Other(_) => 1,
    }
}

/// Answers a question about a node. If the node has no records of the type, the answer is empty and
/// has no SOA record, as in Consul.
pub(super) fn node(context: AnswerContext<'_>, node: &Node) -> Response {
    let ttl = context.options.node_seconds();
    let mut response = Response::no_error();
    match Address::parse(node_address(context, node)) {
        Some(Address::Ip(ip)) if includes(context.kind, ip) => {
            response.answers.push(address_record(context.name.clone(), ttl, ip));
        }
        Some(Address::Host(host)) if includes_cname(context.kind) => {
            response.add_cname(context.name.clone(), ttl, host);
        }
        _ => {}
    }
    let texts = metadata_records(context.name, ttl, node);
    match context.kind {
        RecordType::TXT | RecordType::ANY => response.answers.extend(texts),
        RecordType::A | RecordType::AAAA if context.options.node_meta_txt => {
            response.additionals.extend(texts);
        }
        _ => {}
    }
    response
}

/// Answers a question about a name that contains the address `ip` in hexadecimal.
pub(super) fn address(context: AnswerContext<'_>, ip: IpAddr) -> Response {
    if !includes(context.kind, ip) {
        return no_data(context);
    }
    let mut response = Response::no_error();
    response.answers.push(address_record(context.name.clone(), context.options.node_seconds(), ip));
    response
}

/// Answers a reverse lookup with the name of the node that has the address. If there is no such
/// node, answers with the name of a service that has the address. Returns `None` if there is no
/// such service either.
pub(super) fn pointer(
    context: AnswerContext<'_>,
    nodes: &[impl AsRef<Node>],
    instances: &[Instance],
) -> Option<Response> {
    let of_node = nodes.iter().find_map(|node| context.node_name(&node.as_ref().name));
    let of_service = || instances.iter().find_map(|it| context.service_name(&it.service.name));
    let name = of_node.or_else(of_service)?;
    if !matches!(context.kind, RecordType::PTR | RecordType::ANY) {
        return Some(no_data(context));
    }
    let mut response = Response::no_error();
    response.answers.push(Record::from_rdata(context.name.clone(), 0, RData::PTR(PTR(name))));
    Some(response)
}

/// Answers with the SOA record and adds the name servers. `servers` are the servers of the cluster.
pub(super) fn soa(context: AnswerContext<'_>, servers: &[Instance]) -> Response {
    let mut response = name_servers(context, servers);
    response.authorities = std::mem::take(&mut response.answers);
    response.answers.extend(soa_record(context));
    response
}

/// Answers with up to [`NAME_SERVERS_MAX`] random healthy servers, and adds their addresses.
pub(super) fn name_servers(context: AnswerContext<'_>, servers: &[Instance]) -> Response {
    let ttl = context.options.node_seconds();
    let is_healthy = |server: &&Instance| server.status() != CheckStatus::Critical;
    let mut healthy: Vec<&Instance> = servers.iter().filter(is_healthy).collect();
    shuffle(&mut healthy, context.seed);
    let mut response = Response::no_error();
    let named = healthy.into_iter().filter_map(|s| Some((context.node_name(&s.node.name)?, s)));
    for (name, server) in named.take(NAME_SERVERS_MAX) {
        let data = RData::NS(NS(name.clone()));
        response.answers.push(Record::from_rdata(context.zone.name.clone(), ttl, data));
        let address = node_address(context, &server.node);
        if let Some(Address::Ip(ip)) = Address::parse(address) {
            response.additionals.push(address_record(name, ttl, ip));
        }
    }
    response
}

/// Answers that the name does not exist. Source: RFC 2308, section 2.1.
pub(super) fn nonexistent(context: AnswerContext<'_>) -> Response {
    Response { code: ResponseCode::NXDomain, ..no_data(context) }
}

/// Answers that the name exists, but has no records of the type in the question. Source: RFC 2308,
/// section 2.2.
fn no_data(context: AnswerContext<'_>) -> Response {
    let mut response = Response::no_error();
    response.authorities.extend(soa_record(context));
    response
}

/// Whether a question of type `kind` asks for addresses of the family of `ip`.
fn includes(kind: RecordType, ip: IpAddr) -> bool {
    match kind {
        RecordType::A => ip.is_ipv4(),
        RecordType::AAAA => ip.is_ipv6(),
        RecordType::ANY => true,
        _ => false,
    }
}

fn includes_cname(kind: RecordType) -> bool {
    matches!(kind, RecordType::A | RecordType::AAAA | RecordType::ANY | RecordType::CNAME)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use base::model::{Check, Service, Weights};

    use super::super::name::Zones;
    use super::*;

    fn at(name: &str, address: &str) -> Arc<Node> {
        Arc::new(Node { name: name.into(), address: address.into(), ..Node::default() })
    }

    /// An instance from `node/node address/own address/port/status/tag`.
    fn instance(text: &str) -> Instance {
        let parts: Vec<&str> = text.split('/').collect();
        let [node, node_address, address, port, status, tag] = parts[..] else {
            panic!("not six parts: {text}")
        };
        let service = Service {
            node: node.to_owned(),
            name: "Web".to_owned(),
            address: address.to_owned(),
            port: port.parse().unwrap(),
            tags: vec![tag.to_owned()],
            weights: Weights { passing: 10, warning: 2 },
            ..Service::default()
        };
        let status = CheckStatus::from_word(status);
        let check = Check { status, ..Check::default() };
        Instance {
            node: at(node, node_address),
            service: Arc::new(service),
            checks: vec![Arc::new(check)],
        }
    }

    /// Returns one line for the response code, then one line for each record: `! ` marks
    /// authorities, `+ ` additional records. Each section is sorted.
    fn show(response: &Response) -> Vec<String> {
        let mut lines = vec![format!("{:?}", response.code)];
        let sections =
            [("", &response.answers), ("! ", &response.authorities), ("+ ", &response.additionals)];
        for (mark, records) in sections {
            let line =
                |r: &Record| format!("{mark}{} {} {} {}", r.name, r.ttl, r.record_type(), r.data);
            let mut section: Vec<String> = records.iter().map(line).collect();
            section.sort();
            lines.extend(section);
        }
        lines
    }

    #[test]
    fn a_name_of_two_projects_needs_the_tag_of_one() {
        let of_project = |project: &str, status: &str| {
            let mut instance = instance(&format!("n/10.0.0.1//80/{status}/{project}"));
            let service = Arc::make_mut(&mut instance.service);
            service.meta.insert(NAMED_IN_META.to_owned(), project.to_owned());
            instance
        };
        let all = [
            of_project("shop", "passing"),
            of_project("shop", "passing"),
            of_project("preview", "critical"),
        ];
        let fixture = Fixture::new(Options::default());
        for (instances, tag, expected) in [
            (&all[..], None, ResponseCode::NXDomain),
            (&all[..], Some("shop"), ResponseCode::NoError),
            (&all[..2], None, ResponseCode::NoError),
        ] {
            assert_eq!(service(fixture.context(RecordType::A), instances, tag).code, expected);
        }
    }

    struct Fixture {
        name: Name,
        zones: Zones,
        options: Options,
    }

    impl Fixture {
        fn new(options: Options) -> Self {
            let zones = Zones::new("consul", None, "dc1").unwrap();
            Self { name: Name::from_ascii("Q.consul.").unwrap(), zones, options }
        }

        fn context(&self, kind: RecordType) -> AnswerContext<'_> {
            let (name, zone) = (&self.name, &self.zones.main);
            AnswerContext {
                name,
                kind,
                zone,
                options: &self.options,
                datacenter: "dc1",
                scope: crate::translation::Scope::Lan,
                now: 77,
                seed: 1,
                client: [127, 0, 0, 1].into(),
            }
        }

        fn service(&self, kind: RecordType, tag: Option<&str>, texts: &[&str]) -> Vec<String> {
            let instances: Vec<Instance> = texts.iter().map(|text| instance(text)).collect();
            show(&service(self.context(kind), &instances, tag))
        }
    }

    const SOA: &str = "! consul. 0 SOA ns.consul. hostmaster.consul. 77 3600 600 86400 0";
    const V4: &str = "n1/10.0.0.1//80/passing/a";
    const OWN_ADDRESS: &str = "n1/10.0.0.1/10.9.9.9/81/passing/b";
    const V6: &str = "n2/fd00::2//82/passing/b";
    const HOST: &str = "n3/10.0.0.3/far.example.com/83/passing/a";
    const HOST_WITH_DOT: &str = "n3/10.0.0.3/near.example.com./84/passing/a";
    const WARNING: &str = "n4/10.0.0.4//85/warning/a";
    const CRITICAL: &str = "n5/10.0.0.5//86/critical/a";
    const OTHER_STATUS: &str = "n6/10.0.0.6//87/sleepy/a";
    const NODE_NAME_WITH_DOT: &str = "n7.rack/10.0.0.7//88/passing/a";
    const INVALID_NODE_NAME: &str = "n8..x/10.0.0.8//89/passing/a";
    const OWN_NAME: &str = "n2/10.0.0.2/q.consul/91/passing/a";
    const INVALID_ADDRESS: &str = "n9/..//90/passing/a";

    /// Record type, tag, instances, expected lines.
    type ServiceCase<'a> = (RecordType, Option<&'a str>, &'a [&'a str], &'a [&'a str]);

    #[test]
    fn service_addresses() {
        use RecordType as T;
        let fixture = Fixture::new(Options::default());
        let table: &[ServiceCase<'_>] = &[
            (T::A, None, &[V4], &["NoError", "Q.consul. 0 A 10.0.0.1"]),
            (T::A, None, &[V4, V4], &["NoError", "Q.consul. 0 A 10.0.0.1"]),
            (T::A, None, &[OWN_ADDRESS], &["NoError", "Q.consul. 0 A 10.9.9.9"]),
            (T::A, None, &[V6], &["NoError", SOA]),
            (T::AAAA, None, &[V4, V6], &["NoError", "Q.consul. 0 AAAA fd00::2"]),
            (T::AAAA, None, &[V4], &["NoError", SOA]),
            (
                T::ANY,
                None,
                &[V4, V6],
                &["NoError", "Q.consul. 0 A 10.0.0.1", "Q.consul. 0 AAAA fd00::2"],
            ),
            (T::TXT, None, &[V4], &["NoError", "Q.consul. 0 A 10.0.0.1"]),
            (T::MX, None, &[V4], &["NoError", SOA]),
            (T::CNAME, None, &[V4], &["NoError", SOA]),
            (T::MX, None, &[HOST], &["NoError", "Q.consul. 0 CNAME far.example.com."]),
            (T::A, None, &[], &["NXDomain", SOA]),
            (T::A, None, &[CRITICAL], &["NXDomain", SOA]),
            (T::A, None, &[CRITICAL, V4], &["NoError", "Q.consul. 0 A 10.0.0.1"]),
            (T::A, None, &[WARNING], &["NoError", "Q.consul. 0 A 10.0.0.4"]),
            (T::A, None, &[OTHER_STATUS], &["NoError", "Q.consul. 0 A 10.0.0.6"]),
            (T::A, Some("A"), &[V4, OWN_ADDRESS], &["NoError", "Q.consul. 0 A 10.0.0.1"]),
            (T::A, Some("b"), &[V4, OWN_ADDRESS], &["NoError", "Q.consul. 0 A 10.9.9.9"]),
            (T::A, Some("c"), &[V4, OWN_ADDRESS], &["NXDomain", SOA]),
            (T::A, None, &[HOST], &["NoError", "Q.consul. 0 CNAME far.example.com."]),
            (T::CNAME, None, &[HOST], &["NoError", "Q.consul. 0 CNAME far.example.com."]),
            (T::A, None, &[HOST_WITH_DOT], &["NoError", "Q.consul. 0 CNAME near.example.com."]),
            (T::A, None, &[HOST, V4], &["NoError", "Q.consul. 0 A 10.0.0.1"]),
            (T::AAAA, None, &[HOST, V4], &["NoError", "Q.consul. 0 CNAME far.example.com."]),
            (T::A, None, &[INVALID_ADDRESS], &["NoError", SOA]),
            (T::A, None, &[OWN_NAME], &["NoError", "Q.consul. 0 A 10.0.0.2"]),
        ];
        for (kind, tag, instances, expected) in table {
            assert_eq!(
                fixture.service(*kind, *tag, instances),
                *expected,
                "{kind} {tag:?} {instances:?}"
            );
        }
    }

    #[test]
    fn service_srv_records() {
        let fixture = Fixture::new(Options { node_meta_txt: false, ..Options::default() });
        let table: &[(&str, &[&str])] = &[
            (
                V4,
                &[
                    "Q.consul. 0 SRV 1 10 80 n1.node.dc1.consul.",
                    "+ n1.node.dc1.consul. 0 A 10.0.0.1",
                ],
            ),
            (
                OWN_ADDRESS,
                &[
                    "Q.consul. 0 SRV 1 10 81 0a090909.addr.dc1.consul.",
                    "+ 0a090909.addr.dc1.consul. 0 A 10.9.9.9",
                ],
            ),
            (
                V6,
                &[
                    "Q.consul. 0 SRV 1 10 82 n2.node.dc1.consul.",
                    "+ n2.node.dc1.consul. 0 AAAA fd00::2",
                ],
            ),
            (
                "n/10.0.0.1/fe80::1/1/passing/a",
                &[
                    "Q.consul. 0 SRV 1 10 1 fe800000000000000000000000000001.addr.dc1.consul.",
                    "+ fe800000000000000000000000000001.addr.dc1.consul. 0 AAAA fe80::1",
                ],
            ),
            (
                WARNING,
                &[
                    "Q.consul. 0 SRV 1 2 85 n4.node.dc1.consul.",
                    "+ n4.node.dc1.consul. 0 A 10.0.0.4",
                ],
            ),
            (HOST, &["Q.consul. 0 SRV 1 10 83 far.example.com."]),
            (
                NODE_NAME_WITH_DOT,
                &[
                    "Q.consul. 0 SRV 1 10 88 n7.rack.node.dc1.consul.",
                    "+ n7.rack.node.dc1.consul. 0 A 10.0.0.7",
                ],
            ),
            (
                INVALID_NODE_NAME,
                &[
                    "Q.consul. 0 SRV 1 10 89 0a000008.addr.dc1.consul.",
                    "+ 0a000008.addr.dc1.consul. 0 A 10.0.0.8",
                ],
            ),
        ];
        for (instance, expected) in table {
            let lines = fixture.service(RecordType::SRV, None, &[instance]);
            assert_eq!(lines[1..], **expected, "{instance}");
        }
        let lines =
            fixture.service(RecordType::SRV, None, &[V4, V4, "n1/10.0.0.1//8080/passing/a"]);
        assert_eq!(lines.len(), 1 + 2 + 2, "one record for each port: {lines:?}");
        let lines = fixture.service(RecordType::SRV, None, &[INVALID_ADDRESS]);
        assert_eq!(lines, ["NoError", SOA]);
    }

    #[test]
    fn tagged_address_of_the_family_is_preferred() {
        use RecordType as T;
        let fixture = Fixture::new(Options { node_meta_txt: false, ..Options::default() });
        let tagged = |node: &[(&str, &str)], own: &[(&str, &str)]| {
            let mut it = instance("n1/10.0.0.1//80/passing/a");
            let pairs =
                node.iter().map(|(key, address)| ((*key).to_owned(), (*address).to_owned()));
            Arc::make_mut(&mut it.node).tagged_addresses = pairs.collect();
            let pairs = own.iter().map(|(key, address)| {
                let address = (*address).to_owned();
                ((*key).to_owned(), base::model::ServiceAddress { address, port: 9 })
            });
            Arc::make_mut(&mut it.service).tagged_addresses = pairs.collect();
            it
        };
        let same = tagged(&[("lan_ipv4", "10.0.0.1"), ("wan", "1.1.1.1")], &[]);
        let six = tagged(&[("lan_ipv4", "10.0.0.1"), ("lan_ipv6", "fd00::1")], &[]);
        let four = tagged(&[("lan_ipv4", "10.1.1.1")], &[]);
        let own = tagged(&[], &[("lan_ipv6", "fd00::9")]);
        let table: &[(&Instance, T, &str)] = &[
            (&same, T::A, "A 10.0.0.1"),
            (&same, T::SRV, "SRV 1 10 80 n1.node.dc1.consul."),
            (&six, T::A, "A 10.0.0.1"),
            (&six, T::AAAA, "AAAA fd00::1"),
            (&six, T::ANY, "AAAA fd00::1"),
            (&six, T::SRV, "SRV 1 10 80 fd000000000000000000000000000001.addr.dc1.consul."),
            (&four, T::A, "A 10.1.1.1"),
            (&four, T::SRV, "SRV 1 10 80 0a010101.addr.dc1.consul."),
            (&own, T::A, "A 10.0.0.1"),
            (&own, T::AAAA, "AAAA fd00::9"),
            (&own, T::SRV, "SRV 1 10 80 fd000000000000000000000000000009.addr.dc1.consul."),
        ];
        for (it, kind, expected) in table {
            let response = service(fixture.context(*kind), std::slice::from_ref(*it), None);
            assert_eq!(show(&response)[1], format!("Q.consul. 0 {expected}"), "{kind}");
        }
        let node = node(fixture.context(T::AAAA), &six.node);
        assert_eq!(show(&node)[1], "Q.consul. 0 AAAA fd00::1");
    }

    #[test]
    fn unknown_status_has_weight_one() {
        let fixture = Fixture::new(Options { node_meta_txt: false, ..Options::default() });
        let lines = fixture.service(RecordType::SRV, None, &[OTHER_STATUS]);
        assert_eq!(lines[1], "Q.consul. 0 SRV 1 1 87 n6.node.dc1.consul.");
    }

    #[test]
    fn number_of_resolved_srv_targets_is_limited() {
        let fixture = Fixture::new(Options::default());
        let texts: Vec<String> =
            (0..20).map(|at| format!("n/10.0.0.1/h{at}.example.com/{at}/passing/a")).collect();
        let instances: Vec<Instance> = texts.iter().map(|text| instance(text)).collect();
        let response = service(fixture.context(RecordType::SRV), &instances, None);
        assert_eq!((response.answers.len(), response.srv_targets.len()), (20, 8));
    }

    #[test]
    fn options_determine_health_limit_and_ttl() {
        let ttl = [("web".to_owned(), Duration::from_secs(9))].into();
        let fixture = Fixture::new(Options {
            only_passing: true,
            a_record_limit: 2,
            service_ttl: ttl,
            ..Options::default()
        });
        let lines = fixture.service(RecordType::A, None, &[V4, WARNING, OTHER_STATUS]);
        assert_eq!(lines, ["NoError", "Q.consul. 9 A 10.0.0.1"]);
        let lines = fixture.service(
            RecordType::A,
            None,
            &[V4, OWN_ADDRESS, NODE_NAME_WITH_DOT, INVALID_NODE_NAME],
        );
        assert_eq!(lines.len(), 1 + 4, "the encoder applies the limit");
        let instances: Vec<Instance> =
            [V4, OWN_ADDRESS, NODE_NAME_WITH_DOT, INVALID_NODE_NAME].map(instance).into();
        assert_eq!(service(fixture.context(RecordType::A), &instances, None).answers_max, 2);
        let lines = fixture.service(
            RecordType::SRV,
            None,
            &[V4, OWN_ADDRESS, NODE_NAME_WITH_DOT, INVALID_NODE_NAME],
        );
        assert_eq!(lines.len(), 1 + 4 + 4, "the limit applies only to addresses");
    }

    #[test]
    fn order_depends_only_on_the_seed() {
        let fixture = Fixture::new(Options::default());
        let texts: Vec<String> =
            (1..=9).map(|at| format!("n/10.0.0.{at}//{at}/passing/a")).collect();
        let instances: Vec<Instance> = texts.iter().map(|text| instance(text)).collect();
        let order = |seed| {
            let context = AnswerContext { seed, ..fixture.context(RecordType::A) };
            let response = service(context, &instances, None);
            response.answers.iter().map(|r| r.data.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(order(3), order(3));
        let first: BTreeSet<String> = (0..200).map(|seed| order(seed)[0].clone()).collect();
        assert_eq!(first.len(), 9, "each is first with some seed");
    }

    #[test]
    fn node_records() {
        use RecordType as T;
        let fixture =
            Fixture::new(Options { node_ttl: Duration::from_secs(5), ..Options::default() });
        let bare = Fixture::new(Options { node_meta_txt: false, ..Options::default() });
        let meta: BTreeMap<String, String> =
            [("env".to_owned(), "prod".to_owned()), ("rfc1035-x".to_owned(), "hi".to_owned())]
                .into();
        let with = |address: &str| Node {
            name: "n1".into(),
            address: address.into(),
            meta: meta.clone(),
            ..Node::default()
        };
        let table: &[(&str, T, &[&str])] = &[
            (
                "10.0.0.1",
                T::A,
                &["Q.consul. 5 A 10.0.0.1", "+ Q.consul. 5 TXT env=prod", "+ Q.consul. 5 TXT hi"],
            ),
            ("10.0.0.1", T::AAAA, &["+ Q.consul. 5 TXT env=prod", "+ Q.consul. 5 TXT hi"]),
            ("10.0.0.1", T::TXT, &["Q.consul. 5 TXT env=prod", "Q.consul. 5 TXT hi"]),
            (
                "fd00::1",
                T::ANY,
                &["Q.consul. 5 AAAA fd00::1", "Q.consul. 5 TXT env=prod", "Q.consul. 5 TXT hi"],
            ),
            ("10.0.0.1", T::MX, &[]),
            ("10.0.0.1", T::SRV, &[]),
            ("h.example.com", T::CNAME, &["Q.consul. 5 CNAME h.example.com."]),
        ];
        for (address, kind, expected) in table {
            let lines = show(&node(fixture.context(*kind), &with(address)));
            assert_eq!(lines[0], "NoError", "{address} {kind}");
            assert_eq!(lines[1..], **expected, "{address} {kind}");
        }
        let lines = show(&node(bare.context(T::A), &with("10.0.0.1")));
        assert_eq!(lines, ["NoError", "Q.consul. 0 A 10.0.0.1"]);
        let lines = show(&node(bare.context(T::TXT), &with("10.0.0.1")));
        assert_eq!(lines.len(), 3, "a TXT question is answered all the same");
        let response = node(fixture.context(T::A), &with("h.example.com"));
        assert_eq!(response.cname_target, Some(Name::from_ascii("h.example.com.").unwrap()));
    }

    #[test]
    fn address_soa_and_ns_records() {
        use RecordType as T;
        let fixture = Fixture::new(Options::default());
        let (v4, v6) = ("10.1.2.3".parse().unwrap(), "fe80::1".parse().unwrap());
        let table: &[(IpAddr, T, &str)] = &[
            (v4, T::A, "Q.consul. 0 A 10.1.2.3"),
            (v4, T::ANY, "Q.consul. 0 A 10.1.2.3"),
            (v4, T::AAAA, SOA),
            (v6, T::AAAA, "Q.consul. 0 AAAA fe80::1"),
            (v6, T::A, SOA),
            (v6, T::TXT, SOA),
        ];
        for (ip, kind, expected) in table {
            assert_eq!(
                show(&address(fixture.context(*kind), *ip)),
                ["NoError", expected],
                "{ip} {kind}"
            );
        }
        let servers: Vec<Instance> =
            [V4, V6, WARNING, CRITICAL, NODE_NAME_WITH_DOT].map(instance).into();
        let response = name_servers(fixture.context(T::NS), &servers);
        assert_eq!((response.answers.len(), response.additionals.len()), (3, 3));
        let lines = show(&name_servers(fixture.context(T::NS), &servers[..1]));
        let ns = ["consul. 0 NS n1.node.dc1.consul.", "+ n1.node.dc1.consul. 0 A 10.0.0.1"];
        assert_eq!(lines[1..], ns);
        let lines = show(&soa(fixture.context(T::SOA), &servers[..1]));
        let soa = SOA.strip_prefix("! ").unwrap();
        assert_eq!(lines[1..], [soa, &format!("! {}", ns[0]), ns[1]]);
        assert_eq!(show(&name_servers(fixture.context(T::NS), &[instance(CRITICAL)])), ["NoError"]);
    }

    #[test]
    fn reverse_lookup_prefers_the_node_name() {
        let fixture = Fixture::new(Options::default());
        let context = fixture.context(RecordType::PTR);
        let (nodes, instances) = ([at("n1", "10.0.0.1")], [instance(OWN_ADDRESS)]);
        let lines = show(&pointer(context, &nodes, &instances).unwrap());
        assert_eq!(lines[1..], ["Q.consul. 0 PTR n1.node.dc1.consul."]);
        let lines = show(&pointer(context, &[] as &[Arc<Node>], &instances).unwrap());
        assert_eq!(lines[1..], ["Q.consul. 0 PTR Web.service.dc1.consul."]);
        assert!(pointer(context, &[at("a..b", "10.0.0.1")], &[]).is_none());
        let lines = show(&pointer(fixture.context(RecordType::A), &nodes, &[]).unwrap());
        assert_eq!(lines, ["NoError", SOA], "a reverse name has no address");
    }
}
