//! The flags that give rights to a token or a role, and how new rights join the old ones.

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;

use super::ids::{Kind, POLICY};
use super::records::{Grants, Link, NodeIdentity, ServiceIdentity, TemplatedPolicy, Variables};

/// The flags that tokens and roles share.
#[derive(Debug, Default, clap::Args)]
pub(super) struct GrantFlags {
    /// Id of a policy, or its beginning; may be repeated.
    #[arg(long = "policy-id", value_name = "id")]
    pub(super) policy_id: Vec<String>,
    /// Name of a policy; may be repeated.
    #[arg(long = "policy-name", value_name = "name")]
    pub(super) policy_name: Vec<String>,
    /// Gives the rights of a service: NAME or NAME:DATACENTER,...; may be repeated.
    #[arg(long = "service-identity", value_name = "service")]
    pub(super) service_identity: Vec<String>,
    /// Gives the rights of a node's agent: NAME:DATACENTER; may be repeated.
    #[arg(long = "node-identity", value_name = "node")]
    pub(super) node_identity: Vec<String>,
    /// A built-in policy, such as builtin/dns, builtin/service or builtin/node; may be repeated.
    #[arg(long = "templated-policy", value_name = "template")]
    pub(super) templated_policy: Vec<String>,
    /// The variable of a single --templated-policy, as name:VALUE.
    #[arg(long, value_name = "name:value")]
    pub(super) var: Vec<String>,
}

impl GrantFlags {
    /// Whether none of the flags is given.
    pub(super) fn is_empty(&self) -> bool {
        self.policy_id.is_empty()
            && self.policy_name.is_empty()
            && self.service_identity.is_empty()
            && self.node_identity.is_empty()
            && self.templated_policy.is_empty()
    }

    /// Parses the flags, and completes the ids. An empty value gives nothing.
    pub(super) async fn resolve(&self, api: &Api) -> Result<Grants> {
        let services = filled(&self.service_identity).map(service_identity);
        Ok(Grants {
            service_identities: services.collect::<Result<_>>()?,
            node_identities: filled(&self.node_identity)
                .map(node_identity)
                .collect::<Result<_>>()?,
            templated_policies: self.templated_policies()?,
            policies: links(api, POLICY, &self.policy_name, &self.policy_id).await?,
            roles: Vec::new(),
        })
    }

    fn templated_policies(&self) -> Result<Vec<TemplatedPolicy>> {
        let template_variables = match self.var.as_slice() {
            [] => None,
            [_] if self.templated_policy.len() != 1 => {
                bail!("--var needs exactly one --templated-policy")
            }
            [var] => Some(Variables::parse(var, ':').with_context(|| {
                format!("Malformed -var argument: {var:?}; the only variable is name:VALUE")
            })?),
            _ => bail!("--var is given twice; the only variable is name:VALUE"),
        };
        let policy = |text: &str| {
            let (template_name, datacenters) = with_datacenters(text)
                .with_context(|| format!("Malformed -templated-policy argument: {text:?}"))?;
            let template_variables = template_variables.clone();
            Ok(TemplatedPolicy { template_name, template_variables, datacenters })
        };
        filled(&self.templated_policy).map(policy).collect()
    }
}

impl Grants {
    /// Adds rights. Each replaces an old one for the same policy, role, service or node.
    pub(super) fn add(&mut self, more: Self) {
        let same_link = |old: &Link, new: &Link| {
            if new.id.is_empty() { old.name == new.name } else { old.id == new.id }
        };
        merge(&mut self.policies, more.policies, same_link);
        merge(&mut self.roles, more.roles, same_link);
        merge(&mut self.service_identities, more.service_identities, |old, new| {
            old.service_name == new.service_name
        });
        merge(&mut self.node_identities, more.node_identities, NodeIdentity::eq);
        merge(&mut self.templated_policies, more.templated_policies, |old, new| {
            old.template_name == new.template_name
                && old.template_variables == new.template_variables
        });
    }
}

/// The links to the policies or roles with these names and ids.
pub(super) async fn links(
    api: &Api,
    kind: Kind,
    names: &[String],
    ids: &[String],
) -> Result<Vec<Link>> {
    let named = filled(names).map(|name| Link { name: name.to_owned(), ..Link::default() });
    let mut links: Vec<_> = named.collect();
    for prefix in filled(ids) {
        let id = kind.complete(api, prefix).await;
        let id = id.with_context(|| format!("Error resolving {} ID {prefix}", kind.name))?;
        links.push(Link { id, ..Link::default() });
    }
    Ok(links)
}

fn merge<T>(all: &mut Vec<T>, more: Vec<T>, is_same: impl Fn(&T, &T) -> bool) {
    for new in more {
        match all.iter_mut().find(|old| is_same(old, &new)) {
            Some(old) => *old = new,
            None => all.push(new),
        }
    }
}

fn filled(values: &[String]) -> impl Iterator<Item = &str> {
    values.iter().map(String::as_str).filter(|value| !value.is_empty())
}

/// Splits `NAME` or `NAME:DATACENTER,...`.
fn with_datacenters(text: &str) -> Option<(String, Vec<String>)> {
    match *text.split(':').collect::<Vec<_>>() {
        [name] => Some((name.to_owned(), Vec::new())),
        [name, list] => Some((name.to_owned(), list.split(',').map(str::to_owned).collect())),
        _ => None,
    }
}

fn service_identity(text: &str) -> Result<ServiceIdentity> {
    let (service_name, datacenters) = with_datacenters(text)
        .with_context(|| format!("Malformed -service-identity argument: {text:?}"))?;
    Ok(ServiceIdentity { service_name, datacenters })
}

fn node_identity(text: &str) -> Result<NodeIdentity> {
    let [name, datacenter] = *text.split(':').collect::<Vec<_>>() else {
        bail!("Malformed -node-identity argument: {text:?}");
    };
    Ok(NodeIdentity { node_name: name.to_owned(), datacenter: datacenter.to_owned() })
}
