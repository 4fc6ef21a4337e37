//! Parses the name in a question: which domain it belongs to, and what the client looks up in that
//! domain.
//!
//! The name is untrusted input, so nothing here may panic, whatever its bytes are. The lints below
//! forbid the usual causes of a panic.
#![deny(clippy::indexing_slicing, clippy::expect_used, clippy::arithmetic_side_effects)]

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hickory_proto::ProtoError;
use hickory_proto::rr::{Name, RecordType};

/// What the client looks up in a domain of this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Lookup {
    /// `<name>.node`.
    Node(String),
    /// `[tag.]<name>.service`, or `_<name>._<tag>[.service]`.
    Service {
        /// The service, in lower case.
        name: String,
        /// The tag that an instance must have, in lower case. `None` means all instances.
        tag: Option<String>,
    },
    /// `<name or id>.query`, or `_<name or id>._<protocol>.query`, in lower case.
    PreparedQuery(String),
    /// One of these three in the other datacenter with this name, which may be unknown.
    Remote(String, Box<Lookup>),
    /// `<hex>.addr`.
    Address(IpAddr),
    /// The SOA record of the domain. The question may have any name in the domain.
    Soa,
    /// The name servers of the domain. The question may have any name in the domain.
    NameServers,
    /// The name is in the domain, but has none of these forms.
    Nonexistent,
}

/// The domain that a name belongs to, and what the client looks up in that domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ParsedName<'a> {
    /// A name in a domain of this server.
    Local(&'a Zone, Lookup),
    /// A name under `arpa`, and the address that it stands for. `None` if it stands for no address.
    Reverse(Option<IpAddr>),
    /// A name in any other domain.
    External,
}

/// A domain that this server answers for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Zone {
    /// Its name, as it is spelled in answers.
    pub(super) name: Name,
    /// Its labels in lower case.
    labels: Vec<String>,
}

/// All domains that this server answers for, and its data center.
#[derive(Clone, Debug)]
pub(super) struct Zones {
    /// The domain from the option `domain`. Names in answers to reverse lookups belong to this
    /// domain.
    pub(super) main: Zone,
    alt: Option<Zone>,
    datacenter: String,
}

impl Zones {
    /// # Errors
    ///
    /// If one of the domains is not a domain name.
    pub(super) fn new(
        domain: &str,
        alt_domain: Option<&str>,
        datacenter: &str,
    ) -> Result<Self, ProtoError> {
        let main = Zone::new(domain)?;
        let alt = alt_domain.filter(|alt| !alt.is_empty()).map(Zone::new).transpose()?;
        Ok(Self { main, alt, datacenter: datacenter.to_ascii_lowercase() })
    }

    /// Finds the longest domain that `labels` end with, and returns it with the labels before it.
    /// Returns `None` if `labels` don't end with a domain of this server.
    fn split<'l>(&self, labels: &'l [String]) -> Option<(&Zone, &'l [String])> {
        let fitting = [&self.main].into_iter().chain(&self.alt).filter_map(|zone| {
            let rest = labels.strip_suffix(zone.labels.as_slice())?;
            Some((zone, rest))
        });
        fitting.max_by_key(|(zone, _)| zone.labels.len())
    }
}

impl Zone {
    fn new(domain: &str) -> Result<Self, ProtoError> {
        let parts = domain.split('.').filter(|part| !part.is_empty());
        let labels: Vec<String> = parts.map(str::to_ascii_lowercase).collect();
        let name = Name::from_labels(labels.iter().map(String::as_bytes))?;
        Ok(Self { name, labels })
    }
}

/// Parses the name in a question for records of type `kind`.
///
/// Source: Consul DNS interface, "Node lookups", "Service lookups", "RFC 2782 lookup".
pub(super) fn parse<'a>(name: &Name, kind: RecordType, zones: &'a Zones) -> ParsedName<'a> {
    let labels: Vec<String> = name.iter().map(label).collect();
    match zones.split(&labels) {
        Some((zone, rest)) => ParsedName::Local(zone, lookup(rest, kind, &zones.datacenter)),
        None if labels.last().is_some_and(|label| label == "arpa") => {
            ParsedName::Reverse(reverse(&labels))
        }
        None => ParsedName::External,
    }
}

