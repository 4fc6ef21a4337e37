//! The DNS queries that are sent to both programs.

use hickory_proto::rr::{DNSClass, RecordType as T};

use super::dns_compare::{Question, question, raw};
use super::dns_intended::{
    ADDRESS_LENGTH, ADDRESS_TYPE, ALT_DOMAIN, CASE_IS_PRESERVED, CLASS, CNAME_TYPE, DC_SUFFIX,
    EDNS_IN_REFUSAL, EDNS_VERSION, INCOMPLETE_QUESTION, INVALID_MESSAGE, IXFR_NOT_IMPLEMENTED,
    NODE_ALIAS, OWN_TTL, PROTOCOL_OF_QUERY, PTR_ONLY_FOR_PTR, QUESTION_IS_ECHOED, SIZE_LIMIT,
    SPECIAL_CHARACTERS, TRANSFER_AUTHORITY, UNKNOWN_NODE, UNKNOWN_PTR,
};
use crate::harness::Transport;

/// Nodes and services that all groups share.
pub(super) const CATALOG: &[&str] = &[
    r#"{"Node":"e1","Address":"10.0.0.1","NodeMeta":{"rack":"r1","a=b":"c`d","rfc1035-x":"bare"},
    "Service":{"ID":"w1","Service":"web","Port":80,"Tags":["v1"],"Weights":{"Passing":7,"Warning":2}}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"ID":"w2","Service":"web","Port":81,
    "Address":"10.9.9.9","Tags":["dot.ted","Upper"]}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"ID":"w3","Service":"web","Port":82},
    "Check":{"CheckID":"c","Name":"c","ServiceID":"w3","Status":"critical"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"ID":"s1","Service":"sick","Port":83},
    "Check":{"CheckID":"s","Name":"s","ServiceID":"s1","Status":"critical"}}"#,
    r#"{"Node":"e3","Address":"10.0.0.3","Service":{"ID":"t1","Service":"tired","Port":90,
    "Weights":{"Passing":7,"Warning":2}},
    "Check":{"CheckID":"t","Name":"t","ServiceID":"t1","Status":"warning"}}"#,
    r#"{"Node":"e3","Address":"10.0.0.3","Service":{"ID":"o1","Service":"odd","Port":91,
    "Weights":{"Passing":7,"Warning":2}},
    "Check":{"CheckID":"o","Name":"o","ServiceID":"o1","Status":"sleepy"}}"#,
    r#"{"Node":"e3","Address":"10.0.0.3","Service":{"ID":"p1","Service":"ports","Port":1}}"#,
    r#"{"Node":"e3","Address":"10.0.0.3","Service":{"ID":"p2","Service":"ports","Port":2}}"#,
    r#"{"Node":"e3","Address":"10.0.0.3","Service":{"ID":"p3","Service":"ports","Port":2}}"#,
    r#"{"Node":"e3","Address":"10.0.0.3","Service":{"ID":"p0","Service":"noport"}}"#,
    r#"{"Node":"e3","Address":"10.0.0.3","Service":{"ID":"m1","Service":"MiXed","Port":3,"Tags":["MiX"]}}"#,
    r#"{"Node":"e4","Address":"10.0.0.4","Service":{"Service":"six-own","Port":4,"Address":"fd00::44"}}"#,
    r#"{"Node":"e6","Address":"fd00::6","Service":{"Service":"six","Port":6}}"#,
    r#"{"Node":"e6","Address":"fd00::6","Service":{"Service":"four-own","Port":6,"Address":"10.6.6.6"}}"#,
    r#"{"Node":"dotted.name","Address":"10.0.0.7","Service":{"Service":"on-dotted","Port":7}}"#,
    r#"{"Node":"under_score","Address":"10.0.0.8","Service":{"Service":"under_svc","Port":8}}"#,
    r#"{"Node":"UPPER","Address":"10.0.0.9","Service":{"Service":"on-upper","Port":9}}"#,
    r#"{"Node":"both","Address":"10.0.0.10","TaggedAddresses":{"lan_ipv4":"10.1.1.1",
    "lan_ipv6":"fd00::10"},"Service":{"Service":"both","Port":10}}"#,
    r#"{"Node":"e11","Address":"10.0.0.11","Service":{"Service":"tagged","Port":11,
    "Address":"10.11.0.1","TaggedAddresses":{"lan_ipv6":{"Address":"fd00::11","Port":1111}}}}"#,
    r#"{"Node":"host","Address":"host.example.com","NodeMeta":{"k":"v"},
    "Service":{"Service":"hosted","Port":12}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"far","Port":13,"Address":"far.example.com"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"alias","Port":14,
    "Address":"six-own.service.consul"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"chain","Port":15,
    "Address":"alias.service.consul"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"self","Port":16,
    "Address":"self.service.consul"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"loop1","Port":17,
    "Address":"loop2.service.consul"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"loop2","Port":18,
    "Address":"loop1.service.consul"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"ID":"x1","Service":"mixed-hosts","Port":19,
    "Address":"far.example.com"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"ID":"x2","Service":"mixed-hosts","Port":20}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"mapped","Port":22,
    "Address":"::ffff:10.1.2.3"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"zeros","Port":23,"Address":"010.1.1.1"}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"b c","Port":24}}"#,
    r#"{"Node":"e2","Address":"10.0.0.2","Service":{"Service":"b\u00e9c","Port":25}}"#,
    r#"{"Node":"wide","Address":"10.0.0.13","NodeMeta":{"k1":"LONG","k2":"LONG","k3":"LONG"},
    "Service":{"Service":"wide","Port":21}}"#,
];

