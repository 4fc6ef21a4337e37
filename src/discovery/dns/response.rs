//! A response as records, before it is truncated and encoded, and the request that it answers.

use std::collections::HashSet;
use std::net::IpAddr;

use hickory_proto::op::{Edns, Metadata, Query, ResponseCode};
use hickory_proto::rr::rdata::CNAME;
use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsCode, EdnsOption};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use super::options::Options;
use super::truncate::{Additionals, AnswerCount, encode_truncated};
use super::wire::{Sections, encode_message};

/// Maximum number of SRV targets of one response whose addresses are looked up.
pub(super) const SRV_TARGETS_MAX: usize = 8;

/// The transport protocol of a request and of its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// One message is one datagram.
    Udp,
    /// Each message follows its length.
    Tcp,
}

impl Transport {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Udp => "udp",
            Self::Tcp => "tcp",
        }
    }
}

/// The parts of a request that its response depends on.
#[derive(Clone, Debug)]
pub(super) struct Request<'a> {
    pub(super) metadata: &'a Metadata,
    /// The bytes of the question as received. Empty if there is no question, or if the question is
    /// compressed and can't be copied to a response.
    pub(super) question: &'a [u8],
    pub(super) questions: &'a [Query],
    pub(super) edns: Option<&'a Edns>,
    pub(super) transport: Transport,
    /// The address that the request came from.
    pub(super) sender: IpAddr,
}

impl Request<'_> {
    /// The client's address. If a forwarder sent the network of its client, returns the address of
    /// that network. Source: RFC 7871, section 7.1.1.
    pub(super) fn client(&self) -> IpAddr {
        match self.edns.and_then(|edns| edns.option(EdnsCode::Subnet)) {
            Some(EdnsOption::Subnet(subnet)) => subnet.addr(),
            _ => self.sender,
        }
    }
}

/// All records of a response, before truncation.
#[derive(Clone, Debug)]
pub(super) struct Response {
    pub(super) code: ResponseCode,
    /// Whether the name belongs to a domain of this server.
    pub(super) is_authoritative: bool,
    pub(super) answers: Vec<Record>,
    pub(super) authorities: Vec<Record>,
    pub(super) additionals: Vec<Record>,
    /// Whether `udp_answer_limit` applies.
    pub(super) has_udp_limit: bool,
    /// Maximum number of answers in a response to any client.
    pub(super) answers_max: usize,
    /// Whether the response contains a host name, or is valid only for the exact name in the
    /// question. In both cases it can't be cached.
    pub(super) is_name_specific: bool,
    pub(super) validity: Validity,
    /// The target of the CNAME record in `answers`. The records of this target must still be added.
    pub(super) cname_target: Option<Name>,
    /// Targets of SRV records in `answers`, at most [`SRV_TARGETS_MAX`]. The addresses of these
    /// targets must still be added.
    pub(super) srv_targets: Vec<Name>,
}

/// The clients that a response is valid for, which matters to a resolver that caches it.
/// Source: RFC 7871, section 7.2.1, SCOPE PREFIX-LENGTH.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Validity {
    AllClients,
    /// Only clients in the network that the request contained. Other clients may get the answers in
    /// another order.
    ClientNetwork,
}

impl Response {
    /// A successful response without records.
    pub(super) fn no_error() -> Self {
        Self { is_authoritative: true, ..Self::with_code(ResponseCode::NoError) }
    }

    /// A response without records and without the AA bit: for a name in another domain, or after a
    /// failed lookup.
    pub(super) fn with_code(code: ResponseCode) -> Self {
        Self {
            code,
            is_authoritative: false,
            answers: Vec::new(),
            authorities: Vec::new(),
            additionals: Vec::new(),
            has_udp_limit: false,
            answers_max: usize::MAX,
            is_name_specific: false,
            validity: Validity::AllClients,
            cname_target: None,
            srv_targets: Vec::new(),
        }
    }

    /// Adds a CNAME record to the answers, and stores its target in `cname_target`.
    pub(super) fn add_cname(&mut self, owner: Name, ttl: u32, target: Name) {
        self.answers.push(Record::from_rdata(owner, ttl, RData::CNAME(CNAME(target.clone()))));
        self.cname_target = Some(target);
    }

    /// Stores an SRV record's target in `srv_targets`, unless `srv_targets` already has
    /// [`SRV_TARGETS_MAX`] names.
    pub(super) fn add_srv_target(&mut self, target: Name) {
        if self.srv_targets.len() < SRV_TARGETS_MAX && !self.srv_targets.contains(&target) {
            self.srv_targets.push(target);
        }
    }

    /// Removes duplicates among the additional records. Consul sends the duplicates, but clients
    /// don't need them, and without them the response has space for more answers.
    pub(super) fn remove_duplicates(&mut self) {
        let mut seen = HashSet::new();
        self.additionals.retain(|record| seen.insert((record.name.clone(), record.data.clone())));
    }

