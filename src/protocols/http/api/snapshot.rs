//! `/v1/snapshot`: saves the whole state of the cluster as an archive, and restores it.
//! In a secure cluster, only the admin socket of a server saves and restores more than Consul's data.
//! Source: Consul HTTP API, "Snapshots".

use std::sync::Arc;

use access::Stage;
use base::limits::{ARCHIVE_WAIT_MAX, BACKUP_PART_BYTES};
use base::model::{
    ACCESS_PREFIX, ACL_PREFIX, Answer, Backup, Command, KvEntry, Query, RESERVED_PREFIX, Read,
    Unavailable,
};
use controller::Spared;
use gossip::Gossip;
use http_server::HangUp;
use server::replica::Replica;
use snapshot::{Peers, SavedSpace, Unpacked};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::call::{Call, Discovery, Outcome, Output, wrong_answer};
use super::error::Failure;
use super::load::offload;
use super::params::ReadPlan;
use super::snapshot_spaces::{RestoredSpaces, spaces_left_out};
use super::snapshot_transfer::{receive, send};

/// The header that names the records of Consul's snapshot that were not imported. This header is an
/// extension of Consul's API.
const NOT_IMPORTED: &str = "x-portolan-not-imported";

/// The warning for a caller that is no administrator of a secure cluster.
const ONLY_CONSULS_DATA: &str = "This covers only Consul's data, without the networks, the tokens and the \
    identities of hosts. For all data, run the command with sudo on a server";

/// The same for a token that may write all tokens, at a server.
const WITH_TOKENS: &str = "This covers only Consul's data and the tokens, without projects, networks and the \
    identities of hosts. For all data, run the command with sudo on a server";

/// The warning for a backup with tokens that the caller may not restore.
const WITHOUT_TOKENS: &str = "The tokens, policies and roles were left out. To take them too, run the \
    command with sudo on a server";

/// The warning for a snapshot of another datacenter.
const OVER_A_LINK: &str = "In another datacenter this covers only Consul's data, without tokens, projects, \
    networks and the data of etcd's API or ZooKeeper's. For all data, run the command with sudo on a server there";

/// The permits for the archive of this request.
fn archives(call: &Call) -> &Arc<Semaphore> {
    if call.is_remote() { &call.common.remote_archives } else { &call.common.archives }
}

/// Waits until this request may pack or unpack an archive. The number of archives is limited, and
/// after [`ARCHIVE_WAIT_MAX`] the client gets a 429.
async fn archive_permit(archives: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, Unavailable> {
    let permit = tokio::time::timeout(ARCHIVE_WAIT_MAX, Arc::clone(archives).acquire_owned()).await;
    let full = || Unavailable::TooMany("snapshots".to_owned());
    permit.map_err(|_elapsed| full())?.map_err(|_closed| full())
}

const LACKS_TOKENS: &str = "This snapshot would lack the tokens, policies and roles. Ask a server, and with several datacenters use a \
    token made with sudo and --local. \"portolan snapshot save --partial\" saves it anyway";

/// `GET /v1/snapshot`: the current state as an archive.
pub(super) async fn save(call: Call) -> Outcome {
    // Consul's clients show no warning, so their backups would lack the tokens unnoticed.
    let lacks_tokens = call.rights.is_some()
        && is_limited(&call)
        && !call.is_remote()
        && keeper_of_tokens(&call).is_none();
    if lacks_tokens && !call.params.has("partial") {
        return Err(Failure::bad(LACKS_TOKENS));
    }

    let plan = call.read_plan(Discovery::No)?;
    let permit = archive_permit(archives(&call)).await?;
    let options = plan.options.without_wait();
    offload::costly().await; // copies and compresses the whole state
    let plan = ReadPlan { options, ..plan };
    let replica = admin(&call).filter(|replica| replica.is_secure());
    let read = if let Some(replica) = replica {
        // Any read waits until this server is as fresh as the client wants.
        let fresh = call.read(Query::Autopilot, &plan).await?;
        let (backup, index) = replica.full_backup();
        Read { answer: Arc::new(Answer::Backup(Box::new(backup))), index, ..fresh }
    } else {
        let mut read = call.read(Query::Backup, &plan).await?;
        if !may_move_tokens(&call)
            && let Answer::Backup(backup) = Arc::make_mut(&mut read.answer)
        {
            backup.remove_tokens();
            if call.is_remote() {
                backup.remove_reserved();
            }
            if let Some(replica) = keeper_of_tokens(&call) {
                let all = replica.full_backup().0.kv.into_iter();
                // Reserved keys come first in the order of keys.
                backup.kv.splice(..0, all.filter(|entry| entry.key.starts_with(ACL_PREFIX)));
            }
        }
        read
    };
    let status = call.client().status().await?;
    let peers = Peers {
        servers: status.servers,
        term: status.term,
        index: read.index.0,
        seconds: base::time::wall_seconds(),
    };
    let Answer::Backup(backup) = Arc::unwrap_or_clone(read.answer) else { wrong_answer() };
    let spaces = admin(&call).map(|replica| SavedSpace::all(replica, offload::pause));
    let left_out = if spaces.is_some() || call.is_remote() { None } else { spaces_left_out(&call) };
    let archive = snapshot::pack(*backup, spaces.unwrap_or_default(), &peers, offload::pause);
    let output = send(&call, archive, permit)?;
    let output = output.about_state(read.index, read.known_leader, read.last_contact);
    Ok(with_warnings(output, [is_limited(&call).then(|| limits_of(&call)), left_out.as_deref()]))
}

/// Clients show one header, so the warnings share it.
fn with_warnings<const COUNT: usize>(output: Output, warnings: [Option<&str>; COUNT]) -> Output {
    let text = warnings.into_iter().flatten().collect::<Vec<_>>().join(". ");
    if text.is_empty() { output } else { output.warning(&text) }
}

/// The replica, if the caller is no administrator of a secure cluster, but has a token that may write all tokens.
/// The route has checked that. A token that other datacenters know must not reach those that deploy.
fn keeper_of_tokens(call: &Call) -> Option<&Replica> {
    let has_all = call.rights.as_ref().is_some_and(|rights| !rights.is_confined());
    call.common.guards.replica.as_ref().filter(|_| has_all && is_limited(call))
}

/// The warning for a caller that is no administrator.
fn limits_of(call: &Call) -> &'static str {
    if call.is_remote() {
        return OVER_A_LINK;
    }
    if keeper_of_tokens(call).is_some() {
        return WITH_TOKENS;
    }
    ONLY_CONSULS_DATA
}

