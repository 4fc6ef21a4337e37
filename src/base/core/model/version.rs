//! Which version of the servers each feature needs.
//!
//! Servers of two releases run side by side during an upgrade. Each announces the number of its version in
//! gossip, and a feature is used only when every server has the version that the feature names. To add
//! a command, a query or a field, raise [`SERVER_VERSION`] once for the release, and add a [`Feature`].

use super::command::Command;
use super::member::{Member, MemberStatus};
use super::space::Space;
use super::{Check, TxnOp};

/// The version of this program as a server.
pub const SERVER_VERSION: u32 = 12;
/// The tag with the version of a server. Servers before version 2 don't have it.
pub const VERSION_TAG: &str = "server_vsn";
/// The number of commands that a server of version 1 announces. One of version 0 announces nothing.
const COMMANDS_OF_VERSION_1: usize = 19;

/// Something that servers of the first release can't read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// [`Command::ClusterId`].
    ClusterId,
    /// Keys with [`RESERVED_PREFIX`](super::RESERVED_PREFIX) are kept apart from those of clients.
    ReservedKeys,
    /// [`Query::KvChanges`](super::Query::KvChanges).
    KvChanges,
    /// Identities of hosts, with [`Command::RestoreAll`] and
    /// [`SessionId::new_lease`](super::SessionId::new_lease).
    Identities,
    /// Requests with a token, and those that manage tokens.
    Tokens,
    /// The scheduler's records and fields for backups.
    Backups,
    /// Encrypted traffic, tokens for one project, the rights of local users, and the options of routes.
    Hardening,
    /// [`Command::Space`], with the machines for etcd.
    Spaces,
    /// Links to other datacenters, and the requests for these.
    Datacenters,
    /// The keyspace of ZooKeeper.
    ZooKeeper,
    /// Renewals that the leader confirms from memory, and the request for [`ServerConditions`](super::ServerConditions).
    SlowServers,
    /// Histories of backups, with their numbers, their damage and their tests.
    BackupHistories,
    /// Auth methods, binding rules, and the tokens of logins.
    AuthMethods,
    /// Entries of the log that are larger than earlier versions accept.
    LargeEntries,
    /// Checks that follow a session.
    SessionChecks,
    /// Changes of ZooKeeper's servers that not all files know of, and the recovery of an ensemble.
    DynamicEnsemble,
    /// Services whose copies have their own volumes, a primary, or access to the store.
    ReplicatingServices,
    /// The requests and the alerts about damaged data.
    Healing,
    /// The secrets of projects, and the memory of their images.
    ProjectMemory,
    /// Zones of DNS, servers as entry hosts, login services of routes, and the alert for a site.
    EntryFailover,
    /// Conversions of volumes, and restores that leave projects with copies as they are.
    NewestVolumes,
    /// `pre_start`, `run --detach --rm`, and a count beside `--no-recreate`.
    ComposeSteps,
    /// `x-standby`, with its records and its alerts.
    Standby,
    /// The blobs with the secrets that each service was deployed with.
    DeployedSecrets,
    /// A server's request to give up its vote.
    Retirement,
    /// The kinds of findings from [`FindingKind::SetAside`](super::FindingKind::SetAside) on, and `raft/peers.json`.
    WaysOut,
    /// Marks of format 2 in DNS zones, tests of the addresses that are published there, and the commands for records.
    DnsOwners,
}

impl Feature {
    /// The first version that has the feature.
    pub fn version(self) -> u32 {
        match self {
            Self::ClusterId | Self::ReservedKeys => 1,
            Self::KvChanges => 2,
            Self::Identities => 3,
            Self::Tokens => 4,
            Self::Backups => 5,
            Self::Hardening => 6,
            Self::Spaces => 7,
            Self::Datacenters => 8,
            Self::ZooKeeper => 9,
            Self::SlowServers
            | Self::BackupHistories
            | Self::AuthMethods
            | Self::LargeEntries
            | Self::SessionChecks
            | Self::DynamicEnsemble
            | Self::ReplicatingServices => 10,
            Self::Healing
            | Self::ProjectMemory
            | Self::EntryFailover
            | Self::NewestVolumes
            | Self::ComposeSteps => 11,
            Self::Standby
            | Self::DeployedSecrets
            | Self::Retirement
            | Self::WaysOut
            | Self::DnsOwners => 12,
        }
    }

    /// Whether all servers among these members have the feature. A failed server may come back, so it
    /// counts; one that has left does not.
    pub fn is_read_by<'a>(self, members: impl IntoIterator<Item = &'a Member>) -> bool {
        let servers = members.into_iter().filter(|member| member.is_server());
        let mut present = servers.filter(|server| server.status != MemberStatus::Left);
        present.all(|server| server.server_version() >= self.version())
    }
}

impl Member {
    /// The version that this server announces.
    pub fn server_version(&self) -> u32 {
        let announced = self.tags.get(VERSION_TAG).and_then(|number| number.parse().ok());
        announced.unwrap_or_else(|| u32::from(self.reads_commands(COMMANDS_OF_VERSION_1)))
    }
}

impl Space {
    /// What a server needs to apply the commands of this keyspace.
    pub fn needs(self) -> Feature {
        if self == Self::ZOOKEEPER { Feature::ZooKeeper } else { Feature::Spaces }
    }
}

impl Command {
    /// What a server needs to read this command, with all its fields. `None` if every release can.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn needs(&self) -> Option<Feature> {
        let follows = |check: &Check| check.session_name().is_some();
        let names_follower =
            |operation: &TxnOp| matches!(operation, TxnOp::Check { check, .. } if follows(check));
        match self {
            Self::Register(records) if records.checks.iter().any(follows) => {
                Some(Feature::SessionChecks)
            }
            Self::Restore(records) | Self::RestorePart { records, .. }
                if records.checks.iter().any(follows) =>
            {
                Some(Feature::SessionChecks)
            }
            Self::Txn(operations) if operations.iter().any(names_follower) => {
                Some(Feature::SessionChecks)
            }
            Self::ClusterId(_) => Some(Feature::ClusterId),
            Self::RestoreAll { .. } => Some(Feature::Identities),
            Self::SessionCreate(spec) if spec.id.is_lease() => Some(Feature::Identities),
            Self::Space { space, .. } => Some(space.needs()),
            Self::Tick
            | Self::Kv(_)
            | Self::Txn(_)
            | Self::SessionCreate(_)
            | Self::SessionDestroy(_)
            | Self::SessionExpire { .. }
            | Self::Register(_)
            | Self::Deregister(_)
            | Self::CheckUpdate(_)
            | Self::TombstoneReap(_)
            | Self::Restore(_)
            | Self::RestorePart { .. }
            | Self::RestoreParts { .. }
            | Self::PreparedCreate(_)
            | Self::PreparedUpdate(_)
            | Self::PreparedDelete(_)
            | Self::CoordinateUpdate(_)
            | Self::Autopilot { .. } => None,
        }
    }
}
