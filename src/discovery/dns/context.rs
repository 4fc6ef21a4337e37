//! Everything that an answer depends on, except for the data of the catalog. Also builds the names
//! that answers contain.

use std::net::IpAddr;

use hickory_proto::rr::{Name, RecordType};

use super::name::Zone;
use super::options::Options;
use crate::translation::Scope;

/// A question, with everything else that its answer depends on. Randomness and time are plain
/// values, so that tests can set them.
#[derive(Clone, Copy, Debug)]
pub(super) struct AnswerContext<'a> {
    /// The name in the question, as the client spelled it.
    pub(super) name: &'a Name,
    /// The type of the records that the client asks for.
    pub(super) kind: RecordType,
    /// The domain that the name belongs to. Names in the answer belong to the same domain.
    pub(super) zone: &'a Zone,
    pub(super) options: &'a Options,
    /// The datacenter that the data comes from.
    pub(super) datacenter: &'a str,
    /// Which of its addresses the client gets.
    pub(super) scope: Scope,
    /// Seconds since 1970, for the serial number of the SOA record.
    pub(super) now: u32,
    /// Determines the order of the answers.
    pub(super) seed: u64,
    /// The client's address. If a forwarder sent only the client's network, this is the address of
    /// that network.
    pub(super) client: IpAddr,
}

impl AnswerContext<'_> {
    /// `<node>.node.<datacenter>.<domain>`, if that is a valid domain name.
    pub(super) fn node_name(&self, node: &str) -> Option<Name> {
        self.name_under_zone(node, "node")
    }

    /// `<service>.service.<datacenter>.<domain>`, if that is a valid domain name.
    pub(super) fn service_name(&self, service: &str) -> Option<Name> {
        self.name_under_zone(service, "service")
    }

    /// `<address in hexadecimal>.addr.<datacenter>.<domain>`, if that is a valid domain name.
    pub(super) fn address_name(&self, ip: IpAddr) -> Option<Name> {
        let hex = match ip {
            IpAddr::V4(ip) => format!("{:08x}", ip.to_bits()),
            IpAddr::V6(ip) => format!("{:032x}", ip.to_bits()),
        };
        self.name_under_zone(&hex, "addr")
    }

    fn name_under_zone(&self, name: &str, keyword: &str) -> Option<Name> {
        let labels = name.split('.').chain([keyword, self.datacenter]);
        Name::from_labels(labels.map(str::as_bytes)).ok()?.append_domain(&self.zone.name).ok()
    }
}
