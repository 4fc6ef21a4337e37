//! Decoded tokens, policies and roles. A table has two such sets: its own records, and the copies.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use base::model::{ACL_PREFIX, KvEntry};
use client::{Record, Secret};

use super::parse::parse;
use super::records::{Entry, POLICIES, Policy, ROLES, Role, Stamped, TOKENS, Token};
use super::rights::Rights;
use super::rules::Rules;

/// A policy, and its rules unless they can't be read.
pub(super) type KnownPolicy = (Stamped<Policy>, Option<Arc<Rules>>);

/// The author of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Author {
    /// An administrator of this datacenter.
    Trusted,
    /// A caller with confined rights.
    Confined,
    /// The primary datacenter: the token is a copy.
    Primary,
}

#[derive(Debug)]
pub(super) struct KnownToken {
    pub(super) stored: Stamped<Token>,
    pub(super) author: Author,
    /// Its rights, and the generation in which they were made.
    pub(super) rights: parking_lot::RwLock<Option<(u64, Arc<Rights>)>>,
}

#[derive(Debug, Default)]
pub(super) struct RecordSet {
    pub(super) tokens: BTreeMap<String, Arc<KnownToken>>,
    pub(super) by_secret: HashMap<Secret, Arc<KnownToken>>,
    /// The accessors of the tokens that expire, the first one first.
    pub(super) expiries: BTreeSet<(u64, String)>,
    pub(super) policies: BTreeMap<String, KnownPolicy>,
    pub(super) roles: BTreeMap<String, Stamped<Role>>,
}

impl RecordSet {
    /// Takes the new state of a record with a name such as `role/ID`. Returns whether it is a policy or a role.
    pub(super) fn update(&mut self, name: &str, entry: Option<&KvEntry>, author: Author) -> bool {
        if let Some(accessor) = name.strip_prefix(TOKENS) {
            self.set_token(accessor, decode(entry), author);
        } else if let Some(id) = name.strip_prefix(POLICIES) {
            self.policies.remove(id);
            self.policies.extend(decode::<Policy>(entry).map(|policy| {
                let rules = parse(&policy.record.rules).ok().map(|parsed| Arc::new(parsed.rules));
                (id.to_owned(), (policy, rules))
            }));
            return true;
        } else if let Some(id) = name.strip_prefix(ROLES) {
            self.roles.remove(id);
            self.roles.extend(decode(entry).map(|role| (id.to_owned(), role)));
            return true;
        }
        false
    }

    fn set_token(&mut self, accessor: &str, stored: Option<Stamped<Token>>, author: Author) {
        if let Some(old) = self.tokens.remove(accessor) {
            let Token { secret, expires, .. } = &old.stored.record;
            if self.by_secret.get(secret).is_some_and(|known| Arc::ptr_eq(known, &old)) {
                self.by_secret.remove(secret);
            }
            self.expiries.remove(&(expires.unwrap_or_default(), accessor.to_owned()));
        }
        let Some(stored) = stored else { return };
        self.expiries.extend(stored.record.expires.map(|at| (at, accessor.to_owned())));
        let known = Arc::new(KnownToken { stored, author, rights: parking_lot::RwLock::default() });
        self.by_secret.insert(known.stored.record.secret.clone(), Arc::clone(&known));
        self.tokens.insert(accessor.to_owned(), known);
    }

    /// The names of all records.
    pub(super) fn names(&self) -> impl Iterator<Item = String> {
        let tokens = self.tokens.keys().map(|id| [TOKENS, id].concat());
        let roles = self.roles.keys().map(|id| [ROLES, id].concat());
        tokens.chain(roles).chain(self.policies.keys().map(|id| [POLICIES, id].concat()))
    }

    pub(super) fn get(&self, name: &str) -> Option<Entry> {
        Some(if let Some(accessor) = name.strip_prefix(TOKENS) {
            Entry::Token(self.tokens.get(accessor)?.stored.record.clone())
        } else if let Some(id) = name.strip_prefix(POLICIES) {
            Entry::Policy(self.policies.get(id)?.0.record.clone())
        } else {
            Entry::Role(self.roles.get(name.strip_prefix(ROLES)?)?.record.clone())
        })
    }

    /// The names of the policies and roles that a record refers to, also through its roles. The policies of a role
    /// come before that role.
    pub(super) fn dependencies(&self, name: &str) -> Vec<String> {
        let token = name.strip_prefix(TOKENS).and_then(|accessor| self.tokens.get(accessor));
        let role = name.strip_prefix(ROLES).and_then(|id| self.roles.get(id));
        let (grants, roles) = match (token, role) {
            (Some(token), _) => (&token.stored.record.grants, token.stored.record.roles.as_slice()),
            (None, Some(role)) => (&role.record.grants, [].as_slice()),
            (None, None) => return Vec::new(),
        };
        let mut all: Vec<_> =
            grants.policies.iter().map(|link| [POLICIES, &link.id].concat()).collect();
        for role in roles.iter().map(|link| [ROLES, &link.id].concat()) {
            all.extend(self.dependencies(&role));
            all.push(role);
        }
        all
    }
}

/// A record that can't be read counts as deleted.
pub(super) fn decode<T: Record>(entry: Option<&KvEntry>) -> Option<Stamped<T>> {
    let entry = entry?;
    let record = T::decode(&entry.value);
    if record.is_err() {
        // The error could quote a secret.
        tracing::error!(
            key = entry.key.trim_start_matches(ACL_PREFIX),
            "unreadable record of ACLs"
        );
    }
    Some(Stamped { record: record.ok()?, create: entry.create, modify: entry.modify })
}
