//! One test run. It starts a cluster, applies load, injects and heals faults, performs the final
//! reads, and checks the history.
//!
//! A run never passes if its faults or its load were missing.

mod check;
mod drive;
mod execute;
mod files;
mod samples;
mod settings;

pub use check::{CheckResult, FaultWindow, Guarantees, check_history};
pub use execute::run;
pub use files::{read_faults, read_history};
pub use settings::Settings;
