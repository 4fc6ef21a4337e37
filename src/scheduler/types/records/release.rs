//! A *release* is all that one `up` changes. If the update of one service fails, the others go back with it.
//!
//! So a service keeps its earlier version after its own update, until no service of the release can fail any more.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::project::{Goal, Project, Service};

/// The part of a service in a release that is under way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReleasePart {
    /// The revision of the `up`. All services of a release have the same one.
    pub revision: u64,
    /// The id of the template that all copies have passed with. A flag would stay set when an older server, which
    /// doesn't know this record, stores the next update.
    pub passed: Option<String>,
}

/// Why a service has not gone back with its release. The text follows its name.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error,
)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the sentence of each variant explains it")]
pub enum WhyKept {
    #[error("keeps the new version, because a migration can't be undone")]
    Migration,
    #[error("keeps the new version, because a service that can't go back waits for it")]
    Awaited,
    #[error("keeps the new version, which has worked on its data")]
    Data,
    #[error("keeps the new version, as its failure_action says")]
    Policy,
    #[error("keeps the new version, because no earlier one was running")]
    NoEarlierVersion,
    #[error("stays removed")]
    Removed,
    #[error("keeps the new version")]
    #[serde(other)]
    Unknown,
}

/// The services that have not gone back with a failed release. The text continues a sentence about the rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeptServices(pub BTreeMap<String, WhyKept>);

impl KeptServices {
    /// Maximum number of services that a version stores.
    pub const MAX: usize = 20;

    /// Whether all services have gone back.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for KeptServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(service, why)| write!(f, "; {service} {why}"))
    }
}

impl Service {
    /// See [`ReleasePart::revision`].
    pub fn release_revision(&self) -> Option<u64> {
        self.release.as_ref().map(|part| part.revision)
    }

    /// Whether its own update is complete, while its release is not.
    pub fn awaits_release(&self) -> bool {
        self.release.as_ref().is_some_and(|part| part.passed.as_ref() == Some(&self.template))
    }

    /// Whether it may have data that only it can read, as a database has.
    pub fn may_own_data(&self) -> bool {
        let writes_at_home = self.placement.home.is_some() && self.exclusive.is_some();
        (self.has_volumes() || self.placement.stays.is_some() || writes_at_home)
            && !self.shares_storage
    }
}

impl Project {
    /// The services of the releases in which no update can fail any more.
    pub fn released_services(&self) -> Vec<String> {
        let open = self
            .services
            .values()
            .filter(|service| service.is_changing() && service.goal == Goal::Running);
        let open: BTreeSet<_> = open.filter_map(Service::release_revision).collect();
        let ended = self.services.iter().filter(|(_, service)| {
            service.release_revision().is_some_and(|revision| !open.contains(&revision))
        });
        ended.map(|(name, _)| name.clone()).collect()
    }

    /// Forgets those releases. A service that was stopped during its update can still go back by itself.
    pub fn end_releases(&mut self) {
        for name in self.released_services() {
            let Some(service) = self.services.get_mut(&name) else { continue };
            if service.awaits_release() {
                service.previous = None;
            }
            service.release = None;
        }
    }
}
