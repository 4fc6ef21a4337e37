//! What an administrator does on a server. Each change can be repeated after an interruption.

use std::sync::Arc;
use std::time::Duration;

use access::manage::{self, ManageError, Restorer};
use access::{HostRecord, Registry, Stage, State};
use base::admin_socket::CLIENT_GROUP;
use base::model::{
    ACCESS_PREFIX, Backup, Command, Deregistration, Feature, Index, KvOp, KvVerb, Member,
    MemberStatus, SCHEDULER_PREFIX, Server, TRAFFIC_KEY, TxnOp, Unavailable,
};
use base::time;
use client::{Role, Secret};

use crate::replica::handle::Replica;
use crate::replica::leader::ROUND;

type Result<T> = std::result::Result<T, ManageError>;

/// How long the removal of a server from Raft is repeated.
const REPEAT_MAX: Duration = Duration::from_secs(8);

/// The hosts of a cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodesReport {
    /// How far the cluster is secure.
    pub stage: Stage,
    /// The hosts that have not been removed, by name.
    pub nodes: Vec<NodeReport>,
    /// What keeps an open cluster from becoming secure.
    pub obstacles: Vec<String>,
}

/// All that is known of one host.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeReport {
    /// Its node id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its record, if it has asked for an identity.
    pub record: Option<HostRecord>,
    /// What gossip reports.
    pub member: Option<Arc<Member>>,
    /// Its place in Raft.
    pub server: Option<Server>,
}

/// What a join line needs besides the address and the datacenter.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Invitation {
    /// The gossip key.
    pub gossip_key: Secret,
    /// The fingerprint of the authority.
    pub authority: String,
    /// The join secret.
    pub secret: Secret,
}

impl Replica {
    /// Whether the cluster has an authority, as far as this server has applied the log.
    pub fn is_secure(&self) -> bool {
        self.inner.access.registry.borrow().cluster().is_some()
    }

    /// Whether this secure cluster was founded by a release that has the feature, and not upgraded to it.
    pub fn was_founded_with(&self, feature: Feature) -> bool {
        let registry = self.inner.access.registry.borrow();
        registry.cluster().is_some_and(|cluster| cluster.founded_with >= feature.version())
    }

    /// The fingerprint of a secure cluster's authority. Unlike the cluster's id, it outlasts a rebuild from a backup.
    pub fn authority_fingerprint(&self) -> Option<String> {
        let registry = self.inner.access.registry.borrow();
        registry.cluster().map(|cluster| cluster.authority().fingerprint())
    }

    /// The names of the hosts that have an identity or may fetch one, as far as this server has applied the log.
    pub fn admitted_hosts(&self) -> Vec<String> {
        let registry = self.inner.access.registry.borrow();
        let admitted = registry.hosts().filter(|(_, host)| host.is_admitted());
        admitted.map(|(_, host)| host.name.clone()).collect()
    }

    /// The hosts. This works without a leader too, with what this server knows.
    pub async fn nodes(&self) -> NodesReport {
        if self.inner.has_leader() {
            drop(self.inner.barrier().await);
        }
        let (members, servers) = (self.announced(), self.status().servers);
        let registry = self.inner.access.registry.borrow();
        let report = |id: &str, name: &str| NodeReport {
            id: id.to_owned(),
            name: name.to_owned(),
            record: registry.host(id).cloned(),
            member: members.iter().find(|member| member.id == id).cloned(),
            server: servers.iter().find(|server| server.id == id).cloned(),
        };
        let listed = registry.hosts().filter(|(_, host)| host.state != State::Removed);
        let others = members.iter().filter(|member| {
            let is_lost = member.status == MemberStatus::Failed && registry.cluster().is_some();
            member.status != MemberStatus::Left && !is_lost && registry.host(&member.id).is_none()
        });
        let mut nodes: Vec<_> = listed.map(|(id, host)| report(id, &host.name)).collect();
        nodes.extend(others.map(|member| report(&member.id, &member.name)));
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        let stage = registry.stage().unwrap_or(Stage::Open);
        let obstacles = match stage {
            Stage::Open => manage::obstacles(&members, self.gossip_key().is_some()),
            Stage::Converting | Stage::Secure => Vec::new(),
        };
        NodesReport { stage, nodes, obstacles }
    }

