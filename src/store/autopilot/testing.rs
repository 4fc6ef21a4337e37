//! Members for tests.

use std::collections::BTreeMap;

use base::model::{Member, MemberStatus};

/// A server with this id, name and number.
pub fn member(id: &str, name: &str, raft: u64, status: MemberStatus) -> Member {
    Member {
        id: id.to_owned(),
        name: name.to_owned(),
        address: format!("10.0.0.{raft}"),
        port: 8301,
        server_port: 8300,
        datacenter: "dc1".to_owned(),
        expect: 0,
        bootstrapped: true,
        tags: BTreeMap::new(),
        status,
        generation: raft,
        raft,
    }
}
