//! Consul's access control: tokens, policies and roles, and what they allow.
//!
//! The records are reserved keys, and only servers have them. An agent passes a request for the cluster's data
//! on with its token, and the server decides and filters the answer. For what an agent answers itself, it asks
//! a server for the token's [`Rights`], and keeps them until the servers report that something was revoked.
//!
//! | where | module | what it does |
//! |---|---|---|
//! | both | `rules`, `parse`, `rights` | the rules of one policy; their text; those of one token together |
//! | | `records`, `messages` | what is stored, and what agents and servers tell each other |
//! | | `filter` | removes from an answer what a token may not read |
//! | servers | `table`, `record_set`, `merged`, `lookup` | the decoded records, own and copied, and questions about them |
//! | | `collect`, `trust` | the rights of a token; which tokens may deploy once there are several datacenters |
//! | | `replication` | the copies from the primary datacenter |
//! | | `check` | whether a token, or a host without one, may send a request |
//! | | `manage`, `grants`, `import` | plans for changes of the records |
//! | | `login` | auth methods and binding rules, which exchange a JWT for a token |
//! | agents | `resolver`, `agent_tokens` | the rights of tokens, also without servers; the agent's own tokens |
//! | | `callers` | which callers would be refused if tokens were required |
//!
//! Start reading at [`Rights`], then [`Table`] and [`Resolver`].
//!
//! # Decisions
//!
//! - **A host needs no token.** Its identity lets it keep its own node in the catalog, and read the catalog.
//! - **Unknown tokens are never remembered**, so a new token works everywhere at once. Only a change or a
//!   removal raises the epoch in [`Mode`], for which each agent waits.
//! - **Policies are not merged.** A check looks into each policy of the token, so ten thousand tokens share
//!   one copy of the rules.

mod agent_tokens;
mod callers;
mod check;
mod collect;
mod filter;
mod grants;
mod import;
mod login;
mod lookup;
mod manage;
mod merged;
mod messages;
mod parse;
mod projects;
mod record_set;
mod records;
mod replication;
mod resolver;
mod rights;
mod rules;
mod table;
#[cfg(test)]
mod tests;
mod trust;

pub use agent_tokens::FILE as AGENT_TOKENS_FILE;
pub use agent_tokens::{AgentToken, AgentTokens, had_tokens};
pub use callers::{Seen, Sighting};
pub use check::{Facts, check, is_hosts_own};
pub use filter::{filter, unabridged, without_tokens};
pub use grants::{TEMPLATES, Template};
pub use import::{import, imported_copy};
pub use login::{AuthChange, AuthMethod, AuthQuestion, BindType, BindingRule, Issuers, Login};
pub use lookup::look_up;
pub use manage::{Actor, Plan, plan};
pub use messages::{Answered, Change, Mode, Question, Selector, TokenDraft, Told, ask, change};
pub use parse::{names_projects, rules_error};
pub use records::{ANONYMOUS_ID, ANONYMOUS_SECRET, DNS_ID, HIDDEN, MANAGEMENT_ID};
pub use records::{Entry, Grants, Link, NodeIdentity, Policy, Role, ServiceIdentity, Stamped};
pub use records::{Templated, Token, entry};
pub use replication::{
    Batch, Comparison, CopyError, CopyRequest, Destination, Lookup, Replication, Update,
};
pub use resolver::{DownPolicy, Resolver, Settings};
pub use rights::{Denied, Rights};
pub use rules::{Level, Resource};
pub use table::Table;
