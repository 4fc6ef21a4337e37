//! Completes a response with the records of the host names that its answers point to.
//!
//! A service can be registered with a host name as its address. Then its answer is a CNAME or SRV
//! record, and the client needs the address of the target too. If the target belongs to a domain of
//! this server, its address may be another host name. If the target belongs to another domain, the
//! recursors are asked for its address.

use std::net::IpAddr;

use futures::future::join_all;
use hickory_proto::op::{Message, Query as Question};
use hickory_proto::rr::{Name, Record, RecordType};

use super::catalog::Catalog;
use super::name::{ParsedName, parse};
use super::resolve::Resolver;
use super::response::{Response, Transport};

/// Maximum number of CNAME records that are followed in a row. Source: observed on Consul 1.8.7.
const CNAME_DEPTH_MAX: usize = 3;

impl<C: Catalog> Resolver<C> {
    /// Adds the records of the targets in `cname_target` and `srv_targets` of `response`.
    pub(super) async fn with_target_records(
        &self,
        mut response: Response,
        kind: RecordType,
        client: IpAddr,
    ) -> Response {
        let wanted = match kind {
            RecordType::A | RecordType::AAAA => kind,
            RecordType::CNAME => return response,
            _ => RecordType::ANY,
        };
        if let Some(host) = response.cname_target.take() {
            response.answers.extend(self.follow(host, wanted, client).await);
        }
        let hosts = std::mem::take(&mut response.srv_targets).into_iter();
        let found = join_all(hosts.map(|host| self.follow(host, RecordType::ANY, client))).await;
        response.additionals.extend(found.into_iter().flatten());
        response
    }

    /// The records of a host name, and of the host names that its CNAME records point to.
    async fn follow(&self, host: Name, kind: RecordType, client: IpAddr) -> Vec<Record> {
        let (mut records, mut next) = (Vec::new(), Some(host));
        for _ in 0..CNAME_DEPTH_MAX {
            let Some(host) = next else { break };
            let (found, target) = self.host_records(&host, kind, client).await;
            records.extend(found);
            next = target;
        }
        records
    }

    /// The records of a host name, and the target if one of these records is a CNAME record. If the
    /// lookup fails, there are no records: the client has the host name and can look it up itself.
    async fn host_records(
        &self,
        host: &Name,
        kind: RecordType,
        client: IpAddr,
    ) -> (Vec<Record>, Option<Name>) {
        match parse(host, kind, &self.zones) {
            ParsedName::Local(zone, lookup) => {
                let context = self.context((host, kind), zone, client);
                let Ok(response) = self.look_up(context, lookup).await else {
                    return (Vec::new(), None);
                };
                let records = response.answers.into_iter().filter(is_address_or_cname);
                (records.collect(), response.cname_target)
            }
            ParsedName::External if !self.recursors.is_empty() => {
                (self.external_records(host, kind, client).await, None)
            }
            ParsedName::External | ParsedName::Reverse(_) => (Vec::new(), None),
        }
    }

    async fn external_records(&self, host: &Name, kind: RecordType, client: IpAddr) -> Vec<Record> {
        let kind = if kind == RecordType::ANY { RecordType::A } else { kind };
        let mut message = Message::query();
        message.metadata.recursion_desired = true;
        message.add_query(Question::query(host.clone(), kind));
        let Ok(request) = message.to_vec() else { return Vec::new() };
        let response = self.recursors.ask(&request, Transport::Udp, client).await;
        let Some(response) = response else { return Vec::new() };
        match Message::from_vec(&response) {
            Ok(response) => response.answers.into_iter().filter(is_address_or_cname).collect(),
            Err(_) => Vec::new(),
        }
    }
}

fn is_address_or_cname(record: &Record) -> bool {
    matches!(record.record_type(), RecordType::A | RecordType::AAAA | RecordType::CNAME)
}
