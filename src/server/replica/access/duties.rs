//! What a server does for a secure cluster without being asked.

use std::sync::Arc;

use access::{Edit, Registry, State, manage};
use base::model::{MemberStatus, Unavailable};

use crate::replica::handle::Inner;
use crate::replica::leader::ROUND;

/// The leader's duties: it stores the authority of a new cluster, ends a conversion, and lets removed hosts
/// leave gossip. Never returns: the caller drops the future when this server no longer leads.
pub(in crate::replica) async fn keep_identities(inner: &Arc<Inner>) {
    let Some(identity) = &inner.access.identity else { return std::future::pending().await };
    let plan = |registry: &Registry| match registry.cluster() {
        None => identity.founding().map(|cluster| Edit { cluster, hosts: Vec::new() }),
        Some(_) => manage::finish(registry),
    };
    loop {
        let is_due = plan(&inner.access.registry.borrow()).is_some();
        if is_due {
            match inner.edit(|registry| Ok::<_, Unavailable>(plan(registry))).await {
                Ok(()) => tracing::info!("the cluster is secure"),
                Err(error) => tracing::debug!(%error, "cannot change the identities; trying again"),
            }
        }
        dismiss_removed(inner);
        tokio::time::sleep(ROUND).await;
    }
}

fn dismiss_removed(inner: &Inner) {
    let members = Arc::clone(&inner.members.borrow());
    let registry = inner.access.registry.borrow();
    for member in members.iter().filter(|member| member.status == MemberStatus::Failed) {
        if registry.host(&member.id).is_some_and(|host| host.state == State::Removed) {
            inner.dismiss(member.name.clone());
        }
    }
}

/// Opens the connections to other servers anew whenever this one has a new certificate. Never returns.
pub(in crate::replica) async fn follow_identity(inner: Arc<Inner>) {
    let Some(identity) = &inner.access.identity else { return };
    let mut seen = identity.epoch();
    loop {
        identity.changed(seen).await;
        seen = identity.epoch();
        inner.raft.reconnect();
    }
}
