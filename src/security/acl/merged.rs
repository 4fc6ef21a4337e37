//! Finds a record among a datacenter's own ones and the copies from its primary (pure).
//!
//! An own record takes precedence over a copy with the same name or secret. If both have the same id, they are one
//! record, as after the import of snapshots of both datacenters. Then the copy counts, so that changes at the primary
//! arrive, unless the own record may lead to a deployment.
//!
//! Records with the same name are both listed. Tokens refer to ids, so none of them gets other rights. The primary's
//! anonymous token applies, unless the secondary's own one has policies, roles or identities.

use std::collections::BTreeSet;

use client::Secret;

use super::messages::Selector;
use super::record_set::{Author, KnownPolicy, KnownToken, RecordSet};
use super::records::{ANONYMOUS_ID, POLICIES, Policy, ROLES, Role, Stamped, Token};
use super::table::Table;
use super::trust::is_sensitive;

impl Table {
    /// The copies, while their source is linked.
    pub(super) fn live_copies(&self) -> Option<&RecordSet> {
        self.has_link(self.copies.source()?).then_some(&self.copies.records)
    }

    pub(super) fn sets(&self) -> impl Iterator<Item = &RecordSet> {
        std::iter::once(&self.own).chain(self.live_copies())
    }

    pub(super) fn known_token(&self, accessor: &str) -> Option<&KnownToken> {
        let copy = self.live_copies().and_then(|copies| copies.tokens.get(accessor));
        let own = self.own.tokens.get(accessor).filter(|own| {
            let token = &own.stored.record;
            copy.is_none_or(|copy| copy.stored.record.secret != token.secret)
                || token.is_local
                || self.is_trusted(token, own.author)
                || (accessor == ANONYMOUS_ID && token.has_grants())
        });
        own.or(copy).map(|known| &**known)
    }

    /// A copy that has only the accessor of an own token is not found, so an accessor always names one token.
    pub(super) fn by_secret(&self, secret: &Secret) -> Option<&KnownToken> {
        let Some(copies) = self.live_copies() else {
            return self.own.by_secret.get(secret).map(|known| &**known);
        };
        let found = self.own.by_secret.get(secret).or_else(|| copies.by_secret.get(secret))?;
        let known = self.known_token(&found.stored.record.accessor)?;
        (known.stored.record.secret == *secret).then_some(known)
    }

    /// The own token with this accessor, unless a copy counts in its place.
    pub(super) fn own_token(&self, accessor: &str) -> Option<&KnownToken> {
        self.known_token(accessor).filter(|known| known.author != Author::Primary)
    }

    /// The same for a policy.
    pub(super) fn own_policy(&self, id: &str) -> Option<&KnownPolicy> {
        let has_copy = self.live_copies().is_some_and(|copies| copies.policies.contains_key(id));
        self.own.policies.get(id).filter(|(_, rules)| !has_copy || is_sensitive(rules.as_deref()))
    }

    /// The same for a role.
    pub(super) fn own_role(&self, id: &str) -> Option<&Stamped<Role>> {
        let has_copy = self.live_copies().is_some_and(|copies| copies.roles.contains_key(id));
        self.own.roles.get(id).filter(|role| !has_copy || self.has_sensitive(&role.record.grants))
    }

    pub(super) fn known_policy(&self, id: &str) -> Option<&KnownPolicy> {
        self.own_policy(id).or_else(|| self.live_copies()?.policies.get(id))
    }

    fn known_role(&self, id: &str) -> Option<&Stamped<Role>> {
        self.own_role(id).or_else(|| self.live_copies()?.roles.get(id))
    }

    /// Whether a token has this text as its accessor or its secret.
    pub(super) fn is_taken(&self, id: &str) -> bool {
        let secret = Secret(id.to_owned());
        self.sets().any(|set| set.tokens.contains_key(id) || set.by_secret.contains_key(&secret))
    }

    /// Whether a token has this secret, also one that has expired.
    pub fn has_secret(&self, secret: &Secret) -> bool {
        self.by_secret(secret).is_some()
    }

    /// The token with this accessor, unless it has expired.
    pub(super) fn token(&self, accessor: &str, now: u64) -> Option<&Stamped<Token>> {
        let token = &self.known_token(&accessor.to_ascii_lowercase())?.stored;
        token.record.expires.is_none_or(|at| at > now).then_some(token)
    }

    pub(super) fn policy(&self, selector: &Selector) -> Option<&Stamped<Policy>> {
        match selector {
            Selector::Id(id) => Some(&self.known_policy(&id.to_ascii_lowercase())?.0),
            Selector::Name(name) => self
                .sets()
                .flat_map(|set| set.policies.iter())
                .filter(|(_, (policy, _))| policy.record.name.eq_ignore_ascii_case(name))
                .filter_map(|(id, _)| Some(&self.known_policy(id)?.0))
                .filter(|policy| policy.record.name.eq_ignore_ascii_case(name))
                .min_by_key(|policy| self.copies.is_orphan(POLICIES, &policy.record.id)),
        }
    }

    pub(super) fn role(&self, selector: &Selector) -> Option<&Stamped<Role>> {
        match selector {
            Selector::Id(id) => self.known_role(&id.to_ascii_lowercase()),
            Selector::Name(name) => self
                .sets()
                .flat_map(|set| set.roles.keys())
                .filter_map(|id| self.known_role(id))
                .filter(|role| role.record.name.eq_ignore_ascii_case(name))
                .min_by_key(|role| self.copies.is_orphan(ROLES, &role.record.id)),
        }
    }

    pub(super) fn tokens(&self) -> impl Iterator<Item = &Stamped<Token>> {
        let ids: BTreeSet<_> = self.sets().flat_map(|set| set.tokens.keys()).collect();
        ids.into_iter().filter_map(|id| Some(&self.known_token(id)?.stored))
    }

    pub(super) fn policies(&self) -> impl Iterator<Item = &Stamped<Policy>> {
        let ids: BTreeSet<_> = self.sets().flat_map(|set| set.policies.keys()).collect();
        ids.into_iter().filter_map(|id| Some(&self.known_policy(id)?.0))
    }

    pub(super) fn roles(&self) -> impl Iterator<Item = &Stamped<Role>> {
        let ids: BTreeSet<_> = self.sets().flat_map(|set| set.roles.keys()).collect();
        ids.into_iter().filter_map(|id| self.known_role(id))
    }
}
