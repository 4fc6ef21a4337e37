//! What an agent of a secure cluster reports about its own identity, in `/v1/agent/self`.

use serde::Deserialize;

use crate::client::Role;

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct OwnIdentity {
    /// The role in its certificate, if it has one.
    pub(super) role: Option<Role>,
    /// The fingerprint of its key.
    pub(super) key: String,
    /// Whether a server has confirmed it.
    pub(super) confirmed: bool,
    pub(super) problems: Vec<IdentityProblem>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct IdentityProblem {
    /// See [`access::Problem::kind`].
    pub(super) kind: String,
    /// The cause and the cure.
    pub(super) text: String,
}

impl OwnIdentity {
    pub(super) fn problem(&self, kind: &str) -> Option<&IdentityProblem> {
        self.problems.iter().find(|problem| problem.kind == kind)
    }
}
