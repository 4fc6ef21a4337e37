//! This node's identity in a secure cluster, and the change of its role.
//!
//! An administrator can make an agent a server and a server an agent. The role is then in the node's
//! certificate and overrules the option `server`, and the process starts again.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use access::{Identity, Options, Problem, TlsOptions, stored_role};
use agent::Agent;
use base::limits::FIRST_SERVERS;
use base::seal::Keyring;
use client::Role;
use config::Config;
use overlay::Directory;
use uuid::Uuid;

use super::{NodeError, identity};

/// The pause before a setting is stored again, after the store has not answered.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);
const ENCRYPTION_ROUND: Duration = Duration::from_mins(5);
/// Each attempt lowers the MTU of containers for a while.
const ENCRYPTION_PAUSE: Duration = Duration::from_hours(24);
const PROBLEM_ROUND: Duration = Duration::from_secs(2);

/// Reads the files of this node's identity.
pub(super) fn load(
    config: &Config,
    id: Uuid,
    data_dir: &Path,
    keyring: &Keyring,
    tls: TlsOptions,
) -> Result<Identity, NodeError> {
    let secure = config.secure.clone();
    let options = Options {
        id: id.to_string(),
        name: config.node_name.clone(),
        data_dir: data_dir.to_owned(),
        keyring: keyring.clone(),
        keeps_keys: !config.dev && !config.encrypt.disable_keyring_file,
        is_server: config.server,
        may_be_server: secure.server_if_needed,
        has_log: identity::has_log(data_dir),
        authority: secure.authority,
        join_file: secure.join_file,
        authority_file: secure.authority_file,
    };
    let loaded = Identity::load_with(options, tls);
    loaded.map_err(|error| NodeError::File(error.path, error.why))
}

/// Shows in the catalog, and so in `status` on all hosts, that the servers give this one no identity. Never
/// returns.
pub(super) async fn publish_problem(identity: Identity, agent: Agent) {
    let is_refusal = |it: &Problem| {
        !matches!(it, Problem::Unconfirmed(_) | Problem::Clock(_) | Problem::NotPromoted(_))
    };
    let mut shown = false;
    loop {
        tokio::time::sleep(base::time::until_tick(PROBLEM_ROUND)).await;
        let lacks = identity.report().is_some_and(|report| report.problems.iter().any(is_refusal));
        if std::mem::replace(&mut shown, lacks) != lacks {
            let what = "it has no identity, and so no networks. \"portolan status\" there says why";
            agent.set_identity_problem(lacks.then(|| what.to_owned())).await;
        }
    }
}

/// Stores `secure.traffic` as soon as a new cluster has a leader.
pub(super) async fn begin_traffic(networks: Directory, is_encrypted: bool) {
    while let Err(error) = networks.begin_traffic(is_encrypted).await {
        tracing::debug!(%error, "cannot store whether the traffic is encrypted; trying again");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Lets the leader encrypt the traffic of a secure cluster in which nobody has chosen, as after an upgrade by package. Never returns.
pub(super) async fn encrypt_by_default(networks: Directory, may_begin: impl Fn() -> bool) {
    let mut was_due = false;
    loop {
        tokio::time::sleep(ENCRYPTION_ROUND).await;
        let is_due = may_begin() && networks.awaits_traffic_setting().await.unwrap_or(false);
        // A command that is switching has a whole round for that.
        if !std::mem::replace(&mut was_due, is_due) || !is_due {
            continue;
        }

        if networks.try_encryption().await.unwrap_or(false) {
            tracing::info!("the traffic between hosts is now encrypted");
        } else {
            tracing::warn!(
                "cannot encrypt the traffic between hosts; \"portolan secure --traffic\" says why"
            );
            tokio::time::sleep(ENCRYPTION_PAUSE).await;
        }
    }
}

/// Gives the configuration the role of the node's certificate.
pub(super) fn apply_role(config: &mut Config) {
    let Some(stored) = config.data_dir.as_deref().and_then(stored_role) else { return };
    let is_server = stored.runs_server(config.server);
    // A server that was demoted has lost its log, and must not start a second cluster.
    if is_server != config.server || stored.was_server {
        config.bootstrap = false;
        // So a second server gets its vote together with the third.
        let expected = u32::try_from(FIRST_SERVERS).expect("the number is small");
        config.bootstrap_expect = if is_server { expected } else { 0 };
    }
    if is_server && !config.server {
        (config.leave_on_terminate, config.skip_leave_on_interrupt) = (false, true);
        // The file of an agent doesn't say how the servers' port is protected, but only that it is.
        let tls = &mut config.tls;
        tls.internal_rpc.verify_incoming |= tls.verify_outgoing || tls.auto_encrypt;
    }
    config.server = is_server;
}

/// Keeps the first server from founding a second cluster after the loss of its whole data folder.
///
/// `cluster create -no-start` has to leave `bootstrap = true` in the configuration. But the founder removes the secret of the
/// authority once its cluster has that, and this shows outside the data folder that there is a cluster.
pub(super) fn found_only_once(config: &mut Config) {
    let secure = &config.secure;
    let has_founded = secure.authority.is_some()
        && secure.authority_file.as_ref().is_some_and(|file| !file.exists());
    let is_empty = config.data_dir.as_deref().is_some_and(|dir| !identity::has_log(dir));
    if config.expect() == 1 && has_founded && is_empty {
        tracing::warn!(
            "this host has founded a cluster, but its data folder is empty. So it founds no second one. \
             Bring the folder back, or stop this agent and run \"portolan cluster join\" with the line of another \
             server. Without one, \"portolan cluster create --no-start\" says how to start over"
        );
        config.bootstrap = false;
        config.bootstrap_expect = u32::try_from(FIRST_SERVERS).expect("the number is small");
    }
}

/// Deletes the replica of a server that was demoted, because it has the secrets of the cluster. The folder
/// must be locked.
pub(super) fn delete_old_replica(data_dir: &Path) -> Result<(), NodeError> {
    if !stored_role(data_dir).is_some_and(|it| it.was_server && it.role == Role::Agent) {
        return Ok(());
    }
    for name in server::replica::DataFolder::NAMES
        .into_iter()
        .chain([identity::RAFT_ID_FILE, controller::alerts::ALERTS_FILE])
    {
        let path = data_dir.join(name);
        let removed = if path.is_dir() {
            std::fs::remove_dir_all(&path)
        } else {
            std::fs::remove_file(&path)
        };
        match removed {
            Ok(()) => tracing::info!(?path, "deleted, because this host is no server any more"),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(NodeError::file(path, &error)),
        }
    }
    Ok(())
}
