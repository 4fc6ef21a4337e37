//! Finds out where DNS leads a name.
//!
//! A resolver remembers for up to an hour that a name doesn't exist, whereas an authority asks the zone's own name servers.
//! So [`Resolver::ask_zone`] does the same, and needs the resolvers only to find these servers.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;

use base::time;
use engines::proxy::has_route;
use futures::future::join_all;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{RData, Record, RecordType};

use super::editor::Data;
use super::wire::{ask, data_of, plain_name, question};

pub(super) const PORT: u16 = 53;
/// Maximum number of resolvers that programs use. Source: resolv.conf(5), `MAXNS`.
const RESOLVERS_MAX: usize = 3;
/// Maximum number of name servers of a zone that are asked.
const SERVERS_MAX: usize = 2;
/// Maximum number of CNAMEs and delegations that are followed.
const HOPS_MAX: usize = 8;
/// The types of records that are for private use, so that no zone has them. Source: RFC 6895, section 3.1.
const PRIVATE_TYPES: Range<u16> = 0xff00..0xffff;

/// Where DNS leads a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Resolved {
    pub addresses: BTreeSet<IpAddr>,
    /// The longest time for which the resolver keeps a part of the answer, in seconds.
    pub ttl: u32,
}

/// The resolvers of this host.
pub(crate) struct Resolver {
    pub(super) addresses: Vec<IpAddr>,
    /// The port of all name servers.
    pub(super) port: u16,
}

/// What a zone's name server says about a name.
enum Reply {
    Addresses(BTreeSet<IpAddr>),
    Alias(String),
    /// The name is in a zone with these name servers.
    Delegation(Vec<String>),
}

impl Resolver {
    pub(crate) async fn of_host() -> Self {
        let settings = tokio::fs::read_to_string("/etc/resolv.conf").await.unwrap_or_default();
        let lines = settings.lines().filter_map(|line| line.strip_prefix("nameserver"));
        let addresses = lines.filter_map(|rest| rest.split_whitespace().next()?.parse().ok());
        Self { addresses: addresses.take(RESOLVERS_MAX).collect(), port: PORT }
    }

    /// `None` if no resolver knows the answer. Unlike the C library, this returns the time for which they keep it.
    pub(crate) async fn resolve(&self, name: &str) -> Option<Resolved> {
        let mut resolved = Resolved::default();
        for kind in [RecordType::A, RecordType::AAAA] {
            let answers = self.look_up(name, kind).await?.answers;
            resolved.ttl = answers.iter().map(|record| record.ttl).fold(resolved.ttl, u32::max);
            resolved.addresses.extend(addresses_in(&answers));
        }
        Some(resolved)
    }

    /// The addresses that the name servers of its zone have for a name. `None` if they can't be found or asked.
    pub(crate) async fn ask_zone(&self, name: &str) -> Option<BTreeSet<IpAddr>> {
        let mut name = name.to_owned();
        let mut servers = self.closest_servers(&name).await;
        for _ in 0..HOPS_MAX {
            let replies = join_all(
                servers.iter().take(SERVERS_MAX).map(|server| self.ask_server(server, &name)),
            )
            .await;

            // A secondary may not have a new record yet.
            let is_empty = |reply: &Reply| matches!(reply, Reply::Addresses(all) if all.is_empty());
            match replies.into_iter().flatten().min_by_key(is_empty)? {
                Reply::Addresses(addresses) => return Some(addresses),
                Reply::Delegation(next) => servers = next,
                Reply::Alias(target) => {
                    servers = self.closest_servers(&target).await;
                    name = target;
                }
            }
        }
        None
    }

