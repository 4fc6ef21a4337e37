//! Why a host has not carried out the order of a container yet.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::sentence::Explanation;

/// What a container waits for on its host. None of these is an error of the container, and the host notices when one ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Hold {
    /// A singleton would be stopped again at once, and the leader may be about to start it elsewhere.
    #[error(
        "waits until the servers renew the lease of this host, because a singleton must not run twice"
    )]
    LeaseEnding,
    /// The leader has given this other container of the project up, and the Engine still runs it.
    #[error(
        "waits until {0} has stopped, which no longer belongs on this host and may use the same data; \
         if it doesn't stop, the log of this host's agent says why"
    )]
    StrayContainer(String),
    /// A volume has had data that this host no longer has.
    #[error("{0}")]
    LostData(LostData),
    /// A container of another program writes to one of its volumes.
    #[error(
        "the container {container}, which Portolan did not start, writes to its volume {volume}; on that host, \
         \"docker stop {container} && docker rm {container}\" removes that container, and keeps the volume"
    )]
    ForeignWriter {
        /// The name of that container.
        container: String,
        /// The name of the volume.
        volume: String,
    },
    /// The Engine answers, but not for this container. Its report is the last one that was known.
    #[error(
        "is in an unknown state, because \"docker inspect\" hangs for it; look for a frozen containerd-shim or a \
         hanging mount on that host"
    )]
    Unresponsive,
    /// The data of `x-standby` is not open.
    #[error("{0}")]
    Data(DataHold),
    /// The host has not got the template from the store, or the Engine has not said whether it has the image.
    #[error(
        "waits until this host has read its settings from the servers, and has looked for its image"
    )]
    Template,
    /// The host pulls the image, or other images first.
    #[error("waits until this host has pulled its image")]
    Image,
    /// The containers of Docker Compose run on until the host has all images of the project, and has stopped them.
    #[error(
        "waits until this host has all images of the project, and has taken over from Docker Compose"
    )]
    TakeOver,
    /// It starts first, and the container that it replaces runs on.
    #[error("waits until the new container works; the old one keeps running until then")]
    RolloutCheck,
    /// A call to the Engine is under way, or waits for its turn.
    #[error("{0}")]
    Call(Call),
    /// A call has failed, but not often enough for the report to have its error.
    #[error("waits for the next attempt, because a call to the Docker Engine has failed")]
    Retry,
}

/// How the readers treat a [`Hold`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// A step takes its time. Only `ps`, `up` and the page show it.
    Ordinary,
    /// The host also logs it. `status` reports its cause as another problem.
    Logged,
    /// The host holds back a start that it could make. `status` and the alerts report that too.
    Problem,
    /// The host holds back a start until a user acts. Commands fail, as they do if the Engine refuses the start.
    Refusal,
}

impl Hold {
    /// How the readers treat it.
    pub fn severity(&self) -> Severity {
        match self {
            Self::LostData(_) | Self::ForeignWriter { .. } => Severity::Refusal,
            Self::LeaseEnding | Self::StrayContainer(_) | Self::Unresponsive => Severity::Problem,
            Self::Data(_) => Severity::Logged,
            Self::Template
            | Self::Image
            | Self::TakeOver
            | Self::RolloutCheck
            | Self::Call(_)
            | Self::Retry => Severity::Ordinary,
        }
    }

    /// Whether it is a step that takes its time.
    pub fn is_ordinary(&self) -> bool {
        self.severity() == Severity::Ordinary
    }
}

impl Explanation for Hold {
    fn quoted_error(&self) -> Option<&str> {
        None
    }
}

/// A volume that has had data, and that its host lacks or has with older data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostData {
    /// Its name.
    pub volume: String,
    /// Its path in the container, if it is anonymous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Whether the host has a volume of this name.
    pub is_older: bool,
}

impl fmt::Display for LostData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { volume, path, is_older } = self;
        match path {
            Some(path) => write!(f, "its anonymous volume at {path} ")?,
            None => write!(f, "its volume {volume} ")?,
        }
        let (fate, result) = if *is_older {
            (
                "has older or other data than it has had, as after a boot from a disk image",
                "this data",
            )
        } else {
            ("is gone", "an empty volume")
        };
        write!(
            f,
            "{fate}. If Docker lacks its disk, bring that back. Otherwise \"portolan backup restore SERVICE\" "
        )?;
        if path.is_none() {
            write!(f, "or \"portolan volume restore --replace {volume} FILE\" ")?;
        }
        write!(
            f,
            "restores the data, and \"portolan volume forget {volume}\" goes on with {result}"
        )
    }
}

/// What a host has asked its Engine for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the sentence of each variant explains it")]
pub enum Call {
    #[error("waits until the Docker Engine has created it with its files")]
    Create,
    #[error("waits until its steps of pre_start have ended")]
    PreStart,
    #[error("waits until the Docker Engine has started it")]
    Start,
    #[error("waits until its start and its post_start have ended")]
    PostStart,
    #[error(
        "waits until the running container has stopped, which may take its pre_stop and its stop_grace_period"
    )]
    Stop,
    #[error("waits until the Docker Engine has removed the stopped container")]
    Remove,
    #[error("waits until the Docker Engine has given the new container its name")]
    Rename,
}

/// Why the data of `x-standby` keeps containers from being created or started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum DataHold {
    /// This holds all containers of the project, and the others only those with data.
    #[error(
        "waits for a quorum: this host has stopped the project, because its standby host may take over"
    )]
    Fenced,
    /// The record names another host.
    #[error("waits until this host is the active host of x-standby")]
    NotActive,
    /// The host is about to open the data.
    #[error("waits until the data of x-standby is ready on this host")]
    Closed,
    /// The storage has this error.
    #[error("waits for the data of x-standby: {0}")]
    Failing(String),
    /// This holds only the containers of these services.
    #[error("waits for data that the snapshot of the failover lacks")]
    Lost(BTreeSet<String>),
}
