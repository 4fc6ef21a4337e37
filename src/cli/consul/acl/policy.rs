//! `acl policy`: creates, shows, changes and deletes policies.

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;

use super::commands::{Agent, given, read_text, write};
use super::ids::{POLICY, Selection};
use super::records::Policy;
use super::show::Output;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    Create(Create),
    Delete(Delete),
    List(List),
    Read(Read),
    Update(Update),
}

/// The flags with the content of a policy.
#[derive(Debug, clap::Args)]
struct Content {
    /// What the policy is for.
    #[arg(long, value_name = "text")]
    description: Option<String>,
    /// The rules in HCL or JSON, @ and the name of a file, or "-" for standard input.
    #[arg(long, value_name = "rules")]
    rules: Option<String>,
    /// Apply the policy only in this datacenter; may be repeated.
    #[arg(long = "valid-datacenter", value_name = "name")]
    valid_datacenter: Vec<String>,
}

/// Creates a policy.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    #[command(flatten)]
    agent: Agent,
    /// The name; required.
    #[arg(long, value_name = "name")]
    name: Option<String>,
    #[command(flatten)]
    content: Content,
    #[command(flatten)]
    output: Output,
    #[arg(long = "from-token", hide = true)]
    from_token: Option<String>,
    #[arg(long = "token-secret", hide = true)]
    token_secret: bool,
}

/// Deletes a policy.
///
/// Its tokens and roles lose its rights.
#[derive(Debug, clap::Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    selection: Selection,
}

/// Lists the policies.
///
/// Their rules are left out.
#[derive(Debug, clap::Args)]
pub(crate) struct List {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    output: Output,
}

/// Shows a policy with its rules.
#[derive(Debug, clap::Args)]
pub(crate) struct Read {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    output: Output,
}

/// Changes a policy.
///
/// With both --id and --name, it gets that name.
#[derive(Debug, clap::Args)]
pub(crate) struct Update {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    content: Content,
    /// Empty the fields that no flag names, instead of keeping them.
    #[arg(long = "no-merge")]
    no_merge: bool,
    #[command(flatten)]
    output: Output,
}

impl Command {
    /// Runs the command, and returns what it prints.
    pub(super) async fn run(self) -> Result<String> {
        match self {
            Self::Create(create) => create.run().await,
            Self::Delete(Delete { agent, selection }) => {
                let api = agent.open()?;
                let id = POLICY.select(&api, &selection).await?;
                POLICY.delete(&api, &id).await?;
                Ok(format!("Policy {id:?} deleted successfully"))
            }
            Self::List(List { agent, output }) => {
                let style = output.style()?;
                let all = agent.open()?.get_stored::<Vec<Policy>>(POLICY.list, &[]).await;
                style.list(&all.context("Failed to retrieve the policy list")?)
            }
            Self::Read(Read { agent, selection, output }) => {
                let (style, api) = (output.style()?, agent.open()?);
                style.one(&read(&api, &POLICY.select(&api, &selection).await?).await?)
            }
            Self::Update(update) => update.run().await,
        }
    }
}

impl Content {
    /// Sets the fields that a flag names.
    fn apply(self, policy: &mut Policy) -> Result<()> {
        if let Some(description) = self.description {
            policy.description = description;
        }
        if let Some(source) = self.rules {
            policy.rules = Some(read_text(&source)?);
        }
        if !self.valid_datacenter.is_empty() {
            policy.datacenters = Some(self.valid_datacenter);
        }
        Ok(())
    }
}

impl Create {
    async fn run(self) -> Result<String> {
        if self.from_token.is_some() || self.token_secret {
            bail!(
                "-from-token and -token-secret are not supported: Portolan has no legacy tokens."
            );
        }
        let name = given(self.name.as_ref()).context("Missing require '-name' flag")?.to_owned();
        let (style, api) = (self.output.style()?, self.agent.open()?);
        let mut policy = Policy { name, ..Policy::default() };
        self.content.apply(&mut policy).context("Error loading rules")?;
        style.one(&write(&api, "acl/policy", &policy).await.context("Failed to create new policy")?)
    }
}

impl Update {
    async fn run(self) -> Result<String> {
        let (style, api) = (self.output.style()?, self.agent.open()?);
        let id = POLICY.select(&api, &self.selection).await?;
        let mut policy = if self.no_merge {
            Policy { id: id.clone(), ..Policy::default() }
        } else {
            read(&api, &id).await?
        };
        if let Some(name) = self.selection.name {
            policy.name = name;
        }
        self.content.apply(&mut policy).context("Error loading data source")?;
        let written = write(&api, POLICY.path(&id), &policy).await;
        style.one(&written.with_context(|| format!("Error updating policy {id:?}"))?)
    }
}

async fn read(api: &Api, id: &str) -> Result<Policy> {
    let policy = api.get_stored(POLICY.path(id), &[]).await;
    policy.with_context(|| format!("Error reading policy {id:?}"))
}