/// Questions about nodes.
pub(super) const NODES: &[Question] = &[
    question("n1.node.consul", T::A),
    question("e1.node.consul", T::A),
    question("e1.node.dc1.consul", T::A),
    question("E1.nOde.DC1.CONSUL", T::A),
    question("e1.node.consul", T::AAAA),
    question("e1.node.consul", T::ANY),
    question("e1.node.consul", T::TXT),
    question("e1.node.consul", T::SRV),
    question("e1.node.consul", T::MX),
    question("e1.node.consul", T::CNAME),
    question("e1.node.consul", T::PTR),
    question("e2.node.consul", T::TXT),
    question("e6.node.consul", T::A),
    question("e6.node.consul", T::AAAA),
    question("e6.node.consul", T::ANY),
    question("dotted.name.node.consul", T::A),
    question("name.node.consul", T::A),
    question("under_score.node.consul", T::A),
    question("upper.node.consul", T::A),
    question("both.node.consul", T::A),
    question("both.node.consul", T::AAAA),
    question("both.node.consul", T::ANY),
    question("host.node.consul", T::A),
    question("host.node.consul", T::AAAA),
    question("host.node.consul", T::ANY),
    question("host.node.consul", T::TXT),
    question("host.node.consul", T::CNAME).differs(&NODE_ALIAS),
    question("none.node.consul", T::A),
    question("none.node.consul", T::TXT),
    question("none.node.consul", T::MX).differs(&UNKNOWN_NODE),
    question("e1.node.dc9.consul", T::A),
    question("e1.node.dc1.dc.consul", T::A).differs(&DC_SUFFIX),
    question("e1.node.x.dc1.consul", T::A),
    question("node.consul", T::A),
    question("e1.consul", T::A),
    question("e1.node.consul.consul", T::A),
];