/// The label in lower case, or [`BAD_LABEL`].
fn label(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(['.', '\0']) => text.to_ascii_lowercase(),
        _ => BAD_LABEL.to_owned(),
    }
}

/// Replaces a label that is not UTF-8 or contains a dot. No service or node has this name.
const BAD_LABEL: &str = "\0";

/// Finds out what the client looks up. `labels` are the labels before the domain.
fn lookup(labels: &[String], kind: RecordType, datacenter: &str) -> Lookup {
    match kind {
        RecordType::SOA => return Lookup::Soa,
        RecordType::NS => return Lookup::NameServers,
        _ => {}
    }
    if labels.iter().any(|label| label == BAD_LABEL) {
        return Lookup::Nonexistent;
    }
    let Some(found) = find_keyword(labels, kind) else { return Lookup::Nonexistent };
    let lookup = match found.keyword {
        Keyword::Node if !found.before.is_empty() => Lookup::Node(found.before.join(".")),
        Keyword::Service => service(found.before),
        Keyword::Query if !found.before.is_empty() => Lookup::PreparedQuery(query(found.before)),
        Keyword::Address => return address(found.before),
        Keyword::Node | Keyword::Query | Keyword::Unsupported => Lookup::Nonexistent,
    };
    match named_datacenter(found.after, datacenter) {
        Some(name) if name == datacenter || lookup == Lookup::Nonexistent => lookup,
        Some(name) => Lookup::Remote(name.to_owned(), Box::new(lookup)),
        None => Lookup::Nonexistent,
    }
}

/// The label that names the kind of object, such as `service`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keyword {
    Node,
    Service,
    Query,
    Address,
    /// A keyword of Consul for a feature that Portolan doesn't have.
    Unsupported,
}

/// A keyword and the labels around it.
struct Found<'l> {
    keyword: Keyword,
    before: &'l [String],
    after: &'l [String],
}

/// Finds the last keyword. In a question for SRV records, a label that starts with an underscore
/// means a service even without the keyword `service`.
fn find_keyword(labels: &[String], kind: RecordType) -> Option<Found<'_>> {
    let mut rest = labels;
    while let Some((last, before)) = rest.split_last() {
        let after = labels.get(rest.len()..)?;
        let keyword = match last.as_str() {
            "node" => Keyword::Node,
            "service" => Keyword::Service,
            "addr" => Keyword::Address,
            "query" => Keyword::Query,
            "connect" | "ingress" | "virtual" => Keyword::Unsupported,
            label if kind == RecordType::SRV && label.starts_with('_') => {
                return Some(Found { keyword: Keyword::Service, before: rest, after });
            }
            _ => {
                rest = before;
                continue;
            }
        };
        return Some(Found { keyword, before, after });
    }
    None
}

/// The datacenter that the labels after the keyword name: `<dc>`, `<dc>.dc`, or no labels for `own`.
fn named_datacenter<'a>(after: &'a [String], own: &'a str) -> Option<&'a str> {
    match after {
        [] => Some(own),
        [name] => Some(name),
        [name, word] if word == "dc" => Some(name),
        _ => None,
    }
}

/// Parses `_<name>._<tag>` (RFC 2782), or `[tag.]<name>`, where the tag may contain dots. In the
/// first form, the tag `tcp` means all instances.
fn service(labels: &[String]) -> Lookup {
    if let [name, tag] = labels
        && let (Some(name), Some(tag)) = (name.strip_prefix('_'), tag.strip_prefix('_'))
    {
        let tag = (tag != "tcp").then(|| tag.to_owned());
        return Lookup::Service { name: name.to_owned(), tag };
    }
    match labels.split_last() {
        None => Lookup::Nonexistent,
        Some((name, [])) => Lookup::Service { name: name.clone(), tag: None },
        Some((name, tag)) => Lookup::Service { name: name.clone(), tag: Some(tag.join(".")) },
    }
}

