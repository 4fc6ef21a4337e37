//! Truncates responses to the length that the client accepts.
//!
//! A response is encoded either from records (`response`) or from bytes that the cache keeps
//! (`encoded`). Both modules pass a function that encodes a [`Selection`] of the response. So this
//! module applies the following rules to both forms:
//!
//! 1. A client that accepts only 512 bytes over UDP gets a limited number of answers about a
//!    service (`udp_answer_limit`).
//! 2. If the response is too long, or if rule 1 removed answers, all additional records are removed first, except for the
//!    addresses of the answers' targets.
//! 3. Then answers are removed from the end, together with the addresses of their targets, until
//!    the response is short enough.
//! 4. If answers were removed over UDP, the response has the TC bit, so that the client asks again
//!    over TCP.

use hickory_proto::op::{Edns, Message};
use hickory_proto::rr::rdata::OPT;

use super::options::Options;
use super::response::{Request, Transport, Validity, response_edns};
use super::wire::{Names, encode_edns};

/// Length of a response that every client accepts over UDP, in bytes. Source: RFC 1035, section
/// 4.2.1.
const UDP_BYTES_MIN: usize = 512;
/// Maximum length of a response over UDP, even if the client accepts more bytes.
const UDP_BYTES_MAX: usize = 4096;
/// Maximum length of a response over TCP, where the length field has 16 bits. Source: RFC 1035,
/// section 4.2.2.
const TCP_BYTES_MAX: usize = 65_535;
/// Maximum number of answers about a service in a response of at most [`UDP_BYTES_MIN`], even if
/// the options allow more. Source: Consul 1.8.7.
const UDP_ANSWERS_MAX: usize = 8;
/// Length of the shortest answer: a compressed name, type, class, TTL and length without data.
const ANSWER_BYTES_MIN: usize = 12;
/// The TC bit, in the third byte of the header. Source: RFC 1035, section 4.1.1.
const TRUNCATED: u8 = 0b10;

const _: () = assert!(UDP_BYTES_MIN <= UDP_BYTES_MAX && UDP_BYTES_MAX <= TCP_BYTES_MAX);

/// The number of answers in a response, and the limits of that number.
#[derive(Clone, Copy, Debug)]
pub(super) struct AnswerCount {
    /// The number of answers before truncation.
    pub(super) total: usize,
    /// Maximum number of answers in a response to any client.
    pub(super) max: usize,
    /// Whether `udp_answer_limit` applies.
    pub(super) has_udp_limit: bool,
}

/// The part of a response that is to be encoded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Selection {
    /// The number of answers, counted from the first one.
    pub(super) answers: usize,
    pub(super) additionals: Additionals,
    pub(super) names: Names,
}

/// Which additional records are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Additionals {
    All,
    /// The addresses of the targets of the encoded answers.
    TargetAddresses,
}

/// Maximum length of a response that a client accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SizeLimit {
    bytes: usize,
    /// Whether the client uses UDP and accepts only [`UDP_BYTES_MIN`] bytes.
    is_minimum: bool,
}

impl SizeLimit {
    fn of(request: &Request<'_>) -> Self {
        let bytes = match (request.transport, request.edns) {
            (Transport::Tcp, _) => TCP_BYTES_MAX,
            (Transport::Udp, None) => UDP_BYTES_MIN,
            (Transport::Udp, Some(edns)) => {
                usize::from(edns.max_payload()).clamp(UDP_BYTES_MIN, UDP_BYTES_MAX)
            }
        };
        let is_minimum = request.transport == Transport::Udp && bytes == UDP_BYTES_MIN;
        Self { bytes, is_minimum }
    }

    /// How names are encoded when the length of a response is measured. If the client accepts only
    /// the minimum, names are measured without compression, as in Consul, because a forwarder may
    /// send the response to its client uncompressed.
    fn measured_names(self, options: &Options) -> Names {
        if self.is_minimum { Names::Uncompressed } else { options.names() }
    }
}

/// Encodes as much of a response as its client accepts.
///
/// `encode` is called once or twice for a response that is short enough, and about log2(answers)
/// times for a longer response.
pub(super) fn encode_truncated(
    request: &Request<'_>,
    options: &Options,
    count: AnswerCount,
    encode: impl Fn(Selection) -> Vec<u8>,
) -> Vec<u8> {
    let limit = SizeLimit::of(request);
    let (measured, sent) = (limit.measured_names(options), options.names());
    let wanted = count.total.min(count.max);
    let has_udp_limit = count.has_udp_limit && limit.is_minimum;
    let allowed = if has_udp_limit { wanted.min(udp_answers_max(options)) } else { wanted };
    // A response with more answers than this is always too long, so it is not encoded at all.
    let possible = allowed.min(limit.bytes / ANSWER_BYTES_MIN);

    if possible == count.total {
        let all =
            |names| encode(Selection { answers: possible, additionals: Additionals::All, names });
        let response = all(measured);
        if response.len() <= limit.bytes {
            return if measured == sent { response } else { all(sent) };
        }
    }
    let first = |answers, names| {
        encode(Selection { answers, additionals: Additionals::TargetAddresses, names })
    };
    let fitting = most(possible, |answers| first(answers, measured).len() <= limit.bytes);
    let mut response = first(fitting, sent);
    if fitting < wanted && options.enable_truncate && request.transport == Transport::Udp {
        response[2] |= TRUNCATED;
    }
    response
}