/// Questions about services.
pub(super) const SERVICES: &[Question] = &[
    question("web.service.consul", T::A),
    question("web.service.consul", T::AAAA),
    question("web.service.consul", T::ANY),
    question("web.service.consul", T::SRV),
    question("web.service.consul", T::TXT),
    question("web.service.consul", T::MX),
    question("web.service.consul", T::CNAME),
    question("web.service.consul", T::PTR),
    question("web.service.consul", T::HTTPS),
    question("WEB.Service.DC1.consul", T::A),
    question("web.service.dc1.consul", T::SRV),
    question("web.service.dc9.consul", T::SRV),
    question("web.service.dc1.dc.consul", T::A).differs(&DC_SUFFIX),
    question("web.service.x.dc1.consul", T::A),
    question("v1.web.service.consul", T::A),
    question("V1.web.service.consul", T::SRV),
    question("dot.ted.web.service.consul", T::A),
    question("upper.web.service.consul", T::A),
    question("UPPER.web.service.consul", T::SRV),
    question("v9.web.service.consul", T::A),
    question("v1.v2.web.service.consul", T::A),
    question("_web._tcp.service.consul", T::SRV),
    question("_web._tcp.service.consul", T::A),
    question("_WEB._TCP.service.consul", T::SRV),
    question("_web._tcp.consul", T::SRV),
    question("_web._tcp.dc1.consul", T::SRV),
    question("_web._tcp.dc9.consul", T::SRV),
    question("_web._tcp.consul", T::A),
    question("_web._udp.service.consul", T::SRV),
    question("_web._udp.service.consul", T::A),
    question("_web._v1.service.consul", T::SRV),
    question("_web._v1.consul", T::SRV),
    question("_web.consul", T::SRV),
    question("_web.service.consul", T::SRV),
    question("a._web._tcp.service.consul", T::SRV),
    question("sick.service.consul", T::A),
    question("sick.service.consul", T::SRV),
    question("tired.service.consul", T::A),
    question("tired.service.consul", T::SRV),
    question("odd.service.consul", T::A),
    question("odd.service.consul", T::SRV),
    question("ports.service.consul", T::A),
    question("ports.service.consul", T::SRV),
    question("noport.service.consul", T::SRV),
    question("mixed.service.consul", T::A),
    question("mix.mixed.service.consul", T::SRV),
    question("six.service.consul", T::A),
    question("six.service.consul", T::AAAA),
    question("six.service.consul", T::SRV),
    question("six-own.service.consul", T::A),
    question("six-own.service.consul", T::AAAA),
    question("six-own.service.consul", T::ANY),
    question("six-own.service.consul", T::SRV),
    question("four-own.service.consul", T::A),
    question("four-own.service.consul", T::AAAA),
    question("four-own.service.consul", T::SRV),
    question("both.service.consul", T::A),
    question("both.service.consul", T::AAAA),
    question("both.service.consul", T::ANY),
    question("both.service.consul", T::SRV),
    question("tagged.service.consul", T::A),
    question("tagged.service.consul", T::AAAA),
    question("tagged.service.consul", T::SRV),
    question("on-dotted.service.consul", T::SRV),
    question("under_svc.service.consul", T::SRV),
    question("on-upper.service.consul", T::SRV),
    question("wide.service.consul", T::SRV).differs(&SIZE_LIMIT),
    question("mapped.service.consul", T::A),
    question("mapped.service.consul", T::AAAA),
    question("mapped.service.consul", T::SRV),
    question("zeros.service.consul", T::A),
    question("zeros.service.consul", T::SRV),
    question("b c.service.consul", T::A).differs(&SPECIAL_CHARACTERS),
    question("béc.service.consul", T::A).differs(&SPECIAL_CHARACTERS),
    question("none.service.consul", T::A),
    question("none.service.consul", T::SRV),
    question("none.service.consul", T::MX),
    question("n1.service.consul", T::A),
    question("consul.service.consul", T::A),
    question("consul.service.consul", T::SRV),
    question("service.consul", T::A),
    question("web.consul", T::A),
    question("web.connect.consul", T::A),
    question("web.ingress.consul", T::A),
    question("web.virtual.consul", T::A),
    question("web.service.consul", T::A).for_subnet(),
    question("none.service.consul", T::A).for_subnet(),
];

/// Queries whose answer is a CNAME.
pub(super) const ALIASES: &[Question] = &[
    question("hosted.service.consul", T::A),
    question("hosted.service.consul", T::AAAA),
    question("hosted.service.consul", T::ANY),
    question("hosted.service.consul", T::CNAME),
    question("hosted.service.consul", T::TXT),
    question("hosted.service.consul", T::MX),
    question("hosted.service.consul", T::SRV),
    question("far.service.consul", T::A),
    question("far.service.consul", T::SRV),
    question("alias.service.consul", T::A).differs(&CNAME_TYPE),
    question("alias.service.consul", T::AAAA),
    question("alias.service.consul", T::ANY),
    question("alias.service.consul", T::SRV),
    question("chain.service.consul", T::A).differs(&CNAME_TYPE),
    question("chain.service.consul", T::AAAA),
    question("chain.service.consul", T::SRV),
    question("self.service.consul", T::A),
    question("self.service.consul", T::SRV),
    question("self.service.dc1.consul", T::A),
    question("loop1.service.consul", T::A),
    question("loop1.service.consul", T::ANY),
    question("mixed-hosts.service.consul", T::A),
    question("mixed-hosts.service.consul", T::AAAA),
    question("mixed-hosts.service.consul", T::SRV),
];

