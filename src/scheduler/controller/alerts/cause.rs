//! Why an alert opens, and its sentence.

use std::fmt;

use fleet_types::Problem;
use fleet_types::reasons::{Explanation, Sentence};
use fleet_types::standby::{Failover, moment};
use units::size;

use super::records::Kind;

/// What an alert reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Cause<'a> {
    QuorumAtRisk {
        answering: usize,
        voters: usize,
        missing: Vec<&'a str>,
    },
    HostSilent {
        host: &'a str,
    },
    AgentStopped {
        host: &'a str,
    },
    EngineFails {
        host: &'a str,
        why: &'a str,
    },
    DatacenterDown {
        name: &'a str,
        why: Option<&'a str>,
    },
    DiskFull {
        host: &'a str,
        path: &'a str,
        percent: u64,
        free_bytes: u64,
    },
    UpdateFailed {
        project: &'a str,
        version: u64,
        why: &'a Sentence,
    },
    PrimaryChanged {
        project: &'a str,
        service: &'a str,
        container: &'a str,
    },
    FailedOver {
        project: &'a str,
        failover: &'a Failover,
    },
    OutOfMemory {
        container: &'a str,
        host: &'a str,
    },
    /// A service has a container without a host, whose name the planner has left out.
    ServiceUnplaced {
        service: &'a str,
    },
    TooFewCopies {
        project: &'a str,
        service: &'a str,
        working: usize,
        wanted: usize,
        why: Box<Self>,
    },
    /// A record has this text, such as an open alert. It has no secrets.
    Recorded(&'a str),
    /// The planner's reason why a service can't go on.
    Blocked(&'a Sentence),
    /// This stands for the alerts of a kind that has too many.
    Others {
        count: usize,
        kind: Kind,
    },
    /// A problem that `status` reports with the same sentence.
    Problem(Problem),
}

impl Explanation for Cause<'_> {
    fn quoted_error(&self) -> Option<&str> {
        match self {
            Self::UpdateFailed { why, .. } | Self::Blocked(why) => why.quoted_error(),
            Self::TooFewCopies { why, .. } => why.quoted_error(),
            Self::Problem(problem) => problem.quoted_error(),
            _ => None,
        }
    }
}

impl fmt::Display for Cause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::QuorumAtRisk { answering, voters, missing } => write!(
                f,
                "only {answering} of {voters} servers answer and keep up, so one more failure stops all writes; missing: {}",
                missing.join(", ")
            ),
            Self::HostSilent { host } => write!(f, "host {host} does not answer"),
            Self::AgentStopped { host } => {
                write!(f, "the agent of host {host} was stopped, and is not back")
            }
            Self::EngineFails { host, why } => write!(f, "host {host} can't run containers: {why}"),
            Self::DatacenterDown { name, why } => {
                write!(f, "the link to datacenter {name} is down")?;
                why.iter().try_for_each(|why| write!(f, ": {why}"))
            }
            Self::DiskFull { host, path, percent, free_bytes } => {
                let left = size::mebibytes(*free_bytes);
                write!(f, "{path} on {host} is {percent} % full, and has {left} left")
            }
            Self::UpdateFailed { project, version, why } => {
                write!(f, "the update of {project} to version {version} has failed: {why}")
            }
            Self::OutOfMemory { container, host } => write!(
                f,
                "{container} on {host} has run out of memory, and the kernel has killed a process"
            ),
            Self::PrimaryChanged { project, service, container } => {
                write!(f, "{container} is the new primary of {service} of {project}")
            }
            Self::FailedOver { project, failover: Failover { from, to, as_of_ms, .. } } => write!(
                f,
                "{project} has failed over from {from} to {to}, with its data of {}; later writes become old data \
                 when {from} returns",
                moment(*as_of_ms)
            ),
            Self::ServiceUnplaced { service } => write!(f, "{service} has no place"),
            Self::TooFewCopies { project, service, working, wanted, why } => {
                write!(f, "{service} of {project} has {working} of {wanted} replicas: {why}")
            }
            Self::Recorded(text) => f.write_str(text),
            Self::Blocked(why) => why.fmt(f),
            Self::Others { count, kind } => write!(f, "{count} more of the kind {kind}"),
            Self::Problem(problem) => problem.fmt(f),
        }
    }
}
