//! Alerts: finds what is wrong in the fleet, and sends it to webhooks.
//!
//! ```text
//! the records, samples  →  `find`: what is wrong now   →  the ledger and an     →  `courier`: when to try
//! and members              `timing`: for long enough?     outbox for each          `forms`: the request
//!                                                         webhook (`records`)      `send`
//! ```
//!
//! **Raft's leader does this** (`lead`), not the scheduler's. It has the samples and knows which servers
//! answer, it needs no lease, it exists without a project, and it has a successor after two seconds. The
//! price is a second copy of the scheduler's records, as long as there is a webhook.
//!
//! **Without a quorum nothing can be read or written**, so each server keeps the webhooks in a file, and
//! one of them reports the loss from there (`outage`).
//!
//! Start reading at `records`, then `find` and `lead`.
//!
//! # Invariants
//!
//! - **An alert opens or ends in the same transaction that puts it into all outboxes.**
//! - **A message is stored before it is sent, and never changes afterwards.** A repetition has its id.
//! - **No part of a URL leaves this module**, except in the request to it.
//! - **Without a webhook, nothing is watched or written.**

mod admin;
mod cause;
mod courier;
mod find;
mod forms;
mod keyspaces;
mod lead;
mod outage;
mod records;
mod run;
mod send;
mod services;
mod standbys;
#[cfg(test)]
mod tests;
mod timing;

pub(crate) use admin::problems;
pub use admin::{AlertChange, AlertsView, WebhookView};
pub use outage::ALERTS_FILE;
pub use records::{Alert, Form, Kind, Subject};
pub use run::Alerter;
#[cfg(test)]
pub(crate) use tests::of_services;
