//! What an administrator changes in the registry (pure). Each function returns a plan.

use std::sync::Arc;

use base::model::{
    ACCESS_PREFIX, AUTHORITY_KEY, Backup, Index, KvEntry, KvOp, KvVerb, Member, MemberStatus,
    RESERVED_PREFIX, Unavailable,
};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use client::{GossipKey, Record, Role, Secret};

use super::enrol::{is_valid_name, with_name};
use super::keys::{random_bytes, random_secret};
use super::policy::host_key;
use super::registry::{ClusterRecord, Edit, HOST_PREFIX, HostRecord, Registry, State};

/// The tag of the members whose version knows identities.
pub const IDENTITY_TAG: &str = "identity";

/// Why nothing, or not all, was changed.
#[derive(Debug, thiserror::Error)]
pub enum ManageError {
    /// The cluster has no identities.
    #[error("this cluster is not secure; \"portolan secure\" on a server converts it")]
    NotSecure,
    /// No host has the name or the id.
    #[error("there is no host {0}; \"portolan node ls\" lists them")]
    NoSuchHost(String),
    /// The state of the cluster forbids it. The text says why.
    #[error("{0}")]
    Refused(String),
    /// The store did not answer.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// A change, or `None` if all is as it should be.
pub type Plan = Result<Option<Edit>, ManageError>;

fn refuse<T>(why: impl Into<String>) -> Result<T, ManageError> {
    Err(ManageError::Refused(why.into()))
}

fn cluster_of(registry: &Registry) -> Result<ClusterRecord, ManageError> {
    registry.cluster().cloned().ok_or(ManageError::NotSecure)
}

fn of_host(registry: &Registry, id: &str, record: HostRecord) -> Plan {
    Ok(Some(Edit { cluster: cluster_of(registry)?, hosts: vec![(id.to_owned(), record)] }))
}

/// What keeps a cluster with these members from becoming secure, each with its cure.
pub fn obstacles(members: &[Arc<Member>], is_encrypted: bool) -> Vec<String> {
    let mut found = Vec::new();
    if !is_encrypted {
        found.push(
            "the hosts do not require a gossip key. Set the option encrypt on all of them, and leave \
             encrypt_verify_incoming and encrypt_verify_outgoing on"
                .to_owned(),
        );
    }
    for member in members.iter().filter(|member| member.status != MemberStatus::Left) {
        let name = &member.name;
        if member.status != MemberStatus::Alive {
            found.push(format!(
                "host {name} does not answer. Start it, or run \"portolan force-leave {name}\""
            ));
        } else if !member.tags.contains_key(IDENTITY_TAG) {
            found.push(format!("host {name} runs an earlier version. Upgrade it"));
        } else if !is_valid_name(name) {
            found.push(format!("host {name} has a slash in its name. Give it another node_name"));
        }
    }
    found
}

/// Begins the conversion of a cluster whose members are all alive. `confirmed` are the node ids that the
/// administrator has seen.
///
/// # Errors
///
/// If the members are others by now.
pub fn begin(registry: &Registry, members: &[Arc<Member>], confirmed: &[String]) -> Plan {
    if registry.cluster().is_some() {
        return Ok(None);
    }
    let alive: Vec<_> = members.iter().filter(|it| it.status == MemberStatus::Alive).collect();
    if alive.len() != confirmed.len() || !alive.iter().all(|it| confirmed.contains(&it.id)) {
        return refuse("the members have changed since they were shown; run the command again");
    }
    let invited = |member: &&Arc<Member>| {
        let role = if member.is_server() { Role::Server } else { Role::Agent };
        let (name, was_server) = (member.name.clone(), member.is_server());
        let record = HostRecord { name, role, was_server, ..HostRecord::default() };
        (member.id.clone(), HostRecord { state: State::Invited, ..record })
    };
    let cluster = ClusterRecord {
        is_converting: true,
        founded_with: 0,
        ..ClusterRecord::new(random_secret(), None)
    };
    Ok(Some(Edit { cluster, hosts: alive.iter().map(invited).collect() }))
}

/// Ends the conversion when each member has used its certificate.
pub fn finish(registry: &Registry) -> Option<Edit> {
    let cluster = registry.cluster().filter(|cluster| cluster.is_converting)?;
    let is_done = registry.hosts().all(|(_, host)| host.has_connected || !host.is_admitted());
    let cluster = ClusterRecord { is_converting: false, ..cluster.clone() };
    is_done.then_some(Edit { cluster, hosts: Vec::new() })
}

/// Replaces the join secret.
///
/// # Errors
///
/// If the cluster is not secure.
pub fn rotate_secret(registry: &Registry) -> Plan {
    let cluster = ClusterRecord { join_secret: random_secret(), ..cluster_of(registry)? };
    Ok(Some(Edit { cluster, hosts: Vec::new() }))
}

/// Limits the users who may not use Docker, or gives them the rights that Consul would.
///
/// # Errors
///
/// If the cluster is not secure.
pub fn limit_local_users(registry: &Registry, limits_local_users: bool) -> Plan {
    let cluster = ClusterRecord { limits_local_users, ..cluster_of(registry)? };
    Ok(Some(Edit { cluster, hosts: Vec::new() }))
}

/// Gives a waiting host its identity.
///
/// # Errors
///
/// If it has not asked for one, or if another host has its name.
pub fn approve(registry: &Registry, id: &str, is_alive: &dyn Fn(&str) -> bool) -> Plan {
    let cluster = cluster_of(registry)?;
    match registry.host(id) {
        Some(host) if host.is_admitted() => Ok(None),
        Some(host) if host.state == State::Waiting => {
            match with_name(registry, id, host.changed(State::Member, Role::Agent), is_alive) {
                Some(hosts) => Ok(Some(Edit { cluster, hosts })),
                None => refuse(format!("another host has the name {}; remove it first", host.name)),
            }
        }
        _ => refuse("this host has not asked for an identity; \"portolan status\" there says why"),
    }
}

/// Gives a member a role.
///
/// # Errors
///
/// If the host has no identity.
pub fn set_role(registry: &Registry, id: &str, role: Role) -> Plan {
    cluster_of(registry)?;
    match registry.host(id).filter(|host| host.state == State::Member) {
        Some(host) if host.role == role => set_draining(registry, id, false),
        Some(host) => of_host(registry, id, host.changed(State::Member, role)),
        None => refuse("this host has no identity yet; see \"portolan node approve\""),
    }
}

/// Keeps the leader from adding a server to Raft again, or allows it.
///
/// # Errors
///
/// If the cluster is not secure.
pub fn set_draining(registry: &Registry, id: &str, is_draining: bool) -> Plan {
    cluster_of(registry)?;
    match registry.host(id).filter(|host| host.is_server() && host.is_draining != is_draining) {
        Some(host) => of_host(registry, id, HostRecord { is_draining, ..host.clone() }),
        None => Ok(None),
    }
}

/// Removes a host, and replaces the gossip key and the join secret, which it may know. `now` is the time
/// in milliseconds since 1970.
///
/// # Errors
///
/// If the cluster is not secure, or still converts: hosts without a certificate would not get the key.
pub fn remove(registry: &Registry, id: &str, name: &str, now: u64) -> Plan {
    let cluster = cluster_of(registry)?;
    let host = registry.host(id).cloned().unwrap_or_default();
    let is_behind =
        |(other, it): &(&str, &HostRecord)| *other != id && it.is_admitted() && !it.has_connected;
    let waits_for_it = host.is_admitted() && !host.has_connected;
    if cluster.is_converting && !waits_for_it && registry.hosts().any(|it| is_behind(&it)) {
        return refuse(
            "the cluster is being converted; \"portolan secure\" shows what it waits for",
        );
    }
    let host = HostRecord { name: name.to_owned(), ..host.changed(State::Removed, host.role) };
    let key = Secret(BASE64_STANDARD.encode(random_bytes()));
    let gossip = next_gossip_key(&cluster.gossip, key, now);
    let cluster = ClusterRecord { gossip, join_secret: random_secret(), ..cluster };
    Ok(Some(Edit { cluster, hosts: vec![(id.to_owned(), host)] }))
}

/// The operation that takes a host out of all networks, and so out of the filters of their tunnels.
pub fn leave_networks(name: &str) -> KvOp {
    KvOp { key: host_key(name), verb: KvVerb::Delete }
}

/// With the time, the number also grows past those that a restored backup doesn't know.
fn next_gossip_key(last: &GossipKey, key: Secret, now: u64) -> GossipKey {
    GossipKey { number: now.max(last.number + 1), key }
}

/// Adds the gossip key that is in use to a backup, so that hosts find a cluster that was rebuilt from it.
pub fn add_gossip_key(backup: &mut Backup, key: &str) {
    let Some(entry) = backup.kv.iter_mut().find(|entry| &*entry.key == AUTHORITY_KEY) else {
        return;
    };
    if let Ok(mut cluster) = ClusterRecord::decode(&entry.value) {
        key.clone_into(&mut cluster.gossip.key.0);
        entry.value = cluster.encode(Some(&entry.value));
    }
}

/// The server on which an administrator restores a backup.
#[derive(Clone, Copy, Debug)]
pub struct Restorer<'a> {
    /// Its node id.
    pub id: &'a str,
    /// Its name.
    pub name: &'a str,
    /// Whether it is the only member of its cluster, and has a gossip key.
    pub can_rebuild: bool,
    /// The time in milliseconds since 1970.
    pub now: u64,
}

