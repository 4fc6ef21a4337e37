//! The data that the scheduler keeps on the disk of each host, outside of containers.
//!
//! | module | what it does |
//! |---|---|
//! | [`files`] | keeps the files of projects, and the copies that containers mount |
//! | [`pool`] | keeps the data of projects with a standby in Btrfs, and takes and receives its snapshots |
//! | [`saved_logs`] | keeps the end of the logs of removed containers |
//! | [`volumes`] | packs, unpacks and backs up the data of volumes |
//!
//! Start reading at [`volumes::Keeper`], which answers the requests for all three. The crate `host` uses them when it
//! creates and removes containers.

pub mod files;
pub mod saved_logs;
pub mod volumes;

pub use volumes::pool;
