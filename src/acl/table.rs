//! A server's decoded copy of the records, which finds the rights of a token.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use base::model::{ACL_PREFIX, Index, KvEntry};
use client::{Credential, Record, Secret};

use super::messages::{Mode, Selector};
use super::parse::parse;
use super::records::{
    ANONYMOUS_ID, BOOTSTRAP, DNS_ID, EPOCH, POLICIES, ROLES, SURVEY, TOKENS, VERSION,
};
use super::records::{Grants, Policy, Role, Stamped, Token};
use super::resolver::Settings;
use super::rights::{Denied, Rights};
use super::rules::Rules;

/// The records of the store.
#[derive(Debug, Default)]
pub struct Table {
    settings: Settings,
    /// Whether `portolan secure -acl` has made tokens count, whatever the configuration says.
    is_enforced: bool,
    limits_local_users: Option<bool>,
    pub(super) tokens: BTreeMap<String, Arc<KnownToken>>,
    by_secret: HashMap<Secret, Arc<KnownToken>>,
    /// The accessors of the tokens that expire, the first one first.
    pub(super) expiries: BTreeSet<(u64, String)>,
    pub(super) policies: BTreeMap<String, (Stamped<Policy>, Option<Arc<Rules>>)>,
    pub(super) roles: BTreeMap<String, Stamped<Role>>,
    /// Counts the changes after which the rights of all tokens have to be made anew.
    generation: u64,
    pub(super) version: Index,
    pub(super) bootstrap: Option<Index>,
    index: Index,
    epoch: Index,
    survey: Index,
}

#[derive(Debug)]
pub(super) struct KnownToken {
    pub(super) stored: Stamped<Token>,
    /// Its rights, and the generation in which they were made.
    rights: parking_lot::RwLock<Option<(u64, Arc<Rights>)>>,
}

