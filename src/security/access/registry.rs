//! The records of a secure cluster, and the caller of a connection.
//!
//! The store has one [`ClusterRecord`] and a [`HostRecord`] for each node id. Each server keeps a decoded
//! copy, the [`Registry`]. Every change also rewrites the cluster's record, on the condition that it is
//! unchanged, so a plan is only carried out if the whole registry still is as the plan has seen it.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::model::{ACCESS_PREFIX, AUTHORITY_KEY, KvEntry, RESERVED_PREFIX};
use client::{Client, Collection, GossipKey, Operation, Role, Secret, Stored};
use serde::{Deserialize, Serialize};

use super::certificate::{Authority, Claim};
use super::keys::random_secret;

/// The beginning of the keys of hosts. The node id follows it.
pub(super) const HOST_PREFIX: &str = "\0access/host/";

/// The secrets of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// The authority's key follows from this.
    pub authority: Secret,
    /// Lets a host join without approval.
    pub join_secret: Secret,
    /// Whether some members may still lack their certificates.
    pub is_converting: bool,
    /// The gossip key since the last removal of a host.
    pub gossip: GossipKey,
    /// Whether `portolan secure -acl` has made tokens count. It stands here so that no restore undoes it.
    #[serde(default)]
    pub needs_tokens: bool,
    /// Whether a client of the open port needs the right to use Docker to change hosts and networks. Only a cluster that
    /// takes the place of Consul can do without that.
    #[serde(default)]
    pub limits_local_users: bool,
    /// The version of the server that has founded the cluster; 0 before version 11. A stricter default applies only to
    /// the clusters that began with it.
    #[serde(default)]
    pub founded_with: u32,
}

impl ClusterRecord {
    /// A new cluster with this authority.
    pub fn new(authority: Secret, join_secret: Option<Secret>) -> Self {
        let join_secret = join_secret.unwrap_or_else(random_secret);
        Self {
            authority,
            join_secret,
            is_converting: false,
            gossip: GossipKey::default(),
            needs_tokens: false,
            limits_local_users: true,
            founded_with: base::model::SERVER_VERSION,
        }
    }

    /// The authority.
    pub fn authority(&self) -> Authority {
        Authority::new(&self.authority)
    }
}

/// A host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostRecord {
    /// Its node name. No two members have the same.
    pub name: String,
    /// Its public key; empty while it is invited.
    pub key: String,
    /// Its role.
    pub role: Role,
    /// Its standing.
    pub state: State,
    /// Grows with each change of the key, the role or the standing.
    pub generation: u64,
    /// Whether it has used a certificate.
    pub has_connected: bool,
    /// Whether it is about to stop being a server, and must not be added to Raft.
    pub is_draining: bool,
    /// Whether it is or was a server.
    pub was_server: bool,
    /// The further names and addresses in its certificate.
    pub names: Vec<String>,
}

/// The standing of a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// `portolan secure` has shown it, and it gets a certificate when it asks.
    Invited,
    /// It has joined without the join secret, and waits for approval.
    Waiting,
    /// It has an identity.
    Member,
    /// The record stays, so that its certificate never counts again. A standing of a later version gives
    /// no rights either.
    #[default]
    #[serde(other)]
    Removed,
}

impl HostRecord {
    /// Whether it is a member, or becomes one when it asks.
    pub fn is_admitted(&self) -> bool {
        matches!(self.state, State::Invited | State::Member)
    }

    /// Whether it may take part in Raft.
    pub fn is_server(&self) -> bool {
        self.is_admitted() && self.role == Role::Server
    }

    /// The record with another standing and role. Earlier certificates no longer count by themselves.
    pub(super) fn changed(&self, state: State, role: Role) -> Self {
        let was_server = self.was_server || (state == State::Member && role == Role::Server);
        let generation = self.generation + 1;
        Self { state, role, generation, was_server, is_draining: false, ..self.clone() }
    }

    /// What the newest certificate of the host `id` says.
    pub(super) fn claim(&self, id: &str) -> Claim {
        let (id, key) = (id.to_owned(), self.key.clone());
        Claim { id, key, role: self.role, generation: self.generation }
    }
}

/// What the peer of a connection has proved in its handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presented {
    /// It has a gossip key, if the cluster has one.
    GossipKey {
        /// How far this server had replaced its keys when the handshake began.
        number: u64,
    },
    /// It has the key of a certificate of this cluster's authority.
    Certificate(Claim),
    /// It has a certificate of a configured authority, which entitles it to an identity with this role.
    Vouched(Role),
    /// It has no certificate, and may only ask for one, as `auto_encrypt` allows.
    Applicant {
        /// Its ACL token; empty if it has none.
        token: Secret,
    },
}

/// How far a cluster is on its way to being secure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Hosts have no identities.
    Open,
    /// Hosts get their certificates, and the gossip key still gives all its rights.
    Converting,
    /// Only a certificate gives more rights than the open port.
    Secure,
}

/// The caller at the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller<'a> {
    /// Any member of a cluster that is not secure yet.
    Trusted,
    /// A member of a secure cluster that has no certificate.
    Guest,
    /// A host with its record.
    Host(&'a HostRecord),
    /// A host whose certificate is newer than this server's record of it, or has none.
    Unlisted(Role),
    /// A host that was removed, or that has another key by now. Like an applicant, it may only enrol.
    Removed,
    /// The holder of a gossip key that was replaced.
    Outdated,
}

