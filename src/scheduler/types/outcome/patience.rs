//! How long an obstacle must last until a command fails.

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
