//! Which version each feature needs. `base::model` and `fleet-types` export [`Feature`].
//!
//! This is a crate of its own, so that code without I/O, such as the planner, can name a feature.

/// The version of this program, as a server and as the agent of a host.
pub const SERVER_VERSION: u32 = 13;

/// One feature of each version, from version 1 on. It stands for its version where only the number is known.
const FEATURE_OF_VERSION: [Feature; SERVER_VERSION as usize] = [
    Feature::ClusterId,
    Feature::KvChanges,
    Feature::Identities,
    Feature::Tokens,
    Feature::Backups,
    Feature::Hardening,
    Feature::Spaces,
    Feature::Datacenters,
    Feature::ZooKeeper,
    Feature::SlowServers,
    Feature::Healing,
    Feature::Standby,
    Feature::SafeDefaults,
];

/// Something that the first release can't read or do.
///
/// Two releases run side by side during an upgrade. Each program announces the number of its version, and a feature is
/// used only when all that must understand it have the version that it names. For a new command, query, field or
/// key of Compose files, add a variant here. Raise [`SERVER_VERSION`] once for each release that has new ones.
///
/// | needed by | checked by | how |
/// |---|---|---|
/// | all servers, for a command | the leader, before it proposes | name it in `Command::needs` |
/// | all servers, for a field of a stored record | the same | mark the field, as `model::growth` explains |
/// | all servers | an agent or a server | `Client::supports(feature)` |
/// | all servers | the command line | `FleetView::servers_support(feature)` |
/// | the agent of one host | the planner, the controller or the command line | `Host::supports(feature)` |
///
/// Some older gates are flags named `knows_*` in the scheduler's records. They stay, because they are stored formats,
/// and `tests/tidy` refuses a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// `Command::ClusterId`.
    ClusterId,
    /// Keys with `RESERVED_PREFIX` are kept apart from those of clients.
    ReservedKeys,
    /// `Query::KvChanges`.
    KvChanges,
    /// Identities of hosts, with `Command::RestoreAll` and
    /// `SessionId::new_lease`.
    Identities,
    /// Requests with a token, and those that manage tokens.
    Tokens,
    /// The scheduler's records and fields for backups.
    Backups,
    /// Encrypted traffic, tokens for one project, the rights of local users, and the options of routes.
    Hardening,
    /// `Command::Space`, with the machines for etcd.
    Spaces,
    /// Links to other datacenters, and the requests for these.
    Datacenters,
    /// The keyspace of ZooKeeper.
    ZooKeeper,
    /// Renewals that the leader confirms from memory, and the request for `ServerConditions`.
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
    /// The kinds of findings from `FindingKind::SetAside` on, and `raft/peers.json`.
    WaysOut,
    /// Marks of format 2 in DNS zones, tests of the addresses that are published there, and the commands for records.
    DnsOwners,
    /// The question for the versions that a server has seen at the other servers.
    LastVersions,
    /// The record of volumes that have had data, the guards of `up`, and the closed port for local users.
    SafeDefaults,
}

impl Feature {
    /// The first version that has the feature.
    pub const fn version(self) -> u32 {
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
            | Self::DnsOwners
            | Self::LastVersions => 12,
            Self::SafeDefaults => 13,
        }
    }

    /// A feature that came with this version. `None` if this program doesn't know the version.
    pub fn of_version(version: u32) -> Option<Self> {
        FEATURE_OF_VERSION.into_iter().find(|feature| feature.version() == version)
    }

    /// The highest version up to which all features are supported.
    pub fn supported_version(is_supported: impl Fn(Self) -> bool) -> u32 {
        let supported = FEATURE_OF_VERSION.into_iter().take_while(|feature| is_supported(*feature));
        supported.last().map_or(0, Self::version)
    }

    /// Whether all servers among these members have the feature. A failed server may come back, so it
    /// counts; one that has left does not.
    pub fn is_read_by<'a, M: ClusterMember + 'a>(
        self,
        members: impl IntoIterator<Item = &'a M>,
    ) -> bool {
        members.into_iter().filter_map(M::counted_version).all(|version| version >= self.version())
    }
}

/// What [`Feature::is_read_by`] needs to know of a `model::Member`.
pub trait ClusterMember {
    /// Its version, if it is a server that has not left.
    fn counted_version(&self) -> Option<u32>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_up_to_that_of_this_program_has_a_feature() {
        for version in 1..=SERVER_VERSION {
            assert_eq!(Feature::of_version(version).map(Feature::version), Some(version));
        }
        assert_eq!(Feature::of_version(SERVER_VERSION + 1), None);
    }

    #[test]
    fn the_supported_version_is_that_of_the_oldest_server() {
        for oldest in 0..=SERVER_VERSION {
            assert_eq!(Feature::supported_version(|feature| feature.version() <= oldest), oldest);
        }
    }
}