/// Queries for addresses, for the domain itself, and for names outside it.
pub(super) const OTHER_NAMES: &[Question] = &[
    question("0a010203.addr.consul", T::A),
    question("0A010203.addr.dc1.consul", T::ANY).differs(&CASE_IS_PRESERVED),
    question("0a010203.addr.dc9.consul", T::A),
    question("0a010203.addr.x.y.consul", T::A),
    question("0a010203.addr.consul", T::AAAA).differs(&ADDRESS_TYPE),
    question("0a010203.addr.consul", T::TXT).differs(&ADDRESS_TYPE),
    question("fe800000000000000000000000000001.addr.consul", T::AAAA),
    question("fe800000000000000000000000000001.addr.consul", T::A).differs(&ADDRESS_TYPE),
    question("0a01020.addr.consul", T::A).differs(&ADDRESS_LENGTH),
    question("0a0102030.addr.consul", T::A),
    question("zz010203.addr.consul", T::A),
    question("a.0a010203.addr.consul", T::A),
    question("addr.consul", T::A),
    question("1.0.0.10.in-addr.arpa", T::PTR),
    question("1.0.0.10.IN-ADDR.arpa", T::PTR),
    question("1.0.0.10.in-addr.arpa", T::ANY),
    question("1.0.0.10.in-addr.arpa", T::A).differs(&PTR_ONLY_FOR_PTR),
    question("9.9.9.10.in-addr.arpa", T::PTR),
    question("7.0.0.10.in-addr.arpa", T::PTR),
    question("9.0.0.10.in-addr.arpa", T::PTR),
    question("8.9.9.10.in-addr.arpa", T::PTR).differs(&UNKNOWN_PTR),
    question("1.1.1.10.in-addr.arpa", T::PTR).differs(&UNKNOWN_PTR),
    question("0.0.10.in-addr.arpa", T::PTR).differs(&UNKNOWN_PTR),
    question("6.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa", T::PTR),
    question("4.4.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa", T::PTR),
    question("arpa", T::SOA).differs(&UNKNOWN_PTR),
    question("consul", T::SOA),
    question("web.service.consul", T::SOA),
    question("what.is.this.consul", T::SOA),
    question("consul", T::NS),
    question("CONSUL", T::NS),
    question("what.is.this.consul", T::NS),
    question("consul", T::A),
    question("consul", T::ANY),
    question("a.consul", T::AAAA),
    question("x.query.consul", T::A),
    question("web.service.consul", T::AXFR)
        .differs(&TRANSFER_AUTHORITY)
        .transport(&[Transport::Tcp]),
    question("consul", T::IXFR).differs(&IXFR_NOT_IMPLEMENTED).transport(&[Transport::Tcp]),
    question("web.service.consul", T::A).class(DNSClass::CH).differs(&CLASS),
    question("web.service.consul", T::A).class(DNSClass::ANY),
    question("www.example.com", T::A).differs(&EDNS_IN_REFUSAL),
    question("", T::NS).differs(&EDNS_IN_REFUSAL),
    question("xconsul", T::A).differs(&EDNS_IN_REFUSAL),
    question("web.service.consul.example.com", T::A).differs(&EDNS_IN_REFUSAL),
    question(
        "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa.service.consul",
        T::A,
    ),
    question("a b.service.consul", T::A),
    question("a\\.web.service.consul", T::A),
    question("wéb.service.consul", T::A),
];

