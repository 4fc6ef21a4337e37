//! What an agent reports about the networks to the command line.

use serde::{Deserialize, Serialize};

/// Something that is broken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Problem {
    /// What is broken, in a sentence.
    pub problem: String,
    /// How to mend it.
    pub cure: String,
}

/// How far a switch of the encryption has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TrafficSwitch {
    /// Whether all hosts have switched.
    pub is_done: bool,
    /// Whether hosts send encrypted packets.
    pub is_encrypted: bool,
    /// The hosts that the next stage waits for.
    pub waits_for: Vec<String>,
    /// What keeps them from encrypting.
    pub problems: Vec<Problem>,
}
