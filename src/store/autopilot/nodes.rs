//! Decides what the leader changes in the catalog for a member (pure), and builds the records that
//! the leader writes there.

use std::collections::BTreeMap;

use base::model::{
    AGENT_CHECK, CONSUL_VERSION, Check, CheckStatus, CheckUpdate, Member, MemberStatus, Node,
    NodeServices, Registration, SERVER_SERVICE, Service,
};

/// The output of this check for a living member.
const ALIVE: &str = "Agent alive and reachable";
/// The output of this check for a failed member.
const FAILED: &str = "Agent not live or unreachable";

/// What the catalog contains for a node name.
#[derive(Clone, Debug, Default)]
pub struct Known {
    /// The node with its services.
    pub node: Option<NodeServices>,
    /// The status of its `serfHealth` check.
    pub health: Option<CheckStatus>,
}

/// What the leader does with the node of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeAction {
    /// Nothing.
    None,
    /// Registers what the catalog lacks.
    Register {
        /// The node with its check, and the service of a server.
        registration: Box<Registration>,
        /// The id of the node that had the name before.
        after: Option<String>,
    },
    /// The name belongs to another node, which may still come back.
    Wait,
    /// Sets the `serfHealth` check to critical.
    Fail,
    /// Removes the node.
    Remove,
}

/// Decides what to do for `member`, which must be the owner of its name. `gone` gets the id of a
/// node and returns true only if certainly no member with this id takes part in the cluster.
pub fn action(member: &Member, known: &Known, gone: impl Fn(&str) -> bool) -> NodeAction {
    let holder = known.node.as_ref().map(|known| known.node.id.as_str());
    let own = holder.is_some_and(|id| id.is_empty() || id.eq_ignore_ascii_case(&member.id));
    match member.status {
        MemberStatus::Left if holder == Some(member.id.as_str()) => NodeAction::Remove,
        MemberStatus::Failed if own && known.health == Some(CheckStatus::Passing) => {
            NodeAction::Fail
        }
        MemberStatus::Leaving | MemberStatus::Left | MemberStatus::Failed => NodeAction::None,
        MemberStatus::Alive if own || holder.is_none() => register(member, known, None),
        MemberStatus::Alive => match holder {
            Some(id) if !gone(id) => NodeAction::Wait,
            other => register(member, known, other.map(str::to_owned)),
        },
    }
}

/// Decides how a living member gets its name. `after` is the id of the node that had the name
/// before.
fn register(member: &Member, known: &Known, after: Option<String>) -> NodeAction {
    // The store refuses to give the name to another node while the check of the former node is
    // passing.
    if after.is_some() && known.health == Some(CheckStatus::Passing) {
        return NodeAction::Fail;
    }
    match registration(member, known) {
        Some(registration) => NodeAction::Register { registration: Box::new(registration), after },
        None => NodeAction::None,
    }
}

/// Sets the `serfHealth` check of a node to critical.
pub fn critical(node: &str) -> CheckUpdate {
    CheckUpdate {
        node: node.to_owned(),
        check: AGENT_CHECK.to_owned(),
        status: CheckStatus::Critical,
        output: FAILED.to_owned(),
    }
}

/// Whether a registration by the leader must leave an existing node record as it is. An agent that
/// registers itself at the same time writes more than the leader knows, for example a new address.
/// If this returns true, the store creates a missing record, but does not change an existing one.
fn leaves_node(known: Option<&Node>, member: &Member) -> bool {
    known.is_none_or(|known| known.id == member.id)
}

