//! `acl token`: creates, clones, shows, changes and deletes tokens.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;
use config::read_duration;
use serde_json::json;

use super::commands::{Agent, given, write};
use super::grants::{GrantFlags, links};
use super::ids::{ROLE, TOKEN};
use super::records::{ExpandedToken, Grants, Token};
use super::show::{Format, Output};

const NO_ID: &str = "Must specify the -id parameter";
const NO_ID_TO_UPDATE: &str = "Cannot update a token without specifying the -id parameter";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    Clone(Duplicate),
    Create(Box<Create>),
    Delete(Delete),
    List(List),
    Read(Read),
    Update(Box<Update>),
}

/// The flags that select a token.
#[derive(Debug, clap::Args)]
struct Accessor {
    /// The accessor of the token, a beginning of it that no other has, or "anonymous".
    #[arg(long, value_name = "accessor")]
    id: Option<String>,
    /// The same as --id.
    #[arg(long = "accessor-id", value_name = "accessor")]
    accessor_id: Option<String>,
}

/// The flags that give rights to a token.
#[derive(Debug, clap::Args)]
struct Rights {
    #[command(flatten)]
    grants: GrantFlags,
    /// Id of a role, or its beginning; may be repeated.
    #[arg(long = "role-id", value_name = "id")]
    role_id: Vec<String>,
    /// Name of a role; may be repeated.
    #[arg(long = "role-name", value_name = "name")]
    role_name: Vec<String>,
}

/// Clones a token.
///
/// The new token has the same rights and a different secret.
#[derive(Debug, clap::Args)]
pub(crate) struct Duplicate {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    accessor: Accessor,
    /// What the new token is for.
    #[arg(long, value_name = "text", default_value = "")]
    description: String,
    #[command(flatten)]
    format: Format,
}

/// Creates a token.
///
/// It needs at least one policy, role or identity.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    #[command(flatten)]
    agent: Agent,
    /// The accessor, a UUID; by default a random one.
    #[arg(long, value_name = "uuid", default_value = "")]
    accessor: String,
    /// The secret, a UUID; by default a random one.
    #[arg(long, value_name = "uuid")]
    secret: Option<String>,
    /// What the token is for.
    #[arg(long, value_name = "text", default_value = "")]
    description: String,
    /// Let the token expire after this time.
    #[arg(long = "expires-ttl", value_name = "duration", value_parser = read_duration)]
    expires_ttl: Option<Duration>,
    /// Mark the token as one of this datacenter alone.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    rights: Rights,
    #[command(flatten)]
    output: Output,
}

/// Deletes a token.
#[derive(Debug, clap::Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    accessor: Accessor,
}

/// Lists all tokens, without their secrets.
#[derive(Debug, clap::Args)]
pub(crate) struct List {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    output: Output,
}

/// Shows a token with its secret.
#[derive(Debug, clap::Args)]
pub(crate) struct Read {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    accessor: Accessor,
    /// Show the token with which this command is called.
    #[arg(long = "self")]
    own: bool,
    /// Also show its roles, and the rules of all its policies.
    #[arg(long)]
    expanded: bool,
    #[command(flatten)]
    output: Output,
}

/// Changes a token.
///
/// A flag such as --policy-name replaces all policies of the token, and an empty value removes them.
/// The flags that begin with --append add to them. A kind of right that no flag names stays.
#[derive(Debug, clap::Args)]
pub(crate) struct Update {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    accessor: Accessor,
    /// What the token is for.
    #[arg(long, value_name = "text", default_value = "")]
    description: String,
    #[command(flatten)]
    rights: Rights,
    #[command(flatten)]
    append: Append,
    #[command(flatten)]
    merge: Merge,
    #[command(flatten)]
    output: Output,
    #[arg(long = "upgrade-legacy", hide = true)]
    upgrade_legacy: bool,
}