/// Finds the largest number up to `max` for which `fits` returns true, by bisection. Returns 0 if
/// there is no such number.
fn most(max: usize, fits: impl Fn(usize) -> bool) -> usize {
    if fits(max) {
        return max;
    }
    let (mut fitting, mut too_many) = (0, max);
    while too_many - fitting > 1 {
        let middle = fitting.midpoint(too_many);
        if fits(middle) { fitting = middle } else { too_many = middle }
    }
    fitting
}

fn udp_answers_max(options: &Options) -> usize {
    match options.udp_answer_limit {
        0 => UDP_ANSWERS_MAX,
        limit => limit.min(UDP_ANSWERS_MAX),
    }
}

/// If the response of a recursor is too long, removes all records except for its OPT record and
/// sets its TC bit. `response` has at least 12 bytes, and its question ends at `question_end`.
/// Source: RFC 6891, section 7.
pub(super) fn truncate_forwarded(
    mut response: Vec<u8>,
    question_end: usize,
    request: &Request<'_>,
) -> Vec<u8> {
    let bytes_max = SizeLimit::of(request).bytes;
    if response.len() <= bytes_max {
        return response;
    }
    let edns = forwarded_edns(&response, request);
    response.truncate(question_end);
    response[2] |= TRUNCATED;
    response[6..12].fill(0); // the number of records in each section
    let Some(mut edns) = edns else { return response };
    let code_high = edns.rcode_high();
    let has_edns = encode_edns(&edns, code_high, &mut response);
    if response.len() > bytes_max {
        // Only the options can be this long, for example a padding.
        response.truncate(question_end);
        *edns.options_mut() = OPT::new(Vec::new());
        encode_edns(&edns, code_high, &mut response);
    }
    response[11] = u8::from(has_edns); // the number of additional records
    response
}

/// The EDNS data in the response of a recursor. `None` if the client or the recursor doesn't
/// support EDNS. If the response has a record that can't be parsed, returns the EDNS data that this
/// server would send.
fn forwarded_edns(response: &[u8], request: &Request<'_>) -> Option<Edns> {
    let requested = request.edns?;
    match Message::from_vec(response) {
        Ok(response) => response.edns,
        Err(_) => Some(response_edns(requested, Validity::ClientNetwork)),
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use hickory_proto::op::{MessageType, Metadata, OpCode, Query};
    use hickory_proto::rr::rdata::TXT;
    use hickory_proto::rr::rdata::opt::{EdnsCode, EdnsOption};
    use hickory_proto::rr::{Name, RData, Record, RecordType};

    use super::super::recurse::question_end;
    use super::*;

    /// The response of a recursor with ten long records. `padding` is the length of an EDNS option.
    fn response(padding: Option<usize>) -> Vec<u8> {
        let name = Name::from_ascii("www.example.com.").unwrap();
        let mut message = Message::new(7, MessageType::Response, OpCode::Query);
        message.add_query(Query::query(name.clone(), RecordType::TXT));
        for _ in 0..10 {
            let text = RData::TXT(TXT::try_new([[b'x'; 200]].into_iter()).unwrap());
            message.answers.push(Record::from_rdata(name.clone(), 60, text));
        }
        message.edns = padding.map(|length| {
            let mut edns = Edns::new();
            edns.set_max_payload(1400).set_dnssec_ok(true);
            let option = EdnsOption::Unknown(12, vec![0; length]);
            edns.options_mut().options.push((EdnsCode::Padding, option));
            edns
        });
        message.to_vec().unwrap()
    }

    /// The EDNS data of the response after its truncation for a client that accepts 512 bytes.
    fn truncated_edns(response: Vec<u8>, requested: Option<&Edns>) -> Option<Edns> {
        let metadata = Metadata::new(7, MessageType::Query, OpCode::Query);
        let request = Request {
            metadata: &metadata,
            question: &[],
            questions: &[],
            edns: requested,
            transport: Transport::Udp,
            sender: Ipv4Addr::LOCALHOST.into(),
        };
        let end = question_end(&response).unwrap();
        let sent = truncate_forwarded(response, end, &request);
        assert!(sent.len() <= 512, "{} bytes", sent.len());
        let message = Message::from_vec(&sent).unwrap();
        assert!(message.metadata.truncation && message.answers.is_empty());
        assert_eq!(message.queries.len(), 1);
        message.edns
    }

    #[test]
    fn truncated_response_of_a_recursor_keeps_its_opt_record() {
        let requested = Edns::new();
        // (length of the option in the response, length of the same option in the sent response)
        for (padding, kept) in [(0, Some(0)), (300, Some(300)), (600, None)] {
            let edns = truncated_edns(response(Some(padding)), Some(&requested)).unwrap();
            assert_eq!((edns.max_payload(), edns.flags().dnssec_ok), (1400, true), "{padding}");
            let option = edns.option(EdnsCode::Padding).map(|option| match option {
                EdnsOption::Unknown(_, bytes) => bytes.len(),
                other => panic!("{other:?}"),
            });
            assert_eq!(option, kept);
        }
        assert!(truncated_edns(response(None), Some(&requested)).is_none(), "no EDNS there");
        assert!(truncated_edns(response(Some(0)), None).is_none(), "no EDNS in the request");
        let mut broken = response(Some(0));
        let end = question_end(&broken).unwrap();
        broken[end] = 0x80; // a label of an unknown type
        assert!(truncated_edns(broken, Some(&requested)).is_some());
    }
}
