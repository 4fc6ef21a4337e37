//! Asks the resolvers of this host. Unlike the C library, this returns the time for which they keep an answer.

use std::collections::BTreeSet;
use std::net::IpAddr;

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{RData, Record, RecordType};

use super::editor::Data;
use super::wire::{ask, data_of, plain_name, question};

pub(super) const PORT: u16 = 53;
/// Maximum number of resolvers that programs use. Source: resolv.conf(5), `MAXNS`.
const RESOLVERS_MAX: usize = 3;

/// Where DNS leads a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Resolved {
    pub addresses: BTreeSet<IpAddr>,
    /// The longest time for which the resolver keeps a part of the answer, in seconds.
    pub ttl: u32,
}

/// `None` if no resolver knows the answer.
pub(crate) async fn resolve(name: &str) -> Option<Resolved> {
    let mut resolved = Resolved::default();
    for kind in [RecordType::A, RecordType::AAAA] {
        for record in look_up(name, kind).await? {
            resolved.ttl = resolved.ttl.max(record.ttl);
            if let Some(Data::Address(address)) = data_of(&record.data) {
                resolved.addresses.insert(address);
            }
        }
    }
    Some(resolved)
}

/// The names of the name servers of a zone. The list is empty if they are unknown.
pub(super) async fn name_servers(zone: &str) -> Vec<String> {
    let records = look_up(zone, RecordType::NS).await.unwrap_or_default();
    let name_of = |record: &Record| match &record.data {
        RData::NS(server) => Some(plain_name(&server.0)),
        _ => None,
    };
    records.iter().filter_map(name_of).collect()
}

async fn look_up(name: &str, kind: RecordType) -> Option<Vec<Record>> {
    let mut question = question(name, kind).ok()?;
    question.metadata.recursion_desired = true;

    let settings = tokio::fs::read_to_string("/etc/resolv.conf").await.ok()?;
    for resolver in resolvers(&settings) {
        if let Ok(answer) = ask((resolver, PORT).into(), &question).await
            && matches!(
                answer.metadata.response_code,
                ResponseCode::NoError | ResponseCode::NXDomain
            )
        {
            return Some(answer.answers);
        }
    }
    None
}

fn resolvers(settings: &str) -> Vec<IpAddr> {
    let address =
        |line: &str| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok();
    settings.lines().filter_map(address).take(RESOLVERS_MAX).collect()
}
