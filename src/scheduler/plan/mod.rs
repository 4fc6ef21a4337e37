//! Decides which container runs where. No function here reads a clock or the store, and the same state
//! and seed give the same plan.
//!
//! A plan is one step. It changes the orders of containers, the hosts carry them out and report, and the
//! next plan follows from the reports. So a new leader needs nothing but the records.
//!
//! | module | what it decides |
//! |---|---|
//! | `planner` | the entrance: [`plan`] |
//! | `survey`, `draft` | a project as it is; the plan that grows |
//! | `anchors` | which services stay together, and the host to which their data binds them |
//! | `fit`, `choose` | whether a host fits a service; the best one |
//! | `order` | whether the dependencies of a service let it start |
//! | `service`, `update` | the containers that a service gets and loses; the next order of each one |
//! | `pace`, `conclusion` | how many copies may change now; whether an update is complete or is rolled back |
//! | `scaling`, `rebalance`, `healing`, `jobs` | what the fleet does without a command |
//! | `removal` | containers that leave, and the end of a project |
//! | `volumes` | which services stop while a volume is moved, restored or backed up |
//! | `losses` | when a host counts as gone |
//! | `rehearse` | all steps of a change, for `--dry-run` |

mod anchors;
mod choose;
mod conclusion;
mod draft;
mod fit;
mod healing;
mod jobs;
mod losses;
mod order;
mod pace;
mod planner;
mod rebalance;
mod rehearse;
mod removal;
mod scaling;
mod service;
mod survey;
#[cfg(test)]
pub(crate) mod tests;
mod update;
pub(crate) mod volumes;

pub use draft::Plan;
pub(crate) use losses::{judge_hosts, vanished_together};
pub use planner::plan;
pub(crate) use rehearse::rehearse;