/// Messages that no ordinary client sends.
pub(super) const UNUSUAL_MESSAGES: &[Question] = &[
    raw("no question", || head(0x0100, [0, 0])),
    raw("two questions", || [head(0x0100, [2, 0]), web(), web()].concat()),
    raw("an update", || [head(0x2800, [1, 0]), web()].concat()).differs(&QUESTION_IS_ECHOED),
    raw("a status", || [head(0x1000, [1, 0]), web()].concat()).differs(&QUESTION_IS_ECHOED),
    raw("a reply", || [head(0x8100, [1, 0]), web()].concat()),
    raw("a truncated question", || [head(0x0100, [1, 0]), web()[..5].to_vec()].concat()),
    raw("a question without its class", || [head(0x0100, [1, 0]), web()[..22].to_vec()].concat())
        .differs(&INCOMPLETE_QUESTION),
    raw("a message shorter than a header", || vec![1, 2, 3]),
    raw("no recursion desired", || [head(0, [1, 0]), web()].concat()),
    raw("checking disabled", || [head(0x0110, [1, 0]), web()].concat()),
    raw("authentic data", || [head(0x0120, [1, 0]), web()].concat()),
    raw("bytes behind the question", || [head(0x0100, [1, 0]), web(), vec![0; 3]].concat()),
    raw("EDNS of 100 bytes", || [head(0x0100, [1, 1]), web(), opt(100, 0, &[])].concat()),
    raw("EDNS of 65535 bytes", || [head(0x0100, [1, 1]), web(), opt(65_535, 0, &[])].concat()),
    raw("EDNS of version 3", || [head(0x0100, [1, 1]), web(), opt(1232, 3 << 16, &[])].concat())
        .differs(&EDNS_VERSION),
    raw("EDNS twice", || {
        [head(0x0100, [1, 2]), web(), opt(1232, 0, &[]), opt(1232, 0, &[])].concat()
    })
    .differs(&INVALID_MESSAGE),
    raw("EDNS under a name", || {
        [head(0x0100, [1, 1]), web(), b"\x01x".to_vec(), opt(1232, 0, &[])].concat()
    })
    .differs(&INVALID_MESSAGE),
    raw("an announced record that is missing", || [head(0x0100, [1, 1]), web()].concat())
        .differs(&INVALID_MESSAGE),
    raw("a NOTIFY", || [head(0x2000, [1, 0]), web()].concat()).differs(&INVALID_MESSAGE),
    raw("EDNS with a cookie", || {
        [head(0x0100, [1, 1]), web(), opt(1232, 0, &[0, 10, 0, 8, 1, 2, 3, 4, 5, 6, 7, 8])].concat()
    }),
    raw("EDNS with the DNSSEC OK flag", || {
        [head(0x0100, [1, 1]), web(), opt(1232, 0x8000, &[])].concat()
    }),
];

fn head(flags: u16, [questions, additionals]: [u16; 2]) -> Vec<u8> {
    let words = [4711, flags, questions, 0, 0, additionals];
    words.into_iter().flat_map(u16::to_be_bytes).collect()
}

/// A question for a service with one instance, so that the order of records doesn't matter.
fn web() -> Vec<u8> {
    b"\x05tired\x07service\x06consul\0\0\x01\0\x01".to_vec()
}

fn opt(size: u16, flags: u32, options: &[u8]) -> Vec<u8> {
    let length = u16::try_from(options.len()).expect("options are short");
    let head = [&[0, 0, 41][..], &size.to_be_bytes(), &flags.to_be_bytes()].concat();
    [&head[..], &length.to_be_bytes(), options].concat()
}

const SIZES: &[Transport] = &[
    Transport::Udp,
    Transport::Edns(512),
    Transport::Edns(1232),
    Transport::Edns(4096),
    Transport::Tcp,
];

/// Queries for services with many instances.
pub(super) const LARGE_SERVICES: &[Question] = &[
    question("many.service.consul", T::A).transport(SIZES).counted(),
    question("many.service.consul", T::ANY).transport(SIZES).counted(),
    question("many.service.consul", T::SRV).transport(SIZES).counted(),
    question("_many._tcp.consul", T::SRV).transport(SIZES).counted(),
    question("ours.many.service.consul", T::SRV).transport(SIZES).counted(),
    question("wordy.service.consul", T::A).transport(SIZES).counted(),
    question("wordy.service.consul", T::SRV).transport(SIZES).counted(),
    question("few.service.consul", T::A).transport(SIZES),
    question("few.service.consul", T::SRV).transport(SIZES),
];

/// Queries for agents with configured TTLs and limits.
pub(super) const CONFIGURED: &[Question] = &[
    question("e1.node.consul", T::A),
    question("e1.node.consul", T::TXT),
    question("e1.node.consul", T::ANY),
    question("host.node.consul", T::A),
    question("web.service.consul", T::A),
    question("web.service.consul", T::SRV),
    question("tired.service.consul", T::A),
    question("odd.service.consul", T::A),
    question("six.service.consul", T::AAAA),
    question("six-own.service.consul", T::SRV),
    question("sick.service.consul", T::A),
    question("alias.service.consul", T::AAAA).differs(&OWN_TTL),
    question("alias.service.consul", T::SRV).differs(&OWN_TTL),
    question("none.service.consul", T::A),
    question("web.service.consul", T::MX),
    question("0a010203.addr.consul", T::A),
    question("1.0.0.10.in-addr.arpa", T::PTR),
    question("consul", T::SOA),
    question("consul", T::NS),
    question("many.service.consul", T::A).transport(SIZES).counted(),
    question("many.service.consul", T::SRV).transport(SIZES).counted(),
];

