//! What `up` removes before it deploys: containers whose anonymous volumes are renewed, and named volumes whose
//! definitions have changed. It also stops the services in a network that is replaced.
//!
//! Start reading in `steps`. `followers` finds the services that have to stop meanwhile, `kept_volumes` spares the
//! containers of a volume that stays, and `preview` adds all these steps to the plan of a dry run.

mod followers;
mod kept_volumes;
mod preview;
mod steps;

pub(crate) use steps::Renewal;
