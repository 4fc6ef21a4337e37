//! Decides which container runs where. No function here reads a clock or the store, and the same state
//! and seed give the same plan.
//!
//! A plan is one step. It changes the orders of containers, the hosts carry them out and report, and the
//! next plan follows from the reports. So a new leader needs nothing but the records.
//!
//! | module | what it decides |
//! |---|---|
//! | `planner`, `dry_run` | the entrance: [`plan`]; all steps of a change, for `--dry-run` |
//! | `view`, `draft` | a project as it is; the plan that grows |
//! | `pins`, `copy_pins`, `data_hosts` | which services stay together, and the host to which their data binds them; the same for one copy |
//! | `roles` | that a primary changes last, and hands its role over first |
//! | `newest`, `start_order` | which copy has the newest data; that the others start after it |
//! | `safeguards`, `needed_volumes` | which containers their hosts fence; that none starts on empty or older data |
//! | `failed_stops`, `downtime` | what follows from a failed `pre_stop`; since when a service has been down |
//! | `loads`, `choose` | what is taken of each host; the best of the hosts that [`fit`](crate::fit) |
//! | `gathering`, `identity` | the host on which a project stays together; which machines have its data from an earlier release |
//! | `peers`, `peers_together` | different hosts for the members of one cluster; the warning if they share one |
//! | `service`, `global`, `dependencies` | the containers that a service gets and loses; whether its dependencies let it start |
//! | `update`, `replace`, `updater` | the next order of a container that stays on its host |
//! | `progress`, `update_outcome` | how many copies may change now; whether an update is complete or is rolled back |
//! | `scaling`, `rebalance`, `healing`, `jobs` | what the fleet does without a command |
//! | `removal`, `losses` | containers that leave, and the end of a project; when a host counts as gone |
//! | `volumes`, `standby`, `standby_delay` | which services stop while a volume or the data of `x-standby` is moved, converted, restored or backed up |
//! | `anonymous`, `moved_replicas` | how a replica with anonymous volumes leaves its host; which ones a move takes along |

mod anonymous;
mod choose;
mod copy_pins;
mod data_hosts;
mod dependencies;
mod downtime;
mod draft;
mod dry_run;
mod failed_stops;
mod gathering;
mod global;
mod healing;
mod identity;
mod jobs;
mod loads;
mod losses;
mod moved_replicas;
mod needed_volumes;
mod newest;
mod peers;
mod peers_together;
mod pins;
mod planner;
mod pre_start;
mod progress;
mod rebalance;
mod removal;
mod replace;
mod roles;
mod safeguards;
mod scaling;
mod service;
mod standby;
mod standby_delay;
mod start_order;
mod update;
mod update_outcome;
mod updater;
mod view;
mod volumes;

pub use draft::Plan;
#[cfg(any(test, feature = "testing"))]
pub(crate) use dry_run::carry_out;
pub use dry_run::dry_run;
pub use losses::{Slowdown, find_losses};
pub(crate) use moved_replicas::{Cargo, cargo_of, has_movable_volumes, replicas_with};
pub(crate) use pins::is_used;
pub use planner::plan;
pub(crate) use standby::{check_standby_host, have_users_stopped, stopping_time};
pub(crate) use standby_delay::{Delay, delay_of_move, has_transfer, wants_move};
pub(crate) use view::mix;
pub use volumes::{User, check_destination, log_transfer, users};
pub(crate) use volumes::{can_refill, check_host, companions, have_stopped};