/// Parses the name of a prepared query, which may contain dots. In the form `_<name>._<protocol>`
/// the protocol has no meaning. Source: Consul DNS interface, "Prepared query lookups".
fn query(labels: &[String]) -> String {
    if let Some((protocol, name)) = labels.split_last()
        && protocol.starts_with('_')
        && let Some(bare) = name.join(".").strip_prefix('_')
    {
        return bare.to_owned();
    }
    labels.join(".")
}

/// Parses an address in hexadecimal.
fn address(labels: &[String]) -> Lookup {
    let [hex] = labels else { return Lookup::Nonexistent };
    if !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Lookup::Nonexistent;
    }
    match hex.len() {
        8 => u32::from_str_radix(hex, 16)
            .map_or(Lookup::Nonexistent, |bits| Lookup::Address(Ipv4Addr::from_bits(bits).into())),
        32 => u128::from_str_radix(hex, 16)
            .map_or(Lookup::Nonexistent, |bits| Lookup::Address(Ipv6Addr::from_bits(bits).into())),
        _ => Lookup::Nonexistent,
    }
}

/// The address that a name under `arpa` stands for, or `None` if it stands for no address. Source:
/// RFC 1035, 3.5; RFC 3596, 2.5.
fn reverse(labels: &[String]) -> Option<IpAddr> {
    let (arpa, rest) = labels.split_last()?;
    let (family, digits) = rest.split_last()?;
    match (family.as_str(), arpa.as_str()) {
        ("in-addr", "arpa") => reverse_v4(digits),
        ("ip6", "arpa") => reverse_v6(digits),
        _ => None,
    }
}

fn reverse_v4(labels: &[String]) -> Option<IpAddr> {
    let octets: Vec<u8> =
        labels.iter().rev().map(|octet| parse_octet(octet)).collect::<Option<_>>()?;
    let octets: [u8; 4] = octets.try_into().ok()?;
    Some(Ipv4Addr::from(octets).into())
}

fn parse_octet(label: &str) -> Option<u8> {
    if label.bytes().all(|byte| byte.is_ascii_digit()) { label.parse().ok() } else { None }
}

