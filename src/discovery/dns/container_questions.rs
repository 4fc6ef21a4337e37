//! Reads the questions about containers that Docker's resolver answers itself, and encodes the answers.
//!
//! These are A, AAAA, MX and PTR. Docker passes all other types on, also for the name of a container.
//! No answer may be cached, because a container can get another address at any time.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use base::model::shuffle;
use base::time::random;
use hickory_proto::op::Message;

use super::recurse::{HEADER_BYTES, question_end};
use super::response::Transport;

// The types of records. Source: RFC 1035, section 3.2.2; RFC 3596, section 2.1.
const A: u16 = 1;
const PTR: u16 = 12;
const MX: u16 = 15;
const AAAA: u16 = 28;
/// A pointer to the name in the question. Source: RFC 1035, section 4.1.4.
const SAME_NAME: [u8; 2] = [0xc0, 12];
/// The length of a record without its data.
const RECORD_BYTES: usize = 12;
/// Every client accepts a datagram of this length. Source: RFC 1035, section 4.2.1.
const DATAGRAM_BYTES_MIN: u16 = 512;
/// The most that a datagram can carry over IPv4.
const DATAGRAM_BYTES_MAX: u16 = 65_507;
/// The limits of an encoded name and of its labels. Source: RFC 1035, section 2.3.4.
const NAME_BYTES_MAX: usize = 255;
const LABEL_BYTES_MAX: u8 = 63;

/// A message with one question.
#[derive(Debug)]
struct Question<'a> {
    message: &'a [u8],
    /// The position after the question.
    end: usize,
    kind: u16,
}

impl<'a> Question<'a> {
    fn parse(message: &'a [u8]) -> Option<Self> {
        let end = question_end(message)?;
        let is_question = message[2] & 0xf8 == 0 && message[4..6] == [0, 1];
        let kind = u16::from_be_bytes([message[end - 4], message[end - 3]]);
        is_question.then_some(Self { message, end, kind })
    }

    /// The name without the dot at its end.
    fn name(&self) -> String {
        let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
        while self.message[at] != 0 {
            let next = at + 1 + usize::from(self.message[at]);
            labels.push(String::from_utf8_lossy(&self.message[at + 1..next]));
            at = next;
        }
        labels.join(".")
    }

    /// The length of the longest answer that the client accepts.
    fn bytes_max(&self, transport: Transport) -> u16 {
        if transport == Transport::Tcp {
            return u16::MAX;
        }
        let offered = Message::from_vec(self.message).map_or(0, |message| message.max_payload());
        offered.clamp(DATAGRAM_BYTES_MIN, DATAGRAM_BYTES_MAX)
    }

    /// An answer with one record for each item of `data`. If some don't fit, it has the flag TC.
    fn answer(&self, data: &[Vec<u8>], transport: Transport) -> Vec<u8> {
        let bytes_max = usize::from(self.bytes_max(transport));
        let mut answer = self.message[..self.end].to_vec();
        answer[2] = 0x84 | (answer[2] & 1); // an answer, with authority
        answer[3] = 0x80;
        answer[6..HEADER_BYTES].fill(0);
        let mut count = 0_u16;
        for data in data {
            if answer.len() + RECORD_BYTES + data.len() > bytes_max {
                answer[2] |= 0b10;
                break;
            }
            answer.extend(SAME_NAME);
            answer.extend(self.kind.to_be_bytes());
            answer.extend([0, 1, 0, 0, 0, 0]); // IN, a TTL of 0
            answer.extend(u16::try_from(data.len()).unwrap_or_default().to_be_bytes());
            answer.extend(data);
            count += 1;
        }
        answer[6..8].copy_from_slice(&count.to_be_bytes());
        answer
    }
}

/// A question for the addresses of a host, or for its mail servers. The second kind gets an answer
/// without records, so that mail goes to the host itself. Source: RFC 5321, section 5.1.
#[derive(Debug)]
pub struct AddressQuestion<'a> {
    /// The name without the dot at its end.
    pub name: String,
    question: Question<'a>,
}

impl<'a> AddressQuestion<'a> {
    /// Returns `None` for all other messages.
    pub fn parse(message: &'a [u8]) -> Option<Self> {
        let question = Question::parse(message).filter(|it| matches!(it.kind, A | AAAA | MX))?;
        Some(Self { name: question.name(), question })
    }

    /// The same as [`Self::answer_over`] with UDP.
    pub fn answer(&self, addresses: &[IpAddr]) -> Vec<u8> {
        self.answer_over(Transport::Udp, addresses)
    }

    /// An answer with those of the addresses that were asked for, in random order.
    pub fn answer_over(&self, transport: Transport, addresses: &[IpAddr]) -> Vec<u8> {
        let data = addresses.iter().filter_map(|address| match (address, self.question.kind) {
            (IpAddr::V4(address), A) => Some(address.octets().to_vec()),
            (IpAddr::V6(address), AAAA) => Some(address.octets().to_vec()),
            _ => None,
        });
        let mut data: Vec<_> = data.collect();
        shuffle(&mut data, random());
        self.question.answer(&data, transport)
    }
}

/// A question for the name that belongs to an address.
#[derive(Debug)]
pub struct NameQuestion<'a> {
    /// The address.
    pub address: IpAddr,
    question: Question<'a>,
}

impl<'a> NameQuestion<'a> {
    /// Returns `None` for all other messages.
    pub fn parse(message: &'a [u8]) -> Option<Self> {
        let question = Question::parse(message).filter(|it| it.kind == PTR)?;
        Some(Self { address: reversed_address(&question.name())?, question })
    }

