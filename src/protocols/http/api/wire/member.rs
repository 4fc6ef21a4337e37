//! Cluster members as JSON, with Serf's tags.

use std::collections::BTreeMap;

use base::model::{CONSUL_VERSION, Member};
use serde::Serialize;

/// Serf's protocol versions (lowest, highest, current), which old clients print.
const PROTOCOL: [u8; 3] = [1, 5, 2];
/// Serf's delegate versions (lowest, highest, current).
const DELEGATE: [u8; 3] = [2, 5, 4];

/// A member as `/v1/agent/members` shows it.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct MemberJson<'a> {
    name: String,
    addr: &'a str,
    port: u16,
    tags: BTreeMap<String, String>,
    status: u8,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

impl<'a> MemberJson<'a> {
    /// Converts the member.
    pub(crate) fn of(member: &'a Member) -> Self {
        Self {
            name: member.name.clone(),
            addr: &member.address,
            port: member.port,
            tags: tags(member),
            status: member.status as u8,
            protocol_min: PROTOCOL[0],
            protocol_max: PROTOCOL[1],
            protocol_cur: PROTOCOL[2],
            delegate_min: DELEGATE[0],
            delegate_max: DELEGATE[1],
            delegate_cur: DELEGATE[2],
        }
    }

    /// Converts a server as a member of Consul's WAN cluster.
    pub(crate) fn of_wan(member: &'a Member) -> Self {
        let mut shown = Self { name: wan_name(member), ..Self::of(member) };
        shown.tags.remove("wan_join_port");
        shown
    }
}

/// The name of a server among those of all datacenters.
pub(crate) fn wan_name(server: &Member) -> String {
    format!("{}.{}", server.name, server.datacenter)
}

/// Returns the member's own tags, and adds the tags of a Consul agent that the member doesn't set.
fn tags(member: &Member) -> BTreeMap<String, String> {
    let server = member.server_port > 0;
    let mut tags = member.tags.clone();
    let mut add = |name: &str, value: String| {
        tags.entry(name.to_owned()).or_insert(value);
    };
    add("role", if server { "consul" } else { "node" }.to_owned());
    add("dc", member.datacenter.clone());
    add("id", member.id.clone());
    add("build", format!("{CONSUL_VERSION}:"));
    add("segment", String::new());
    add("acls", "0".to_owned());
    for (name, value) in [("vsn", "2"), ("vsn_min", "2"), ("vsn_max", "3")] {
        add(name, value.to_owned());
    }
    if server {
        add("port", member.server_port.to_string());
        add("raft_vsn", "3".to_owned());
        if member.expect > 1 {
            add("expect", member.expect.to_string());
        }
    }
    tags
}

#[cfg(test)]
mod tests {
    use base::model::MemberStatus;

    use super::*;
    use crate::json;

    #[test]
    fn a_server_carries_serfs_tags() {
        let member = Member {
            id: "i".into(),
            name: "n".into(),
            address: "127.0.0.1".into(),
            port: 8301,
            server_port: 8300,
            datacenter: "dc1".into(),
            expect: 3,
            bootstrapped: false,
            tags: BTreeMap::new(),
            status: MemberStatus::Failed,
            generation: 1,
            raft: 0,
        };
        assert_eq!(
            String::from_utf8(json::bytes(&MemberJson::of(&member), false)).unwrap(),
            concat!(
                r#"{"Name":"n","Addr":"127.0.0.1","Port":8301,"Tags":{"acls":"0","#,
                r#""build":"1.8.7:","dc":"dc1","expect":"3","id":"i","port":"8300","#,
                r#""raft_vsn":"3","role":"consul","segment":"","vsn":"2","vsn_max":"3","#,
                r#""vsn_min":"2"},"Status":4,"ProtocolMin":1,"ProtocolMax":5,"ProtocolCur":2,"#,
                r#""DelegateMin":2,"DelegateMax":5,"DelegateCur":4}"#,
            )
        );
        let agent = Member { server_port: 0, ..member };
        let agent = Member { port: 8302, ..agent };
        let shown = MemberJson::of_wan(&agent);
        assert_eq!((shown.name.as_str(), shown.tags["role"].as_str()), ("n.dc1", "node"));
        assert_eq!(shown.port, 8302);
    }
}
