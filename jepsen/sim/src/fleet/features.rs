//! Which seeds run the scheduler, and with which of its features.

/// What a seed has besides the basic project. A feature that is always on can hide bugs, so seeds differ.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the features are independent")]
pub(super) struct Features {
    /// A service with `x-autoscale`, under a load that changes.
    pub autoscaling: bool,
    /// A service with `x-cron`.
    pub jobs: bool,
    /// The database's volume moves between hosts.
    pub moves: bool,
    /// A service writes to a path of the home host, and in the end another machine takes that host's name.
    pub home: bool,
    /// Each copy of a service has its own volume.
    pub copies: bool,
    /// In the end a host loses its power, and what happens is compared with `status -what-if`.
    pub what_if: bool,
    /// The project is only a replicating database, on which an operator works.
    pub routines: bool,
}

/// The seeds that end in 4 take turns with these. Autoscaling is the rarest, because it takes the longest.
const COMBINATIONS: [Features; 4] = [
    Features { jobs: true, moves: true, ..Features::NONE },
    Features { autoscaling: true, jobs: true, ..Features::NONE },
    Features { moves: true, what_if: true, ..Features::NONE },
    Features { autoscaling: true, jobs: true, moves: true, ..Features::NONE },
];

impl Features {
    const NONE: Self = Self {
        autoscaling: false,
        jobs: false,
        moves: false,
        home: false,
        copies: false,
        what_if: false,
        routines: false,
    };

    /// `None` if the seed doesn't run the scheduler.
    pub(super) fn of(seed: u64) -> Option<Self> {
        match seed % 10 {
            0 if is_standby_seed(seed) || is_losses_seed(seed) => Some(Self::NONE),
            4 => Some(COMBINATIONS[(seed / 10 % 4) as usize]),
            9 if is_routines_seed(seed) => Some(Self { routines: true, ..Self::NONE }),
            9 => Some(Self {
                home: seed % 20 == 9,
                copies: seed % 40 < 20,
                what_if: true,
                ..Self::NONE
            }),
            _ => None,
        }
    }
}

/// One seed in five tests the scheduler, and so do those of the standby and of lost data.
pub(crate) fn is_scheduler_seed(seed: u64) -> bool {
    Features::of(seed).is_some()
}

/// One seed in twenty tests `x-standby`. The first 40 seeds are left to the planted bugs that they find.
pub(crate) fn is_standby_seed(seed: u64) -> bool {
    seed > 40 && seed % 20 == 10
}

/// One seed in twenty takes data from hosts, and cuts them off during jobs.
pub(crate) fn is_losses_seed(seed: u64) -> bool {
    seed > 40 && seed.is_multiple_of(20)
}

/// One seed in forty tests the routines around a database.
pub(crate) fn is_routines_seed(seed: u64) -> bool {
    seed % 40 == 39
}

/// One seed in eighty tests a larger fleet in which many hosts fall silent.
pub(super) fn is_silence_seed(seed: u64) -> bool {
    seed % 80 == 59
}
