//! Plans how a secondary datacenter becomes the primary: its copies become own records.
//!
//! Each token keeps its rights after each transaction, so clients notice nothing, and a new leader can go on. Tokens
//! move first, because an own token may refer to a copied policy, while a copied token refers only to copies.
//!
//! A copied policy or role whose name is taken gets the start of its id as a suffix. A local token or a binding rule
//! that has a `deploy` rule or `acl = "write"` from a copy stops being trusted.
//!
//! A former primary that returns as a secondary replaces its global tokens with those of the new primary. If the new
//! primary never had a full copy, the former one keeps the tokens that the new one lacks.

use base::model::KvOp;
use client::Record as _;

use super::copies::{PROGRESS, SOURCE};
use super::update::Writer;
use crate::login::{BindType, BindingRule};
use crate::messages::Selector;
use crate::record_set::Author;
use crate::records::{Entry, Grants, MANAGEMENT_ID, POLICIES, ROLES, Token};
use crate::table::Table;
use crate::trust::{TokenMarks, is_sensitive};

const CONFINED: TokenMarks = TokenMarks { is_confined: true, is_imported_copy: false };

impl Table {
    /// The next transaction that turns copies into own records; empty if there are none.
    pub fn adopt_copies(&self) -> Vec<KvOp> {
        if !self.has_copies() {
            return Vec::new();
        }
        let mut writer = Writer::new(self);
        if self.bootstrap.is_none() {
            writer.set_own(Entry::Bootstrap.encode());
        }
        let mut marks = self.copies.marks.values().map(|marks| marks.record);
        if let Some(current) = marks.find(|marks| !marks.is_orphan) {
            let progress = self.copies.progress.after_adoption(current.lineage);
            writer.set(PROGRESS, progress.encode(None));
        }
        self.withdraw_trust(&mut writer);
        for name in self.copies.marks.keys().rev() {
            if !writer.has_room() {
                return writer.finish();
            }
            match self.copies.records.get(name).and_then(|copy| self.as_own(copy)) {
                Some(token @ Entry::Token(_)) => writer.set_own(token.encode_with(&CONFINED)),
                Some(record) => writer.set_own(record.encode()),
                None => {}
            }
            writer.remove(name);
        }
        writer.remove(SOURCE);
        writer.finish()
    }

    /// The own record that a copy becomes; `None` if an own one counts in its place.
    fn as_own(&self, mut copy: Entry) -> Option<Entry> {
        // A link to a record that the primary has deleted must not find an old own one with that id.
        let copies = &self.copies.records;
        let prune = |grants: &mut Grants| {
            grants.policies.retain(|link| copies.policies.contains_key(&link.id));
        };
        let counts = match &mut copy {
            Entry::Token(token) => {
                prune(&mut token.grants);
                token.roles.retain(|link| copies.roles.contains_key(&link.id));
                self.by_secret(&token.secret)?.author == Author::Primary
            }
            Entry::Policy(policy) => {
                let named = self.policy(&Selector::Name(policy.name.clone()));
                if named.is_some_and(|named| named.record.id != policy.id) {
                    policy.name = renamed(&policy.name, &policy.id);
                }
                !self.keeps_policy(&policy.id)
            }
            Entry::Role(role) => {
                let named = self.role(&Selector::Name(role.name.clone()));
                if named.is_some_and(|named| named.record.id != role.id) {
                    role.name = renamed(&role.name, &role.id);
                }
                prune(&mut role.grants);
                !self.keeps_role(&role.id)
            }
            Entry::Bootstrap => false,
        };
        counts.then_some(copy)
    }

    /// Whether an own policy stays although a copy has its id. No other datacenter changes what trusted tokens use.
    fn keeps_policy(&self, id: &str) -> bool {
        self.own_policy(id).is_some()
            && (id == MANAGEMENT_ID || self.has_trusted_user(&[POLICIES, id].concat()))
    }

    fn keeps_role(&self, id: &str) -> bool {
        self.own_role(id).is_some() && self.has_trusted_user(&[ROLES, id].concat())
    }

    /// Confines the tokens and binding rules that an adopted record would lead to a deployment, because another
    /// datacenter has written that record.
    fn withdraw_trust(&self, writer: &mut Writer<'_>) {
        let tokens = self.trusted_tokens().filter(|token| self.widens_token(token));
        let tokens = tokens.map(|token| Entry::Token(token.clone()).encode_with(&CONFINED));
        let rules = self.trusted_rules().filter(|rule| self.widens_rule(rule));
        let rules = rules.map(|rule| {
            (rule.key(), BindingRule { is_confined: true, ..rule.clone() }.encode(None))
        });
        let mut all = tokens.chain(rules);
        while let Some((name, value)) = all.next().filter(|_| writer.has_room()) {
            tracing::warn!(
                name,
                "a record is no longer trusted, because it has a right to deployments or tokens from the former primary"
            );
            writer.set_own((name, value));
        }
    }

    fn widens_token(&self, token: &Token) -> bool {
        let by_role = token.roles.iter().any(|link| self.widens_role(&link.id));
        (by_role || self.widens_grants(&token.grants)) && self.rights(token).is_confined()
    }

    fn widens_rule(&self, rule: &BindingRule) -> bool {
        let binds = |kind, name: &str, id: &str| {
            rule.may_bind(kind, name) || rule.may_bind(kind, &renamed(name, id))
        };
        let mut policies = self.copies.records.policies.values().map(|(policy, _)| &policy.record);
        let mut roles = self.sets().flat_map(|set| set.roles.values()).map(|role| &role.record);
        policies.any(|policy| {
            self.widens_policy(&policy.id) && binds(BindType::Policy, &policy.name, &policy.id)
        }) || roles
            .any(|role| self.widens_role(&role.id) && binds(BindType::Role, &role.name, &role.id))
    }

    fn widens_role(&self, id: &str) -> bool {
        match self.copies.records.roles.get(id).filter(|_| !self.keeps_role(id)) {
            Some(copy) => {
                self.widens_grants(&copy.record.grants) || self.has_sensitive(&copy.record.grants)
            }
            None => self.own_role(id).is_some_and(|own| self.widens_grants(&own.record.grants)),
        }
    }

    fn widens_grants(&self, grants: &Grants) -> bool {
        grants.policies.iter().any(|link| self.widens_policy(&link.id))
    }

    fn widens_policy(&self, id: &str) -> bool {
        let copy = self.copies.records.policies.get(id).filter(|_| !self.keeps_policy(id));
        copy.is_some_and(|(_, rules)| is_sensitive(rules.as_deref()))
    }
}

/// Names are unique among own records, and a name keeps its meaning. The new one fits the limit for policies.
fn renamed(name: &str, id: &str) -> String {
    format!("{name:.119}-{id:.8}")
}
