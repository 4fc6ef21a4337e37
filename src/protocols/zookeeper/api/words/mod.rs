//! The four-letter words, such as `ruok` and `mntr`, and the statistics that they show.
//!
//! A client sends a word instead of its first frame, gets a text, and the connection ends. Programs parse these texts,
//! so they have ZooKeeper's formats. A figure that Portolan doesn't have is left out. Start reading at [`answer()`].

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
