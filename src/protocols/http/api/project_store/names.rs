//! Translates between the keys and session ids that a project sees and those in the store (pure).

use std::sync::Arc;

use base::model::{
    Answer, KvEntry, KvOp, KvVerb, RESERVED_PREFIX, Refusal, Reply, SessionId, TxnError, TxnOp,
    TxnResult,
};
use fleet_types::project_store;
use uuid::Uuid;

use super::scope::{Result, out_of_scope};

/// Turns the id of a session into that of its lease, and back. They differ because the handlers hide the ids of leases.
pub(super) fn other_id(id: SessionId) -> SessionId {
    let (high, low) = id.0.as_u64_pair();
    SessionId(Uuid::from_u64_pair(low, high))
}

/// The same for a text that may be an id.
fn swap_id(text: &mut String) {
    if let Ok(id) = Uuid::try_parse(text) {
        *text = other_id(SessionId(id)).to_string();
    }
}

pub(super) struct Names {
    prefix: String,
}

impl Names {
    pub(super) fn of(project: &str) -> Self {
        Self { prefix: format!("{RESERVED_PREFIX}{}", project_store::keys(project)) }
    }

    pub(super) fn stored_key(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    /// Fails if an operation is not about keys.
    pub(super) fn stored_operations(&self, operations: Vec<TxnOp>) -> Result<Vec<KvOp>> {
        let stored = |operation| {
            let TxnOp::Kv(KvOp { key, mut verb }) = operation else { return Err(out_of_scope()) };
            match &mut verb {
                KvVerb::Lock { session, .. } | KvVerb::Unlock { session, .. } => {
                    *session = other_id(*session);
                }
                KvVerb::CheckSession { session } => swap_id(session),
                _ => {}
            }
            Ok(KvOp { key: self.stored_key(&key), verb })
        };
        operations.into_iter().map(stored).collect()
    }

    pub(super) fn show_answer(&self, answer: &mut Answer) {
        match answer {
            Answer::Kv(entries) => entries.iter_mut().for_each(|entry| self.show_entry(entry)),
            Answer::Names(keys) => keys.iter_mut().for_each(|key| *key = self.shown_key(key)),
            Answer::Txn(Ok(results)) => self.show_results(results),
            Answer::Txn(Err(errors)) => self.show_errors(errors),
            _ => {}
        }
    }

    pub(super) fn show_reply(&self, reply: &mut Reply) {
        match reply {
            Reply::Txn(Ok(results)) => self.show_results(results),
            Reply::Txn(Err(errors)) => self.show_errors(errors),
            Reply::Refused(refusal) => self.show_refusal(refusal),
            Reply::Session(id) => *id = other_id(*id),
            Reply::Done | Reply::Flag(_) | Reply::Space(_) => {}
        }
    }

    fn shown_key(&self, key: &str) -> String {
        key.strip_prefix(&self.prefix).unwrap_or_default().to_owned()
    }

    fn show_entry(&self, entry: &mut Arc<KvEntry>) {
        let entry = Arc::make_mut(entry);
        entry.key = self.shown_key(&entry.key).into();
        entry.session = entry.session.map(other_id);
    }

    fn show_results(&self, results: &mut [TxnResult]) {
        for result in results {
            if let TxnResult::Kv { entry, .. } = result {
                self.show_entry(entry);
            }
        }
    }

    fn show_errors(&self, errors: &mut [TxnError]) {
        for error in errors {
            self.show_refusal(&mut error.what);
        }
    }

    fn show_refusal(&self, refusal: &mut Refusal) {
        match refusal {
            Refusal::NoSuchSession(id) => *id = other_id(*id),
            Refusal::KeyMissing(key)
            | Refusal::IndexGuardMissing(key)
            | Refusal::SessionGuardMissing(key)
            | Refusal::KeyExists(key)
            | Refusal::SetStale(key)
            | Refusal::DeleteStale(key)
            | Refusal::LockHeld(key)
            | Refusal::LockDelay(key)
            | Refusal::LockNotHeld(key)
            | Refusal::IndexDiffers { key, .. } => *key = self.shown_key(key),
            Refusal::SessionDiffers { key, current, wanted } => {
                *key = self.shown_key(key);
                *current = current.map(other_id);
                swap_id(wanted);
            }
            _ => {}
        }
    }
}
