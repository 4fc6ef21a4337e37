//! Starts what this agent knows about tokens, and gives DNS the rights of its token.

use std::path::Path;
use std::sync::Arc;

use access::{Identity, Stage};
use acl::Resolver;
use agent::Agent;
use base::lifecycle::Tasks;
use client::Client;
use config::Config;
use dns::DnsServer;
use parking_lot::Mutex;
use server::replica::{DataFolder, Replica};

use super::NodeError;
use super::local::LocalNode;
use super::secure::RETRY_PAUSE;

/// Reads the saved tokens, and follows the servers from now on.
pub(super) fn start(
    local: &LocalNode,
    client: &Client,
    tasks: &Tasks,
) -> Result<Resolver, NodeError> {
    let opened = Resolver::open(local.config.acl.clone(), client.clone(), &local.data_dir);
    let acl = opened.map_err(|(path, error)| NodeError::file(path, &error))?;
    if local.identity.is_newcomer() {
        acl.presume_limit_of_local_users();
    }
    local.certificates.acl.get_or_init(|| acl.clone());
    tasks.spawn_until_shutdown(acl.clone().follow());
    Ok(acl)
}

/// Keeps access control on at a server that starts without some of its writes, because `secure --acl` may be among them.
/// Returns whether [`restore`] has to repeat that write.
pub(super) fn keep_after_loss(config: &mut Config, identity: &Identity, data_dir: &Path) -> bool {
    let is_at_risk = config.server
        && !config.acl.is_enabled
        && identity.stage() == Stage::Secure
        && DataFolder::new(data_dir).is_loss_accepted()
        && acl::had_tokens(data_dir);
    if is_at_risk {
        config.acl.is_enabled = true;
        config.acl.denies_by_default = true;
    }
    is_at_risk
}

/// Makes the cluster require tokens, as soon as it has a leader.
pub(super) async fn restore(replica: Replica) {
    while let Err(error) = replica.require_tokens(true).await {
        tracing::debug!(%error, "cannot turn access control on again; trying again");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    tracing::info!("access control stays on after the accepted loss");
}

/// Keeps the outputs of containers' checks out of the catalog while the cluster limits its local users, from before
/// this returns.
pub(super) fn guard_check_outputs(acl: Resolver, agent: Agent, tasks: &Tasks) {
    agent.hide_container_output(acl.limits_local_users());
    tasks.spawn_until_shutdown(async move {
        loop {
            let changed = acl.changed();
            agent.hide_container_output(acl.limits_local_users());
            changed.await;
        }
    });
}

/// Makes DNS read with its present credential, from before this returns. It forgets its cached answers whenever
/// that credential may have other rights.
pub(super) fn guard_dns(acl: Resolver, dns: DnsServer, client: Client, tasks: &Tasks) {
    let (resolver, last) = (acl.clone(), Mutex::new((None, None)));
    let apply: Arc<dyn Fn() + Send + Sync> = Arc::new(move || {
        let (applied, applied_remotely) = &mut *last.lock();
        let wanted = acl.dns_credential().map(|credential| (credential, acl.mode()));
        if wanted != *applied {
            dns.set_client(
                wanted.clone().map_or_else(|| client.clone(), |(it, _)| client.on_behalf_of(it)),
            );
            *applied = wanted;
        }
        let remote = acl.remote_dns_credential();
        if applied_remotely.as_ref() != Some(&remote) {
            dns.set_remote_credential(remote.clone());
            *applied_remotely = Some(remote);
        }
    });
    resolver.on_new_token(&apply);

    let mut changed = resolver.changed();
    apply();
    tasks.spawn_until_shutdown(async move {
        loop {
            changed.await;
            changed = resolver.changed();
            apply();
        }
    });
}