    /// Begins to make the cluster secure, with the members that have the `confirmed` node ids. The leader
    /// ends the conversion when all have their certificates.
    ///
    /// # Errors
    ///
    /// If there are obstacles, if the members are others, or if the store can't be reached.
    pub async fn secure(&self, confirmed: &[String]) -> Result<()> {
        let NodesReport { obstacles, nodes, stage } = self.nodes().await;
        if stage != Stage::Open {
            return Ok(());
        }
        if let Some(why) = obstacles.into_iter().next() {
            return Err(ManageError::Refused(why));
        }
        let servers = self.status().servers;
        if let Some(lost) = servers.iter().find(|it| !nodes.iter().any(|node| node.id == it.id)) {
            return Err(ManageError::Refused(format!(
                "server {} is no member. Start it, or see \"portolan operator raft remove-peer --help\"",
                lost.name
            )));
        }
        // The open port of an earlier version may have planted a deployment with a restore.
        let planted = KvOp { key: SCHEDULER_PREFIX.to_owned(), verb: KvVerb::DeleteTree };
        self.write(&Command::Kv(planted)).await?;
        let members = self.announced();
        self.inner.edit(|registry| manage::begin(registry, &members, confirmed)).await
    }

    /// Limits the users who may not use Docker on all hosts, or no longer.
    ///
    /// # Errors
    ///
    /// If the cluster is not secure, if it can't do without the limit, or if the store can't be reached.
    pub async fn limit_local_users(&self, is_limited: bool) -> Result<()> {
        if !is_limited && self.is_secure() && self.inner.access.always_limits_users() {
            return Err(ManageError::Refused(format!(
                "a secure cluster always limits its local users. Add those that need keys and services to the group {CLIENT_GROUP}"
            )));
        }
        self.inner.edit(|registry| manage::limit_local_users(registry, is_limited)).await
    }

    /// The parts of the join line. With `rotate`, the join secret is replaced first.
    ///
    /// # Errors
    ///
    /// If the cluster is not secure, or if the store can't be reached.
    pub async fn invitation(&self, rotate: bool) -> Result<Invitation> {
        self.inner.edit(|all| if rotate { manage::rotate_secret(all) } else { Ok(None) }).await?;
        let cluster = self.inner.access.registry.borrow().cluster().cloned();
        let (cluster, identity) =
            cluster.zip(self.inner.access.identity.as_ref()).ok_or(ManageError::NotSecure)?;
        let gossip_key = if identity.gossip_number() < cluster.gossip.number {
            cluster.gossip.key.clone()
        } else {
            Secret(self.gossip_key().unwrap_or_default())
        };
        let authority = cluster.authority().fingerprint();
        Ok(Invitation { gossip_key, authority, secret: cluster.join_secret })
    }

    /// Gives a waiting host its identity. `host` is its name or its node id. Returns the host as it was.
    ///
    /// # Errors
    ///
    /// If it doesn't wait, or if the store can't be reached.
    pub async fn approve(&self, host: &str) -> Result<NodeReport> {
        let node = self.find(host).await?;
        let is_alive = |id: &str| self.inner.is_alive(id);
        self.inner.edit(|registry| manage::approve(registry, &node.id, &is_alive)).await?;
        Ok(node)
    }

    /// Makes a host a server or an agent. It then starts again in this role by itself.
    ///
    /// # Errors
    ///
    /// If the other servers would lose their quorum, or if the store can't be reached.
    pub async fn set_role(&self, host: &str, role: Role) -> Result<NodeReport> {
        let node = self.find(host).await?;
        if role == Role::Agent {
            self.drain(&node).await?;
        }
        self.inner.edit(|registry| manage::set_role(registry, &node.id, role)).await?;
        tracing::info!(host = node.name, id = node.id, %role, "an administrator has set a role");
        Ok(node)
    }

    /// Takes all rights from a host, and removes it from the networks and from the catalog.
    ///
    /// # Errors
    ///
    /// If the other servers would lose their quorum, or if the store can't be reached.
    pub async fn remove_host(&self, host: &str) -> Result<NodeReport> {
        let node = self.find(host).await?;
        self.drain(&node).await?;
        let remove =
            |all: &Registry| manage::remove(all, &node.id, &node.name, time::wall_millis());
        self.inner.edit(remove).await?;
        tracing::info!(host = node.name, id = node.id, "an administrator has removed a host");
        // A host without an identity may only claim to have the name. After a failure here, the leases end
        // by themselves, and the leader removes the node from the catalog.
        if node.record.as_ref().is_some_and(HostRecord::is_admitted) {
            self.release_name(&node.name).await?;
            let node = Deregistration { node: node.name.clone(), ..Deregistration::default() };
            self.write(&Command::Deregister(node)).await?;
        }
        Ok(node)
    }

