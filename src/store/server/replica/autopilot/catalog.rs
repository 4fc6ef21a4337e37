//! Keeps the catalog's nodes in line with the cluster members while this server leads.
//!
//! The leader updates the node of a member when the member has changed, and compares all members
//! with the catalog once a minute. The catalog may also contain nodes that have an agent's check but no
//! member, for example after a backup was restored. The checks of such nodes become critical after half a minute, and
//! the nodes are removed five minutes later. Consul removes such nodes in its next round. The delay
//! in Portolan gives an operator time to notice which nodes came from the backup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use autopilot::names::{Names, folded, is_there};
use autopilot::nodes::{self, Known, NodeAction};
use base::model::{
    AGENT_CHECK, Answer, CheckStatus, Command, Deregistration, Member, MemberStatus, NodeServices,
    Query,
};
use base::{limits, time};
use tokio::time::Instant;

use crate::replica::handle::Inner;
use crate::replica::leader::{self, ROUND};

/// How often the leader looks for nodes without a member, while there are such nodes.
const UNSEEN_ROUND: Duration = Duration::from_secs(5);

/// What the leader remembers during one term.
struct CatalogSync {
    /// When this server began to lead.
    began: Instant,
    /// The members whose nodes are up to date, by id. Each member is stored as it was when its node
    /// was updated.
    handled: BTreeMap<String, Arc<Member>>,
    /// The id of the last known owner of each name.
    owners: BTreeMap<String, String>,
    /// The refused members, each with the owner of its name. Each pair is logged once.
    refused: BTreeSet<(String, String)>,
    /// The nodes without a member, and since when.
    orphans: BTreeMap<String, Instant>,
    /// When all members were last compared.
    swept: Option<Instant>,
    /// How many times a backup or a snapshot had replaced the state when all members were last
    /// compared.
    replaced: u64,
    /// When the leader last looked for nodes without a member.
    compared: Option<Instant>,
}

/// Keeps the catalog up to date. Never returns: the caller drops the future when this server no
/// longer leads.
pub(in crate::replica) async fn keep_nodes(inner: &Inner) {
    let mut sync = CatalogSync {
        began: time::now(),
        handled: BTreeMap::new(),
        owners: BTreeMap::new(),
        refused: BTreeSet::new(),
        orphans: BTreeMap::new(),
        swept: None,
        replaced: inner.replaced.count(),
        compared: None,
    };
    let mut changes = inner.members.clone();
    changes.mark_changed();
    loop {
        if sync.must_sweep(inner) {
            sync.handled.clear();
            sync.swept = Some(time::now());
            sync.replaced = inner.replaced.count();
            sync.compared = None;
            remove_lost_members(inner, &inner.members());
            changes.mark_changed();
        }
        if changes.has_changed().unwrap_or(false) {
            changes.borrow_and_update();
            if !sync.round(inner, &inner.members()).await {
                changes.mark_changed(); // try again in the next round
            }
        }
        if sync.must_compare() {
            sync.compare(inner, &inner.members()).await;
        }
        tokio::time::sleep(ROUND).await;
    }
}

impl CatalogSync {
    /// Whether all members must be compared with the catalog. This is necessary once a minute, and
    /// at once after a backup has replaced the catalog.
    fn must_sweep(&self, inner: &Inner) -> bool {
        self.swept.is_none_or(|at| at.elapsed() >= limits::RECONCILE_INTERVAL)
            || inner.replaced.count() != self.replaced
    }

    /// Whether it is time to look for nodes without a member.
    fn must_compare(&self) -> bool {
        let every = if self.orphans.is_empty() { limits::RECONCILE_INTERVAL } else { UNSEEN_ROUND };
        self.compared.is_none_or(|at| at.elapsed() >= every)
    }

    /// Updates the nodes of the members that have changed. False means that the next round must try
    /// again.
    async fn round(&mut self, inner: &Inner, members: &[Arc<Member>]) -> bool {
        let names = Names::of(members, |name| id_of(inner, name));
        let mut done = true;
        for (member, holder) in &names.refused {
            done = false; // the name may become free
            if self.refused.insert((member.id.clone(), holder.id.clone())) {
                log_refused(member, &holder.id);
            }
        }
        for member in &names.owners {
            let handled = self.handled.get(&member.id).is_some_and(|before| before == member);
            if handled {
                continue;
            }
            if self.handle(inner, member, members).await {
                self.handled.insert(member.id.clone(), Arc::clone(member));
            } else {
                done = false;
            }
        }
        done
    }

