//! What an agent of a secure cluster reports about its own identity, in `/v1/agent/self`.

use client::Role;
use serde::Deserialize;

/// The identity of an agent.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OwnIdentity {
    /// The role in its certificate, if it has one.
    pub role: Option<Role>,
    /// The fingerprint of its key.
    pub key: String,
    /// Whether a server has confirmed it.
    pub confirmed: bool,
    /// What is wrong with it.
    pub problems: Vec<IdentityProblem>,
}

/// Something that is wrong with an identity.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IdentityProblem {
    /// A word for programs, such as `removed`.
    pub kind: String,
    /// The cause and the cure.
    pub text: String,
}

impl OwnIdentity {
    /// The problem of this kind.
    pub fn problem(&self, kind: &str) -> Option<&IdentityProblem> {
        self.problems.iter().find(|problem| problem.kind == kind)
    }
}
