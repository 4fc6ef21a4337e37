//! Tasks that carry messages between modules that must not import each other.

use std::sync::Arc;

use agent::{Agent, is_secure_event, restore_event};
use base::lifecycle::Shutdown;
use base::model::{Event, MemberList};
use gossip::Gossip;
use tokio::sync::{Notify, mpsc, watch};

/// Passes events from gossip to the local agent. Also makes the agent compare its services with the
/// catalog when this member's generation rises while the node runs. A higher generation means that
/// this agent may not have responded for a while. In this time, another agent with the same node id
/// may have replaced the services in the catalog.
///
/// `enrol` is notified when the cluster becomes secure.
pub(super) async fn events(
    mut events: mpsc::Receiver<Event>,
    mut members: watch::Receiver<MemberList>,
    agent: Agent,
    enrol: Arc<Notify>,
    mut shutdown: Shutdown,
) {
    let id = agent.node().id.clone();
    let mut last = None;
    loop {
        // Every branch is safe to cancel: an event that was not received stays in the channel.
        tokio::select! {
            event = events.recv() => match event {
                Some(event) if is_secure_event(&event) => enrol.notify_one(),
                Some(event) => agent.receive_event(event),
                None => return,
            },
            changed = members.changed() => {
                if changed.is_err() {
                    return;
                }
                let own = members.borrow_and_update().iter().find(|one| one.id == id).cloned();
                let generation = own.map(|member| member.generation);
                if last.is_some() && generation > last {
                    agent.receive_event(restore_event());
                }
                last = generation.max(last);
            }
            () = shutdown.wait() => return,
        }
    }
}

/// Declares in gossip that failed members have left. `names` receives the name of each member that
/// the leader no longer expects to come back.
pub(super) async fn expired_members(
    mut names: mpsc::Receiver<String>,
    gossip: Gossip,
    mut shutdown: Shutdown,
) {
    loop {
        // Both branches are safe to cancel: a name that was not received stays in the channel.
        tokio::select! {
            name = names.recv() => match name {
                Some(name) => drop(gossip.force_leave(&name, false)),
                None => return,
            },
            () = shutdown.wait() => return,
        }
    }
}
