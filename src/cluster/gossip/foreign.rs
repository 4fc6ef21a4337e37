//! What one datacenter asks of the gossip of another: to fire an event, or to list and change its keys.
//!
//! A gossip key lets its holder join, so a link alone must neither reveal nor change one. A request about keys is
//! encrypted once with each key of the sender, and the answer with the key that has opened it. A datacenter without
//! a common key, also one that relays, can read and forge neither. The receiver first hands out a challenge that
//! counts once, so that a relay can't repeat the request later.

use std::collections::BTreeMap;

use base::model::Event;
use base::seal::Keyring;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::keyring::KeyringReport;

/// A request. It travels as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub enum ForeignRequest {
    /// Fires an event. The answer is empty.
    Fire(Event),
    /// Asks for the 16 bytes of a challenge. The answer is empty if no other datacenter may reach the keys.
    Challenge,
    /// The answer is a sealed [`DatacenterKeys`], or empty if there is no common key.
    Keyring {
        /// The operation, for the other datacenter.
        exchange: KeyExchange,
        /// The same [`KeyringOperation`](super::KeyringOperation), sealed with each key.
        sealed: Vec<Vec<u8>>,
    },
}

impl ForeignRequest {
    /// The request as JSON.
    #[expect(clippy::missing_panics_doc, reason = "every request is valid JSON")]
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("a request has no map")
    }
}

/// Binds a sealed request and its answer to each other, and to their receiver.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyExchange {
    /// The receiver.
    pub datacenter: String,
    /// Chosen by the receiver.
    pub challenge: Uuid,
    /// Chosen by the sender.
    pub id: Uuid,
}

impl KeyExchange {
    /// Encrypts a message. `None` if `key` is no gossip key.
    pub fn seal(&self, key: &str, message: &impl Serialize) -> Option<Vec<u8>> {
        // The agent's own keyring may allow plain text. A new one never does.
        let keyring = Keyring::load(Some(key), None).ok()?;
        Some(keyring.seal(&serde_json::to_vec(message).ok()?, self.label().as_bytes()))
    }

    /// Decrypts a message. The JSON of a request is no answer, and that of an answer is no request.
    pub fn open<T: DeserializeOwned>(&self, key: &str, sealed: &[u8]) -> Option<T> {
        let keyring = Keyring::load(Some(key), None).ok()?;
        serde_json::from_slice(&keyring.unseal(sealed, self.label().as_bytes()).ok()?).ok()
    }

    fn label(&self) -> String {
        format!("keyring {} {} {}", self.challenge, self.id, self.datacenter)
    }
}

/// The outcome of an operation on the keys in one datacenter.
#[derive(Debug, Serialize, Deserialize)]
pub struct DatacenterKeys {
    /// The keys of all members.
    pub members: PoolKeys,
    /// The keys of the servers.
    pub servers: PoolKeys,
}

impl DatacenterKeys {
    /// The keys in a report of this datacenter.
    pub fn of(report: &KeyringReport) -> Self {
        let servers = report.of(|member| member.server_port > 0);
        Self { members: PoolKeys::of(report), servers: PoolKeys::of(&servers) }
    }
}

/// The outcome on a group of members.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PoolKeys {
    /// How many members were asked.
    pub asked: usize,
    /// How many of them have answered.
    pub answered: usize,
    /// The name and the error of each member that has failed.
    pub failed: Vec<(String, String)>,
    /// How many members have each key.
    pub keys: BTreeMap<String, usize>,
    /// How many members encrypt with each key.
    pub primary: BTreeMap<String, usize>,
}

impl PoolKeys {
    fn of(report: &KeyringReport) -> Self {
        let owned = |counts: BTreeMap<&str, usize>| {
            counts.into_iter().map(|(key, count)| (key.to_owned(), count)).collect()
        };
        let ((keys, primary), failed) = (report.keys(), report.failed());
        Self {
            asked: report.members.len(),
            answered: report.answers.len(),
            failed: failed
                .into_iter()
                .map(|(name, why)| (name.to_owned(), why.to_owned()))
                .collect(),
            keys: owned(keys),
            primary: owned(primary),
        }
    }

    /// Adds the servers of a datacenter, under the names that they have in Consul's WAN pool.
    pub fn add_servers(&mut self, datacenter: &str, servers: &Self) {
        self.asked = self.asked.saturating_add(servers.asked);
        self.answered = self.answered.saturating_add(servers.answered);
        let failed = servers.failed.iter();
        self.failed.extend(failed.map(|(name, why)| (format!("{name}.{datacenter}"), why.clone())));
        for (sums, counts) in
            [(&mut self.keys, &servers.keys), (&mut self.primary, &servers.primary)]
        {
            for (key, count) in counts {
                let sum = sums.entry(key.clone()).or_default();
                *sum = sum.saturating_add(*count);
            }
        }
    }
}
