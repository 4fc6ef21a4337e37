//! What a host and a server tell each other about the host's identity. The crate `access` gives these
//! messages their meaning. The order of fields and variants is the wire format.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Text that must not appear in a log.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("hidden")
    }
}

/// What a host is in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// It runs containers, and may write only its own records.
    #[default]
    Agent,
    /// It also has a replica of the store, with all secrets.
    Server,
}

impl fmt::Display for Role {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Agent => "agent",
            Self::Server => "server",
        })
    }
}

/// A host asks for its standing, and for a certificate if it needs one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The host's node id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its public key; empty as long as it does not know that its cluster is secure.
    pub key: String,
    /// Whether it becomes a server if the cluster has not had enough of them.
    pub wants_server: bool,
    /// Shows that it has the join secret; empty if it has none.
    pub proof: String,
    /// The version of the last answer. The server waits for some time until it has another one.
    pub known: Option<u64>,
    /// The names and addresses that its certificate needs for HTTPS.
    pub names: Vec<String>,
}

/// The answer to an [`Enrolment`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolled {
    /// What the cluster makes of the host.
    pub standing: Standing,
    /// Changes with all that concerns the host.
    pub version: u64,
    /// The server's clock, in seconds since 1970.
    pub clock: u64,
}

/// What a cluster makes of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// The cluster is not secure, and knows no identities.
    Open,
    /// The host has to ask again, with a key.
    NeedsKey,
    /// An administrator has yet to approve the host.
    Waiting,
    /// The host gets no certificate, or its certificate no longer counts.
    Rejected(Rejection),
    /// The host has an identity.
    Member(Box<Grant>),
}

/// Why a host has no identity. Each text names the cause and the cure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The proof does not match the join secret.
    #[error(
        "the cluster does not accept the secret at the end of the join line, which may have been \
         replaced. \"portolan cluster token\" on a server prints the present line"
    )]
    WrongSecret,
    /// An administrator has removed the host, or another host has taken its name.
    #[error(
        "this host was removed from the cluster, or another one has taken its name. To join again, \
         run the line here that \"portolan cluster token\" prints on a server"
    )]
    Removed,
    /// The record of this node id has another key.
    #[error(
        "the cluster knows this node id with another key: this host has lost its file identity.json, \
         or it is a clone of another machine. Restore that file. Or start over with the line that \
         \"portolan cluster token\" prints on a server; if this is no clone, first run \"portolan node \
         rm NAME\" there"
    )]
    OtherKey,
    /// Another host has the name.
    #[error(
        "another host of the cluster has this name. Give this one another node_name. If the other \
         one is gone, run \"portolan node demote NAME\" on a server if it was a server, and else \
         \"portolan node rm NAME\""
    )]
    NameTaken,
    /// The name or the id can't be a part of a key.
    #[error("the name of a host can't have a slash or a control character. Set another node_name")]
    InvalidName,
    /// Too many hosts wait for approval.
    #[error(
        "too many hosts wait for approval. \"portolan node ls\" on a server lists them; approve or \
         remove some"
    )]
    TooManyWaiting,
}

/// What a member needs to know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The certificate of the cluster's authority, in DER.
    pub authority: Vec<u8>,
    /// Shows a host with the join secret that this authority knows the secret too.
    pub authority_proof: String,
    /// The host's certificate in DER, unless it has presented its newest one.
    pub certificate: Option<Vec<u8>>,
    /// Whether other hosts may still lack their certificates.
    pub is_converting: bool,
    /// The gossip key that has replaced all earlier ones. Only TLS carries the key itself.
    pub gossip: GossipKey,
    /// The addresses of the servers, for a host that has missed a new gossip key.
    pub servers: Vec<String>,
}

/// A gossip key that replaces all earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GossipKey {
    /// Grows with each replacement; 0 before the first one.
    pub number: u64,
    /// The key in base64.
    pub key: Secret,
}