    /// The additional records that are addresses of targets of `answers` or of the authorities.
    fn target_addresses(&self, answers: &[Record]) -> Vec<&Record> {
        let targets: HashSet<&Name> =
            answers.iter().chain(&self.authorities).filter_map(target).collect();
        let is_address = |r: &Record| matches!(r.record_type(), RecordType::A | RecordType::AAAA);
        let additionals = self.additionals.iter();
        additionals.filter(|r| is_address(r) && targets.contains(&r.name)).collect()
    }
}

/// The name that an SRV or NS record points to.
fn target(record: &Record) -> Option<&Name> {
    match &record.data {
        RData::SRV(srv) => Some(&srv.target),
        RData::NS(ns) => Some(&ns.0),
        _ => None,
    }
}

/// Encodes `response`, truncated to the length that the client accepts.
pub(super) fn encode(request: &Request<'_>, mut response: Response, options: &Options) -> Vec<u8> {
    response.remove_duplicates();
    let mut metadata = response_metadata(request, options);
    metadata.authoritative = response.is_authoritative;
    metadata.response_code = response.code;
    // A request with several questions gets an error. Its questions are left out because they may
    // be longer than what the client accepts.
    let questions = if request.questions.len() == 1 { request.questions } else { &[] };
    let edns = request.edns.map(|edns| response_edns(edns, response.validity));
    let count = AnswerCount {
        total: response.answers.len(),
        max: response.answers_max,
        has_udp_limit: response.has_udp_limit,
    };
    encode_truncated(request, options, count, |selection| {
        let answers = response.answers.get(..selection.answers).unwrap_or_default();
        let additionals = match selection.additionals {
            Additionals::All => response.additionals.iter().collect(),
            Additionals::TargetAddresses => response.target_addresses(answers),
        };
        let authorities = &response.authorities;
        let sections = Sections { questions, answers, authorities, additionals };
        encode_message(&metadata, &sections, edns.as_ref(), selection.names)
    })
}

/// The header of a successful response about a name in a domain of this server.
pub(super) fn response_metadata(request: &Request<'_>, options: &Options) -> Metadata {
    let mut metadata = Metadata::response_from_request(request.metadata);
    metadata.recursion_available = !options.recursors.is_empty();
    metadata.authoritative = true;
    metadata
}