    /// Updates the node of one member. False means that the next round must try again.
    async fn handle(&mut self, inner: &Inner, member: &Member, members: &[Arc<Member>]) -> bool {
        let settled = self.began.elapsed() >= limits::NEW_LEADER_GRACE;
        let known = known(inner, &member.name);
        let gone = |id: &str| is_gone(members, id, settled);
        match nodes::action(member, &known, gone) {
            NodeAction::None => {
                self.record_owner(member, None);
                true
            }
            NodeAction::Wait => {
                let holder = known.node.as_ref().map(|known| known.node.id.clone());
                let holder = holder.unwrap_or_default();
                if self.refused.insert((member.id.clone(), holder.clone())) {
                    log_refused(member, &holder);
                }
                false
            }
            NodeAction::Register { registration, after } => {
                let entry = Command::Register(registration);
                let done = leader::propose(inner, &entry).await;
                if done {
                    self.record_owner(member, after);
                }
                done
            }
            NodeAction::Fail => {
                let dead = member.status == MemberStatus::Failed;
                if dead {
                    tracing::warn!(member = member.name, address = member.address, "member failed");
                }
                fail(inner, &member.name).await && dead
            }
            // The next leader removes the node of this server.
            NodeAction::Remove if member.id == inner.options.id => true,
            NodeAction::Remove => {
                tracing::info!(member = member.name, id = member.id, "member left");
                remove(inner, &member.name).await
            }
        }
    }

    /// Records `member` as the owner of its name, and logs a message if another node had the name
    /// before. `before` is the id of that node in the catalog. If `before` is `None`, the last
    /// recorded owner is used: the new agent may have registered itself, and then the catalog no
    /// longer has the old id.
    fn record_owner(&mut self, member: &Member, before: Option<String>) {
        if !is_there(member) {
            return;
        }
        let (name, id) = (&member.name, &member.id);
        let noted = self.owners.insert(folded(name), id.clone());
        if let Some(before) = before.or(noted).filter(|before| before != id) {
            tracing::info!(
                name,
                before,
                id,
                "a new node has taken over the name of one that is gone"
            );
        }
    }

    /// Looks for nodes that have a `serfHealth` check but no member. This check first becomes
    /// critical, and later the node is removed.
    async fn compare(&mut self, inner: &Inner, members: &[Arc<Member>]) {
        let now = time::now();
        self.compared = Some(now);
        let standing: BTreeSet<String> = members.iter().map(|m| folded(&m.name)).collect();
        let found_orphans = agent_checks(inner).into_iter();
        let found_orphans: BTreeMap<String, CheckStatus> =
            found_orphans.filter(|(node, _)| !standing.contains(&folded(node))).collect();
        self.orphans.retain(|node, _| found_orphans.contains_key(node));
        for (node, status) in found_orphans {
            let since = *self.orphans.entry(node.clone()).or_insert(now);
            match orphan_action(now.saturating_duration_since(since), &status) {
                OrphanAction::Wait => {}
                OrphanAction::Fail => {
                    tracing::warn!(
                        node,
                        "this node has no cluster member; setting its check to critical"
                    );
                    fail(inner, &node).await;
                }
                OrphanAction::Remove => {
                    tracing::warn!(node, "this node has no cluster member; removing it");
                    remove(inner, &node).await;
                }
            }
        }
    }
}

/// What to do with a node without a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OrphanAction {
    Wait,
    Fail,
    Remove,
}

/// `missing` is how long the node has had no member, and `status` is that of its `serfHealth`
/// check.
fn orphan_action(missing: Duration, status: &CheckStatus) -> OrphanAction {
    if missing >= limits::NEW_LEADER_GRACE + limits::ORPHANED_NODE_TIME {
        OrphanAction::Remove
    } else if missing >= limits::NEW_LEADER_GRACE && *status != CheckStatus::Critical {
        OrphanAction::Fail
    } else {
        OrphanAction::Wait
    }
}

/// Whether certainly no member with this id takes part in the cluster. If gossip does not report
/// the id, the answer is `settled`, which says whether gossip has had the time to report all
/// members.
fn is_gone(members: &[Arc<Member>], id: &str, settled: bool) -> bool {
    let mut of_id = members.iter().filter(|member| member.id.eq_ignore_ascii_case(id)).peekable();
    match of_id.peek() {
        Some(_) => !of_id.any(|member| is_there(member)),
        None => settled,
    }
}