    /// The addresses of a name that has come to exist since the resolver has cached its absence. The set is empty if
    /// the resolver doesn't reveal them, and `None` if the name doesn't exist, or has no address.
    ///
    /// This is for a host whose firewall lets it ask only its resolver. Unbound caches an absence for one type of
    /// record, so a question for a rare type reaches the zone. BIND and systemd-resolved cache it for all types.
    pub(crate) async fn look_past_cache(&self, name: &str) -> Option<BTreeSet<IpAddr>> {
        if self.look_up(name, RecordType::A).await?.metadata.response_code != ResponseCode::NXDomain
        {
            return None;
        }
        let offset = u16::try_from(time::random() % PRIVATE_TYPES.len() as u64).ok()?;
        let fresh = self.look_up(name, RecordType::from(PRIVATE_TYPES.start + offset)).await?;
        if fresh.metadata.response_code == ResponseCode::NXDomain {
            return None;
        }
        let any = self.look_up(name, RecordType::ANY).await;
        Some(any.map_or_default(|answer| addresses_in(&answer.answers).collect()))
    }

    /// The names of the name servers of a zone. The list is empty if they are unknown.
    pub(super) async fn name_servers(&self, zone: &str) -> Vec<String> {
        let mut records =
            self.look_up(zone, RecordType::NS).await.map_or_default(|answer| answer.answers);
        // The answer for an alias has the servers of its target.
        records.retain(|record| plain_name(&record.name) == zone);
        servers_in(&records)
    }

    /// The name servers of the closest parent that is a zone. Asking for the name itself would cache its absence.
    async fn closest_servers(&self, name: &str) -> Vec<String> {
        let mut zone = name;
        // A name of two labels is most likely a zone, and the servers of a top-level domain need no further load.
        if let Some((_, parent)) = name.split_once('.').filter(|(_, parent)| parent.contains('.')) {
            zone = parent;
        }
        loop {
            let servers = self.name_servers(zone).await;
            match zone.split_once('.') {
                Some((_, parent)) if servers.is_empty() => zone = parent,
                _ => return servers,
            }
        }
    }

    async fn ask_server(&self, server: &str, name: &str) -> Option<Reply> {
        let addresses = self.resolve(server).await?.addresses;
        let server = (addresses.into_iter().find(|address| has_route(*address))?, self.port).into();
        let questions =
            [question(name, RecordType::A).ok()?, question(name, RecordType::AAAA).ok()?];
        let (ipv4, ipv6) = tokio::join!(ask(server, &questions[0]), ask(server, &questions[1]));
        let ipv4 = ipv4.ok().filter(is_answer)?;

        if !ipv4.metadata.authoritative {
            let servers = servers_in(&ipv4.authorities);
            return (ipv4.answers.is_empty() && !servers.is_empty())
                .then_some(Reply::Delegation(servers));
        }
        let mut own = ipv4.answers.iter().filter(|record| plain_name(&record.name) == name);
        if let Some(Data::Alias(target)) = own.next().and_then(|record| data_of(&record.data)) {
            return Some(Reply::Alias(target));
        }
        let ipv6 = ipv6.map_or_default(|answer| answer.answers);
        Some(Reply::Addresses(addresses_in(&ipv4.answers).chain(addresses_in(&ipv6)).collect()))
    }

    async fn look_up(&self, name: &str, kind: RecordType) -> Option<Message> {
        let mut question = question(name, kind).ok()?;
        question.metadata.recursion_desired = true;
        for resolver in &self.addresses {
            if let Ok(answer) = ask((*resolver, self.port).into(), &question).await
                && is_answer(&answer)
            {
                return Some(answer);
            }
        }
        None
    }
}

pub(super) fn is_answer(message: &Message) -> bool {
    matches!(message.metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain)
}

fn addresses_in(records: &[Record]) -> impl Iterator<Item = IpAddr> {
    records.iter().filter_map(|record| record.data.ip_addr())
}

fn servers_in(records: &[Record]) -> Vec<String> {
    let mut servers = Vec::new();
    for record in records {
        if let RData::NS(server) = &record.data {
            servers.push(plain_name(&server.0));
        }
    }
    servers
}
