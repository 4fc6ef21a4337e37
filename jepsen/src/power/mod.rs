//! Cuts the power repeatedly during writes, and checks that acknowledged writes survive.
//!
//! The servers run on disks that lose unflushed data. Each round cuts the power of one or all
//! servers during writes, kills them, checks the file systems, restarts them, and reads the keys.
//! Each write has a unique key, so any other key or value is an error.
//!
//! [`Control`] provides negative controls, which prove that these checks can fail.

mod http;
mod load;
mod options;
mod run;
mod system;

pub use options::{Control, Mode, Options, Report, System};
pub use run::run;