fn log_refused(member: &Member, holder: &str) {
    let (name, id, address) = (&member.name, &member.id, &member.address);
    tracing::warn!(
        name,
        id,
        address,
        holder,
        "a member is refused, because another node has its name and may still be there"
    );
}

/// Sets the `serfHealth` check of a node to critical. Returns whether this was applied.
async fn fail(inner: &Inner, node: &str) -> bool {
    leader::propose(inner, &Command::CheckUpdate(vec![nodes::critical(node)])).await
}

/// Removes a node from the catalog. Returns whether this was applied.
async fn remove(inner: &Inner, node: &str) -> bool {
    let node = Deregistration { node: node.to_owned(), ..Deregistration::default() };
    leader::propose(inner, &Command::Deregister(node)).await
}

/// Asks gossip to remove the members that have been failed for too long. Their nodes are then
/// removed like those of members that left.
fn remove_lost_members(inner: &Inner, members: &[Arc<Member>]) {
    for member in members.iter().filter(|member| member.status == MemberStatus::Failed) {
        if inner.failed.since(&member.id) >= Some(inner.options.reconnect_timeout) {
            let (name, id) = (&member.name, &member.id);
            tracing::warn!(name, id, "a member has been failed for too long and is removed");
            inner.dismiss(name.clone());
        }
    }
}

/// Reads what the catalog contains for a node name.
fn known(inner: &Inner, name: &str) -> Known {
    let node = node_of(inner, name);
    let health = match &*inner.view.query(&Query::NodeChecks(name.to_owned())).answer {
        Answer::Checks(checks) => {
            let found = checks.iter().find(|check| check.id == AGENT_CHECK);
            found.map(|check| check.status.clone())
        }
        _ => None,
    };
    Known { node, health }
}

fn node_of(inner: &Inner, name: &str) -> Option<NodeServices> {
    match &*inner.view.query(&Query::NodeServices(name.to_owned())).answer {
        Answer::NodeServices(found) => found.clone(),
        _ => None,
    }
}

/// The id of the node that has this name in the catalog.
pub(super) fn id_of(inner: &Inner, name: &str) -> Option<String> {
    node_of(inner, name).map(|known| known.node.id.clone())
}

/// The nodes that have a `serfHealth` check, each with its status.
fn agent_checks(inner: &Inner) -> Vec<(String, CheckStatus)> {
    match &*inner.view.query(&Query::ChecksInState("any".to_owned())).answer {
        Answer::Checks(checks) => {
            let of_agents = checks.iter().filter(|check| check.id == AGENT_CHECK);
            of_agents.map(|check| (check.node.clone(), check.status.clone())).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use autopilot::testing::member;

    #[test]
    fn a_node_without_a_member_becomes_critical_and_is_then_removed() {
        use CheckStatus::{Critical, Passing};
        for (seconds, status, want) in [
            (0, Passing, OrphanAction::Wait),
            (29, Passing, OrphanAction::Wait),
            (30, Passing, OrphanAction::Fail),
            (31, Critical, OrphanAction::Wait),
            (329, Critical, OrphanAction::Wait),
            (329, Passing, OrphanAction::Fail),
            (330, Critical, OrphanAction::Remove),
        ] {
            assert_eq!(
                orphan_action(Duration::from_secs(seconds), &status),
                want,
                "{seconds} {status:?}"
            );
        }
    }

    #[test]
    fn a_member_that_takes_part_is_not_gone() {
        use MemberStatus::{Alive, Failed, Leaving, Left};
        for (members, settled, want) in [
            (vec![], false, false),
            (vec![], true, true),
            (vec![("x", Alive)], true, true),
            (vec![("A", Alive)], true, false),
            (vec![("a", Leaving)], true, false),
            (vec![("a", Failed)], false, true),
            (vec![("a", Left)], false, true),
            (vec![("a", Left), ("a", Alive)], true, false),
        ] {
            let all: Vec<_> =
                members.iter().map(|(id, status)| Arc::new(member(id, "n", 1, *status))).collect();
            assert_eq!(is_gone(&all, "a", settled), want, "{members:?} {settled}");
        }
    }
}