/// The EDNS data of a response: the maximum size from the request, as in Consul, and the client's
/// network if the request contained one. Source: RFC 6891, section 6.1; RFC 7871, section 7.2.1.
pub(super) fn response_edns(requested: &Edns, validity: Validity) -> Edns {
    let mut edns = Edns::new();
    edns.set_max_payload(requested.max_payload());
    if let Some(EdnsOption::Subnet(subnet)) = requested.option(EdnsCode::Subnet) {
        let prefix = match validity {
            Validity::AllClients => 0,
            Validity::ClientNetwork => subnet.source_prefix(),
        };
        let scope = ClientSubnet::new(subnet.addr(), subnet.source_prefix(), prefix);
        edns.options_mut().insert(EdnsOption::Subnet(scope));
    }
    edns
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use hickory_proto::op::{Message, MessageType, OpCode};
    use hickory_proto::rr::rdata::{A, AAAA, SRV, TXT};

    use super::*;

    fn name(text: &str) -> Name {
        Name::from_ascii(text).unwrap()
    }

    /// A response with `count` addresses.
    fn addresses(count: u16) -> Response {
        let mut response = Response { has_udp_limit: true, ..Response::no_error() };
        for at in 0..count {
            let [high, low] = at.to_be_bytes();
            let data = RData::A(A(Ipv4Addr::new(10, 0, high, low)));
            response.answers.push(Record::from_rdata(name("q.service.consul."), 0, data));
        }
        response
    }

    /// A response with `count` SRV records. Each has an address and a text as additional records.
    fn srv_records(count: u16) -> Response {
        let mut response = Response { has_udp_limit: true, ..Response::no_error() };
        for at in 0..count {
            let target = name(&format!("{at:08x}.addr.dc1.consul."));
            let srv = RData::SRV(SRV::new(1, 1, at, target.clone()));
            response.answers.push(Record::from_rdata(name("q.service.consul."), 0, srv));
            let ip = RData::AAAA(AAAA(Ipv6Addr::from_bits(at.into())));
            response.additionals.push(Record::from_rdata(target, 0, ip));
            let text =
                RData::TXT(TXT::try_new([format!("text={at}").into_bytes()].into_iter()).unwrap());
            response.additionals.push(Record::from_rdata(name("n.node.dc1.consul."), 0, text));
        }
        response
    }

    struct Sent {
        bytes: usize,
        message: Message,
    }

    fn send(
        response: Response,
        transport: Transport,
        size: Option<u16>,
        options: &Options,
    ) -> Sent {
        let metadata = Metadata::new(7, MessageType::Query, OpCode::Query);
        let edns = size.map(|size| {
            let mut edns = Edns::new();
            edns.set_max_payload(size);
            edns
        });
        let questions = [Query::query(name("q.service.consul."), RecordType::SRV)];
        let request = Request {
            metadata: &metadata,
            question: &[],
            questions: &questions,
            edns: edns.as_ref(),
            transport,
            sender: Ipv4Addr::LOCALHOST.into(),
        };
        let bytes = encode(&request, response, options);
        Sent { bytes: bytes.len(), message: Message::from_vec(&bytes).unwrap() }
    }

    /// The number of answers and of additional records, and the TC bit.
    fn counts(sent: &Sent) -> (usize, usize, bool) {
        let message = &sent.message;
        (message.answers.len(), message.additionals.len(), message.metadata.truncation)
    }

    #[test]
    fn response_is_truncated_if_it_is_too_long() {
        use Transport::{Tcp, Udp};
        let options = Options::default();
        // (response, transport, accepted size, (answers, additional records, TC bit))
        let table = [
            (addresses(3), Udp, None, (3, 0, false)),
            (addresses(4), Udp, None, (3, 0, true)),
            (addresses(4), Udp, Some(512), (3, 0, true)),
            (addresses(4), Udp, Some(513), (4, 0, false)),
            (addresses(200), Udp, Some(1232), (74, 0, true)),
            (addresses(200), Udp, Some(4096), (200, 0, false)),
            (addresses(300), Udp, Some(65_535), (253, 0, true)),
            (addresses(4000), Tcp, None, (4000, 0, false)),
            (addresses(4096), Tcp, None, (4093, 0, false)),
            (srv_records(2), Udp, None, (2, 4, false)),
            (srv_records(4), Udp, None, (3, 3, true)),
            (srv_records(40), Udp, Some(4096), (40, 80, false)),
            (srv_records(55), Udp, Some(4096), (55, 55, false)),
            (srv_records(40), Udp, Some(1232), (16, 16, true)),
            (srv_records(40), Tcp, None, (40, 80, false)),
        ];
        for (at, (response, transport, size, expected)) in table.into_iter().enumerate() {
            let sent = send(response, transport, size, &options);
            assert_eq!(counts(&sent), expected, "row {at}");
            let most = match transport {
                Tcp => 65_535,
                Udp => usize::from(size.unwrap_or(512).min(4096)),
            };
            assert!(sent.bytes <= most, "row {at}: {} bytes", sent.bytes);
        }
    }

    #[test]
    fn udp_answer_limit_is_at_most_eight_and_only_for_services() {
        let most = |udp_answer_limit, has_udp_limit| {
            let options = Options { udp_answer_limit, ..Options::default() };
            let response = Response { has_udp_limit, ..addresses(12) };
            counts(&send(response, Transport::Udp, None, &options)).0
        };
        let table = [(1, 1), (3, 3), (8, 8), (9, 8), (0, 8)];
        for (limit, expected) in table {
            assert_eq!(most(limit, true), expected, "{limit}");
        }
        assert_eq!(most(3, false), 12);
    }

    #[test]
    fn minimum_size_is_measured_without_compression() {
        let options = Options { udp_answer_limit: 8, ..Options::default() };
        let sent = send(srv_records(8), Transport::Udp, None, &options);
        // Uncompressed, the header and question have 34 bytes, an answer 60 and its address 54.
        assert_eq!(counts(&sent), (4, 4, true));
    }

    #[test]
    fn tc_bit_is_set_only_over_udp_and_if_enabled() {
        let options = Options { enable_truncate: false, ..Options::default() };
        assert!(!send(addresses(9), Transport::Udp, None, &options).message.metadata.truncation);
        let options = Options::default();
        assert!(!send(addresses(5000), Transport::Tcp, None, &options).message.metadata.truncation);
    }

    #[test]
    fn encoded_response_can_be_parsed() {
        let response = srv_records(300);
        let sent = send(response.clone(), Transport::Tcp, Some(1232), &Options::default());
        assert_eq!(sent.message.answers, response.answers);
        assert_eq!(sent.message.additionals, response.additionals);
        assert_eq!(sent.message.edns.map(|edns| edns.max_payload()), Some(1232));
        assert_eq!(sent.message.metadata.id, 7);
        assert!(sent.message.metadata.authoritative);
    }

    #[test]
    fn duplicate_additional_records_are_removed() {
        let mut response = srv_records(1);
        let again = response.additionals.clone();
        response.additionals.extend(again);
        assert_eq!(
            counts(&send(response, Transport::Tcp, None, &Options::default())),
            (1, 2, false)
        );
    }
}