/// Prepares an administrator's backup for a restore. Returns whether it replaces the reserved keys of a
/// secure cluster, or makes the cluster secure.
///
/// Identities never go back within a cluster, or a restore would undo a removal. The backup of another
/// cluster rebuilds that one, with the restorer in the place of all its servers.
///
/// # Errors
///
/// If another cluster's authority would lock out the present members.
pub fn prepare_restore(
    backup: &mut Backup,
    registry: &Registry,
    own: Restorer<'_>,
) -> Result<bool, ManageError> {
    let entries = backup.kv.iter().filter(|entry| entry.key.starts_with(ACCESS_PREFIX));
    let saved = Registry::of(entries.cloned().map(Arc::new));
    let present = registry.cluster().map(|cluster| &cluster.authority);
    let Some(cluster) = saved.cluster().filter(|saved| Some(&saved.authority) != present) else {
        backup.kv.retain(|entry| !entry.key.starts_with(ACCESS_PREFIX));
        if present.is_none() {
            backup.remove_identities();
        }
        return Ok(present.is_some() && backup.has_keys_under(RESERVED_PREFIX));
    };
    if !own.can_rebuild {
        return refuse(
            "this backup is of another secure cluster. To rebuild that one, restore it on the only \
             host of a new cluster. To take only Consul's data from it, add --http-addr=127.0.0.1:8500",
        );
    }
    let last = registry.cluster().map_or(0, |it| it.gossip.number).max(cluster.gossip.number);
    let last = GossipKey { number: last, ..GossipKey::default() };
    let gossip = next_gossip_key(&last, cluster.gossip.key.clone(), own.now);
    let cluster = ClusterRecord { gossip, is_converting: false, ..cluster.clone() };
    backup.kv.retain(|entry| !entry.key.starts_with(ACCESS_PREFIX));
    backup.kv.push(entry(AUTHORITY_KEY, &cluster));
    for (id, host) in saved.hosts().filter(|(id, _)| *id != own.id) {
        let is_replaced = host.is_server() || host.name.eq_ignore_ascii_case(own.name);
        let host = if is_replaced { host.changed(State::Removed, host.role) } else { host.clone() };
        let host = HostRecord { was_server: false, ..host };
        backup.kv.push(entry(&format!("{HOST_PREFIX}{id}"), &host));
    }
    Ok(true)
}

pub(super) fn entry(key: &str, record: &impl Record) -> KvEntry {
    let (key, value, index) = (key.into(), record.encode(None), Index(1));
    KvEntry { key, value, flags: 0, session: None, lock_index: 0, create: index, modify: index }
}