/// Questions to agents with a second domain.
pub(super) const SECOND_DOMAIN: &[Question] = &[
    question("e1.node.harbour.example", T::A),
    question("e1.node.dc1.HARBOUR.example", T::A),
    question("web.service.harbour.example", T::A),
    question("web.service.harbour.example", T::SRV).differs(&ALT_DOMAIN),
    question("none.service.harbour.example", T::A).differs(&ALT_DOMAIN),
    question("harbour.example", T::SOA).differs(&ALT_DOMAIN),
    question("harbour.example", T::NS).differs(&ALT_DOMAIN),
    question("0a010203.addr.harbour.example", T::A).differs(&ALT_DOMAIN),
    question("1.0.0.10.in-addr.arpa", T::PTR),
    question("web.service.consul", T::SRV),
    question("example", T::A).differs(&EDNS_IN_REFUSAL),
];

/// Queries for agents with recursors.
pub(super) const RECURSION: &[Question] = &[
    question("e1.node.consul", T::A),
    question("none.service.consul", T::A),
    question("e1.node.example.com", T::A),
    question("E1.node.example.com", T::A),
    question("web.service.example.com", T::SRV).transport(&[Transport::Edns(1232), Transport::Tcp]),
    question("none.service.example.com", T::A),
    question("nowhere.test", T::A),
    question("8.9.9.10.in-addr.arpa", T::PTR),
    question("1.0.0.10.in-addr.arpa", T::PTR),
    question("up.service.consul", T::A),
    question("up.service.consul", T::SRV),
];

/// The prepared queries that are created before the test.
pub(super) const QUERIES: &[&str] = &[
    r#"{"Name":"plain","Service":{"Service":"web"}}"#,
    r#"{"Name":"Dotted.Name","Service":{"Service":"web"},"DNS":{"TTL":"13s"}}"#,
    r#"{"Name":"strict","Service":{"Service":"tired","OnlyPassing":true}}"#,
    r#"{"Name":"tags","Service":{"Service":"web","Tags":["v1","!upper"]}}"#,
    r#"{"Name":"nobody","Service":{"Service":"none"}}"#,
    r#"{"Name":"geo-","Template":{"Type":"name_prefix_match","Regexp":"^geo-(.*)$"},
    "Service":{"Service":"${match(1)}"},"DNS":{"TTL":"7s"}}"#,
    r#"{"Name":"near","Service":{"Service":"web","Near":"_agent"}}"#,
];

/// Questions about prepared queries.
pub(super) const PREPARED: &[Question] = &[
    question("plain.query.consul", T::A),
    question("PLAIN.query.consul", T::A),
    question("plain.query.dc1.consul", T::SRV),
    question("plain.query.dc9.consul", T::A),
    question("plain.query.consul", T::AAAA),
    question("plain.query.consul", T::MX),
    question("plain.query.consul", T::TXT),
    question("QUERYID.query.consul", T::A),
    question("11111111-2222-3333-4444-555555555555.query.consul", T::A),
    question("dotted.name.query.consul", T::A),
    question("dotted.name.query.consul", T::SRV),
    question("strict.query.consul", T::A),
    question("tags.query.consul", T::SRV),
    question("nobody.query.consul", T::A),
    question("none.query.consul", T::A),
    question("geo-six.query.consul", T::AAAA),
    question("geo-six.query.consul", T::SRV),
    question("geo-none.query.consul", T::A),
    question("TEMPLATEID.query.consul", T::A),
    question("near.query.consul", T::A),
    question("query.consul", T::A),
    question("_plain._tcp.query.consul", T::SRV).differs(&PROTOCOL_OF_QUERY),
    question("plain.query.consul", T::A).for_subnet(),
    question("none.query.consul", T::A).for_subnet(),
];
