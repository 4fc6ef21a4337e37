//! `acl binding-rule`: creates, shows, changes and deletes binding rules.

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::console::Console;
use cli_base::path::ApiPath;
use serde::{Deserialize, Serialize};

use super::commands::{Agent, given, write};
use super::ids::{AUTH_METHOD, BINDING_RULE};
use super::records::{Variables, Version};
use super::rule_advice::warnings;
use super::show::{Block, INDENT, NAMED_WIDTH, Output, Shown};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Creates a binding rule.
    Create {
        #[command(flatten)]
        agent: Agent,
        /// The name of its auth method.
        #[arg(long, value_name = "name")]
        method: Option<String>,
        #[command(flatten)]
        settings: Settings,
    },
    /// Deletes a binding rule.
    ///
    /// The tokens of earlier logins keep their rights.
    Delete(Selected),
    /// Lists the binding rules.
    List {
        #[command(flatten)]
        agent: Agent,
        /// Only those of this auth method.
        #[arg(long, value_name = "name", default_value = "")]
        method: String,
        #[command(flatten)]
        output: Output,
    },
    /// Shows a binding rule.
    Read {
        #[command(flatten)]
        selected: Selected,
        #[command(flatten)]
        output: Output,
    },
    /// Changes a binding rule.
    ///
    /// The change applies to later logins.
    Update {
        #[command(flatten)]
        selected: Selected,
        #[command(flatten)]
        settings: Settings,
        /// Remove the settings that no flag names.
        #[arg(long = "no-merge")]
        no_merge: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Selected {
    #[command(flatten)]
    agent: Agent,
    /// The id, or a beginning of it that no other id has.
    #[arg(long, value_name = "id")]
    id: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Settings {
    /// What the rule is for.
    #[arg(long, value_name = "text")]
    description: Option<String>,
    /// The expression that the claims must match; without one, all logins match.
    #[arg(long, value_name = "expression")]
    selector: Option<String>,
    /// What the rule gives: service (the default), node, role, policy or templated-policy.
    #[arg(long = "bind-type", value_name = "type")]
    bind_type: Option<String>,
    /// The name of what it gives, in which ${value.NAME} stands for a claim.
    #[arg(long = "bind-name", value_name = "name")]
    bind_name: Option<String>,
    /// The variable of a templated policy.
    #[arg(long = "bind-vars", value_name = "name=value")]
    bind_vars: Option<String>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BindingRule {
    #[serde(rename = "ID")]
    id: String,
    description: String,
    auth_method: String,
    selector: String,
    bind_type: String,
    bind_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    bind_vars: Option<Variables>,
    #[serde(flatten)]
    version: Version,
}

impl Command {
    /// Runs the command, and returns what it prints.
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<String> {
        match self {
            Self::Create { agent, method, settings } => {
                let rule = BindingRule::new(method.context("Missing required '-method' flag")?);
                if settings.bind_name.is_none() {
                    bail!("Missing required '-bind-name' flag");
                }
                let api = agent.open()?;
                settings
                    .write(&api, "acl/binding-rule".into(), rule, console)
                    .await
                    .context("Failed to create new binding rule")
            }
            Self::Delete(selected) => {
                let api = selected.agent.open()?;
                let id = selected.id(&api).await?;
                BINDING_RULE.delete(&api, &id).await?;
                Ok(format!("Binding rule {id:?} deleted successfully"))
            }
            Self::List { agent, method, output } => {
                let query = [("authmethod", method.as_str())];
                let all =
                    agent.open()?.get_stored::<Vec<BindingRule>>(BINDING_RULE.list, &query).await;
                output.style()?.list(&all.context("Failed to retrieve the binding rule list")?)
            }
            Self::Read { selected, output } => {
                output.style()?.one(&selected.read(&selected.agent.open()?).await?)
            }
            Self::Update { selected, settings, no_merge } => {
                let api = selected.agent.open()?;
                let old = selected.read(&api).await?;
                let path = BINDING_RULE.path(&old.id);
                let rule = if no_merge { BindingRule::new(old.auth_method) } else { old };
                settings
                    .write(&api, path, rule, console)
                    .await
                    .context("Error updating binding rule")
            }
        }
    }
}

impl Selected {
    async fn id(&self, api: &Api) -> Result<String> {
        BINDING_RULE
            .determine(api, given(self.id.as_ref()).context("Must specify the -id parameter")?)
            .await
    }

    async fn read(&self, api: &Api) -> Result<BindingRule> {
        let id = self.id(api).await?;
        BINDING_RULE
            .find(api, &id)
            .await?
            .with_context(|| format!("Binding rule not found with ID {id:?}"))
    }
}

impl Settings {
    async fn write(
        self,
        api: &Api,
        path: ApiPath,
        old: BindingRule,
        console: &mut Console<'_>,
    ) -> Result<String> {
        let style = self.output.style()?;
        let bind_type = self.bind_type.unwrap_or(old.bind_type);
        let bind_vars = match self.bind_vars {
            Some(text) => {
                Some(Variables::parse(&text, '=').context("--bind-vars must be name=VALUE")?)
            }
            None => old.bind_vars.filter(|_| bind_type == "templated-policy"),
        };
        let rule = BindingRule {
            description: self.description.unwrap_or(old.description),
            selector: self.selector.unwrap_or(old.selector),
            bind_name: self.bind_name.unwrap_or(old.bind_name),
            bind_type,
            bind_vars,
            ..old
        };
        let written = style.one(&write(api, path, &rule).await?)?;

        // The rule is stored, so a failure of this read must not look like a failure of the command.
        let method = AUTH_METHOD.find::<serde_json::Value>(api, &rule.auth_method).await;
        if let Ok(Some(method)) = method {
            for warning in warnings(&rule.selector, &method["Config"]) {
                console.print_error(format_args!("Warning: {}", shown(&warning)))?;
            }
        }
        Ok(written)
    }
}

impl BindingRule {
    fn new(auth_method: String) -> Self {
        Self { auth_method, bind_type: "service".to_owned(), ..Self::default() }
    }

    fn details(&self, mut block: Block, meta: bool) -> Block {
        block.field("AuthMethod", &self.auth_method);
        block.field("Description", &self.description);
        block.field("BindType", &self.bind_type);
        block.field("BindName", &self.bind_name);
        block.optional(
            "BindVars",
            self.bind_vars.as_ref().map(|variables| format!("name={}", variables.name)),
        );
        block.field("Selector", &self.selector);
        if meta {
            block.indexes(&self.version);
        }
        block
    }
}

impl Shown for BindingRule {
    fn whole(&self, meta: bool) -> String {
        let mut block = Block::new(NAMED_WIDTH);
        block.field("ID", &self.id);
        self.details(block, meta).text("")
    }

    fn entry(&self, meta: bool) -> String {
        format!("{}:\n{}", self.id, self.details(Block::new(NAMED_WIDTH), meta).text(INDENT))
    }
}
