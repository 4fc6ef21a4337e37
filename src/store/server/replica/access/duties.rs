//! What a server does for a secure cluster without being asked.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use access::{Edit, Registry, State, manage};
use base::model::{MemberStatus, Unavailable};
use base::time;
use tokio::time::Instant;

use crate::replica::handle::Inner;
use crate::replica::leader::ROUND;

/// After this time, a demotion or a removal counts as interrupted.
const DRAINING_MAX: Duration = Duration::from_secs(40);

/// The leader's duties: it stores the authority of a new cluster, ends a conversion, and lets removed hosts
/// leave gossip. Never returns: the caller drops the future when this server no longer leads.
pub(in crate::replica) async fn keep_identities(inner: &Arc<Inner>) {
    let Some(identity) = &inner.access.identity else { return std::future::pending().await };
    let plan = |registry: &Registry| match registry.cluster() {
        None => identity.founding().map(|cluster| Edit { cluster, hosts: Vec::new() }),
        Some(_) => manage::finish(registry),
    };
    let mut draining = BTreeMap::new();
    loop {
        let is_due = plan(&inner.access.registry.borrow()).is_some();
        if is_due {
            match inner.edit(|registry| Ok::<_, Unavailable>(plan(registry))).await {
                Ok(()) => tracing::info!("the cluster is secure"),
                Err(error) => tracing::debug!(%error, "cannot change the identities; trying again"),
            }
        }
        dismiss_removed(inner);
        end_interrupted(inner, &mut draining).await;
        tokio::time::sleep(ROUND).await;
    }
}

/// Lets servers into Raft again whose demotion or removal was interrupted. `since` has the moment at which
/// this leader has first seen each one.
async fn end_interrupted(inner: &Arc<Inner>, since: &mut BTreeMap<String, Instant>) {
    *since = {
        let registry = inner.access.registry.borrow();
        let draining = registry.hosts().filter(|(_, host)| host.is_draining);
        draining
            .map(|(id, _)| (id.to_owned(), since.remove(id).unwrap_or_else(time::now)))
            .collect()
    };
    for (id, _) in since.iter().filter(|(_, at)| at.elapsed() > DRAINING_MAX) {
        if inner.edit(|registry| manage::set_draining(registry, id, false)).await.is_ok() {
            tracing::warn!(id, "a demotion or a removal was interrupted; the host stays a server");
        }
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
