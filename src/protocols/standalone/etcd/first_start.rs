//! Finds the id and the roster of a member: in its folder, in etcd's, in the flags, or at other members.
//!
//! Members that were restored from different snapshots never connect. If a majority forms the cluster, a member with another
//! snapshot exits and explains how to join. If that member has run in the cluster before, it keeps waiting instead, because the
//! operator may be restoring one member after the other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::model::SpaceRow;
use base::time;
use etcd_api::{Address, Roster, Url};
use futures::StreamExt as _;
use futures::future::join_all;

use super::error::MemberError;
use super::folder::MemberFile;
use super::local::LocalMember;
use super::options::Options;
use super::peer_client::PeerClient;
use super::takeover::{EtcdFolder, check_database};
use crate::member::resolve;

/// For how long a new member asks the others, which may not have applied its addition yet.
const JOIN_TIME: Duration = Duration::from_secs(3);
/// How often a founder asks whether the others have formed the cluster with other data.
const ORIGIN_PAUSE: Duration = Duration::from_millis(500);

/// What a member starts with.
pub(super) struct Beginning {
    pub(super) file: MemberFile,
    /// The data of etcd, if the cluster may not have it yet.
    pub(super) rows: Option<Arc<[SpaceRow]>>,
}

/// Decides how the member starts. This changes no data.
pub(super) async fn begin(
    options: &Options,
    stored: Option<MemberFile>,
    client: &PeerClient,
) -> Result<Beginning, MemberError> {
    let etcd = EtcdFolder::find(options, stored.is_none())?;
    if let Some(file) = stored {
        if etcd.as_ref().is_some_and(|etcd| etcd.has_run_since(file.etcd_index)) {
            return Err(MemberError::Diverged(options.data_dir.join("member")));
        }
        check_database(options, &file)?;
        if file.is_replaced && !options.forces_new_cluster {
            return Err(MemberError::Replaced);
        }
        if options.forces_new_cluster && !file.roster.members.contains_key(&file.id) {
            return Err(MemberError::ForcedAfterRemoval);
        }
        LocalMember::new(&file).entry(&file.roster)?;
        if file.roster.serial > 0 || file.etcd_index.is_none() {
            return Ok(Beginning { file, rows: None });
        }
        let found = etcd.ok_or(MemberError::LostData(file.id))?.take_over()?;
        if !found.file.roster.cluster.matches(file.roster.cluster) {
            return Err(MemberError::Restored(options.data_dir.join("member")));
        }
        return Ok(Beginning { file, rows: found.rows });
    }
    let mut beginning = if let Some(etcd) = etcd {
        etcd.take_over()?
    } else {
        let (id, roster) = from_flags(options, client).await?;
        Beginning {
            file: MemberFile { id, disk: time::random(), roster, ..MemberFile::default() },
            rows: None,
        }
    };
    // The others may have formed the cluster, or know that this member has run before.
    let local = LocalMember::new(&beginning.file);
    let seen: Vec<Roster> = client.rosters_of_others(&local.roster(), local.id).collect().await;
    if beginning.file.etcd_index.is_none() && !options.joins && !options.forces_new_cluster {
        check_founder(&local, &seen).await?;
    }
    for roster in seen {
        local.adopt(roster);
    }
    beginning.file.roster = Roster::clone(&local.roster());
    local.entry(&beginning.file.roster)?;
    Ok(beginning)
}

/// Refuses to form a cluster if a running one has this member's URLs. The ids don't show that if the
/// cluster began with a snapshot, or if the member was added later.
async fn check_founder(local: &LocalMember, seen: &[Roster]) -> Result<(), MemberError> {
    let own = local.roster();
    let is_own = |roster: &Roster| roster.cluster.matches(own.cluster);
    let formed = seen.iter().filter(|roster| roster.serial > 0);
    let Some(roster) = formed.max_by_key(|roster| (is_own(roster), roster.serial)) else {
        return Ok(());
    };
    let urls = &local.entry(&own)?.member.peer_urls;
    match find_member(roster, urls).await {
        Some(id) if roster.members[&id].disk.is_some() => Err(MemberError::LostData(id)),
        Some(id) if id != local.id || !is_own(roster) => Err(MemberError::MustJoin(id)),
        _ => Ok(()),
    }
}

