//! How long an obstacle must last until a command fails.
//!
//! | obstacle | `up` fails |
//! |---|---|
//! | No host fits a container. | at once, or after 30 s while other containers of the project are being removed |
//! | Docker refuses a container. | after a few attempts |
//! | A published port is taken on a host without a replica. | after 5 s |
//! | A dependency fails its condition. | even if the dependent service is unchanged and keeps running |
//! | A container keeps restarting. | after 30 s, or after its `start_period` |
//!
//! With `--wait`, these obstacles count too:
//!
//! | obstacle | `up` fails |
//! |---|---|
//! | A container is unhealthy, or has exited with an error. | at once |
//! | A service with `x-primary` has no primary. | 2 minutes after its replicas are healthy |
//! | Its primary is unhealthy, as it may be without other replicas. | after 2 minutes |
//! | A replica is healthy or listens, but not on the port of its route. | after 20 s |
//! | A replica with a route has no health check and listens on no port. | after 2 minutes |
//! | An entry host is still pulling Caddy's image. | after 10 minutes |
//! | It has started Caddy, but Caddy doesn't answer. | after 45 s |
//! | It can't pull that image, and no other host has it. | after 30 s |
//! | It is down, or can't run Caddy. | 15 s after it has reported that |
//!
//! Only `--wait-timeout` limits the wait for a migration. The port of a route isn't tested under gVisor or Kata Containers, whose
//! sockets the host can't read.

use std::collections::BTreeSet;
use std::time::Duration;

use super::obstacle::Obstacle;

/// The kinds of obstacles, by the time that they get to go away.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Patience {
    /// The command fails at once.
    None,
    /// An error may be from before the command, or from a race that the host wins next.
    Error,
    /// A container may move away from a host that has just gone down, and a host's report may be outdated.
    Host,
    /// A host finishes its attempt at the last order before it takes up the next one.
    NewOrder,
    /// An entry host tries again only every few seconds, so the cause that it has reported may be gone.
    EntryHost,
    /// A program that has opened one port may need a while for the next one.
    NextPort,
    /// The fleet may be removing the cause, such as a container that has the room, or may name a better one.
    Remedy,
    /// A program may do much before it listens.
    FirstPort,
    /// The copies of a database may wait until the lock of their last primary has expired.
    Election,
    /// An entry host pulls an image.
    Pull,
    /// A container may restart for this long. The time counts from its first restart, also if it runs in between.
    Restart(Duration),
}

impl Patience {
    pub(super) fn duration(self) -> Duration {
        match self {
            Self::None => Duration::ZERO,
            Self::Error => Duration::from_millis(1500),
            Self::Host => Duration::from_secs(5),
            Self::NewOrder | Self::EntryHost => Duration::from_secs(15),
            Self::NextPort => Duration::from_secs(20),
            Self::Remedy => Duration::from_secs(30),
            Self::FirstPort | Self::Election => Duration::from_mins(2),
            Self::Pull => Duration::from_mins(10),
            Self::Restart(time) => time,
        }
    }
}

pub(super) type Obstacles = BTreeSet<(Obstacle, Patience)>;
