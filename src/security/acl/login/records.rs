//! Auth methods and binding rules, and the messages about them.

use std::collections::BTreeMap;

use base::model::{Index, KvEntry};
use client::{Record as _, Secret};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::claims::Identity;
use super::config::Config;
use crate::messages::Told;
use crate::record_set::decode;
use crate::records::{Stamped, reserved_entry};

pub(super) const METHODS: &str = "method/";
pub(super) const RULES: &str = "binding/";

/// An issuer whose JWTs can be exchanged for tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthMethod {
    /// Its unique name.
    pub name: String,
    /// Its type, which is `jwt`.
    pub kind: String,
    /// A name for people.
    pub display_name: String,
    /// A text for people.
    pub description: String,
    /// For how many milliseconds its tokens count; 0 means until the logout.
    pub token_ttl: u64,
    /// `global`, or `local` or empty for tokens of this datacenter.
    pub locality: String,
    /// Consul's `Config`, as the client has sent it.
    pub config: Value,
    /// Whether a confined caller has written it. The server sets this.
    pub is_confined: bool,
}

impl AuthMethod {
    /// Whether its tokens count in all datacenters.
    pub fn is_global(&self) -> bool {
        self.locality == "global"
    }

    /// Whether this program can use its type and its configuration.
    pub fn is_supported(&self) -> bool {
        Config::of(self).is_ok()
    }

    /// Its reserved key, for a backup.
    pub fn entry(&self, create: Index, modify: Index) -> KvEntry {
        reserved_entry(&self.key(), self.encode(None), create, modify)
    }

    pub(super) fn key(&self) -> String {
        [METHODS, &self.name.to_ascii_lowercase()].concat()
    }
}

/// What a binding rule gives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum BindType {
    /// A service identity.
    #[default]
    Service,
    /// A node identity.
    Node,
    /// A role, if it exists.
    Role,
    /// A policy, if it exists.
    Policy,
    /// A built-in policy.
    TemplatedPolicy,
}

impl BindType {
    /// Reads Consul's word, such as `role`.
    pub fn parse(word: &str) -> Option<Self> {
        serde_json::from_value(word.into()).ok()
    }
}

/// Gives a right to the logins whose claims match a selector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BindingRule {
    /// Its id.
    pub id: String,
    /// A text for people.
    pub description: String,
    /// The name of its auth method.
    pub method: String,
    /// An expression on the claims. An empty one matches all logins.
    pub selector: String,
    /// The kind of right.
    pub bind_type: BindType,
    /// The name of the right, in which `${value.NAME}` stands for a claim.
    pub bind_name: String,
    /// The variable of a built-in policy, in the same form.
    pub variable: String,
    /// Whether a confined caller has written it. The server sets this.
    pub is_confined: bool,
}

impl BindingRule {
    /// Its reserved key, for a backup.
    pub fn entry(&self, create: Index, modify: Index) -> KvEntry {
        reserved_entry(&self.key(), self.encode(None), create, modify)
    }

    pub(crate) fn key(&self) -> String {
        [RULES, &self.id].concat()
    }
}

/// A request for a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The name of the auth method.
    pub method: String,
    pub(super) jwt: Secret,
    pub(super) meta: BTreeMap<String, String>,
    /// No message carries this, so only the server that plans the token can set it.
    #[serde(skip)]
    pub(super) verified: Option<Verified>,
}

impl Login {
    /// `meta` becomes a part of the token's description.
    pub fn new(method: String, jwt: Secret, meta: BTreeMap<String, String>) -> Self {
        Self { method, jwt, meta, verified: None }
    }
}

/// The result of checking a JWT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Verified {
    /// The method with which it was checked.
    pub(super) method: AuthMethod,
    pub(super) identity: Identity,
    /// Whether another datacenter will see the secret of the token.
    pub(super) is_over_link: bool,
}

/// A read of auth methods or binding rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AuthQuestion {
    /// The method with this name.
    Method(String),
    /// All methods.
    Methods,
    /// The rule with this id.
    Rule(String),
    /// The rules of the method with this name; all rules if it is empty.
    Rules(String),
}

/// A write that concerns logins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AuthChange {
    /// Makes or replaces a method.
    PutMethod(AuthMethod),
    /// Removes a method with its rules and tokens. If they need more than one transaction, the result is the
    /// method, and the server repeats the change.
    DeleteMethod(String),
    /// Makes a rule if its id is empty, and replaces one otherwise.
    PutRule(BindingRule),
    /// Removes the rule with this id.
    DeleteRule(String),
    /// Makes a token.
    Login(Box<Login>),
    /// Removes the caller's token.
    Logout,
}

/// The decoded methods and rules.
#[derive(Debug, Default)]
pub(crate) struct AuthRecords {
    pub(super) methods: BTreeMap<String, Stamped<AuthMethod>>,
    pub(super) rules: BTreeMap<String, Stamped<BindingRule>>,
}

impl AuthRecords {
    /// Takes the new state of a key, if it is that of a method or a rule.
    pub(crate) fn update(&mut self, key: &str, entry: Option<&KvEntry>) {
        if let Some(name) = key.strip_prefix(METHODS) {
            self.methods.remove(name);
            self.methods.extend(decode(entry).map(|method| (name.to_owned(), method)));
        } else if let Some(id) = key.strip_prefix(RULES) {
            self.rules.remove(id);
            self.rules.extend(decode(entry).map(|rule| (id.to_owned(), rule)));
        }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = String> {
        let rules = self.rules.values().map(|rule| rule.record.key());
        rules.chain(self.methods.values().map(|method| method.record.key()))
    }

    pub(super) fn method(&self, name: &str) -> Option<&Stamped<AuthMethod>> {
        self.methods.get(&name.to_ascii_lowercase())
    }

    pub(super) fn rule(&self, id: &str) -> Option<&Stamped<BindingRule>> {
        self.rules.get(&id.to_ascii_lowercase())
    }

    pub(super) fn rules_of(&self, method: &str) -> impl Iterator<Item = &Stamped<BindingRule>> {
        self.rules.values().filter(move |rule| rule.record.method.eq_ignore_ascii_case(method))
    }

    pub(crate) fn answer(&self, question: &AuthQuestion) -> Told {
        match question {
            AuthQuestion::Method(name) => {
                Told::AuthMethods(self.method(name).into_iter().cloned().collect())
            }
            AuthQuestion::Methods => Told::AuthMethods(self.methods.values().cloned().collect()),
            AuthQuestion::Rule(id) => {
                Told::BindingRules(self.rule(id).into_iter().cloned().collect())
            }
            AuthQuestion::Rules(method) if method.is_empty() => {
                Told::BindingRules(self.rules.values().cloned().collect())
            }
            AuthQuestion::Rules(method) => {
                Told::BindingRules(self.rules_of(method).cloned().collect())
            }
        }
    }
}
