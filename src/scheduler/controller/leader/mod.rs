//! The one server that plans.
//!
//! The leader follows all records (`mirror`), plans the projects that a change concerns, and writes the
//! plans (`commit`). Each write has the condition that its leadership still lasts, so a leader that has
//! stood still can do no harm. It plans again only when its copy has its own last write. What takes
//! longer, such as copying an image, runs beside this (`chores`, `spare_images`), and so does the fetching of what hosts
//! use (`sample_feed`). Before a plan is written, `outcomes` adds to it whether a deployment has succeeded.
//! `incidents` notes what has happened to the containers.
//!
//! Start reading at `run`.

mod addresses;
mod chores;
mod commit;
mod implied_singletons;
mod incidents;
mod mirror;
mod outcomes;
mod run;
mod spare_images;
#[cfg(test)]
mod standby_tests;
mod standbys;
mod timers;

pub use run::Leader;