impl Table {
    /// An empty table for a server with these settings.
    pub fn new(settings: Settings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Replaces all records with the entries below [`ACL_PREFIX`] at the store's index `now`.
    pub fn reload(&mut self, entries: Vec<Arc<KvEntry>>, now: Index) {
        let (settings, is_enforced) = (self.settings.clone(), self.is_enforced);
        *self = Self {
            settings,
            is_enforced,
            limits_local_users: self.limits_local_users,
            ..Self::default()
        };
        for entry in entries {
            self.update(&entry.key, Some(&entry));
        }
        (self.epoch, self.index) = (now, now);
    }

    /// Takes the new state of a key below [`ACL_PREFIX`].
    pub fn update(&mut self, key: &str, entry: Option<&KvEntry>) {
        let name = key.strip_prefix(ACL_PREFIX).unwrap_or_default();
        let modify = entry.map(|entry| entry.modify);
        if let Some(accessor) = name.strip_prefix(TOKENS) {
            self.set_token(accessor, decode(entry));
        } else if let Some(id) = name.strip_prefix(POLICIES) {
            self.generation += 1;
            self.policies.remove(id);
            self.policies.extend(decode::<Policy>(entry).map(|policy| {
                let rules = parse(&policy.record.rules).ok().map(|it| Arc::new(it.rules));
                (id.to_owned(), (policy, rules))
            }));
        } else if let Some(id) = name.strip_prefix(ROLES) {
            self.generation += 1;
            self.roles.remove(id);
            self.roles.extend(decode(entry).map(|role| (id.to_owned(), role)));
        }
        match name {
            VERSION => {
                self.version = modify.unwrap_or_default();
                self.index = self.index.max(self.version);
            }
            EPOCH => self.epoch = self.epoch.max(modify.unwrap_or_default()),
            BOOTSTRAP => self.bootstrap = entry.map(|entry| entry.create),
            SURVEY => self.survey = modify.unwrap_or_default(),
            _ => {}
        }
    }

    fn set_token(&mut self, accessor: &str, stored: Option<Stamped<Token>>) {
        if let Some(old) = self.tokens.remove(accessor) {
            let Token { secret, expires, .. } = &old.stored.record;
            if self.by_secret.get(secret).is_some_and(|it| Arc::ptr_eq(it, &old)) {
                self.by_secret.remove(secret);
            }
            self.expiries.remove(&(expires.unwrap_or_default(), accessor.to_owned()));
        }
        let Some(stored) = stored else { return };
        self.expiries.extend(stored.record.expires.map(|at| (at, accessor.to_owned())));
        let known = Arc::new(KnownToken { stored, rights: parking_lot::RwLock::default() });
        self.by_secret.insert(known.stored.record.secret.clone(), Arc::clone(&known));
        self.tokens.insert(accessor.to_owned(), known);
    }

    /// Makes tokens count and denies by default, or leaves both to the configuration again.
    pub fn enforce(&mut self, is_enforced: bool) {
        self.is_enforced = is_enforced;
        self.generation += 1;
    }

    /// Sets [`Mode::limits_local_users`].
    pub fn limit_local_users(&mut self, limits: Option<bool>) {
        self.limits_local_users = limits;
    }

    /// What [`Self::enforce`] has set.
    pub fn is_enforced(&self) -> bool {
        self.is_enforced
    }

    /// Whether tokens count.
    pub fn is_on(&self) -> bool {
        self.is_enforced || self.settings.is_enabled
    }

    /// The settings of this server.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The index of the last change, or a later one.
    pub fn index(&self) -> Index {
        self.index.max(Index(1))
    }

    /// The mode at the time `now`, in milliseconds since 1970.
    pub fn mode(&self, now: u64) -> Mode {
        let expired = self.expiries.range(..(now + 1, String::new())).next_back();
        Mode {
            is_on: self.is_on(),
            denies: self.denies(),
            has_dns_token: self.tokens.contains_key(DNS_ID),
            epoch: self.epoch,
            expired: expired.map_or(0, |(at, _)| *at),
            survey: self.survey,
            limits_local_users: self.limits_local_users,
        }
    }

    fn denies(&self) -> bool {
        self.is_enforced || self.settings.denies()
    }

    /// When the next token expires after `now`.
    pub fn next_expiry(&self, now: u64) -> Option<u64> {
        self.expiries.range((now + 1, String::new())..).next().map(|(at, _)| *at)
    }

    /// The rights of a credential at the time `now`. [`Credential::Host`] has those of the anonymous token here.
    ///
    /// # Errors
    ///
    /// If the token is unknown or has expired.
    pub fn resolve(&self, credential: &Credential, now: u64) -> Result<Arc<Rights>, Denied> {
        let known = match credential {
            Credential::Token(secret) => self.by_secret.get(secret),
            Credential::Dns => self.tokens.get(DNS_ID).or_else(|| self.tokens.get(ANONYMOUS_ID)),
            Credential::Anonymous | Credential::Host => self.tokens.get(ANONYMOUS_ID),
        };
        let known = match (known, credential) {
            (Some(known), _) => known,
            (None, Credential::Token(_)) => return Err(Denied::unknown_token()),
            (None, _) => {
                let anonymous = Token { accessor: ANONYMOUS_ID.to_owned(), ..Token::default() };
                return Ok(Arc::new(self.rights(&anonymous)));
            }
        };
        let token = &known.stored.record;
        if token.expires.is_some_and(|at| at <= now) {
            return Err(Denied::expired(&token.accessor));
        }
        if let Some((generation, rights)) = &*known.rights.read()
            && *generation == self.generation
        {
            return Ok(Arc::clone(rights));
        }
        let rights = Arc::new(self.rights(token));
        *known.rights.write() = Some((self.generation, Arc::clone(&rights)));
        Ok(rights)
    }

    /// The rights that a token has, whether or not it has expired.
    pub fn rights(&self, token: &Token) -> Rights {
        let mut rights = Rights {
            accessor: token.accessor.clone(),
            by_default: !self.denies(),
            has_list_policy: self.settings.has_list_policy,
            expires: token.expires,
            ..Rights::default()
        };
        self.grant(&token.grants, &mut rights);
        for link in &token.roles {
            match self.roles.get(&link.id) {
                Some(role) => self.grant(&role.record.grants, &mut rights),
                None => rights.notes.push(format!("Its role {:?} was deleted", link.name)),
            }
        }
        rights
    }

    fn grant(&self, grants: &Grants, rights: &mut Rights) {
        let datacenter = &self.settings.datacenter;
        for link in &grants.policies {
            let Some((policy, rules)) = self.policies.get(&link.id) else {
                rights.notes.push(format!("Its policy {:?} was deleted", link.name));
                continue;
            };
            let Policy { name, datacenters, .. } = &policy.record;
            match rules {
                _ if !datacenters.is_empty() && !datacenters.contains(datacenter) => {
                    rights.notes.push(format!("Its policy {name:?} is for other datacenters"));
                }
                Some(rules) => rights.policies.push(Arc::clone(rules)),
                // Its rules may deny something, so nothing is allowed.
                None => {
                    rights.notes.push(format!("The rules of its policy {name:?} can't be read"));
                    rights.is_void = true;
                }
            }
        }
        rights.policies.extend(grants.built_in(datacenter).map(Arc::new));
    }

    /// Whether a token has this text as its accessor or its secret.
    pub(super) fn is_taken(&self, id: &str) -> bool {
        self.tokens.contains_key(id) || self.by_secret.contains_key(&Secret(id.to_owned()))
    }

    /// The token with this accessor, unless it has expired.
    pub(super) fn token(&self, accessor: &str, now: u64) -> Option<&Stamped<Token>> {
        let token = &self.tokens.get(&accessor.to_ascii_lowercase())?.stored;
        token.record.expires.is_none_or(|at| at > now).then_some(token)
    }

    pub(super) fn policy(&self, selector: &Selector) -> Option<&Stamped<Policy>> {
        let mut all = self.policies.values().map(|(policy, _)| policy);
        match selector {
            Selector::Id(id) => self.policies.get(&id.to_ascii_lowercase()).map(|(it, _)| it),
            Selector::Name(name) => all.find(|it| it.record.name.eq_ignore_ascii_case(name)),
        }
    }

    pub(super) fn role(&self, selector: &Selector) -> Option<&Stamped<Role>> {
        match selector {
            Selector::Id(id) => self.roles.get(&id.to_ascii_lowercase()),
            Selector::Name(name) => {
                self.roles.values().find(|it| it.record.name.eq_ignore_ascii_case(name))
            }
        }
    }
}

/// A record that can't be read counts as deleted.
fn decode<T: Record>(entry: Option<&KvEntry>) -> Option<Stamped<T>> {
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