    /// An answer with this name. Returns `None` if DNS has no such names.
    pub fn answer(&self, transport: Transport, name: &str) -> Option<Vec<u8>> {
        let mut data = Vec::new();
        for label in name.split('.') {
            let length = u8::try_from(label.len()).ok();
            data.push(length.filter(|length| (1..=LABEL_BYTES_MAX).contains(length))?);
            data.extend(label.bytes());
        }
        data.push(0);
        (data.len() <= NAME_BYTES_MAX).then(|| self.question.answer(&[data], transport))
    }
}

/// The address in a name such as `5.0.128.10.in-addr.arpa`. Source: RFC 1035, section 3.5; RFC 3596,
/// section 2.5.
fn reversed_address(name: &str) -> Option<IpAddr> {
    let name = name.to_ascii_lowercase();
    if let Some(reversed) = name.strip_suffix(".in-addr.arpa") {
        let reversed: Ipv4Addr = reversed.parse().ok()?;
        return Some(Ipv4Addr::from_bits(reversed.to_bits().swap_bytes()).into());
    }
    let digits: Vec<_> = name.strip_suffix(".ip6.arpa")?.rsplit('.').collect();
    let is_digit = |digit: &&str| matches!(digit.as_bytes(), [one] if one.is_ascii_hexdigit());
    if digits.len() != 32 || !digits.iter().all(is_digit) {
        return None;
    }
    Some(Ipv6Addr::from_bits(u128::from_str_radix(&digits.concat(), 16).ok()?).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(name: &str, kind: u8) -> Vec<u8> {
        let mut message = vec![7, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            message.push(u8::try_from(label.len()).unwrap());
            message.extend(label.bytes());
        }
        [&message[..], &[0, 0, kind, 0, 1]].concat()
    }

    fn with_edns(mut message: Vec<u8>, bytes: u16) -> Vec<u8> {
        message[11] = 1;
        [&message[..], &[0, 0, 41], &bytes.to_be_bytes(), &[0; 6]].concat()
    }

    #[test]
    fn an_answer_has_all_addresses_or_says_that_it_was_shortened() {
        let plain = question("Db.shop", 1);
        assert_eq!(AddressQuestion::parse(&plain).unwrap().name, "Db.shop");
        let many: Vec<IpAddr> = (0..5000).map(|bits| Ipv4Addr::from_bits(bits).into()).collect();
        for (message, transport, addresses, records) in [
            (plain.clone(), Transport::Udp, 1, 1),
            (plain.clone(), Transport::Udp, 30, 30),
            (plain.clone(), Transport::Udp, 31, 30),
            (with_edns(plain.clone(), 100), Transport::Udp, 31, 30),
            (with_edns(plain.clone(), 1232), Transport::Udp, 100, 75),
            (with_edns(plain.clone(), u16::MAX), Transport::Udp, 5000, 4092),
            (plain.clone(), Transport::Tcp, 300, 300),
            (plain, Transport::Tcp, 5000, 4094),
        ] {
            let asked = AddressQuestion::parse(&message).unwrap();
            let answer = asked.answer_over(transport, &many[..addresses]);
            let answer = Message::from_vec(&answer).unwrap();
            assert_eq!((answer.metadata.id, answer.answers.len()), (0x0707, records));
            assert_eq!(answer.metadata.truncation, records < addresses);
        }
    }

    #[test]
    fn an_answer_has_only_records_of_the_type_that_was_asked_for() {
        let both: [IpAddr; 2] = ["10.0.0.1".parse().unwrap(), "fd00::1".parse().unwrap()];
        for (kind, addresses, records) in
            [(1, &both[..], 1), (28, &both, 1), (28, &both[..1], 0), (15, &both, 0)]
        {
            let message = question("db", kind);
            let answer = AddressQuestion::parse(&message).unwrap().answer(addresses);
            assert_eq!(Message::from_vec(&answer).unwrap().answers.len(), records, "{kind}");
        }
    }

    #[test]
    fn a_question_for_a_name_is_answered() {
        let ipv6 = format!("a.{}D.f.IP6.arpa", "0.".repeat(29));
        for (name, address) in [("5.0.128.10.in-addr.arpa", "10.128.0.5"), (&ipv6, "fd00::a")] {
            let message = question(name, 12);
            let asked = NameQuestion::parse(&message).unwrap();
            assert_eq!(asked.address.to_string(), address);
            let answer = asked.answer(Transport::Udp, "db.shop").unwrap();
            let answer = Message::from_vec(&answer).unwrap();
            assert_eq!(answer.answers[0].data.to_string(), "db.shop.");
            for bad in ["db.".to_owned(), "a".repeat(64), "a.".repeat(128) + "a"] {
                assert_eq!(asked.answer(Transport::Udp, &bad), None);
            }
        }
    }

    #[test]
    fn other_messages_are_left_alone() {
        let mut response = question("db", 1);
        response[2] |= 0x80;
        let names = ["0.128.10.in-addr.arpa", "256.0.0.10.in-addr.arpa", "d.f.ip6.arpa", "db"];
        let others = [16, 33, 255].map(|kind| question("db", kind));
        let bad = [question(&"a".repeat(64), 1), response, vec![0; 5]];
        for message in others.into_iter().chain(bad).chain(names.map(|name| question(name, 12))) {
            assert!(AddressQuestion::parse(&message).is_none(), "{message:?}");
            assert!(NameQuestion::parse(&message).is_none(), "{message:?}");
        }
    }
}
