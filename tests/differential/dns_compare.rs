//! Sends DNS queries to both programs, normalizes their responses, and finds the differences.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Edns, Message, Query};
use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsCode, EdnsOption};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::harness::Transport;

/// How long a response may take. If neither program responds, they count as equal.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// How long to wait for a response that is not expected to come.
const NO_RESPONSE_LIMIT: Duration = Duration::from_millis(300);
/// The id of every question.
const ID: u16 = 4711;

/// A query to send.
#[derive(Clone)]
pub(super) struct Question {
    /// The question's name as text, with `\.` for a dot inside a label.
    pub(super) name: &'static str,
    pub(super) kind: RecordType,
    pub(super) class: DNSClass,
    /// The transports to use, one after the other.
    pub(super) transport: &'static [Transport],
    /// Whether the query has an EDNS client subnet.
    pub(super) subnet: bool,
    /// Builds the raw message, for cases that the fields above can't express.
    pub(super) raw: Option<fn() -> Vec<u8>>,
    /// Whether only the numbers of records are compared, because the selection of records is
    /// random.
    pub(super) counted: bool,
    /// The intended difference, if there is one.
    pub(super) differs: Option<&'static KnownDifference>,
}

const ALL_TRANSPORTS: &[Transport] = &[Transport::Udp, Transport::Edns(1232), Transport::Tcp];

/// A query over the usual transports: plain UDP, EDNS with 1232 bytes, and TCP.
pub(super) const fn question(name: &'static str, kind: RecordType) -> Question {
    Question {
        name,
        kind,
        class: DNSClass::IN,
        transport: ALL_TRANSPORTS,
        subnet: false,
        raw: None,
        counted: false,
        differs: None,
    }
}

/// A raw UDP message that no ordinary client sends.
pub(super) const fn raw(what: &'static str, bytes: fn() -> Vec<u8>) -> Question {
    Question { raw: Some(bytes), transport: &[Transport::Udp], ..question(what, RecordType::A) }
}

impl Question {
    pub(super) const fn differs(mut self, how: &'static KnownDifference) -> Self {
        self.differs = Some(how);
        self
    }

    pub(super) const fn transport(mut self, transport: &'static [Transport]) -> Self {
        self.transport = transport;
        self
    }

    pub(super) const fn class(mut self, class: DNSClass) -> Self {
        self.class = class;
        self
    }

    pub(super) const fn for_subnet(mut self) -> Self {
        self.subnet = true;
        self.transport = &[Transport::Edns(1232), Transport::Tcp];
        self
    }

    pub(super) const fn counted(mut self) -> Self {
        self.counted = true;
        self
    }

    fn message(&self, name: &str, transport: Transport) -> Vec<u8> {
        if let Some(raw) = self.raw {
            return raw();
        }
        let mut query = Query::query(parse_name(name), self.kind);
        query.set_query_class(self.class);
        let mut message = Message::query();
        message.metadata.id = ID;
        message.metadata.recursion_desired = true;
        message.add_query(query);
        let bytes = match transport {
            Transport::Edns(bytes) => Some(bytes),
            Transport::Udp | Transport::Tcp => self.subnet.then_some(1232),
        };
        if let Some(bytes) = bytes {
            let mut edns = Edns::new();
            edns.set_max_payload(bytes);
            if self.subnet {
                let subnet = ClientSubnet::new(Ipv4Addr::new(10, 1, 0, 0).into(), 16, 0);
                edns.options_mut().insert(EdnsOption::Subnet(subnet));
            }
            message.set_edns(edns);
        }
        message.to_vec().expect("the query can be encoded")
    }

    /// Sends the query to the agent at `address`. `masks` pairs the values that are specific to
    /// this agent with their placeholders. The query's name may contain these placeholders.
    pub(super) async fn send(
        &self,
        address: Ipv4Addr,
        transport: Transport,
        masks: &[(String, &'static str)],
    ) -> Answer {
        let name = masks
            .iter()
            .fold(self.name.to_owned(), |name, (own, placeholder)| name.replace(placeholder, own));
        let message = self.message(&name, transport);
        let at = SocketAddr::from((address, 8600));
        let limit = if self.raw.is_some() { NO_RESPONSE_LIMIT } else { ANSWER_LIMIT };
        let exchange = async {
            match transport {
                Transport::Tcp => exchange_tcp(at, &message).await,
                Transport::Udp | Transport::Edns(_) => exchange_udp(at, &message).await,
            }
        };
        match timeout(limit, exchange).await {
            Ok(Ok(bytes)) => Answer::read(&bytes, masks, self.counted),
            Ok(Err(_)) | Err(_) => Answer::default(),
        }
    }
}

/// Builds a name from arbitrary labels, including those that are invalid in host names.
pub(super) fn parse_name(text: &str) -> Name {
    let text = text.replace("\\.", "\0");
    let labels = text.split('.').filter(|label| !label.is_empty());
    let labels: Vec<String> = labels.map(|label| label.replace('\0', ".")).collect();
    Name::from_labels(labels.iter().map(String::as_bytes)).expect("the DNS name is valid")
}

async fn exchange_udp(at: SocketAddr, question: &[u8]) -> std::io::Result<Vec<u8>> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    socket.connect(at).await?;
    socket.send(question).await?;
    let mut answer = vec![0; 65_535];
    let length = socket.recv(&mut answer).await?;
    answer.truncate(length);
    Ok(answer)
}

async fn exchange_tcp(at: SocketAddr, question: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(at).await?;
    let length = u16::try_from(question.len()).expect("the query is shorter than 64 KiB");
    let framed = [&length.to_be_bytes()[..], question].concat();
    stream.write_all(&framed).await?;
    let length = stream.read_u16().await?;
    let mut answer = vec![0; usize::from(length)];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}

/// A part of a response that is compared separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Code,
    Flags,
    Question,
    Answers,
    Authority,
    Additional,
    Edns,
}

