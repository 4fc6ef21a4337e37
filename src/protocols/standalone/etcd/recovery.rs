//! Tells a member's folder from a copy of it, and carries out `--force-new-cluster`.
//!
//! Without that flag, a copy at a new peer URL waits until the original cluster calls it there, as after `etcdctl member
//! update`.

use etcd_api::{Address, Member, Url};
use futures::StreamExt as _;
use futures::future::ready;

use super::error::MemberError;
use super::first_start::are_same;
use super::folder::{Folder, MemberFile};
use super::local::LocalMember;
use super::options::Options;
use super::peer_client::PeerClient;
use crate::member::{begin_incarnation, is_free_here, keep_only, replaces};

/// How far a forced roster is ahead, so that it replaces every roster in the log.
const FORCED_SERIALS: u64 = 1_000_000;
/// The value of `--initial-advertise-peer-urls` if that is not set.
const DEFAULT_URL: &str = "http://localhost:2380";

/// Mutes a member that runs in another place than before, and refuses one whose original still runs.
/// Otherwise it would pass the writes of its clients to the original's leader. The ports must be closed.
pub(super) async fn check_place(
    options: &Options,
    file: &mut MemberFile,
    client: &PeerClient,
) -> Result<(), MemberError> {
    let local = LocalMember::new(file);
    let own = local.entry(&file.roster)?.member.clone();
    let advertised = Url::texts(&options.peer_urls);
    if file.roster.serial > 0 && !listens_at(options, &own).await {
        // After the first start, the flag may be outdated or missing. So only its change counts.
        let is_missing =
            advertised == [DEFAULT_URL] && Url::texts(&options.listen.peers) != advertised;
        let is_comparable = !is_missing && !file.advertised.is_empty();
        let is_new = file.advertised != advertised && (is_comparable || options.forces_new_cluster);
        if is_new && !are_same(&own.peer_urls, &advertised).await {
            // A single member has nobody to call, and nobody would call it.
            client.set_muted(file.roster.members.len() > 1 || options.forces_new_cluster);
            tracing::warn!(
                "this member has had the peer URLs {}, so its folder may be a copy. If it has moved, run \
                 `etcdctl member update`. To use a copy by itself, add --force-new-cluster",
                own.peer_urls.join(",")
            );
            return Ok(());
        }
        if !options.forces_new_cluster && client.finds_twin(&own, &local).await {
            return Err(MemberError::Copy(own.peer_urls.join(",")));
        }
    }
    file.advertised = advertised;
    Ok(())
}

/// Whether one of the member's URLs surely leads to this process.
async fn listens_at(options: &Options, member: &Member) -> bool {
    for url in member.peer_urls.iter().filter_map(|url| url.parse::<Url>().ok()) {
        for listened in &options.listen.peers {
            let is_same = match (&url.address, &listened.address) {
                (Address::Tcp(host, port), Address::Tcp(any, own))
                    if any == "0.0.0.0" || any == "::" =>
                {
                    port == own && is_free_here(host, *port).await
                }
                _ => are_same(&[url.to_string()], &[listened.to_string()]).await,
            };
            if is_same {
                return true;
            }
        }
    }
    false
}

/// Makes this member the only one. After an interruption, a second call completes the change.
pub(super) async fn force_new_cluster(
    options: &Options,
    folder: &Folder,
    file: &mut MemberFile,
    client: &PeerClient,
) -> Result<(), MemberError> {
    let roster = &mut file.roster;
    // The flag was probably left in a unit or a manifest.
    if file.was_forced
        && roster.members.iter().any(|(id, entry)| *id != file.id && entry.disk.is_some())
    {
        return Err(MemberError::ForcedAgain);
    }
    node::healing::refuse_lost_writes(&folder.path).await?;
    let has_moved = client.is_muted();
    let others = client.rosters_of_others(roster, file.id);
    let incarnation = roster.cluster.incarnation;
    if !has_moved && others.any(|seen| ready(replaces(&seen.replaced, incarnation))).await {
        return Err(MemberError::ForcedElsewhere);
    }
    if roster.members.len() > 1 || has_moved {
        let mut own = roster.members.remove(&file.id).ok_or(MemberError::Removed)?;
        own.is_leaving = false;
        own.member.is_learner = false;
        let advertised = Url::texts(&options.peer_urls);
        if has_moved && advertised != [DEFAULT_URL] {
            // Later members of a copy must not call the original either.
            own.member.peer_urls = advertised;
        }
        roster.members = [(file.id, own)].into();
        begin_incarnation(&mut roster.cluster.incarnation, &mut roster.replaced);
        if roster.serial > 0 {
            roster.serial += FORCED_SERIALS;
        }
    }
    file.is_replaced = false;
    folder.save(file)?;
    let removed = keep_only(&folder.path, file.id).await?;
    if removed > 0 {
        tracing::warn!(removed, "--force-new-cluster has removed the other members");
    }
    client.set_muted(false);
    Ok(())
}