/// The flags that add rights to those of a token.
#[derive(Debug, clap::Args)]
struct Append {
    /// Add the policy with this id; may be repeated.
    #[arg(long = "append-policy-id", value_name = "id")]
    added_policy_ids: Vec<String>,
    /// Add the policy with this name; may be repeated.
    #[arg(long = "append-policy-name", value_name = "name")]
    added_policy_names: Vec<String>,
    /// Add the role with this id; may be repeated.
    #[arg(long = "append-role-id", value_name = "id")]
    added_role_ids: Vec<String>,
    /// Add the role with this name; may be repeated.
    #[arg(long = "append-role-name", value_name = "name")]
    added_role_names: Vec<String>,
    /// Add a service identity; may be repeated.
    #[arg(long = "append-service-identity", value_name = "service")]
    services: Vec<String>,
    /// Add a node identity; may be repeated.
    #[arg(long = "append-node-identity", value_name = "node")]
    nodes: Vec<String>,
    /// Add a built-in policy; may be repeated.
    #[arg(long = "append-templated-policy", value_name = "template")]
    templates: Vec<String>,
}

/// Consul 1.8's way to add rights.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command")]
struct Merge {
    /// Let --policy-id and --policy-name add to the policies.
    #[arg(long = "merge-policies")]
    policies: bool,
    /// Let --role-id and --role-name add to the roles.
    #[arg(long = "merge-roles")]
    roles: bool,
    /// Let --service-identity add to the service identities.
    #[arg(long = "merge-service-identities")]
    service_identities: bool,
    /// Let --node-identity add to the node identities.
    #[arg(long = "merge-node-identities")]
    node_identities: bool,
}

impl Command {
    /// The agent at which this command creates a token, if it does.
    pub(super) fn creator(&self) -> Option<Api> {
        if let Self::Create(create) = self { create.agent.open().ok() } else { None }
    }

    /// Runs the command, and returns what it prints.
    pub(super) async fn run(self) -> Result<String> {
        match self {
            Self::Clone(duplicate) => duplicate.run().await,
            Self::Create(create) => create.run().await,
            Self::Delete(Delete { agent, accessor }) => {
                let api = agent.open()?;
                let id = accessor.determine(&api, NO_ID).await?;
                // The API also agrees to delete what doesn't exist, such as a secret given as the accessor.
                let token = api.get_stored::<Token>(TOKEN.path(&id), &[]).await;
                token.with_context(|| {
                    format!("Error deleting token {:?}: can't read it", TOKEN.shown(&id))
                })?;
                TOKEN.delete(&api, &id).await?;
                Ok(format!("Token {id:?} deleted successfully"))
            }
            Self::List(List { agent, output }) => {
                let style = output.style()?;
                let all = agent.open()?.get_stored::<Vec<Token>>(TOKEN.list, &[]).await;
                let mut all = all.context("Failed to retrieve the token list")?;
                for token in &mut all {
                    token.secret = None;
                    token.legacy.get_or_insert(false);
                }
                style.list(&all)
            }
            Self::Read(read) => read.run().await,
            Self::Update(update) => update.run().await,
        }
    }
}

impl Accessor {
    /// The whole accessor. `missing` is the error if no flag names one.
    async fn determine(&self, api: &Api, missing: &'static str) -> Result<String> {
        let prefix = given(self.accessor_id.as_ref()).or(given(self.id.as_ref()));
        TOKEN.determine(api, prefix.context(missing)?).await
    }
}

impl Rights {
    fn has_roles(&self) -> bool {
        !self.role_id.is_empty() || !self.role_name.is_empty()
    }

    async fn resolve(&self, api: &Api) -> Result<Grants> {
        let grants = self.grants.resolve(api).await?;
        Ok(Grants { roles: links(api, ROLE, &self.role_name, &self.role_id).await?, ..grants })
    }