const PARTS: [Part; 7] = [
    Part::Code,
    Part::Flags,
    Part::Question,
    Part::Answers,
    Part::Authority,
    Part::Additional,
    Part::Edns,
];

/// A response as text. All fields are empty if there was no response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) code: String,
    pub(super) flags: BTreeSet<&'static str>,
    pub(super) question: Vec<String>,
    pub(super) answers: Vec<String>,
    pub(super) authority: Vec<String>,
    pub(super) additional: Vec<String>,
    pub(super) edns: String,
    /// The size on the wire.
    pub(super) bytes: usize,
}

impl Answer {
    fn read(bytes: &[u8], masks: &[(String, &'static str)], counted: bool) -> Self {
        let mut read = Self { bytes: bytes.len(), ..Self::default() };
        let Some(head) = bytes.first_chunk::<12>() else {
            read.code = format!("{} bytes", bytes.len());
            return read;
        };
        let flag = |byte: usize, bit: u8, name| (head[byte] & bit != 0).then_some(name);
        let flags = [
            flag(2, 0x80, "qr"),
            flag(2, 0x04, "aa"),
            flag(2, 0x02, "tc"),
            flag(2, 0x01, "rd"),
            flag(3, 0x80, "ra"),
            flag(3, 0x20, "ad"),
            flag(3, 0x10, "cd"),
        ];
        read.flags = flags.into_iter().flatten().collect();
        assert_eq!(head[..2], ID.to_be_bytes(), "the response has the id of another query");
        let Ok(message) = Message::from_vec(bytes) else {
            read.code = format!("not readable, code {}", head[3] & 0x0f);
            return read;
        };
        let lines = |records: &[Record]| {
            let mut lines: Vec<String> =
                records.iter().map(|record| masked(line(record), masks)).collect();
            lines.sort();
            if counted { counts(&lines) } else { lines }
        };
        read.code = format!("{:?}", message.metadata.response_code).to_uppercase();
        let format_question =
            |it: &Query| masked(format!("{} {}", it.name(), it.query_type()), masks);
        read.question = message.queries.iter().map(format_question).collect();
        read.answers = lines(&message.answers);
        read.authority = lines(&message.authorities);
        read.additional = lines(&message.additionals);
        read.edns = message.edns.as_ref().map_or_else(String::new, |edns| {
            let subnet = match edns.option(EdnsCode::Subnet) {
                Some(EdnsOption::Subnet(it)) => {
                    format!(" {}/{} for {}", it.addr(), it.source_prefix(), it.scope_prefix())
                }
                _ => String::new(),
            };
            format!("{} bytes{subnet}", edns.max_payload())
        });
        read
    }

    fn part(&self, part: Part) -> String {
        let list = |lines: &[String]| format!("[{}]", lines.join(" | "));
        match part {
            Part::Code => self.code.clone(),
            Part::Flags => self.flags.iter().copied().collect::<Vec<_>>().join(" "),
            Part::Question => list(&self.question),
            Part::Answers => list(&self.answers),
            Part::Authority => list(&self.authority),
            Part::Additional => list(&self.additional),
            Part::Edns => self.edns.clone(),
        }
    }
}

fn masked(text: String, masks: &[(String, &'static str)]) -> String {
    masks.iter().fold(text, |text, (own, placeholder)| text.replace(own, placeholder))
}

/// Formats owner, TTL, class, type and data of a record. The serial of a SOA record is omitted,
/// because it is a time.
fn line(record: &Record) -> String {
    let data = match &record.data {
        RData::SOA(soa) => format!(
            "{} {} {} {} {} {}",
            soa.mname, soa.rname, soa.refresh, soa.retry, soa.expire, soa.minimum
        ),
        RData::TXT(text) => {
            let parts = text.txt_data.iter().map(|part| String::from_utf8_lossy(part));
            format!("{:?}", parts.collect::<Vec<_>>())
        }
        other => other.to_string(),
    };
    let (name, kind) = (record.name.to_string(), record.record_type());
    format!("{name} {} {} {kind} {data}", record.ttl, record.dns_class)
}

/// Counts the records of each type.
fn counts(lines: &[String]) -> Vec<String> {
    let kinds: Vec<&str> = lines.iter().filter_map(|line| line.split(' ').nth(3)).collect();
    let distinct: BTreeSet<&str> = kinds.iter().copied().collect();
    let count = |kind: &str| kinds.iter().filter(|it| **it == kind).count();
    distinct.into_iter().map(|kind| format!("{} {kind}", count(kind))).collect()
}

/// An intended difference from Consul.
pub(super) struct KnownDifference {
    pub(super) name: &'static str,
    pub(super) reason: &'static str,
    pub(super) parts: &'static [Part],
    /// Whether Consul's response and ours differ in exactly this way.
    pub(super) applies: fn(&Answer, &Answer) -> bool,
}

/// A part that differs.
#[derive(Debug)]
pub(super) struct Difference {
    pub(super) part: Part,
    pub(super) theirs: String,
    pub(super) ours: String,
}

/// Returns all differences between the real Consul's response and ours.
pub(super) fn differences(theirs: &Answer, ours: &Answer) -> Vec<Difference> {
    let both = PARTS.iter().map(|part| (*part, theirs.part(*part), ours.part(*part)));
    both.filter(|(_, theirs, ours)| theirs != ours)
        .map(|(part, theirs, ours)| Difference { part, theirs, ours })
        .collect()
}