fn reverse_v6(labels: &[String]) -> Option<IpAddr> {
    if labels.len() != 32 || labels.iter().any(|nibble| nibble.len() != 1) {
        return None;
    }
    let hex: String = labels.iter().rev().map(String::as_str).collect();
    if !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u128::from_str_radix(&hex, 16).ok().map(|bits| Ipv6Addr::from_bits(bits).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zones() -> Zones {
        Zones::new("Consul.", Some("alt.zone"), "DC1").expect("the domains are names")
    }

    /// Parses a name, in which `|` stands for a dot within a label, and describes the result.
    fn describe(name: &str, kind: RecordType) -> String {
        let zones = zones();
        let name = Name::from_labels(
            name.split('.')
                .filter(|part| !part.is_empty())
                .map(|part| {
                    part.as_bytes().iter().map(|b| if *b == b'|' { b'.' } else { *b }).collect()
                })
                .collect::<Vec<Vec<u8>>>()
                .iter()
                .map(Vec::as_slice),
        )
        .expect("a name");
        match parse(&name, kind, &zones) {
            ParsedName::External => "external".to_owned(),
            ParsedName::Reverse(None) => "reverse -".to_owned(),
            ParsedName::Reverse(Some(address)) => format!("reverse {address}"),
            ParsedName::Local(_, Lookup::Node(name)) => format!("node {name}"),
            ParsedName::Local(_, Lookup::Service { name, tag: None }) => format!("service {name}"),
            ParsedName::Local(_, Lookup::Service { name, tag: Some(tag) }) => {
                format!("service {name} tag {tag}")
            }
            ParsedName::Local(_, Lookup::Address(address)) => format!("address {address}"),
            ParsedName::Local(_, Lookup::PreparedQuery(name)) => format!("query {name}"),
            ParsedName::Local(_, Lookup::Remote(datacenter, _)) => format!("in {datacenter}"),
            ParsedName::Local(_, Lookup::Soa) => "soa".to_owned(),
            ParsedName::Local(_, Lookup::NameServers) => "ns".to_owned(),
            ParsedName::Local(_, Lookup::Nonexistent) => "nonexistent".to_owned(),
        }
    }

    fn check(kind: RecordType, table: &[(&str, &str)]) {
        for (name, expected) in table {
            assert_eq!(describe(name, kind), *expected, "{name} {kind}");
        }
    }

    #[test]
    fn node_names() {
        check(
            RecordType::A,
            &[
                ("n1.node.consul", "node n1"),
                ("N1.NoDe.CONSUL.", "node n1"),
                ("n1.rack.a.node.consul", "node n1.rack.a"),
                ("n1.node.dc1.consul", "node n1"),
                ("n1.node.DC1.consul", "node n1"),
                ("n1.node.dc1.dc.consul", "node n1"),
                ("n1.node.dc2.consul", "in dc2"),
                ("n1.node.dc2.dc.consul", "in dc2"),
                ("n1.node.dc1.ns.consul", "nonexistent"),
                ("n1.node.a.dc1.dc.consul", "nonexistent"),
                ("n1.node.alt.zone", "node n1"),
                ("n1.node.dc1.ALT.zone", "node n1"),
                ("node.consul", "nonexistent"),
                ("n1.consul", "nonexistent"),
                ("service.node.consul", "node service"),
                ("a b_c.node.consul", "node a b_c"),
                ("a|b.node.consul", "nonexistent"),
                ("a\0.node.consul", "nonexistent"),
            ],
        );
    }

    #[test]
    fn service_and_query_names() {
        check(
            RecordType::A,
            &[
                ("web.service.consul", "service web"),
                ("WEB.Service.consul", "service web"),
                ("web.service.dc1.consul", "service web"),
                ("web.service.dc1.dc.consul", "service web"),
                ("web.service.dc9.consul", "in dc9"),
                ("web.service.x.dc1.consul", "nonexistent"),
                ("v1.web.service.consul", "service web tag v1"),
                ("V1.0.2.web.service.consul", "service web tag v1.0.2"),
                ("node.service.consul", "service node"),
                ("_web._tcp.service.consul", "service web"),
                ("_web._TCP.service.dc1.consul", "service web"),
                ("_web._udp.service.consul", "service web tag udp"),
                ("_web._v2.service.consul", "service web tag v2"),
                ("_web._v1._tcp.service.consul", "service _tcp tag _web._v1"),
                ("_web.service.consul", "service _web"),
                ("_web.v1.service.consul", "service v1 tag _web"),
                ("_web._tcp.consul", "nonexistent"),
                ("service.consul", "nonexistent"),
                ("web.consul", "nonexistent"),
                ("consul", "nonexistent"),
                ("x.query.consul", "query x"),
                ("X.y.query.dc1.consul", "query x.y"),
                ("x.query.dc1.dc.consul", "query x"),
                ("x.query.dc9.consul", "in dc9"),
                ("_x._tcp.query.consul", "query x"),
                ("_x.y._tcp.query.consul", "query x.y"),
                ("_x.query.consul", "query _x"),
                ("x._tcp.query.consul", "query x._tcp"),
                ("query.consul", "nonexistent"),
                ("web.connect.consul", "nonexistent"),
                ("web.ingress.consul", "nonexistent"),
                ("web.virtual.consul", "nonexistent"),
                ("web.service.alt.zone", "service web"),
            ],
        );
    }

    #[test]
    fn service_names_in_srv_questions() {
        check(
            RecordType::SRV,
            &[
                ("web.service.consul", "service web"),
                ("_web._tcp.service.consul", "service web"),
                ("_web._tcp.consul", "service web"),
                ("_web._tcp.dc1.consul", "service web"),
                ("_web._tcp.dc1.dc.consul", "service web"),
                ("_web._tcp.dc2.consul", "in dc2"),
                ("_web._udp.consul", "service web tag udp"),
                ("_web._v2.consul", "service web tag v2"),
                ("_web.consul", "service _web"),
                ("a._web._tcp.consul", "service _tcp tag a._web"),
                ("web.consul", "nonexistent"),
            ],
        );
    }

    #[test]
    fn address_names() {
        check(
            RecordType::AAAA,
            &[
                ("0a010203.addr.consul", "address 10.1.2.3"),
                ("0A010203.addr.dc1.consul", "address 10.1.2.3"),
                ("0a010203.addr.dc9.consul", "address 10.1.2.3"),
                ("fe800000000000000000000000000001.addr.consul", "address fe80::1"),
                ("0a01020.addr.consul", "nonexistent"),
                ("0a0102030.addr.consul", "nonexistent"),
                ("zz010203.addr.consul", "nonexistent"),
                ("+a010203.addr.consul", "nonexistent"),
                ("a.0a010203.addr.consul", "nonexistent"),
                ("addr.consul", "nonexistent"),
            ],
        );
    }

    #[test]
    fn reverse_names() {
        let six = "1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.e.f.ip6.arpa";
        check(
            RecordType::PTR,
            &[
                ("3.2.1.10.in-addr.arpa", "reverse 10.1.2.3"),
                ("3.2.1.10.IN-ADDR.ARPA", "reverse 10.1.2.3"),
                ("2.1.10.in-addr.arpa", "reverse -"),
                ("1.3.2.1.10.in-addr.arpa", "reverse -"),
                ("256.2.1.10.in-addr.arpa", "reverse -"),
                ("+3.2.1.10.in-addr.arpa", "reverse -"),
                (six, "reverse fe80::1"),
                ("0.8.e.f.ip6.arpa", "reverse -"),
                ("in-addr.arpa", "reverse -"),
                ("arpa", "reverse -"),
                ("3.2.1.10.in-addr.example", "external"),
            ],
        );
        check(RecordType::A, &[("3.2.1.10.in-addr.arpa", "reverse 10.1.2.3")]);
    }

    #[test]
    fn domain_names_and_external_names() {
        check(
            RecordType::SOA,
            &[("consul", "soa"), ("any.thing.consul", "soa"), ("a", "external")],
        );
        check(RecordType::NS, &[("consul", "ns"), ("x.alt.zone", "ns"), ("zone", "external")]);
        check(
            RecordType::A,
            &[
                ("www.example.com", "external"),
                ("", "external"),
                ("xconsul", "external"),
                ("web.service.consul.example.com", "external"),
            ],
        );
    }

    #[test]
    fn domain_can_be_the_root() {
        let zones = Zones::new(".", None, "dc1").expect("the root is a name");
        let name = Name::from_ascii("web.service.").expect("a name");
        let expected = Lookup::Service { name: "web".to_owned(), tag: None };
        assert_eq!(parse(&name, RecordType::A, &zones), ParsedName::Local(&zones.main, expected));
    }

    #[test]
    fn longest_domain_matches() {
        let zones = Zones::new("corp", Some("svc.corp"), "dc1").expect("the domains are names");
        let name = Name::from_ascii("n.node.svc.corp.").expect("a name");
        let ParsedName::Local(zone, lookup) = parse(&name, RecordType::A, &zones) else {
            panic!("external");
        };
        assert_eq!(
            (zone.name.to_ascii().as_str(), lookup),
            ("svc.corp.", Lookup::Node("n".into()))
        );
    }
}
