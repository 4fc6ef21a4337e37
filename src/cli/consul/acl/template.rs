//! `acl templated-policy`: shows the built-in policies.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use cli_base::answer::Answer;
use cli_base::path::ApiPath;
use reqwest::Method;
use serde::{Deserialize, Serialize};

use super::commands::{Agent, given};
use super::records::{Policy, Variables};
use super::show::{Block, Format, Output, Shown, Style, TOKEN_WIDTH, json};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Lists the templated policies.
    List {
        #[command(flatten)]
        agent: Agent,
        #[command(flatten)]
        format: Format,
    },
    /// Shows the rules that a template produces.
    Preview {
        #[command(flatten)]
        named: Named,
        /// The variable, as name:VALUE.
        #[arg(long, value_name = "name:value")]
        var: Option<String>,
    },
    /// Shows a templated policy.
    Read(Named),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    #[command(flatten)]
    agent: Agent,
    /// The name, such as builtin/service.
    #[arg(long, value_name = "name")]
    name: Option<String>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Described {
    template_name: String,
    schema: String,
    template: String,
    description: String,
}

impl Command {
    /// Runs the command, and returns what it prints.
    pub(super) async fn run(self) -> Result<String> {
        match self {
            Self::List { agent, format } => {
                let all = agent.open()?.get_json("acl/templated-policies", &[]).await;
                let all: BTreeMap<String, Described> =
                    all.context("Failed to retrieve the templated policies list")?;
                match format.style(false)? {
                    Style::Json => json(&all),
                    style @ Style::Pretty { .. } => {
                        style.list(&all.into_values().collect::<Vec<_>>())
                    }
                }
            }
            Self::Preview { named, var } => {
                let variables =
                    var.map_or(Some(Variables::default()), |text| Variables::parse(&text, ':'));
                let body = serde_json::to_vec(&variables.context("--var must be name:VALUE")?)?;
                let answer =
                    named.agent.open()?.send(Method::POST, named.path("preview")?, &[], body).await;
                let answer = answer
                    .and_then(Answer::expect_ok)
                    .context("Failed to generate the templated policy preview")?;
                named.output.style()?.one(&answer.json::<Policy>()?)
            }
            Self::Read(named) => {
                let found =
                    named.agent.open()?.get_json::<Described>(named.path("name")?, &[]).await;
                named.output.style()?.one(&found.context("Error reading templated policy")?)
            }
        }
    }
}

impl Named {
    fn path(&self, route: &str) -> Result<ApiPath> {
        let name = given(self.name.as_ref()).context("Must specify the -name parameter")?;
        Ok(ApiPath::named(&format!("acl/templated-policy/{route}/"), name))
    }
}

impl Shown for Described {
    const SEPARATOR: &str = "\n";

    fn whole(&self, meta: bool) -> String {
        let mut block = Block::new(TOKEN_WIDTH);
        block.field("Name", &self.template_name);
        block.field("Description", &self.description);
        block.field("Input variables", if self.schema.is_empty() { "None" } else { "Name" });
        block.optional("Schema", meta.then_some(&self.schema));
        format!("{}Raw Template:{}", block.text(""), self.template)
    }

    fn entry(&self, _: bool) -> String {
        self.template_name.clone()
    }
}
