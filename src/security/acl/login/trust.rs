//! Extends the rules of `crate::trust` to the tokens that logins will get (pure).
//!
//! A rule is trusted if no confined caller has written it or its method, and if its tokens are local. All that such a
//! rule may give is guarded like the rights of a trusted token, also while no token of a login exists.
//!
//! In the primary, a method with `--token-locality global` makes tokens for all datacenters. Such a token never
//! deploys, and neither does a token from a login with `--datacenter`.

use super::records::{AuthChange, BindType, BindingRule};
use crate::records::{Grants, POLICIES, ROLES, Templated};
use crate::table::Table;
use crate::trust::is_sensitive;

impl Table {
    pub(crate) fn trusted_rules(&self) -> impl Iterator<Item = &BindingRule> {
        self.auth.rules.values().map(|rule| &rule.record).filter(|rule| {
            let method = self.auth.method(&rule.method).map(|method| &method.record);
            !rule.is_confined
                && method.is_some_and(|method| !method.is_confined && !method.is_global())
        })
    }

    /// Whether a trusted rule may give a policy or a role with this name.
    pub(crate) fn is_bound(&self, kind: BindType, name: &str) -> bool {
        self.trusted_rules().any(|rule| rule.may_bind(kind, name))
    }

    /// The keys of the own policies and roles that trusted rules may give, also through a role.
    pub(crate) fn bound_records(&self) -> Vec<String> {
        let mut keys = Vec::new();
        for (id, (policy, _)) in &self.own.policies {
            if self.is_bound(BindType::Policy, &policy.record.name) {
                keys.push([POLICIES, id].concat());
            }
        }
        for (id, role) in &self.own.roles {
            if self.is_bound(BindType::Role, &role.record.name) {
                let key = [ROLES, id].concat();
                keys.extend(self.own.dependencies(&key));
                keys.push(key);
            }
        }
        keys
    }

    /// Whether a change concerns a method whose logins may deploy or write tokens.
    pub(crate) fn guards_method(&self, change: &AuthChange) -> bool {
        let method_of = |id: &str| self.auth.rule(id).map(|rule| &rule.record.method);
        let method = match change {
            AuthChange::PutMethod(method) => Some(&method.name),
            AuthChange::DeleteMethod(name) => Some(name),
            AuthChange::PutRule(rule) => method_of(&rule.id).or(Some(&rule.method)),
            AuthChange::DeleteRule(id) => method_of(id),
            AuthChange::Login(_) | AuthChange::Logout => None,
        };
        method.is_some_and(|method| {
            self.trusted_rules()
                .any(|rule| rule.method.eq_ignore_ascii_case(method) && self.binds_sensitive(rule))
        })
    }

    fn binds_sensitive(&self, rule: &BindingRule) -> bool {
        let is_named = |name: &str| rule.may_bind(rule.bind_type, name);
        match rule.bind_type {
            BindType::Service | BindType::Node => false,
            BindType::Policy => {
                let mut policies = self.own.policies.values();
                policies.any(|(policy, rules)| {
                    is_named(&policy.record.name) && is_sensitive(rules.as_deref())
                })
            }
            BindType::Role => {
                let mut roles = self.own.roles.values();
                roles.any(|role| {
                    is_named(&role.record.name) && self.has_sensitive(&role.record.grants)
                })
            }
            BindType::TemplatedPolicy => {
                let templated =
                    vec![Templated { template: rule.bind_name.clone(), ..Templated::default() }];
                self.has_sensitive(&Grants { templated, ..Grants::default() })
            }
        }
    }
}
