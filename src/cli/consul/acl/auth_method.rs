//! `acl auth-method`: creates, shows, changes and deletes auth methods.

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::commands::{Agent, given, read_text, write};
use super::ids::AUTH_METHOD;
use super::records::Version;
use super::show::{Block, INDENT, NAMED_WIDTH, Output, Shown};

const CONFIG_KEYS: &str = r#"The keys of --config, which needs exactly one of the first three:
  JWTValidationPubKeys: a list of public keys or certificates, in PEM format.
  JWKSURL: the URL of the issuer's key set.
  OIDCDiscoveryURL: an OpenID Connect issuer. The JWT's iss must equal this URL, and exp is
      required.
  JWKSCACert, OIDCDiscoveryCACert: the only CAs to trust for that URL, in PEM format.
  BoundIssuer: the required value of iss.
  BoundAudiences: the accepted values of aud. If you omit this key, the JWT must have no audience.
  JWTSupportedAlgs: by default all of RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 and
      EdDSA.
  ClaimMappings, ListClaimMappings: the claims that binding rules can use. {"sub": "user"} makes the
      claim sub available as value.user, or as list.user for a list. Write a nested claim as a path,
      such as /a/b.
  ClockSkewLeeway: the allowed clock difference, by default 60s. A negative value allows none.
  ExpirationLeeway, NotBeforeLeeway: the assumed lifetime of a JWT that has no end time or no start
      time, by default 150s."#;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Creates an auth method.
    #[command(after_help = CONFIG_KEYS)]
    Create {
        #[command(flatten)]
        named: Named,
        /// The type, which can only be jwt.
        #[arg(long = "type", value_name = "type")]
        kind: Option<String>,
        #[command(flatten)]
        settings: Settings,
    },
    /// Deletes an auth method.
    ///
    /// Its binding rules and its tokens are deleted too.
    Delete(Named),
    /// Lists the auth methods.
    List {
        #[command(flatten)]
        agent: Agent,
        #[command(flatten)]
        output: Output,
    },
    /// Shows an auth method.
    Read {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        output: Output,
    },
    /// Changes an auth method.
    ///
    /// Its tokens stay as they are.
    #[command(after_help = CONFIG_KEYS)]
    Update {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        settings: Settings,
        /// Remove the settings that no flag names.
        #[arg(long = "no-merge")]
        no_merge: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    #[command(flatten)]
    agent: Agent,
    /// The name of the auth method.
    #[arg(long, value_name = "name")]
    name: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Settings {
    /// A name for people.
    #[arg(long = "display-name", value_name = "text")]
    display_name: Option<String>,
    /// What the auth method is for.
    #[arg(long, value_name = "text")]
    description: Option<String>,
    /// Let its tokens expire after this time.
    #[arg(long = "max-token-ttl", value_name = "duration")]
    max_token_ttl: Option<String>,
    /// Where its tokens count; by default local.
    #[arg(long = "token-locality", value_name = "local|global")]
    token_locality: Option<String>,
    /// The configuration in JSON, @ and the name of a file, or "-" for standard input.
    #[arg(long, value_name = "json")]
    config: Option<String>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AuthMethod {
    #[serde(rename = "MaxTokenTTL", skip_serializing_if = "Option::is_none")]
    max_token_ttl: Option<String>,
    name: String,
    #[serde(rename = "Type")]
    kind: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    display_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token_locality: Option<String>,
    /// A list shows no configuration.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    config: Value,
    #[serde(flatten)]
    version: Version,
}

impl Command {
    /// Runs the command, and returns what it prints.
    pub(super) async fn run(self) -> Result<String> {
        match self {
            Self::Create { named, kind, settings } => {
                let kind = kind.context("Missing required '-type' flag")?;
                let name = named.name.context("Missing required '-name' flag")?;
                let method = AuthMethod { name, kind, ..AuthMethod::default() };
                settings
                    .write(&named.agent.open()?, method)
                    .await
                    .context("Failed to create new auth method")
            }
            Self::Delete(named) => {
                let name = named.name()?;
                AUTH_METHOD.delete(&named.agent.open()?, name).await?;
                Ok(format!("Auth method {name:?} deleted successfully"))
            }
            Self::List { agent, output } => {
                let all = agent.open()?.get_stored::<Vec<AuthMethod>>(AUTH_METHOD.list, &[]).await;
                output.style()?.list(&all.context("Failed to retrieve the auth method list")?)
            }
            Self::Read { named, output } => {
                output.style()?.one(&read(&named.agent.open()?, named.name()?).await?)
            }
            Self::Update { named, settings, no_merge } => {
                let api = named.agent.open()?;
                let mut method = read(&api, named.name()?).await?;
                if no_merge {
                    method = AuthMethod {
                        name: method.name,
                        kind: method.kind,
                        ..AuthMethod::default()
                    };
                }
                settings.write(&api, method).await.context("Error updating auth method")
            }
        }
    }
}

impl Named {
    fn name(&self) -> Result<&str> {
        given(self.name.as_ref()).context("Must specify the -name parameter")
    }
}

async fn read(api: &Api, name: &str) -> Result<AuthMethod> {
    let Some(method) = AUTH_METHOD.find(api, name).await? else {
        bail!("Auth method not found with name {name:?}")
    };
    Ok(method)
}

impl Settings {
    async fn write(self, api: &Api, old: AuthMethod) -> Result<String> {
        let style = self.output.style()?;
        let config = match &self.config {
            Some(source) => {
                serde_json::from_str(&read_text(source)?).context("--config is no JSON")?
            }
            None => old.config,
        };
        let method = AuthMethod {
            max_token_ttl: self.max_token_ttl.or(old.max_token_ttl),
            display_name: self.display_name.or(old.display_name),
            description: self.description.or(old.description),
            token_locality: self.token_locality.or(old.token_locality),
            config,
            ..old
        };
        style.one(&write(api, "acl/auth-method", &method).await?)
    }
}

impl AuthMethod {
    fn describe(&self, block: &mut Block) {
        block.field("Type", &self.kind);
        block.optional("DisplayName", self.display_name.as_ref());
        block.field("Description", self.description.as_deref().unwrap_or_default());
    }
}

impl Shown for AuthMethod {
    fn whole(&self, meta: bool) -> String {
        let mut block = Block::new(NAMED_WIDTH + 1);
        block.field("Name", &self.name);
        self.describe(&mut block);
        block.optional("MaxTokenTTL", self.max_token_ttl.as_ref());
        block.optional("TokenLocality", self.token_locality.as_ref());
        if meta {
            block.indexes(&self.version);
        }
        format!("{}Config:\n{:#}", block.text(""), self.config)
    }

    fn entry(&self, meta: bool) -> String {
        let mut block = Block::new(NAMED_WIDTH);
        self.describe(&mut block);
        if meta {
            block.indexes(&self.version);
        }
        format!("{}:\n{}", self.name, block.text(INDENT))
    }
}
