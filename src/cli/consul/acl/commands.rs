//! The subcommands of `acl`, what they share, and the two that are about no single kind of record.

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;
use cli_base::console::{Console, DONE};
use cli_base::input::read_input;
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::records::Token;
use super::show::Format;
use super::{auth_method, binding_rule, policy, role, template, token};

const NOT_REQUIRED: &str = "Tokens don't count yet: every client of an HTTP or HTTPS port may read and write all \
    keys and services. Run \"portolan secure --acl\" before you open a port.";

/// The kinds of an agent's tokens, as the command and as the API name them.
const AGENT_TOKENS: [(&str, &str); 7] = [
    ("default", "default"),
    ("agent", "agent"),
    ("dns", "dns"),
    ("recovery", "agent_recovery"),
    ("master", "agent_master"),
    ("replication", "replication"),
    ("config_file_service_registration", "config_file_service_registration"),
];

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Acl {
    /// Manages auth methods, which name the issuers of JWTs for "login".
    #[command(subcommand)]
    AuthMethod(auth_method::Command),
    /// Manages binding rules, which give rights to the tokens of "login".
    #[command(subcommand)]
    BindingRule(binding_rule::Command),
    Bootstrap(Bootstrap),
    /// Manages policies, which are named sets of rules.
    #[command(subcommand)]
    Policy(policy::Command),
    /// Manages roles, which give the same policies to many tokens.
    #[command(subcommand)]
    Role(role::Command),
    SetAgentToken(SetAgentToken),
    /// Shows the built-in policies.
    #[command(subcommand)]
    TemplatedPolicy(template::Command),
    /// Manages tokens.
    ///
    /// A client sends the secret of a token; its accessor only names it.
    #[command(subcommand)]
    Token(token::Command),
}

/// Creates the first management token.
///
/// That token has all rights. This works once.
///
/// FILE, or standard input for "-", has the UUID that the token gets as its secret.
#[derive(Debug, clap::Args)]
pub(crate) struct Bootstrap {
    #[command(flatten)]
    target: Servers,
    #[command(flatten)]
    format: Format,
    #[arg(value_name = "FILE")]
    args: Vec<String>,
}

/// Sets one of the agent's tokens.
///
/// TYPE is default, agent, dns, recovery (or master), replication or `config_file_service_registration`.
/// TOKEN is the secret, @ and the name of a file, or "-" for standard input.
#[derive(Debug, clap::Args)]
pub(crate) struct SetAgentToken {
    #[command(flatten)]
    target: Servers,
    #[arg(value_name = "TYPE TOKEN", allow_hyphen_values = true)]
    args: Vec<String>,
}

/// The agent of a command that takes only flags.
#[derive(Debug, clap::Args)]
pub(crate) struct Agent {
    #[command(flatten)]
    target: Servers,
    #[arg(hide = true)]
    args: Vec<String>,
}

impl Acl {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let creator = if let Self::Token(token) = &self { token.creator() } else { None };
        let text = match self {
            Self::AuthMethod(method) => Box::pin(method.run()).await,
            Self::BindingRule(rule) => Box::pin(rule.run(console)).await,
            Self::Bootstrap(bootstrap) => bootstrap.run().await,
            Self::Policy(policy) => policy.run().await,
            Self::Role(role) => role.run().await,
            Self::SetAgentToken(set) => set.run().await,
            Self::TemplatedPolicy(template) => template.run().await,
            Self::Token(token) => token.run().await,
        }?;
        if !text.is_empty() {
            console.print(text)?;
        }
        if let Some(api) = creator
            && let Ok(agent) = api.get_json::<serde_json::Value>("agent/self", &[]).await
            && agent["DebugConfig"]["ACLsEnabled"] == false
        {
            console.print_error(NOT_REQUIRED)?;
        }
        Ok(DONE)
    }
}

impl Bootstrap {
    async fn run(self) -> Result<String> {
        let style = self.format.style(false)?;
        let body = match self.args.as_slice() {
            [] => Vec::new(),
            [file] => {
                let source = if file == "-" { file.clone() } else { format!("@{file}") };
                let secret = read_text(&source).context("Error reading the secret")?;
                if secret.trim().is_empty() {
                    bail!("Error reading the secret: {file} is empty");
                }
                serde_json::to_vec(&json!({"BootstrapSecret": secret.trim()}))?
            }
            more => bail!("Too many arguments (expected 0 or 1, got {})", more.len()),
        };
        let answer = self.target.open()?.put("acl/bootstrap", &[], body).await;
        let token = answer.and_then(|answer| answer.json::<Token>());
        style.one(&token.context("Failed ACL bootstrapping")?)
    }
}

impl SetAgentToken {
    async fn run(self) -> Result<String> {
        let route = |kind: &str| AGENT_TOKENS.iter().find(|it| it.0 == kind).map(|it| it.1);
        // No error shows an argument of unknown meaning, because it may be the secret.
        let (kind, secret) = match self.args.as_slice() {
            [] => bail!("Error! Missing TYPE and TOKEN arguments"),
            [kind] if route(kind).is_some() => bail!("Error! Missing TOKEN argument"),
            [_] => bail!("Error! MISSING TYPE argument"),
            [kind, secret] => (kind, read_text(secret).context("Error! Cannot read the token")?),
            more => bail!("Error! Too many arguments: expected 2 got {}", more.len()),
        };
        let path = ApiPath::named("agent/token/", route(kind).context("Unknown token type")?);
        let body = serde_json::to_vec(&json!({"Token": secret.trim()}))?;
        let answer = self.target.open()?.put(path, &[], body).await;
        let done = answer.and_then(cli_base::answer::Answer::expect_done);
        done.with_context(|| format!("Failed to set ACL token {kind:?}"))?;
        Ok(format!("ACL token {kind:?} set successfully"))
    }
}

impl Agent {
    /// Creates a client. An argument is an error, because it ends the flags: a token would silently
    /// get other rights than the line shows.
    pub(super) fn open(&self) -> Result<Api> {
        if !self.args.is_empty() {
            bail!("Too many arguments (expected 0, got {})", self.args.len());
        }
        self.target.open()
    }
}

/// Reads the text of an argument: itself, the file named after `@`, or standard input for `-`.
pub(super) fn read_text(source: &str) -> Result<String> {
    String::from_utf8(read_input(source)?).context("The text is not UTF-8")
}

/// Creates or replaces a record, and returns it as it is stored.
pub(super) async fn write<T: Serialize + DeserializeOwned>(
    api: &Api,
    path: impl Into<ApiPath>,
    record: &T,
) -> Result<T> {
    api.put(path, &[], serde_json::to_vec(record)?).await?.json()
}

/// The value of a flag, unless it is empty.
pub(super) fn given(flag: Option<&String>) -> Option<&str> {
    flag.map(String::as_str).filter(|text| !text.is_empty())
}