    /// Removes the kinds of rights that these flags replace.
    fn clear(&self, grants: &mut Grants, merge: &Merge) {
        let flags = &self.grants;
        if !(merge.policies || flags.policy_id.is_empty() && flags.policy_name.is_empty()) {
            grants.policies.clear();
        }
        if !merge.roles && self.has_roles() {
            grants.roles.clear();
        }
        if !merge.service_identities && !flags.service_identity.is_empty() {
            grants.service_identities.clear();
        }
        if !merge.node_identities && !flags.node_identity.is_empty() {
            grants.node_identities.clear();
        }
        if !flags.templated_policy.is_empty() {
            grants.templated_policies.clear();
        }
    }
}

impl Duplicate {
    async fn run(self) -> Result<String> {
        let (style, api) = (self.format.style(false)?, self.agent.open()?);
        let id = self.accessor.determine(&api, NO_ID_TO_UPDATE).await?;
        let body = serde_json::to_vec(&json!({"Description": self.description}))?;
        let answer = api.put(TOKEN.path(&format!("{id}/clone")), &[], body).await;
        style.one(&answer.and_then(|it| it.json::<Token>()).context("Error cloning token")?)
    }
}

impl Create {
    async fn run(self) -> Result<String> {
        if self.rights.grants.is_empty() && !self.rights.has_roles() {
            bail!(
                "Cannot create a token without specifying -policy-name, -policy-id, -role-name, \
                 -role-id, -service-identity, or -node-identity at least once"
            );
        }
        let (style, api) = (self.output.style()?, self.agent.open()?);
        let lifetime = self.expires_ttl.map(|ttl| u64::try_from(ttl.as_nanos()));
        let token = Token {
            accessor: self.accessor,
            secret: self.secret,
            description: self.description,
            grants: self.rights.resolve(&api).await?,
            local: self.local,
            lifetime: lifetime.transpose().context("--expires-ttl is too long")?,
            ..Token::default()
        };
        style.one(&write(&api, "acl/token", &token).await.context("Failed to create new token")?)
    }
}

impl Read {
    async fn run(self) -> Result<String> {
        let (style, api) = (self.output.style()?, self.agent.open()?);
        let token: Token = if self.own {
            api.get_stored("acl/token/self", &[]).await.context("Error reading token")?
        } else {
            let id = self.accessor.determine(&api, NO_ID).await?;
            let token = api.get_stored(TOKEN.path(&id), &[]).await;
            token.with_context(|| format!("Error reading token {:?}", TOKEN.shown(&id)))?
        };
        if self.expanded {
            let expanded = api
                .get_stored::<ExpandedToken>(TOKEN.path(&token.accessor), &[("expanded", "true")])
                .await;
            return style.one(&expanded.context("Error reading token")?);
        }
        style.one(&token)
    }
}

impl Update {
    async fn run(self) -> Result<String> {
        let Self { agent, accessor, description, mut rights, append, merge, output, .. } = self;
        if self.upgrade_legacy {
            bail!("-upgrade-legacy is not supported: Portolan has no legacy tokens.");
        }
        let (style, api) = (output.style()?, agent.open()?);
        let id = accessor.determine(&api, NO_ID_TO_UPDATE).await?;
        let token = api.get_stored::<Token>(TOKEN.path(&id), &[]).await;
        let mut token = token.context("Error when retrieving current token")?;
        if !description.is_empty() {
            token.description = description;
        }
        rights.clear(&mut token.grants, &merge);
        append.join(&mut rights);
        token.grants.add(rights.resolve(&api).await?);
        let written = write(&api, TOKEN.path(&id), &token).await;
        style.one(&written.with_context(|| format!("Failed to update token {id}"))?)
    }
}

impl Append {
    fn join(self, rights: &mut Rights) {
        rights.grants.policy_id.extend(self.added_policy_ids);
        rights.grants.policy_name.extend(self.added_policy_names);
        rights.role_id.extend(self.added_role_ids);
        rights.role_name.extend(self.added_role_names);
        rights.grants.service_identity.extend(self.services);
        rights.grants.node_identity.extend(self.nodes);
        rights.grants.templated_policy.extend(self.templates);
    }
}
