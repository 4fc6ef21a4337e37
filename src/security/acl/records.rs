//! The stored records: JSON below [`ACL_PREFIX`].
//!
//! | key | value |
//! |---|---|
//! | `token/ACCESSOR`, `policy/ID`, `role/ID` | a [`Token`], a [`Policy`], a [`Role`] |
//! | `method/NAME`, `binding/ID` | an auth method, with its name in lower case; a binding rule |
//! | `version` | none. Each change rewrites it, on the condition that it is unchanged |
//! | `epoch` | none. Each change that may take a right away rewrites it |
//! | `bootstrap` | none. It exists once there has been a first token |
//! | `linked` | the global tokens that have deployed before the first link to another datacenter |
//! | `copy/token/ACCESSOR`, `copy/policy/ID`, `copy/role/ID` | the same as above, from the primary datacenter |
//! | `copy/source`, `copy/progress` | the name of that datacenter, and how the copying goes |
//! | `survey`, `seen/HOST` | none, and the answers of the hosts while `portolan secure -acl` asks for their callers |

use base::model::{ACL_PREFIX, Index, KvEntry};
use bytes::Bytes;
use client::Secret;
use serde::{Deserialize, Serialize};

use super::messages::Selector;

/// The id of the policy `global-management`.
pub const MANAGEMENT_ID: &str = "00000000-0000-0000-0000-000000000001";
/// The accessor of the token of requests that have none.
pub const ANONYMOUS_ID: &str = "00000000-0000-0000-0000-000000000002";
/// Its secret.
pub const ANONYMOUS_SECRET: &str = "anonymous";
/// The accessor of the token that `portolan secure -acl` makes for DNS.
pub const DNS_ID: &str = "00000000-0000-0000-0000-000000000053";
/// What stands in the place of a secret that the caller may not see.
pub const HIDDEN: &str = "<hidden>";

/// The rules of `global-management`. They lack `deploy`, so that no token of another cluster brings it along.
pub(super) const MANAGEMENT_RULES: &str = r#"
acl = "write"
agent_prefix "" {
	policy = "write"
}
event_prefix "" {
	policy = "write"
}
key_prefix "" {
	policy = "write"
}
keyring = "write"
node_prefix "" {
	policy = "write"
}
operator = "write"
query_prefix "" {
	policy = "write"
}
service_prefix "" {
	policy = "write"
	intentions = "write"
}
session_prefix "" {
	policy = "write"
}"#;

/// The name and the id of the policy that reads all. Source: Consul 1.17.
pub(super) const READ_ONLY: &str = "builtin/global-read-only";
pub(super) const READ_ONLY_ID: &str = "00000000-0000-0000-0000-000000000002";

pub(super) const TOKENS: &str = "token/";
pub(super) const POLICIES: &str = "policy/";
pub(super) const ROLES: &str = "role/";
pub(super) const VERSION: &str = "version";
pub(super) const EPOCH: &str = "epoch";
pub(super) const BOOTSTRAP: &str = "bootstrap";
pub(super) const LINKED: &str = "linked";
pub(super) const COPIES: &str = "copy/";
pub(super) const SURVEY: &str = "survey";
pub(super) const SEEN: &str = "seen/";

/// A token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Token {
    /// Its public id.
    pub accessor: String,
    /// What a client sends.
    pub secret: Secret,
    /// A text for people.
    pub description: String,
    /// Its rights.
    pub grants: Grants,
    /// Its roles.
    pub roles: Vec<Link>,
    /// Whether it counts only in this datacenter.
    pub is_local: bool,
    /// When it was made, in milliseconds since 1970.
    pub created: u64,
    /// When it expires, likewise.
    pub expires: Option<u64>,
    /// The auth method whose login has made it, or empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub auth_method: String,
}

impl Token {
    pub(super) fn has_grants(&self) -> bool {
        self.grants != Grants::default() || !self.roles.is_empty()
    }
}

/// A named set of rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// Its id.
    pub id: String,
    /// Its unique name.
    pub name: String,
    /// A text for people.
    pub description: String,
    /// The rules, in HCL or JSON.
    pub rules: String,
    /// Where it counts; everywhere if this is empty.
    pub datacenters: Vec<String>,
}

