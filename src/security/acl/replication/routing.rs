//! Decides whether a secondary datacenter makes a change itself, or passes it on to its primary.
//!
//! A secondary stores a token with `--local`, a role with a policy that only the secondary has, and a policy that is
//! made with sudo and has a `deploy` rule or only this datacenter as `--valid-datacenter`. Every other record is made
//! at the primary, and works in the secondary when the command returns. Such a change needs a global token, and with
//! sudo it uses the replication token. A secondary refuses `acl bootstrap`.

use base::go_format::quoted;

use crate::messages::{Change, TokenDraft};
use crate::parse::parse;
use crate::records::{ANONYMOUS_ID, Grants, Link, MANAGEMENT_ID, POLICIES, ROLES, TOKENS};
use crate::rights::Rights;
use crate::rules::Resource;
use crate::table::Table;

/// Where a change is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// In this datacenter.
    Here,
    /// In the primary datacenter.
    Primary,
    /// Nowhere, for this reason.
    Invalid(String),
}

impl Table {
    /// Where a secondary has a change made. An administrator has no `rights`.
    pub fn destination(&self, change: &Change, rights: Option<&Rights>) -> Destination {
        let has_policy = |id: &str| self.own_policy(&id.to_ascii_lowercase()).is_some();
        let has_role = |id: &str| self.own_role(&id.to_ascii_lowercase()).is_some();
        let is_here = match change {
            Change::CreateToken(TokenDraft { token, .. }) => {
                if let Some(name) =
                    self.only_here(&token.grants, &token.roles).filter(|_| !token.is_local)
                {
                    return Destination::Invalid(format!(
                        "{} exists only in this datacenter, so the token has to be local: add --local",
                        quoted(name)
                    ));
                }
                token.is_local
            }
            Change::UpdateToken(draft) => self.keeps_token(&draft.token.accessor),
            Change::CloneToken { accessor, .. } | Change::DeleteToken(accessor) => {
                self.keeps_token(accessor)
            }
            Change::PutPolicy(policy) if policy.id.is_empty() => {
                let deploys = parse(&policy.rules)
                    .is_ok_and(|parsed| parsed.rules.of(Resource::Deploy).is_some());
                !rights.is_some_and(Rights::is_confined)
                    && (deploys || policy.datacenters == [self.settings().datacenter.as_str()])
            }
            Change::PutPolicy(policy) => has_policy(&policy.id),
            Change::DeletePolicy(id) => has_policy(id) || self.copies.is_orphan(POLICIES, id),
            Change::PutRole(role) if role.id.is_empty() => {
                self.only_here(&role.grants, &[]).is_some()
            }
            Change::PutRole(role) => has_role(&role.id),
            Change::DeleteRole(id) => has_role(id) || self.copies.is_orphan(ROLES, id),
            Change::Auth(change) => self.is_auth_here(change, rights),
            Change::Bootstrap(_)
            | Change::Prepare(_)
            | Change::PrepareDns
            | Change::Survey(_)
            | Change::Seen(..)
            | Change::FromSecondary(_) => true,
        };
        if is_here { Destination::Here } else { Destination::Primary }
    }

    fn keeps_token(&self, accessor: &str) -> bool {
        self.own_token(&accessor.to_ascii_lowercase())
            .is_some_and(|own| accessor != ANONYMOUS_ID || own.stored.record.has_grants())
    }

    /// The name of an own policy or role among these links that the primary doesn't have.
    fn only_here(&self, grants: &Grants, roles: &[Link]) -> Option<&str> {
        let copies = &self.copies.records;
        let policy = grants.policies.iter().find_map(|link| {
            let own = &self.own_policy(&self.policy(&link.selector())?.record.id)?.0.record;
            let is_copied =
                copies.policies.iter().any(|(id, (copy, _))| link.names(id, &copy.record.name));
            (!is_copied && own.id != MANAGEMENT_ID).then_some(own.name.as_str())
        });
        policy.or_else(|| {
            roles.iter().find_map(|link| {
                let own = &self.own_role(&self.role(&link.selector())?.record.id)?.record;
                let is_copied =
                    copies.roles.iter().any(|(id, copy)| link.names(id, &copy.record.name));
                (!is_copied).then_some(own.name.as_str())
            })
        })
    }

    /// Whether a change is about a copy, which only its primary can change.
    pub(crate) fn changes_copy(&self, change: &Change) -> bool {
        let (kind, id) = match change {
            Change::UpdateToken(draft) => (TOKENS, &draft.token.accessor),
            Change::DeleteToken(accessor) => (TOKENS, accessor),
            Change::PutPolicy(policy) => (POLICIES, &policy.id),
            Change::DeletePolicy(id) => (POLICIES, id),
            Change::PutRole(role) => (ROLES, &role.id),
            Change::DeleteRole(id) => (ROLES, id),
            // The first token was made at the primary.
            Change::Bootstrap(_) => return self.has_copies(),
            _ => return false,
        };
        self.live_copies().is_some()
            && self.copies.marks.contains_key(&[kind, &id.to_ascii_lowercase()].concat())
            && self.destination(change, None) == Destination::Primary
    }
}
