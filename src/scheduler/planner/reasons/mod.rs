//! The reasons for the planner's decisions, and their sentences.
//!
//! The planner passes reasons around as values. A reason becomes a sentence only when it goes into a record or
//! into the answer to a command, and no code reads that sentence again. What a service waits for, and what blocks it, is
//! stored with its type, so those reasons are in [`fleet_types::reasons`].
//!
//! | module | the question that its reasons answer |
//! |---|---|
//! | `placement` | Why is a container on this host, and why doesn't another host fit? |
//! | `peers` | What separates the members of one cluster that share a host? |
//! | `cause` | Why is a container stopped, replaced, removed or run? |
//! | `hindrance` | Why can't a container leave its host, or get one? |
//! | `transfer` | What happens to a volume, and why was its transfer given up? |

mod cause;
mod hindrance;
mod peers;
mod placement;
mod transfer;

pub(crate) use cause::{Cause, Missed, SkippedRun};
pub(crate) use fleet_types::reasons::{Awaited, Blocker, DependencyFailure, Failure};
pub(crate) use hindrance::{Immovable, Unmeasured, WhyStuck, WhyUnplaced};
pub(crate) use peers::{PeerMove, PeersTogether, Separation};
pub(crate) use placement::{
    Imbalance, NoHostFits, PinReason, Preference, SpreadPeers, Unfit, UnfitHost, WhyHere, WhyLeave,
};
pub(crate) use transfer::{Abort, Misfit, TransferEvent, UserMisfit};
pub use transfer::{WhyWait, WorkError};