/// The replica, if the caller administers the whole cluster.
fn admin(call: &Call) -> Option<&Replica> {
    call.common.guards.fleet().ok().filter(|_| call.is_admin())
}

/// Whether the caller's right to all tokens was checked.
fn may_move_tokens(call: &Call) -> bool {
    admin(call).is_some()
        || (call.common.guards.acl.as_ref().is_some_and(|acl| acl.mode().is_on)
            && !is_limited(call))
}

/// Takes the tokens out of a backup that has no other reserved keys, such as a snapshot of Consul. Restoring it
/// as a whole would remove the projects and networks of a secure cluster.
fn lone_tokens(backup: &mut Backup) -> Vec<KvEntry> {
    let mut reserved = backup.kv.iter().filter(|entry| entry.key.starts_with(RESERVED_PREFIX));
    if !reserved.all(|entry| entry.key.starts_with(ACL_PREFIX)) {
        return Vec::new();
    }
    backup.kv.extract_if(.., |entry| entry.key.starts_with(ACL_PREFIX)).collect()
}

/// Whether the cluster is another datacenter, or is secure and the caller is no administrator of it.
fn is_limited(call: &Call) -> bool {
    if call.is_remote() {
        return true;
    }
    let guards = &call.common.guards;
    admin(call).is_none() && guards.identity.as_ref().is_some_and(|it| it.stage() != Stage::Open)
}

/// `PUT /v1/snapshot`: replaces the whole state with the state in an archive that Portolan or
/// Consul saved. If some of Consul's records can't be imported, a header and the log name them.
pub(super) async fn restore(mut call: Call) -> Outcome {
    if call.params.has("stale") {
        return Err(Failure::internal("stale not allowed for restore"));
    }
    require_remote_right(&call).await?;
    let restores = if call.is_remote() { archives(&call) } else { &call.common.restores };
    let _permit = archive_permit(restores).await?;
    let received = receive(&mut call).await?;
    offload::costly().await; // from here on, each poll may read the archive
    let Unpacked { mut backup, keys, left_out, spaces, bytes } =
        received.unpack(&call.options.data_dir)?;
    let keeper = keeper_of_tokens(&call).cloned();
    let Allowed { tokens, is_all, warning } = keep_allowed(&call, &mut backup)?;
    if let Some(backups) = &call.common.guards.backups {
        Box::pin(backups.adopt(&mut backup)).await?;
    }
    let spared = Box::pin(protect_data(&call, &mut backup)).await?;
    let keys = keys.parts().map_err(Unavailable::from)?.map(|part| Ok(part?));
    let parts = backup.parts(BACKUP_PART_BYTES).into_iter().map(Ok).chain(keys);
    // This part is read when all others are stored.
    let local = call.common.guards.replica.iter();
    let parts = parts.chain(local.map(|replica| Ok(replica.backup_of(&spared.keys_to_copy))));
    drop(backup);
    let has_hung_up = || call.hang_up.as_ref().is_some_and(HangUp::has_happened);
    tracing::info!(bytes, "restoring a snapshot");
    // The keyspaces come first, because the rest may replace the identity of this server.
    let spaces = RestoredSpaces::restore(spaces, admin(&call), &has_hung_up).await?;
    let parts = snapshot::unless_cancelled(parts, spaces.unless_begun(&has_hung_up));
    // Another datacenter notifies its agents itself.
    let sync_agents = (!call.is_remote()).then(|| SyncAgentsOnDrop(&call.backends.gossip));
    let client = call.client();
    let written = if is_all {
        client.restore_all_from(parts).await
    } else {
        client.restore_from(parts).await
    };
    let written = written.inspect_err(|why| tracing::warn!(%why, "the restore has failed"));
    let written = written.map_err(|why| spaces.failure(why))?;
    tracing::info!("restored a snapshot");
    if let Some(replica) = admin(&call).or(keeper.as_ref()).filter(|_| !tokens.is_empty()) {
        replica.import_tokens(&tokens).await?;
    }
    drop(sync_agents);
    let output = Output::empty().written(written.index);
    let spared = warning_about(&spared);
    let output = with_warnings(output, [warning, spaces.warning.as_deref(), spared.as_deref()]);
    if left_out.is_empty() {
        return Ok(output);
    }
    let left_out = left_out.to_string();
    tracing::warn!(not_imported = left_out, "some records of the snapshot were not imported");
    Ok(output.header(NOT_IMPORTED, &left_out))
}

