//! What agents ask servers about tokens, and the answers. They travel as JSON, so a field can be added.

use std::sync::Arc;

use base::model::{Index, ReadOptions, Unavailable};
use client::{Action, Client, Secret};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::callers::Seen;
use super::login::{AuthChange, AuthMethod, AuthQuestion, BindingRule};
use super::records::{Policy, Role, Stamped, Token};
use super::replication::{Batch, CopyRequest, Replication};
use super::rights::Rights;

/// What each agent follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mode {
    /// Whether tokens count.
    pub is_on: bool,
    /// Whether a request that no rule covers is refused.
    pub denies: bool,
    /// Whether the cluster has a token for DNS.
    pub has_dns_token: bool,
    /// Changes whenever a token may have lost a right through a write.
    pub epoch: Index,
    /// When the last token has expired, in milliseconds since 1970.
    pub expired: u64,
    /// Not 0 while the hosts are asked for their callers.
    pub survey: Index,
    /// Whether a client without a token needs the right to use Docker to change hosts and networks. `None` comes
    /// from an earlier release, and from a server whose store has no secure cluster.
    pub limits_local_users: Option<bool>,
}

impl Mode {
    /// Whether an agent with the mode `known` has to get this one. A field that one side lacks is no difference,
    /// or that agent would ask without a pause.
    pub fn is_news_to(self, known: Self) -> bool {
        let limits_local_users =
            known.limits_local_users.map(|own| self.limits_local_users.unwrap_or(own));
        Self { limits_local_users, ..self } != known
    }
}

/// Finds a policy or a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selector {
    /// By its id.
    Id(String),
    /// By its name.
    Name(String),
}

/// A read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// The mode. If this may block, it waits for another mode than this one.
    Mode(Option<Mode>),
    /// The caller's own rights, not older than this epoch.
    Rights(Index),
    /// The caller's own token.
    OwnToken,
    /// The token with this accessor.
    Token(String),
    /// All tokens, or those with a policy, a role or a service identity.
    Tokens {
        /// The id of the policy, or empty.
        policy: String,
        /// The id of the role, or empty.
        role: String,
        /// The name of the service, or empty.
        service: String,
    },
    /// One policy.
    Policy(Selector),
    /// All policies.
    Policies,
    /// One role.
    Role(Selector),
    /// The roles with the policy that has this id; all roles if it is empty.
    Roles(String),
    /// Records for a secondary datacenter.
    Copies(CopyRequest),
    /// How the copying from the primary datacenter goes.
    Replication,
    /// A question that a secondary datacenter passes on to its primary, and that goes no further.
    FromSecondary(Box<Question>),
    /// Auth methods or binding rules.
    Auth(AuthQuestion),
}

/// A token as a client describes it. Empty ids are chosen by the server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenDraft {
    /// The token.
    pub token: Token,
    /// For how many milliseconds it counts, or 0.
    pub ttl: i64,
}

/// A write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Makes the first token, with this secret unless it is empty.
    Bootstrap(Secret),
    /// Makes what is missing of the built-in policy, the anonymous token, and a first token with this secret.
    /// Only a server does this.
    Prepare(Option<Secret>),
    /// Makes the token for DNS if it is missing. Only a server does this.
    PrepareDns,
    /// Makes a token.
    CreateToken(TokenDraft),
    /// Replaces a token.
    UpdateToken(TokenDraft),
    /// Makes a token with the rights of another.
    CloneToken {
        /// The accessor of the other.
        accessor: String,
        /// The description; empty for that of the other.
        description: String,
    },
    /// Removes the token with this accessor.
    DeleteToken(String),
    /// Makes a policy if its id is empty, and replaces one otherwise.
    PutPolicy(Policy),
    /// Removes the policy with this id.
    DeletePolicy(String),
    /// Makes a role if its id is empty, and replaces one otherwise.
    PutRole(Role),
    /// Removes the role with this id.
    DeleteRole(String),
    /// Begins or ends the survey of callers. Only a server does this.
    Survey(bool),
    /// A host's answer to the survey. A server takes the name from the host's identity if there is one.
    Seen(String, Vec<Seen>),
    /// A change that a secondary datacenter passes on to its primary, and that goes no further.
    FromSecondary(Box<Change>),
    /// A login, a logout, or a change of an auth method or a binding rule.
    Auth(AuthChange),
}

/// The content of an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Told {
    /// The mode.
    Mode(Mode),
    /// The rights of a token.
    Rights(Arc<Rights>),
    /// Tokens, by accessor.
    Tokens(Vec<Stamped<Token>>),
    /// Policies, by id.
    Policies(Vec<Stamped<Policy>>),
    /// Roles, by id.
    Roles(Vec<Stamped<Role>>),
    /// The change was made, or was not needed.
    Done,
    /// The change is invalid, for this reason.
    Invalid(String),
    /// Records for a secondary datacenter.
    Copies(Batch),
    /// The result of [`Change::FromSecondary`], and the records that it concerns.
    Changed(Box<Told>, Batch),
    /// How the copying from the primary datacenter goes.
    Replication(Replication),
    /// Auth methods, by name.
    AuthMethods(Vec<Stamped<AuthMethod>>),
    /// Binding rules, by id.
    BindingRules(Vec<Stamped<BindingRule>>),
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answered {
    /// Its content.
    pub told: Told,
    /// The index of the last change of any record.
    pub index: Index,
    /// Whether the server knows a leader.
    pub known_leader: bool,
}

fn encode(message: &impl Serialize) -> Secret {
    Secret(serde_json::to_string(message).expect("a message can be JSON"))
}

fn decode<T: DeserializeOwned>(message: &Secret) -> Result<T, Unavailable> {
    // The error could quote a secret.
    serde_json::from_str(&message.0).map_err(|_unknown| {
        Unavailable::NotApplied("this host and its server run different versions".to_owned())
    })
}

impl Question {
    /// Reads the content of [`Action::Ask`].
    ///
    /// # Errors
    ///
    /// If a later version has sent it.
    pub fn decode(message: &Secret) -> Result<Self, Unavailable> {
        decode(message)
    }
}

impl Change {
    /// Reads the content of [`Action::Manage`].
    ///
    /// # Errors
    ///
    /// If a later version has sent it.
    pub fn decode(message: &Secret) -> Result<Self, Unavailable> {
        decode(message)
    }
}

impl Answered {
    /// The content of the response.
    pub fn encode(&self) -> Secret {
        encode(self)
    }
}

/// Asks a server, with the rights of `client`.
///
/// # Errors
///
/// [`Unavailable::Denied`], or those of any read.
pub async fn ask(
    client: &Client,
    question: &Question,
    options: ReadOptions,
) -> Result<Answered, Unavailable> {
    decode(&client.acl(Action::Ask(encode(question), options)).await?)
}

/// Has a server make a change, with the rights of `client`.
///
/// # Errors
///
/// [`Unavailable::Denied`], or those of any write.
pub async fn change(client: &Client, change: &Change) -> Result<Answered, Unavailable> {
    decode(&client.acl(Action::Manage(encode(change))).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_that_one_release_lacks_wakes_no_agent() {
        let old: Mode = serde_json::from_str("{}").unwrap();
        let [strict, lax] = [true, false].map(|is| Mode { limits_local_users: Some(is), ..old });
        assert!(strict.is_news_to(lax) && lax.is_news_to(strict));
        assert!(!strict.is_news_to(old) && !old.is_news_to(strict));
        assert!(Mode { is_on: true, ..strict }.is_news_to(old));
    }
}