/// The registration of what the catalog lacks for a living member; `None` if it lacks nothing.
fn registration(member: &Member, known: &Known) -> Option<Registration> {
    let record = known.node.as_ref();
    let node_known = record.is_some_and(|known| known.node.id == member.id);
    let service_known = member.server_port == 0
        || record.iter().flat_map(|known| &known.services).any(|it| {
            it.id == SERVER_SERVICE && it.port == member.server_port && it.meta == meta()
        });
    let healthy = known.health == Some(CheckStatus::Passing);
    if node_known && service_known && healthy {
        return None;
    }
    let service = (member.server_port != 0).then(|| Service {
        id: SERVER_SERVICE.to_owned(),
        name: SERVER_SERVICE.to_owned(),
        port: member.server_port,
        meta: meta(),
        ..Service::default()
    });
    let check = Check {
        id: AGENT_CHECK.to_owned(),
        name: "Serf Health Status".to_owned(),
        status: CheckStatus::Passing,
        output: ALIVE.to_owned(),
        ..Check::default()
    };
    let addresses = ["lan", "lan_ipv4", "wan", "wan_ipv4"];
    let node = Node {
        id: member.id.clone(),
        name: member.name.clone(),
        address: member.address.clone(),
        datacenter: member.datacenter.clone(),
        tagged_addresses: addresses
            .iter()
            .map(|purpose| ((*purpose).to_owned(), member.address.clone()))
            .collect(),
        meta: BTreeMap::new(),
        ..Node::default()
    };
    let skip_node_update = leaves_node(record.map(|known| &*known.node), member);
    Some(Registration { node, skip_node_update, service, checks: vec![check] })
}

/// The metadata of the service `consul`. Clients read these versions.
fn meta() -> BTreeMap<String, String> {
    let pairs = [
        ("non_voter", "false"),
        ("raft_version", "3"),
        ("serf_protocol_current", "2"),
        ("serf_protocol_max", "5"),
        ("serf_protocol_min", "1"),
        ("version", CONSUL_VERSION),
    ];
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::member;

    fn node(id: &str, address: &str) -> Node {
        Node { id: id.into(), address: address.into(), name: "n1".into(), ..Node::default() }
    }

    #[test]
    fn a_node_that_registers_itself_is_not_overwritten() {
        let member =
            Member { address: "10.0.0.1".to_owned(), ..member("aa", "n1", 1, MemberStatus::Alive) };
        for (known, leaves) in [
            (None, true),
            (Some(node("aa", "10.0.0.1")), true),
            (Some(node("aa", "10.0.0.9")), true),
            (Some(node("bb", "10.0.0.1")), false),
        ] {
            assert_eq!(leaves_node(known.as_ref(), &member), leaves, "{known:?}");
        }
    }

    /// The id of the node in the catalog, the status of its check, the status of the member,
    /// whether the member of that node is gone, and the expected action.
    #[test]
    fn a_name_is_taken_over_when_its_node_is_gone() {
        use CheckStatus::{Critical, Passing};
        use MemberStatus::{Alive, Failed, Leaving, Left};
        for (holder, health, status, gone, want) in [
            (None, None, Alive, false, "enter"),
            (Some("bb"), Some(Passing), Alive, false, "none"),
            (Some("BB"), Some(Critical), Alive, false, "enter"),
            (Some(""), Some(Passing), Alive, false, "enter"),
            (Some("aa"), Some(Passing), Alive, false, "wait"),
            (Some("aa"), Some(Critical), Alive, false, "wait"),
            (Some("aa"), Some(Passing), Alive, true, "fail"),
            (Some("aa"), Some(Critical), Alive, true, "enter after aa"),
            (Some("aa"), None, Alive, true, "enter after aa"),
            (Some("bb"), Some(Passing), Failed, false, "fail"),
            (Some("bb"), Some(Critical), Failed, false, "none"),
            (Some("aa"), Some(Passing), Failed, true, "none"),
            (Some("bb"), Some(Passing), Left, false, "remove"),
            (Some("aa"), Some(Passing), Left, true, "none"),
            (None, None, Left, false, "none"),
            (Some(""), Some(Passing), Left, false, "none"),
            (Some("bb"), Some(Passing), Leaving, false, "none"),
        ] {
            let mut member = member("bb", "n1", 1, status);
            member.server_port = 0;
            let record = holder.map(|id| NodeServices {
                node: Arc::new(node(id, &member.address)),
                services: Vec::new(),
            });
            let known = Known { node: record, health: health.clone() };
            let done = match action(&member, &known, |id| {
                assert_eq!(id, "aa");
                gone
            }) {
                NodeAction::None => "none".to_owned(),
                NodeAction::Register { after: None, .. } => "enter".to_owned(),
                NodeAction::Register { after: Some(id), .. } => format!("enter after {id}"),
                NodeAction::Wait => "wait".to_owned(),
                NodeAction::Fail => "fail".to_owned(),
                NodeAction::Remove => "remove".to_owned(),
            };
            assert_eq!(done, want, "{holder:?} {health:?} {status:?} {gone}");
        }
    }
}
