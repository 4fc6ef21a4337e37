//! The tokens that an agent has for itself, and the file that keeps them across restarts.
//!
//! The file is `acl.json` in the data directory. It isn't written if `acl.enable_token_persistence` is false.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;

use base::atomic_file::AtomicFile;
use client::Secret;
use serde::{Deserialize, Serialize};

/// The file in the data folder.
pub const FILE: &str = "acl.json";

/// What an agent has a token for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AgentToken {
    /// Requests that have none.
    Default,
    /// Its own node in the catalog. A host needs none for that here, so this one only admits a new host.
    Agent,
    /// A token for this agent's own routes that works without servers.
    Recovery,
    /// DNS.
    Dns,
    /// Copying tokens from the primary datacenter.
    Replication,
}

/// Some of an agent's tokens. An empty secret means that there is none.
pub type AgentTokens = BTreeMap<AgentToken, Secret>;

/// What the file has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Saved {
    /// Whether tokens counted when the agent last reached a server. So they count after a start without one.
    pub(super) is_on: bool,
    /// Whether the cluster had a token for DNS then.
    pub(super) has_dns_token: bool,
    /// Whether it limited the users who may not use Docker.
    pub(super) limits_local_users: bool,
    /// The tokens that were set through the HTTP API. They overrule those of the configuration.
    pub(super) tokens: AgentTokens,
    /// One more of them. An earlier release could not read the file if it were in `tokens`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replication_token: Option<Secret>,
}

/// Whether tokens counted when the agent with this data folder last reached a server.
pub fn had_tokens(data_dir: &Path) -> bool {
    Saved::read(&data_dir.join(FILE)).is_ok_and(|saved| saved.is_on)
}

impl Saved {
    pub(super) fn all_tokens(&self) -> AgentTokens {
        let replication =
            self.replication_token.clone().map(|secret| (AgentToken::Replication, secret));
        self.tokens.clone().into_iter().chain(replication).collect()
    }

    pub(super) fn set_token(&mut self, kind: AgentToken, secret: Secret) {
        if kind == AgentToken::Replication {
            self.replication_token = Some(secret);
        } else {
            self.tokens.insert(kind, secret);
        }
    }

    pub(super) fn read(path: &Path) -> io::Result<Self> {
        match std::fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            // The error could quote a secret.
            bytes => serde_json::from_slice(&bytes?).map_err(|_unreadable| {
                io::Error::other("it is damaged. Remove it, and set the agent's tokens again")
            }),
        }
    }

    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        AtomicFile::new(path).private().write(serde_json::to_vec(self)?)?;
        base::spare::update(path)
    }
}
