//! The roles of the copies of a service with `x-primary`. The application elects its primary, and the fleet follows.
//!
//! A replica is the primary from the first test that passes, whatever its health check reports. If a primary fails a test, a second
//! test follows at once and decides. A replica keeps its role while it is paused, while its agent restarts, and while Docker
//! restarts with `live-restore`. A change of `x-primary` updates the service, and `compose events` lists handovers and new
//! primaries.
//!
//! If two replicas pass, the one that took over last gets the connections. The cluster's log orders the takeovers, so clocks don't
//! matter. A former primary often passes for a while after a partition or a reboot, so a replica takes over only if it was ready
//! and failed the test before. One that starts as a primary waits until no other replica passes. So does a former primary whose
//! failed tests all took a second or more, because it may only have hung.
//!
//! Connections to a former primary are reset, even if the client only waits for an answer. Connections to a dead host time out,
//! until another replica passes the test or the host counts as gone. A firewall in front of a published port may drop the reset,
//! and the client then notices the change when it sends again.

use serde::{Deserialize, Serialize};

use super::assignment::Report;
use super::instance::Instance;

/// What the planner knows of `x-primary`. The commands may have secrets, so they are in the template.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PrimaryRule {
    /// Whether there is a command that hands the role over.
    pub has_handover: bool,
}

/// The result of the check of a copy's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The check passes.
    Primary {
        /// Orders the takeovers. Of two primaries, the one with the higher term gets the connections.
        term: u64,
    },
    /// The check fails.
    Replica,
}

/// Asks a host to make a running copy give up the role of the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Handover {
    /// A random number, which the result names.
    pub id: u64,
    /// The id of the template with the command. It is the service's newest, so that an update can correct the command.
    pub template: String,
    /// The project's revision at that time. A later command gives a failed handover another try.
    pub revision: u64,
    /// Since when the service has been without a primary after it, in seconds since 1970 on the leader's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vacant_since: Option<u64>,
}

/// How a [`Handover`] has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HandoverResult {
    /// See [`Handover::id`].
    pub id: u64,
    /// Why the copy is still the primary.
    pub error: Option<String>,
}

impl Instance {
    /// How its handover has ended; `None` if it has none, or if that goes on.
    pub fn handover_result<'a>(&self, report: &'a Report) -> Option<&'a HandoverResult> {
        let asked = self.rollout.handover.as_ref()?;
        report.handover.as_ref().filter(|result| result.id == asked.id)
    }

    /// Whether the command of a handover may still run in its container.
    pub fn is_handing_over(&self, report: &Report) -> bool {
        self.rollout.handover.is_some()
            && self.handover_result(report).is_none()
            && report.phase.is_alive()
    }
}
