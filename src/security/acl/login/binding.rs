//! Gives a token the rights that a binding rule names (pure).

use base::filter::FilterError;

use super::claims::Identity;
use super::config::{Config, KeySource};
use super::records::{BindType, BindingRule};
use super::selector::selects;
use crate::grants::{NAME_BYTES_MAX, is_name};
use crate::messages::Selector;
use crate::records::{Grants, Link, NodeIdentity, READ_ONLY, ServiceIdentity, Templated, Token};
use crate::table::Table;

/// Issuers from which anybody gets a JWT with any audience, and the addresses of their keys.
const PUBLIC_ISSUERS: [&str; 4] = [
    "https://token.actions.githubusercontent.com",
    "https://token.actions.githubusercontent.com/.well-known/jwks",
    "https://gitlab.com",
    "https://gitlab.com/oauth/discovery/keys",
];

/// Why a binding rule is invalid, or gives an invalid name to a login.
#[derive(Debug, thiserror::Error)]
pub(super) enum RuleError {
    #[error("no BindName is set")]
    NoName,
    #[error("Selector is invalid: {0}")]
    Selector(#[from] FilterError),
    #[error(
        "invalid BindName or BindVars: a variable is ${{value.NAME}}, with a NAME from ClaimMappings"
    )]
    Variable,
    #[error("BindVars needs the BindType templated-policy")]
    UnusedVariable,
    #[error("invalid BindName {0:?}")]
    Name(String),
    #[error("invalid BindName or BindVars: {0}")]
    Identity(String),
    #[error(
        "anybody gets a JWT from this issuer, so the rule needs a Selector that names your repository"
    )]
    OpenToAll,
}

impl BindingRule {
    /// Checks the rule with a login that has all mapped claims.
    pub(super) fn validate(&self, table: &Table, config: &Config) -> Result<(), RuleError> {
        if self.bind_name.is_empty() {
            return Err(RuleError::NoName);
        } else if !self.variable.is_empty() && self.bind_type != BindType::TemplatedPolicy {
            return Err(RuleError::UnusedVariable);
        } else if self.is_open_to_all(config) {
            return Err(RuleError::OpenToAll);
        }
        let values = config.values.values().map(|name| (name.clone(), "x".to_owned())).collect();
        let identity = Identity { values, ..Identity::default() };
        selects(&self.selector, &identity)?;
        self.bind(table, config, &identity, &mut Token::default())
    }

    pub(super) fn is_open_to_all(&self, config: &Config) -> bool {
        self.selector.is_empty() && config.has_public_issuer()
    }

    /// Adds the rule's right to a token. A policy or a role that doesn't exist is skipped, as in Consul.
    pub(super) fn bind(
        &self,
        table: &Table,
        config: &Config,
        identity: &Identity,
        token: &mut Token,
    ) -> Result<(), RuleError> {
        let filled = |text: &str| interpolate(text, config, identity).ok_or(RuleError::Variable);
        let name = filled(&self.bind_name)?;
        let link = |id: &String| Link { id: id.clone(), name: String::new() };
        let Grants { policies, services, nodes, templated } = &mut token.grants;
        match self.bind_type {
            BindType::Policy | BindType::Role
                if !is_name(&name, NAME_BYTES_MAX) && name != READ_ONLY =>
            {
                return Err(RuleError::Name(name));
            }
            BindType::Policy => policies
                .extend(table.policy(&Selector::Name(name)).map(|policy| link(&policy.record.id))),
            BindType::Role => token
                .roles
                .extend(table.role(&Selector::Name(name)).map(|role| link(&role.record.id))),
            BindType::Service => services.push(ServiceIdentity { name, datacenters: Vec::new() }),
            BindType::Node => {
                nodes.push(NodeIdentity { name, datacenter: table.settings().datacenter.clone() });
            }
            BindType::TemplatedPolicy => templated.push(Templated {
                template: self.bind_name.clone(),
                name: filled(&self.variable)?,
                datacenters: Vec::new(),
            }),
        }
        token.grants.validate("token").map_err(RuleError::Identity)
    }

    /// Whether some claims could make the rule give the policy or role with this name. In doubt, this is true.
    pub(crate) fn may_bind(&self, kind: BindType, name: &str) -> bool {
        let pattern = self.bind_name.to_ascii_lowercase();
        let name = name.to_ascii_lowercase();
        self.bind_type == kind
            && match (pattern.split_once("${"), pattern.rsplit_once('}')) {
                (Some((start, _)), Some((_, end))) => {
                    name.starts_with(start) && name.ends_with(end)
                }
                _ => name == pattern,
            }
    }
}

impl Config {
    fn has_public_issuer(&self) -> bool {
        let address = match &self.source {
            KeySource::Published(address) => Some(&address.url),
            KeySource::Configured(_) => None,
        };
        self.issuers.first().or(address).is_some_and(|url| PUBLIC_ISSUERS.contains(&url.as_str()))
    }
}

/// Replaces each `${value.NAME}` by its claim in lower case. As in Consul, a missing claim is an empty text.
fn interpolate(mut text: &str, config: &Config, identity: &Identity) -> Option<String> {
    let mut filled = String::new();
    while let Some((before, rest)) = text.split_once("${") {
        let (variable, after) = rest.split_once('}')?;
        let name = variable.trim().strip_prefix("value.")?;
        let name = config.values.values().find(|mapped| *mapped == name)?;
        filled.push_str(before);
        filled.extend(identity.values.get(name).map(|claim| claim.to_ascii_lowercase()));
        text = after;
    }
    Some(filled + text)
}
