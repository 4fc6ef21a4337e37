//! `acl role`: creates, shows, changes and deletes roles.

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;
use cli_base::path::ApiPath;
use reqwest::Method;

use super::commands::{Agent, given, write};
use super::grants::GrantFlags;
use super::ids::{ROLE, Selection};
use super::records::Role;
use super::show::Output;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    Create(Create),
    Delete(Delete),
    List(List),
    Read(Read),
    Update(Update),
}

/// Creates a role.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    #[command(flatten)]
    agent: Agent,
    /// The name; required.
    #[arg(long, value_name = "name")]
    name: Option<String>,
    /// What the role is for.
    #[arg(long, value_name = "text", default_value = "")]
    description: String,
    #[command(flatten)]
    grants: GrantFlags,
    #[command(flatten)]
    output: Output,
}

/// Deletes a role.
///
/// Its tokens lose its rights.
#[derive(Debug, clap::Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    selection: Selection,
}

/// Lists all roles.
#[derive(Debug, clap::Args)]
pub(crate) struct List {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    output: Output,
}

/// Shows a role.
#[derive(Debug, clap::Args)]
pub(crate) struct Read {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    output: Output,
}

/// Changes a role.
///
/// The given policies and identities are added to the role. With both --id and --name, it gets that name.
#[derive(Debug, clap::Args)]
pub(crate) struct Update {
    #[command(flatten)]
    agent: Agent,
    #[command(flatten)]
    selection: Selection,
    /// What the role is for.
    #[arg(long, value_name = "text", default_value = "")]
    description: String,
    #[command(flatten)]
    grants: GrantFlags,
    /// Replace the whole role by what the flags name.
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
                if given(selection.id.as_ref()).or(given(selection.name.as_ref())).is_none() {
                    bail!("Must specify the -id or -name parameters");
                }
                let api = agent.open()?;
                let id = ROLE.select(&api, &selection).await?;
                ROLE.delete(&api, &id).await?;
                Ok(format!("Role {id:?} deleted successfully"))
            }
            Self::List(List { agent, output }) => {
                let style = output.style()?;
                let all = agent.open()?.get_stored::<Vec<Role>>(ROLE.list, &[]).await;
                style.list(&all.context("Failed to retrieve the role list")?)
            }
            Self::Read(Read { agent, selection, output }) => {
                let style = output.style()?;
                style.one(&read(&agent.open()?, &selection).await?)
            }
            Self::Update(update) => update.run().await,
        }
    }
}

impl Create {
    async fn run(self) -> Result<String> {
        let name = given(self.name.as_ref()).context("Missing require '-name' flag")?.to_owned();
        if self.grants.is_empty() {
            bail!(
                "Cannot create a role without specifying -policy-name, -policy-id, \
                 -service-identity, or -node-identity at least once"
            );
        }
        let (style, api) = (self.output.style()?, self.agent.open()?);
        let grants = self.grants.resolve(&api).await?;
        let role = Role { name, description: self.description, grants, ..Role::default() };
        style.one(&write(&api, "acl/role", &role).await.context("Failed to create new role")?)
    }
}

impl Update {
    async fn run(self) -> Result<String> {
        let name = given(self.selection.name.as_ref());
        if given(self.selection.id.as_ref()).or(name).is_none() {
            bail!("Cannot update a role without specifying the -id parameter");
        }
        let (style, api) = (self.output.style()?, self.agent.open()?);
        let mut role = read(&api, &self.selection).await?;
        if self.no_merge {
            role = Role { id: role.id, ..Role::default() };
        }
        if let Some(name) = name {
            name.clone_into(&mut role.name);
        }
        if !self.description.is_empty() {
            role.description = self.description;
        }
        role.grants.add(self.grants.resolve(&api).await?);
        let written = write(&api, ROLE.path(&role.id), &role).await;
        style.one(&written.with_context(|| format!("Error updating role {:?}", role.id))?)
    }
}

/// Reads the selected role. The agent answers an unknown one like an unknown key.
async fn read(api: &Api, selection: &Selection) -> Result<Role> {
    let name = given(selection.name.as_ref()).filter(|_| given(selection.id.as_ref()).is_none());
    let (path, field, value) = if let Some(name) = name {
        (ApiPath::named("acl/role/name/", name), "name", name.to_owned())
    } else {
        let id = ROLE.select(api, selection).await?;
        (ROLE.path(&id), "ID", id)
    };
    let failed = || format!("Error reading role {value:?}");
    let answer = api.send(Method::GET, path, &[], Vec::new()).await.with_context(failed)?;
    if answer.status == 404 && answer.index.is_some() {
        bail!("Role not found with {field} {value:?}");
    }
    answer.expect_ok().and_then(|answer| answer.stored()).with_context(failed)
}
