//! Changes of the encryption keys: a request that goes to every member, and the responses.
//!
//! The request spreads as a rumor. Each member applies it to its own keyring and answers the sender
//! with a packet.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::model::Member;
use base::seal::Keyring;
use base::{codec, time};
use serde::{Deserialize, Serialize};

use super::identity::Identity;

/// An operation on the keyring of every member. Keys are in base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyringOperation {
    /// Returns all keys.
    List,
    /// Adds a key. Members then accept traffic that is encrypted with it.
    Install(String),
    /// Encrypts all further traffic with this key, which must be installed.
    Use(String),
    /// Removes a key, which must not be in use.
    Remove(String),
}

/// The request to apply an operation, which is sent to all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyringRequest {
    /// A random number, with a signature.
    pub(super) id: u64,
    /// The member that collects the responses.
    pub(super) from: Identity,
    pub(super) operation: KeyringOperation,
}

impl KeyringRequest {
    /// The lower half of the id signs the upper half and the operation. Earlier versions take the whole
    /// for a random number.
    pub(super) fn new(from: Identity, operation: KeyringOperation, keyring: &Keyring) -> Self {
        let mut request = Self { id: time::random() << 32, from, operation };
        request.id |= u64::from(keyring.sign(&request.signed()));
        request
    }

    /// Whether the sender has a key that counts. A host that was just removed has not.
    pub(super) fn is_signed(&self, keyring: &Keyring) -> bool {
        let signature = u32::try_from(self.id & u64::from(u32::MAX)).unwrap_or_default();
        keyring.is_signed(&self.signed(), signature)
    }

    fn signed(&self) -> Vec<u8> {
        codec::encode(&(self.id >> 32, self.from.address.to_string(), &self.operation))
    }
}

/// The response of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyringResponse {
    /// The id of the request.
    pub(super) request: u64,
    /// The id of the member.
    pub(super) member: String,
    /// The result of the operation. For [`KeyringOperation::List`], it is the list of the member's
    /// keys, starting with the key in use. For any other operation, the list is empty.
    pub(super) result: Result<Vec<String>, String>,
}

/// The responses of all members that answered in time.
#[derive(Clone, Debug, Default)]
pub struct KeyringReport {
    /// The members that received the request, sorted by name.
    pub members: Vec<Arc<Member>>,
    /// The result of the operation on each member, by member id. For [`KeyringOperation::List`], it
    /// is the list of the member's keys, starting with the key in use. For any other operation, the
    /// list is empty.
    pub answers: BTreeMap<String, Result<Vec<String>, String>>,
}

impl KeyringReport {
    /// Returns a report about only those members for which `which` returns true.
    #[must_use]
    pub fn of(&self, which: impl Fn(&Member) -> bool) -> Self {
        let members: Vec<_> = self.members.iter().filter(|m| which(m)).cloned().collect();
        let answer_of = |member: &Arc<Member>| {
            self.answers.get(&member.id).map(|answer| (member.id.clone(), answer.clone()))
        };
        let answers = members.iter().filter_map(answer_of).collect();
        Self { members, answers }
    }

    /// The name and the error of each member on which the operation failed.
    pub fn failed(&self) -> Vec<(&str, &str)> {
        let mut failed = Vec::new();
        for member in &self.members {
            if let Some(Err(why)) = self.answers.get(&member.id) {
                failed.push((member.name.as_str(), why.as_str()));
            }
        }
        failed
    }

    /// Returns two maps by key: how many members have the key, and how many members encrypt with
    /// it.
    pub fn keys(&self) -> (BTreeMap<&str, usize>, BTreeMap<&str, usize>) {
        let (mut all, mut primary) = (BTreeMap::new(), BTreeMap::new());
        for keys in self.answers.values().flatten() {
            if let Some(first) = keys.first() {
                *primary.entry(first.as_str()).or_default() += 1;
            }
            for key in keys {
                *all.entry(key.as_str()).or_default() += 1;
            }
        }
        (all, primary)
    }
}

/// Applies an operation to the keyring of this member. Returns the keys after
/// [`KeyringOperation::List`], and an empty list after any other operation.
pub(super) fn apply(
    operation: &KeyringOperation,
    keyring: &Keyring,
) -> Result<Vec<String>, String> {
    if !keyring.is_on() {
        let why = match operation {
            KeyringOperation::List => "Keyring is empty (encryption not enabled)",
            _ => "No keyring to modify (encryption not enabled)",
        };
        return Err(why.to_owned());
    }
    let done = match operation {
        KeyringOperation::List => return Ok(keyring.keys()),
        KeyringOperation::Install(key) => keyring.install(key),
        KeyringOperation::Use(key) => keyring.use_key(key),
        KeyringOperation::Remove(key) => keyring.remove(key),
    };
    done.map(|()| Vec::new()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use base::model::MemberStatus;

    use super::*;

    fn member(name: &str, server_port: u16) -> Arc<Member> {
        Arc::new(Member {
            id: format!("id-{name}"),
            name: name.to_owned(),
            address: "10.0.0.1".to_owned(),
            port: 8301,
            server_port,
            datacenter: "dc1".to_owned(),
            expect: 0,
            bootstrapped: false,
            tags: BTreeMap::new(),
            status: MemberStatus::Alive,
            generation: 1,
            raft: 0,
        })
    }

    #[test]
    fn answers_are_counted_for_all_and_for_some_members() {
        let keys = |keys: &[&str]| Ok(keys.iter().map(|key| (*key).to_owned()).collect());
        let report = KeyringReport {
            members: vec![member("a", 1), member("b", 0), member("c", 1), member("d", 0)],
            answers: BTreeMap::from([
                ("id-a".to_owned(), keys(&["k1", "k2"])),
                ("id-b".to_owned(), keys(&["k2"])),
                ("id-c".to_owned(), Err("no".to_owned())),
            ]),
        };
        let both = (BTreeMap::from([("k1", 1), ("k2", 2)]), BTreeMap::from([("k1", 1), ("k2", 1)]));
        assert_eq!(report.keys(), both);
        assert_eq!(report.failed(), [("c", "no")]);
        let servers = report.of(|member| member.server_port > 0);
        assert_eq!((servers.members.len(), servers.answers.len()), (2, 2));
        assert_eq!(servers.keys().1, BTreeMap::from([("k1", 1)]));
    }

    #[test]
    fn without_encryption_every_operation_fails() {
        for (operation, why) in [
            (KeyringOperation::List, "Keyring is empty (encryption not enabled)"),
            (KeyringOperation::Use(String::new()), "No keyring to modify (encryption not enabled)"),
        ] {
            assert_eq!(apply(&operation, &Keyring::off()), Err(why.to_owned()));
        }
    }
}
