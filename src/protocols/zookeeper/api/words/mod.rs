//! The four-letter words, such as `ruok` and `mntr`, and the statistics that they show.
//!
//! A client sends a word instead of its first frame, gets a text, and the connection ends. Programs parse these texts,
//! so they have ZooKeeper's formats. A figure that Portolan doesn't have is left out. Start reading at [`answer()`].
//!
//! The words are `ruok`, `isro`, `srvr`, `stat`, `mntr`, `conf`, `envi`, `dirs`, `cons`, `dump`, `wchs`, `wchc`, `wchp`,
//! `srst`, `crst`, `gtmk`, `stmk` and `hash`. `srvr` is always allowed. Without a leader, `ruok` still answers `imok`, and
//! `isro` answers `null`. `reports` has the keys of `mntr`.
//!
//! Differences from ZooKeeper:
//!
//! - The version begins with `3.8.0-portolan`, and its date is that of ZooKeeper 3.8.0.
//! - The number of nodes is one lower, because ZooKeeper counts the root twice.
//! - The lists of watches include those on children. `dump` shows the timeouts of sessions, not their deadlines.
//! - `gtmk` and `stmk` answer `0`, and `hash` answers nothing, because there is no trace mask and no list of digests.
//! - A word does not count as a packet, and a list ends after 4 MiB.

mod answer;
mod listings;
mod pages;
mod reports;
mod statistics;

pub use answer::WordOptions;
pub(crate) use answer::{answer, is_word};
pub use pages::{admin_command, prometheus_page};
pub use statistics::ConnectionStats;
pub(crate) use statistics::{Answered, Statistics};