/// Fails if a majority of the founders runs the cluster with other data. Returns once this member is part of
/// a cluster, so no answer can stop a member that has ever served.
pub(super) async fn check_origin(
    local: &LocalMember,
    client: &PeerClient,
) -> Result<(), MemberError> {
    let own = local.roster();
    // A cluster in which this member has run may be the old one, whose members are restored one by one.
    let excludes = |seen: &Roster| {
        seen.serial > 0
            && seen.cluster.id == own.cluster.id
            && seen.cluster.origin != own.cluster.origin
            && seen.members.get(&local.id).is_some_and(|entry| entry.disk.is_none())
    };
    while local.roster().serial == 0 {
        let others = own.list().into_iter().filter(|member| member.id != local.id);
        let seen = join_all(others.map(|member| client.roster_of(member))).await;
        let against = seen.into_iter().flatten().filter(excludes).count();
        if against > own.members.len() / 2 && local.roster().serial == 0 {
            return Err(MemberError::OtherSnapshot);
        }
        tokio::time::sleep(ORIGIN_PAUSE).await;
    }
    Ok(())
}

async fn from_flags(options: &Options, client: &PeerClient) -> Result<(u64, Roster), MemberError> {
    let mut seen = BTreeSet::new();
    if let Some(url) = options.initial_cluster.values().flatten().find(|url| !seen.insert(*url)) {
        return Err(MemberError::DuplicateUrl(url.clone()));
    }
    let roster = Roster::initial(&options.cluster_token, &options.initial_cluster);
    let own = roster.list().into_iter().find(|member| member.name == options.name);
    let own = own.ok_or_else(|| MemberError::NameMissing(options.name.clone()))?;
    if options.joins && !options.forces_new_cluster {
        return join(&roster, &own, client).await;
    }
    let advertised = Url::texts(&options.peer_urls);
    if !are_same(&own.peer_urls, &advertised).await {
        let listed = format!("{}={}", own.name, own.peer_urls.join(","));
        return Err(MemberError::NotAdvertised { listed, advertised: advertised.join(",") });
    }
    Ok((own.id, roster))
}

/// Fetches the roster of a running cluster, and finds this member in it by its peer URLs.
async fn join(
    listed: &Roster,
    own: &etcd_api::Member,
    client: &PeerClient,
) -> Result<(u64, Roster), MemberError> {
    let (began, mut error) = (time::now(), MemberError::NoPeer);
    while began.elapsed() < JOIN_TIME {
        let seen: Vec<Roster> = client.rosters_of_others(listed, own.id).collect().await;
        // Before the first roster is stored, each member needs the data with which the cluster begins.
        let usable =
            seen.into_iter().filter(|roster| roster.serial > 0 || roster.cluster.origin == 0);
        if let Some(roster) = usable.max_by_key(|roster| roster.serial) {
            match find_member(&roster, &own.peer_urls).await {
                Some(id) if roster.members[&id].disk.is_none() => return Ok((id, roster)),
                Some(id) => error = MemberError::LostData(id),
                None => error = MemberError::NotAdded(own.peer_urls.join(",")),
            }
        }
        tokio::time::sleep(JOIN_TIME / 30).await;
    }
    Err(error)
}

async fn find_member(roster: &Roster, peer_urls: &[String]) -> Option<u64> {
    let mut members = roster.list();
    members.sort_by_key(|member| member.peer_urls != peer_urls);
    for member in members {
        if are_same(&member.peer_urls, peer_urls).await {
            return Some(member.id);
        }
    }
    None
}

/// Whether two sorted lists of URLs are the same, as they are or with their hosts resolved.
pub(super) async fn are_same(one: &[String], other: &[String]) -> bool {
    one == other || resolved(one).await == resolved(other).await
}

async fn resolved(urls: &[String]) -> BTreeSet<(bool, Address)> {
    let mut sockets = BTreeSet::new();
    for mut url in urls.iter().filter_map(|text| text.parse::<Url>().ok()) {
        if let Address::Tcp(host, _) = &mut url.address
            && let Some(address) = resolve(host).await.into_iter().min()
        {
            *host = address.to_string();
        }
        sockets.insert((url.is_secure, url.address));
    }
    sockets
}