/// Keeps the restore from taking projects back whose volumes have gone on.
async fn protect_data(call: &Call, backup: &mut Backup) -> Result<Spared, Failure> {
    // Such a restore replaces no record of a project.
    if is_limited(call) {
        return Ok(Spared::default());
    }
    match &call.common.guards.backups {
        Some(backups) => Ok(backups.admin.protect_data(backup).await?),
        None => Ok(Spared::default()),
    }
}

fn warning_about(spared: &Spared) -> Option<String> {
    const NAMES_MAX: usize = 20;

    if spared.projects.is_empty() {
        return None;
    }
    let names: Vec<_> = spared.projects.iter().take(NAMES_MAX).map(String::as_str).collect();
    Some(format!(
        "These projects stay as they are, because they or their volumes are newer than the snapshot: {}{}",
        names.join(", "),
        if spared.projects.len() > NAMES_MAX { ", and others" } else { "" }
    ))
}

/// `GET /v1/internal/restore`: how far the newest restore of this listener has come, or `null`.
#[expect(clippy::unnecessary_wraps, reason = "all handlers have this type")]
pub(super) fn progress(call: &Call) -> Outcome {
    let meter = call.common.restore_meter.lock().upgrade();
    Ok(call.json(&meter.map(|meter| meter.progress())))
}

/// How the caller's backup is restored.
struct Allowed {
    /// The tokens that are imported after the restore.
    tokens: Vec<KvEntry>,
    /// Whether the restore replaces the reserved keys of a secure cluster.
    is_all: bool,
    warning: Option<&'static str>,
}

/// Removes the reserved keys and the leases that the caller may not restore.
fn keep_allowed(call: &Call, backup: &mut Backup) -> Result<Allowed, Failure> {
    let replica = admin(call);
    let is_cut = is_limited(call) || (replica.is_none() && backup.has_keys_under(ACCESS_PREFIX));
    let has_keeper = keeper_of_tokens(call).is_some();
    let is_token = |entry: &mut KvEntry| has_keeper && entry.key.starts_with(ACL_PREFIX);
    let mut tokens: Vec<_> = backup.kv.extract_if(.., is_token).collect();
    let lacks_tokens = !may_move_tokens(call) && backup.has_keys_under(ACL_PREFIX);
    if lacks_tokens {
        backup.remove_tokens();
    }
    if replica.is_some_and(Replica::is_secure) {
        tokens = lone_tokens(backup);
    }
    let is_all = replica.map(|replica| replica.prepare_restore(backup)).transpose()?;
    if is_cut {
        backup.remove_reserved();
    } else if is_all.is_none() {
        backup.remove_identities();
        backup.remove_deployments();
    }
    let warning = is_cut.then(|| limits_of(call)).or(lacks_tokens.then_some(WITHOUT_TOKENS));
    Ok(Allowed { tokens, is_all: is_all == Some(true), warning })
}

/// Asks the other datacenter whether the caller may restore, because anybody could otherwise make this agent unpack
/// an archive. No restore has that many parts, so the command changes nothing.
async fn require_remote_right(call: &Call) -> Result<(), Unavailable> {
    if call.is_remote() {
        call.client().write(Command::RestoreParts { id: 0, parts: u32::MAX }).await?;
    }
    Ok(())
}

/// When dropped, makes all agents sync their local registrations to the catalog, because the
/// registrations may have changed after the snapshot was saved. The agents are notified on drop, so
/// that they also sync if the outcome of the restore is unknown or the client has disconnected.
struct SyncAgentsOnDrop<'a>(&'a Gossip);

impl Drop for SyncAgentsOnDrop<'_> {
    fn drop(&mut self) {
        self.0.fire(agent::restore_event());
    }
}

#[cfg(test)]
mod tests {
    use base::limits::ARCHIVES_MAX;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_number_of_archives_in_memory_is_limited() {
        let archives = Arc::new(Semaphore::new(ARCHIVES_MAX));
        let mut held = Vec::new();
        for _ in 0..ARCHIVES_MAX {
            held.push(archive_permit(&archives).await.unwrap());
        }
        assert_eq!(
            archive_permit(&archives).await.unwrap_err(),
            Unavailable::TooMany("snapshots".into())
        );
        held.pop();
        assert!(archive_permit(&archives).await.is_ok());
    }
}