impl Caller<'_> {
    /// Whether it may take part in Raft.
    pub fn is_server(self) -> bool {
        match self {
            Self::Trusted | Self::Unlisted(Role::Server) => true,
            Self::Host(record) => record.is_server(),
            Self::Guest | Self::Unlisted(Role::Agent) | Self::Removed | Self::Outdated => false,
        }
    }
}

/// A change of the registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The cluster's record afterwards.
    pub cluster: ClusterRecord,
    /// The records that change, by node id.
    pub hosts: Vec<(String, HostRecord)>,
}

/// A server's copy of the records.
#[derive(Debug, Default)]
pub struct Registry {
    cluster: Option<Stored<ClusterRecord>>,
    hosts: BTreeMap<String, Stored<HostRecord>>,
}

impl Registry {
    /// Reads the entries below [`ACCESS_PREFIX`].
    pub fn of(entries: impl IntoIterator<Item = Arc<KvEntry>>) -> Self {
        let mut registry = Self::default();
        entries.into_iter().for_each(|entry| registry.update(entry));
        registry
    }

    /// Takes a new version of an entry. No record is ever deleted.
    pub fn update(&mut self, entry: Arc<KvEntry>) {
        let key = Arc::clone(&entry.key);
        let read = if let Some(id) = key.strip_prefix(HOST_PREFIX) {
            Stored::decode(entry).map(|host| drop(self.hosts.insert(id.to_owned(), host)))
        } else if &*key == AUTHORITY_KEY {
            Stored::decode(entry).map(|cluster| self.cluster = Some(cluster))
        } else {
            Ok(())
        };
        if read.is_err() {
            // The error could quote a secret.
            tracing::error!(key = key.trim_start_matches(ACCESS_PREFIX), "unreadable identity");
        }
    }

    /// The cluster's record; `None` unless the cluster is secure or converting.
    pub fn cluster(&self) -> Option<&ClusterRecord> {
        self.cluster.as_ref().map(|stored| &stored.value)
    }

    /// The stage of the cluster, if the store knows of one.
    pub fn stage(&self) -> Option<Stage> {
        self.cluster().map(|it| if it.is_converting { Stage::Converting } else { Stage::Secure })
    }

    /// The record of a node id.
    pub fn host(&self, id: &str) -> Option<&HostRecord> {
        self.hosts.get(id).map(|stored| &stored.value)
    }

    /// All records by node id, also those of removed hosts.
    pub fn hosts(&self) -> impl Iterator<Item = (&str, &HostRecord)> {
        self.hosts.iter().map(|(id, stored)| (id.as_str(), &stored.value))
    }

    /// A number that changes with all that concerns one host, and is the same on all servers.
    pub fn version(&self, id: &str) -> u64 {
        let Some(cluster) = self.cluster() else { return 0 };
        let own = self.hosts.get(id).map_or(0, |stored| stored.version().0);
        let shared = (cluster.gossip.number << 2) | (u64::from(cluster.is_converting) << 1) | 1;
        shared ^ own.rotate_left(44)
    }

    /// The caller with these credentials. `stage` counts if the store knows of none, as on a new server.
    pub fn caller(&self, presented: &Presented, stage: Stage) -> Caller<'_> {
        let caller = match presented {
            // The options that lead to these hold at every stage.
            Presented::Vouched(Role::Server) => return Caller::Unlisted(Role::Server),
            Presented::Vouched(Role::Agent) => return Caller::Guest,
            Presented::Applicant { .. } => return Caller::Removed,
            Presented::GossipKey { number } => match self.cluster() {
                Some(cluster) if *number < cluster.gossip.number => return Caller::Outdated,
                _ => Caller::Guest,
            },
            Presented::Certificate(claim) => match self.listed(claim) {
                None => Caller::Unlisted(claim.role),
                Some(it) if it.state == State::Member && it.key == claim.key => Caller::Host(it),
                Some(_) => return Caller::Removed,
            },
        };
        if self.stage().unwrap_or(stage) == Stage::Secure { caller } else { Caller::Trusted }
    }

    /// The record that decides about a certificate; `None` if the certificate is newer.
    pub(super) fn listed(&self, claim: &Claim) -> Option<&HostRecord> {
        self.host(&claim.id).filter(|record| record.generation >= claim.generation)
    }

    /// The other member that has this name.
    pub(super) fn holder(&self, name: &str, own_id: &str) -> Option<(&str, &HostRecord)> {
        let name = name.to_lowercase();
        let mut others = self.hosts().filter(|(id, host)| *id != own_id && host.is_admitted());
        others.find(|(_, host)| host.name.to_lowercase() == name)
    }

    /// The transaction that makes a change, if nobody else has changed the registry.
    pub fn operations(&self, client: &Client, edit: &Edit) -> Vec<Operation> {
        let kind = |prefix: &'static str| prefix.trim_start_matches(RESERVED_PREFIX);
        let cluster = Collection::new(client, kind(AUTHORITY_KEY));
        let cluster = cluster.save("", self.cluster.as_ref(), &edit.cluster).with_new_version();
        let hosts = Collection::new(client, kind(HOST_PREFIX));
        let hosts = edit.hosts.iter().map(|(id, host)| hosts.save(id, self.hosts.get(id), host));
        hosts.chain([cluster]).collect()
    }
}