/// A named set of rights that tokens share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Role {
    /// Its id.
    pub id: String,
    /// Its unique name.
    pub name: String,
    /// A text for people.
    pub description: String,
    /// Its rights.
    pub grants: Grants,
}

/// What gives rights to a token or a role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Grants {
    /// Stored policies.
    pub policies: Vec<Link>,
    /// The rights of services.
    pub services: Vec<ServiceIdentity>,
    /// The rights of nodes.
    pub nodes: Vec<NodeIdentity>,
    /// Built-in policies.
    pub templated: Vec<Templated>,
}

/// Refers to a policy or a role. The id counts, and the name is the one that it had when the link was made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Link {
    /// The id.
    pub id: String,
    /// The name.
    pub name: String,
}

impl Link {
    /// A link in a request may have only a name.
    pub(super) fn selector(&self) -> Selector {
        if self.id.is_empty() {
            Selector::Name(self.name.clone())
        } else {
            Selector::Id(self.id.clone())
        }
    }

    /// Whether this refers to a record with this id and name.
    pub(super) fn names(&self, id: &str, name: &str) -> bool {
        if self.id.is_empty() {
            self.name.eq_ignore_ascii_case(name)
        } else {
            self.id.eq_ignore_ascii_case(id)
        }
    }
}

/// May register one service, and read the catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceIdentity {
    /// The service.
    pub name: String,
    /// Where it counts; everywhere if this is empty.
    pub datacenters: Vec<String>,
}

/// May register one node, and read all services.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeIdentity {
    /// The node.
    pub name: String,
    /// Where it counts.
    pub datacenter: String,
}

/// A built-in policy. Source: Consul 1.17, "Templated policies".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Templated {
    /// Such as `builtin/dns`.
    pub template: String,
    /// The service or node, if the template needs one.
    pub name: String,
    /// Where it counts; everywhere if this is empty.
    pub datacenters: Vec<String>,
}

/// A record with its indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamped<T> {
    /// The record.
    pub record: T,
    /// The index at which it was made.
    pub create: Index,
    /// The index of its last change.
    pub modify: Index,
}

/// A record of any kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// A token.
    Token(Token),
    /// A policy.
    Policy(Policy),
    /// A role.
    Role(Role),
    /// The mark that there has been a first token.
    Bootstrap,
}

impl Entry {
    /// The key below the prefix, and the value.
    pub(super) fn encode(&self) -> (String, Bytes) {
        self.encode_with(&())
    }

    /// The same, with the fields of `marks` beside those of the record.
    pub(super) fn encode_with(&self, marks: &impl Serialize) -> (String, Bytes) {
        match self {
            Self::Token(record) => {
                ([TOKENS, &record.accessor].concat(), Marked { record, marks }.json())
            }
            Self::Policy(record) => {
                ([POLICIES, &record.id].concat(), Marked { record, marks }.json())
            }
            Self::Role(record) => ([ROLES, &record.id].concat(), Marked { record, marks }.json()),
            Self::Bootstrap => (BOOTSTRAP.to_owned(), Bytes::new()),
        }
    }
}

#[derive(Serialize)]
struct Marked<T, M> {
    #[serde(flatten)]
    record: T,
    #[serde(flatten)]
    marks: M,
}

impl<T: Serialize, M: Serialize> Marked<T, M> {
    fn json(&self) -> Bytes {
        serde_json::to_vec(self).expect("a record can be JSON").into()
    }
}

/// The reserved key of a record, for a backup.
pub fn entry(record: &Entry, create: Index, modify: Index) -> KvEntry {
    let (name, value) = record.encode();
    reserved_entry(&name, value, create, modify)
}

pub(super) fn reserved_entry(name: &str, value: Bytes, create: Index, modify: Index) -> KvEntry {
    let key = [ACL_PREFIX, name].concat().into();
    KvEntry { key, value, flags: 0, session: None, lock_index: 0, create, modify }
}
