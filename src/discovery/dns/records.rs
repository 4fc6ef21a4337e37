//! Builds single records: addresses, metadata as text, and the SOA record.

use std::net::IpAddr;

use base::model::{Node, PROBLEM_META};
use hickory_proto::rr::rdata::{A, AAAA, SOA, TXT};
use hickory_proto::rr::{Name, RData, Record};

use super::context::AnswerContext;
use super::options::seconds;

/// Maximum length of a string in a TXT record, in bytes. Source: RFC 1035, section 3.3.
const TXT_STRING_BYTES_MAX: usize = 255;
/// If a metadata key has this prefix, its TXT record contains only the value, without the key.
/// Source: Consul, `node_meta`.
const VALUE_ONLY_PREFIX: &str = "rfc1035-";

/// An A or AAAA record.
pub(super) fn address_record(owner: Name, ttl: u32, ip: IpAddr) -> Record {
    let data = match ip {
        IpAddr::V4(ip) => RData::A(A(ip)),
        IpAddr::V6(ip) => RData::AAAA(AAAA(ip)),
    };
    Record::from_rdata(owner, ttl, data)
}

/// A TXT record for each key of a node's metadata. Source: RFC 1464, section 2.
pub(super) fn metadata_records(owner: &Name, ttl: u32, node: &Node) -> Vec<Record> {
    let record = |(key, value): (&String, &String)| {
        let is_value_only = key.to_ascii_lowercase().starts_with(VALUE_ONLY_PREFIX);
        let text = if is_value_only { value.clone() } else { attribute(key, value) };
        let mut strings: Vec<&[u8]> = text.as_bytes().chunks(TXT_STRING_BYTES_MAX).collect();
        if strings.is_empty() {
            strings.push(&[]); // a TXT record has at least one string
        }
        let text = TXT::try_new(strings.into_iter()).ok()?; // no message has room for a longer one
        Some(Record::from_rdata(owner.clone(), ttl, RData::TXT(text)))
    };
    // The sentences about problems would take the room of addresses in an answer.
    node.meta.iter().filter(|(key, _)| !key.starts_with(PROBLEM_META)).filter_map(record).collect()
}

/// `key=value`, with special characters quoted by a grave accent. Source: RFC 1464, section 2.
fn attribute(key: &str, value: &str) -> String {
    let core = key.trim_matches(' ');
    let lead = key.len() - key.trim_start_matches(' ').len();
    let trail = key.len() - lead - core.len();
    let mut text = "` ".repeat(lead);
    for character in core.chars() {
        if matches!(character, '`' | '=') {
            text.push('`');
        }
        text.push(character);
    }
    text.push_str(&"` ".repeat(trail));
    text.push('=');
    text.push_str(&value.replace('`', "``"));
    text
}

/// The SOA record of the domain in the question. `None` if the domain is so long that the names of
/// its server and its mailbox would not be valid.
pub(super) fn soa_record(context: AnswerContext<'_>) -> Option<Record> {
    let (zone, soa) = (&context.zone.name, context.options.soa);
    let under = |label: &[u8]| zone.prepend_label(label).ok();
    let number = |span| i32::try_from(seconds(span)).unwrap_or(i32::MAX);
    let data = SOA::new(
        under(b"ns")?,
        under(b"hostmaster")?,
        context.now,
        number(soa.refresh),
        number(soa.retry),
        number(soa.expire),
        seconds(soa.min_ttl),
    );
    Some(Record::from_rdata(zone.clone(), seconds(soa.min_ttl), RData::SOA(data)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_quoted_and_split() {
        let table = [
            ("k", "v", "k=v"),
            ("a=b", "c=d", "a`=b=c=d"),
            ("a`b", "c`d", "a``b=c``d"),
            (" a b  ", "", "` a b` ` ="),
            ("  ", "x", "` ` =x"),
        ];
        for (key, value, expected) in table {
            assert_eq!(attribute(key, value), expected, "{key:?}");
        }
        let meta = [("k".to_owned(), "v".repeat(400)), ("rfc1035-e".to_owned(), String::new())];
        let long = Node { meta: meta.into(), ..Node::default() };
        let lengths = |record: &Record| match &record.data {
            RData::TXT(text) => text.txt_data.iter().map(|string| string.len()).collect::<Vec<_>>(),
            other => panic!("{other}"),
        };
        let records = metadata_records(&Name::root(), 0, &long);
        assert_eq!(records.iter().map(lengths).collect::<Vec<_>>(), [vec![255, 147], vec![0]]);
    }
}
