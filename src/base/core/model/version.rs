//! The version that a server announces in gossip, and the [`Feature`] that a command needs.

use versions::ClusterMember;
pub use versions::{Feature, SERVER_VERSION};

use super::command::Command;
use super::member::{Member, MemberStatus};
use super::space::Space;
use super::{Check, TxnOp};

/// The tag with the version of a server. Servers before version 2 don't have it.
pub const VERSION_TAG: &str = "server_vsn";
/// The number of commands that a server of version 1 announces. One of version 0 announces nothing.
const COMMANDS_OF_VERSION_1: usize = 19;

impl ClusterMember for Member {
    fn counted_version(&self) -> Option<u32> {
        (self.is_server() && self.status != MemberStatus::Left).then(|| self.server_version())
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
    /// What a server needs to read this command, apart from its [added fields](super::growth). `None` if every
    /// release can.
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
