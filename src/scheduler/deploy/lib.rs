//! Deploys Compose projects, as a library. It runs where the files are, and neither prints nor asks.
//!
//! ```text
//! files        →  deployment                 →  progress               →  outcome
//! compose::load   Up: reads a FleetSnapshot,    PendingChange::follow     Finished
//!                 images::resolve, translate
//! ```
//!
//! A server can't read the user's files, and a tag may move while hosts pull it. So a deployment has everything
//! that a container needs: the files that travel with it, its secrets, and an image whose bytes are fixed.
//! The controller decides whether it has succeeded; see [`fleet_types::outcome`].
//!
//! ```no_run
//! use portolan_deploy::{AdminSocket, Fleet, Sent, Up, UpOptions};
//!
//! async fn deploy(files: &compose::Project) -> anyhow::Result<()> {
//!     let fleet = Fleet::new(AdminSocket::new("/run/portolan/admin.sock")?, false);
//!     let up = Up::new(files, UpOptions { needs_health: true, ..UpOptions::default() })?;
//!     if let Sent::Stored(pending) = up.send(&fleet, &|notice| println!("{notice}")).await? {
//!         let finished = pending.follow(|_view, _expectation| Ok(())).await?;
//!         println!("the deployment has {}", finished.outcome.word());
//!     }
//!     Ok(())
//! }
//! ```
//!
//! Any other change, such as `stop` or `rollback`, is a [`ChangeRequest`]. An error is that of the [`Transport`]
//! or of a step, unchanged, so that a caller can downcast it. This crate's own are the [`DeployError`]s.
//!
//! Start reading at `up`, then `pending` and `translate`.

mod author;
mod client_config;
mod error;
#[cfg(test)]
mod fake_engine;
mod files;
mod fleet;
mod fresh_reports;
#[cfg(test)]
mod harm_tests;
mod health;
pub mod images;
mod logs;
mod ownership;
mod pending;
mod proxies;
mod snapshot;
mod standby_move;
#[cfg(test)]
mod team_tests;
mod translate;
mod transport;
mod up;
mod waiter;

pub use author::commit;
pub use client_config::{ClientSetting, client_setting};
pub use error::DeployError;
pub use files::Edit;
pub use fleet::Fleet;
pub use logs::FailureLogs;
pub use ownership::{check_installation, check_ownership, check_secret_files};
pub use pending::{Aftermath, ChangeReport, ChangeRequest, Finished, PendingChange, Sent};
pub use snapshot::{FleetSnapshot, Notify, Prepared, TakeOver};
pub use standby_move::{MoveError, StandbyMove};
pub use translate::{
    Context, DataPath, KEYS, TranslateError, Translated, UnsentTree, own_volumes, translate,
};
pub use transport::{AdminSocket, Reply, Request, Transport};
pub use up::{Up, UpOptions, select};
pub use waiter::Decider;