    /// Ends the leases of a name that no host has any more, and takes it out of the networks and the
    /// scheduler.
    pub(super) async fn release_name(&self, name: &str) -> std::result::Result<(), Unavailable> {
        for lease in self.inner.view.leases_of(name) {
            self.write(&Command::SessionDestroy(lease)).await?;
        }
        let operations =
            access::leave_scheduler(name).into_iter().chain([manage::leave_networks(name)]);
        self.write(&Command::Txn(operations.map(TxnOp::Kv).collect())).await.map(drop)
    }

    /// All records, with the secrets of the cluster, and the store's index. The caller has waited for the
    /// consistency that it needs.
    pub fn full_backup(&self) -> (Backup, Index) {
        let (mut backup, index) = self.inner.view.full_backup();
        manage::add_gossip_key(&mut backup, &self.gossip_key().unwrap_or_default());
        (backup, index)
    }

    /// A backup of some reserved keys and their sessions, as this server has them. The names are those of
    /// [`Backup::keep_present`].
    pub fn backup_of(&self, keys: &[String]) -> Backup {
        self.inner.view.backup_of(keys)
    }

    /// Prepares an administrator's backup. Returns whether it needs [`Command::RestoreAll`].
    ///
    /// # Errors
    ///
    /// If it is of another secure cluster, and this one has other members.
    pub fn prepare_restore(&self, backup: &mut Backup) -> Result<bool> {
        let options = &self.inner.options;
        let is_alone = self.announced().iter().all(|member| {
            // The hosts of a cluster that is rebuilt can't join before the restore.
            member.id == options.id || member.status == MemberStatus::Left
        });
        let own = Restorer {
            id: &options.id,
            name: &options.name,
            can_rebuild: is_alone && self.gossip_key().is_some(),
            now: time::wall_millis(),
        };
        let is_full = manage::prepare_restore(backup, &self.inner.access.registry.borrow(), own)?;
        if is_full && !backup.has_keys_under(ACCESS_PREFIX) {
            // Within a cluster, an older backup must not turn the encryption off or on.
            let present = self.inner.view.entry(TRAFFIC_KEY);
            backup.kv.retain(|entry| &*entry.key != TRAFFIC_KEY);
            backup.kv.extend(present.as_deref().cloned());
        }
        Ok(is_full)
    }

    /// The members as they announce themselves.
    fn announced(&self) -> Vec<Arc<Member>> {
        self.inner.members.borrow().to_vec()
    }

    /// The key in use, if this server accepts nothing without one.
    fn gossip_key(&self) -> Option<String> {
        let keyring = self.inner.access.identity.as_ref()?.keyring();
        keyring.keys().into_iter().next().filter(|_| keyring.is_required())
    }

    async fn find(&self, host: &str) -> Result<NodeReport> {
        let NodesReport { stage, mut nodes, .. } = self.nodes().await;
        if stage == Stage::Open {
            if !self.inner.raft.is_bootstrapped() {
                let why =
                    "this server has none of the cluster's data; run the command on another server";
                return Err(ManageError::Refused(why.to_owned()));
            }
            return Err(ManageError::NotSecure);
        }
        nodes.retain(|node| node.id == host || node.name.eq_ignore_ascii_case(host));
        // Any member can claim a name.
        if nodes.iter().any(|node| node.record.is_some()) {
            nodes.retain(|node| node.record.is_some());
        }
        if nodes.len() > 1 {
            let ids: Vec<_> = nodes.iter().map(|node| node.id.as_str()).collect();
            let ids = ids.join(", ");
            return Err(ManageError::Refused(format!(
                "{host} is ambiguous; name one of {ids}. If this host has lost its data folder, stop it, remove each id \
                 with \"portolan node rm\", and let it join again"
            )));
        }
        nodes.pop().ok_or_else(|| ManageError::NoSuchHost(host.to_owned()))
    }

    /// Removes a host from Raft while it may still vote: the change may need that vote.
    async fn drain(&self, node: &NodeReport) -> Result<()> {
        if node.id == self.inner.options.id {
            let why = "a server can't do this to itself; run the command on another server";
            return Err(ManageError::Refused(why.to_owned()));
        }
        self.inner.edit(|registry| manage::set_draining(registry, &node.id, true)).await?;
        let began = time::now();
        let mut removed = self.remove_server(&node.id).await;
        // It may have met a change of the leader's own, which a new leader begins with.
        while matches!(removed, Err(Unavailable::Unknown(_))) && began.elapsed() < REPEAT_MAX {
            tokio::time::sleep(ROUND).await;
            removed = self.remove_server(&node.id).await;
        }
        match removed {
            Err(Unavailable::NotApplied(why)) => {
                self.inner.edit(|registry| manage::set_draining(registry, &node.id, false)).await?;
                Err(ManageError::Refused(why))
            }
            removed => Ok(removed.map(drop)?),
        }
    }
}
