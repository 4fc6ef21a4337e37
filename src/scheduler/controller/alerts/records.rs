//! What alerts keep in the store. The names of the fields are the stored format.
//!
//! | key below `sched/` | record | writer | readers besides the servers |
//! |---|---|---|---|
//! | `alert/hook/NAME` | [`Webhook`] | an administrator; its outbox Raft's leader | |
//! | `alert/ledger` | [`Ledger`] | Raft's leader; each command changes its version | |
//!
//! Times are seconds since 1970.

use std::collections::BTreeMap;

use base::time;
use client::{Client, Collection};
pub use fleet_types::alerts::{Alert, Form, Kind, Subject};
use serde::{Deserialize, Serialize};

use crate::store;

pub(super) const HOOK: &str = "alert/hook/";
const LEDGER: &str = "alert/ledger";

/// Maximum number of alerts in a message. One command of the store holds two messages of each webhook.
pub(super) const ALERTS_A_MESSAGE_MAX: usize = 200;
/// Maximum number of webhooks.
pub(super) const WEBHOOKS_MAX: usize = 8;
/// For how long a message is repeated, in seconds.
pub(super) const PATIENCE_SECONDS: u64 = 24 * 3600;

/// The webhooks by name.
pub(super) type Webhooks = BTreeMap<String, Webhook>;

pub(super) fn webhooks(client: &Client) -> Collection<Webhook> {
    store::records(client, HOOK)
}

/// The only record has the empty name.
pub(super) fn ledgers(client: &Client) -> Collection<Ledger> {
    store::records(client, LEDGER)
}

pub(super) fn new_alert(subject: Subject, text: String, since: u64) -> Alert {
    Alert { id: new_id(), subject, text, since, until: None }
}

fn new_id() -> String {
    format!("{:016x}", time::random())
}

/// The problems that the leader knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    pub open: Vec<Alert>,
    /// The problems that are too young for an alert, each with its beginning. So the next leader need not
    /// wait for the whole time again.
    pub suspected: Vec<(Subject, u64)>,
}

/// A receiver of alerts. It has no `Debug`, because the URL is a secret.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Webhook {
    pub url: String,
    pub form: Form,
    /// The name by which its messages call this cluster.
    pub datacenter: String,
    pub outbox: Outbox,
}

/// What one request tells a webhook.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Message {
    pub id: String,
    /// When its first alert was added.
    pub at: u64,
    /// The alerts that have begun or ended, in that order.
    pub alerts: Vec<Alert>,
    /// The number of earlier beginnings and ends that the webhook never gets.
    pub dropped: usize,
}

impl Message {
    pub(super) fn new(alerts: Vec<Alert>, at: u64) -> Self {
        Self { id: new_id(), at, alerts, dropped: 0 }
    }
}

/// What a webhook has yet to get.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Outbox {
    /// The message that is being sent.
    pub first: Option<Message>,
    /// All that has happened since.
    pub rest: Option<Message>,
    /// Why the last request has failed.
    pub failure: Option<String>,
}

impl Outbox {
    pub(super) fn push(&mut self, alerts: &[Alert], now: u64) {
        if alerts.is_empty() {
            return;
        }
        let slot = if self.first.is_none() { &mut self.first } else { &mut self.rest };
        let message = slot.get_or_insert_with(|| Message::new(Vec::new(), now));
        message.alerts.extend_from_slice(alerts);
        let excess = message.alerts.len().saturating_sub(ALERTS_A_MESSAGE_MAX);
        message.alerts.drain(..excess);
        message.dropped += excess;
    }

    /// Takes the result of an attempt to send the message `id`.
    pub(super) fn settle(&mut self, id: &str, failure: Option<String>, now: u64) {
        let is_done = |message: &mut Message| {
            message.id == id
                && (failure.is_none() || now >= message.at.saturating_add(PATIENCE_SECONDS))
        };
        if let Some(done) = self.first.take_if(is_done) {
            self.first = self.rest.take();
            // No server has sent this one yet, so it may still change.
            if let Some(next) = self.first.as_mut().filter(|_| failure.is_some()) {
                next.dropped += done.dropped + done.alerts.len();
            }
        }
        self.failure = failure;
    }

    /// The number of beginnings and ends in it.
    pub(super) fn waiting(&self) -> usize {
        self.first.iter().chain(&self.rest).map(|message| message.alerts.len()).sum()
    }
}
