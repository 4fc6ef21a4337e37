//! The reasons for which a command fails, and their sentences.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::reasons::{Explanation, Sentence, Trouble, stored};
use crate::records::KeptServices;

/// A reason for a command to fail. The names of the variants and fields are a stored format.
///
/// Each `why` and `error` is a text of the planner or of a host, as their records have it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the sentence of each variant explains its fields")]
pub enum Obstacle {
    /// Another command has replaced or removed a service that this one has sent.
    Superseded { service: String },
    /// The controller has failed at something, such as the copy of an image.
    ControllerError { error: String },
    /// A host has failed at something that concerns no single container.
    HostError { host: String, error: String },
    /// A container waits for its host. If the agent there answers, it says why.
    HostDown {
        container: String,
        host: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        why: Option<String>,
    },
    /// A container that should be healthy is stopped or paused.
    Halted { container: String, host: String },
    /// A container can't start, or doesn't work.
    Container { container: String, host: String, trouble: Trouble },
    /// No host fits a container.
    Unplaced { container: String, why: String },
    /// A service waits for a dependency or a new copy that has failed.
    Blocked {
        service: String,
        #[serde(flatten, with = "stored::why")]
        why: Sentence,
    },
    /// A container or a volume can't leave its host.
    Stuck {
        name: String,
        #[serde(flatten, with = "stored::why")]
        why: Sentence,
    },
    /// A host doesn't have a published port. Without a reason, it has not looked at the port.
    PortClosed { service: String, host: String, why: Option<String> },
    /// No entry host serves a route.
    RouteUnserved { url: String, why: String },
    /// A copy doesn't listen on the port of a route.
    RouteRefused { url: String, container: String, host: String, port: u16 },
    /// An update has failed. It was rolled back unless it has gone on.
    UpdateFailed {
        services: Vec<String>,
        #[serde(flatten, with = "stored::why")]
        why: Sentence,
        has_gone_on: bool,
        #[serde(default, skip_serializing_if = "KeptServices::is_empty")]
        kept: KeptServices,
    },
    /// No copy passes the check of `x-primary`.
    NoPrimary { service: String },
    /// The time of the command is over, and nothing else is wrong.
    TimedOut,
}

impl Obstacle {
    /// Leaves out the obstacles that differ from an earlier one only in their subject, because many copies
    /// fail for one reason.
    pub fn distinct(all: &[Self]) -> Vec<&Self> {
        let mut causes = BTreeSet::new();
        all.iter().filter(|obstacle| causes.insert(obstacle.without_subject())).collect()
    }

    fn without_subject(&self) -> Self {
        let mut cause = self.clone();
        match &mut cause {
            Self::HostError { host: subject, .. }
            | Self::HostDown { container: subject, .. }
            | Self::Halted { container: subject, .. }
            | Self::Container { container: subject, .. }
            | Self::Unplaced { container: subject, .. }
            | Self::Blocked { service: subject, .. }
            | Self::Stuck { name: subject, .. }
            | Self::PortClosed { host: subject, .. }
            | Self::RouteUnserved { url: subject, .. } => subject.clear(),
            Self::RouteRefused { container, host, .. } => (*container, *host) = Default::default(),
            Self::Superseded { .. }
            | Self::ControllerError { .. }
            | Self::UpdateFailed { .. }
            | Self::NoPrimary { .. }
            | Self::TimedOut => {}
        }
        cause
    }
}

impl Explanation for Obstacle {
    fn quoted_error(&self) -> Option<&str> {
        match self {
            Self::Container { trouble, .. } => trouble.quoted_error(),
            Self::Blocked { why, .. }
            | Self::Stuck { why, .. }
            | Self::UpdateFailed { why, .. } => why.quoted_error(),
            _ => None,
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Superseded { service } => {
                write!(f, "another command has changed the service {service}")
            }
            Self::ControllerError { error } => f.write_str(error),
            Self::HostError { host, error } => write!(f, "{host}: {error}"),
            Self::HostDown { container, host, why: None } => {
                write!(f, "{container}: {host} is down")
            }
            Self::HostDown { container, host, why: Some(why) } => {
                write!(f, "{container}: {host} is down: {why}")
            }
            Self::Halted { container, host } => {
                write!(f, "{container} on {host} is stopped or paused")
            }
            Self::Container { container, host, trouble } => {
                write!(f, "{container} on {host} {trouble}")
            }
            Self::Unplaced { container, why } => write!(f, "{container} has no place: {why}"),
            Self::Blocked { service, why } => write!(f, "{service} can't go on: {why}"),
            Self::Stuck { name, why } => write!(f, "{name}: {why}"),
            Self::PortClosed { service, host, why } => {
                let why = why.as_deref().unwrap_or("its agent has not opened the ports");
                write!(f, "{service} is not published on {host}: {why}")
            }
            Self::RouteUnserved { url, why } => write!(f, "{url} doesn't answer: {why}"),
            Self::RouteRefused { url, container, host, port } => {
                write!(
                    f,
                    "{url} doesn't answer: {container} on {host} doesn't listen on port {port}"
                )
            }
            Self::UpdateFailed { services, why, has_gone_on: true, .. } => write!(
                f,
                "{why}, but the update of {} has gone on, as its failure_action says",
                services.join(" and ")
            ),
            Self::UpdateFailed { services, why, has_gone_on: false, kept } => {
                write!(
                    f,
                    "{why}, so the update of {} was rolled back{kept}",
                    services.join(" and ")
                )
            }
            Self::NoPrimary { service } => {
                write!(f, "{service} has no primary: no replica passes the check of x-primary")
            }
            Self::TimedOut => {
                f.write_str("the containers are not ready within the time of --wait-timeout")
            }
        }
    }
}
