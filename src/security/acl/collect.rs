//! Collects the rights of a token from its policies, roles and identities (pure).

use std::sync::Arc;

use super::record_set::{Author, KnownPolicy};
use super::records::{Grants, Link, Policy, Token};
use super::rights::Rights;
use super::rules::{Level, Resource, Rules};
use super::table::Table;
use super::trust::Trust;

const NO_DEPLOYMENT: &str = "Its deploy rule has no effect: with several datacenters, that needs a token made with \
    --local and a policy, both made with sudo on a server of this datacenter";

/// How far the rules of a policy count for a token. The weakest step on the way from the token decides.
#[derive(Clone, Copy)]
enum Effect {
    /// Only those that deny, so that the end of a link gives no token more rights.
    Denials,
    /// All but those for deployments.
    Confined,
    /// All.
    Full,
}

struct Collector<'a> {
    table: &'a Table,
    /// A copied token refers only to copies.
    is_copy: bool,
    rights: Rights,
    /// The part of the rights that no other datacenter controls.
    trusted: Rights,
}

impl Table {
    /// The rights that a token has, whether or not it has expired.
    pub fn rights(&self, token: &Token) -> Rights {
        let author =
            self.known_token(&token.accessor).map_or(Author::Trusted, |known| known.author);
        let rights = Rights {
            accessor: token.accessor.clone(),
            by_default: !self.denies(),
            has_list_policy: self.settings().has_list_policy,
            expires: token.expires,
            ..Rights::default()
        };
        let is_copy = author == Author::Primary;
        let mut collector = Collector { table: self, is_copy, rights, trusted: Rights::default() };
        let effect = if self.is_trusted(token, author) { Effect::Full } else { Effect::Confined };
        collector.grants(&token.grants, effect);
        for link in &token.roles {
            collector.role(link, effect);
        }
        let Collector { mut rights, trusted, .. } = collector;
        if !trusted.allows(Resource::Acl, "", Level::Write) {
            rights.trust = Trust::Confined;
        }
        rights
    }
}

impl Collector<'_> {
    fn role(&mut self, link: &Link, effect: Effect) {
        let table = self.table;
        if let Some(own) = table.own_role(&link.id).filter(|_| !self.is_copy) {
            self.grants(&own.record.grants, effect);
        } else if let Some(copy) = table.copies.records.roles.get(&link.id) {
            let effect = self.effect_of_copy("role", link);
            self.grants(&copy.record.grants, effect);
        } else {
            self.rights.notes.push(format!("Its role {:?} was deleted", link.name));
        }
    }

    fn grants(&mut self, grants: &Grants, effect: Effect) {
        let table = self.table;
        for link in &grants.policies {
            if let Some(own) = table.own_policy(&link.id).filter(|_| !self.is_copy) {
                self.policy(own, effect);
            } else if let Some(copy) = table.copies.records.policies.get(&link.id) {
                let effect = self.effect_of_copy("policy", link);
                self.policy(copy, effect);
            } else {
                self.rights.notes.push(format!("Its policy {:?} was deleted", link.name));
            }
        }
        if let Some(rules) = grants.built_in(&table.settings().datacenter) {
            self.rules(Arc::new(rules), effect);
        }
    }

    fn effect_of_copy(&mut self, kind: &str, Link { name, .. }: &Link) -> Effect {
        if self.table.live_copies().is_some() {
            return Effect::Confined;
        }
        self.rights
            .notes
            .push(format!("Its {kind} {name:?} is from a datacenter that was unlinked"));
        Effect::Denials
    }

    fn policy(&mut self, (policy, rules): &KnownPolicy, effect: Effect) {
        let Policy { name, datacenters, .. } = &policy.record;
        match rules {
            _ if !datacenters.is_empty()
                && !datacenters.contains(&self.table.settings().datacenter) =>
            {
                self.rights.notes.push(format!("Its policy {name:?} is for other datacenters"));
            }
            Some(rules) => self.rules(Arc::clone(rules), effect),
            // Its rules may deny something, so nothing is allowed.
            None => {
                self.rights.notes.push(format!("The rules of its policy {name:?} can't be read"));
                self.rights.is_void = true;
            }
        }
    }

    fn rules(&mut self, mut rules: Arc<Rules>, effect: Effect) {
        match effect {
            Effect::Full => self.trusted.policies.push(Arc::clone(&rules)),
            Effect::Denials => {
                for resource in Resource::ALL {
                    Arc::make_mut(&mut rules).keep_denials(resource);
                }
            }
            Effect::Confined if rules.of(Resource::Deploy).is_some() => {
                self.rights.notes.extend(rules.deploys().then(|| NO_DEPLOYMENT.to_owned()));
                Arc::make_mut(&mut rules).keep_denials(Resource::Deploy);
            }
            Effect::Confined => {}
        }
        self.rights.policies.push(rules);
    }
}
