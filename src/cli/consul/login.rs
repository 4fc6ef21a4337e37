//! `login` exchanges a JWT for a token, and `logout` destroys that token.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use base::atomic_file::AtomicFile;
use base::environment::all_variables;
use cli_base::answer::Answer;
use cli_base::api::read_body;
use cli_base::console::{Console, DONE};
use cli_base::target::Servers;
use reqwest::{Method, Url, redirect};
use serde_json::{Value, json};

const AUDIENCE_DEFAULT: &str = "portolan";
const GITHUB_TIME_MAX: Duration = Duration::from_secs(30);
const GITHUB_BYTES_MAX: usize = 1 << 20;
const NO_JWT: &str = "Missing required '-bearer-token-file' flag. In GitHub Actions, give the job \
    \"permissions: id-token: write\" instead. In GitLab, name PORTOLAN_ID_TOKEN in its \"id_tokens\"";

/// Exchanges a JWT for an ACL token.
///
/// The secret of the token is written to a file.
///
/// The JWT comes from --bearer-token-file, or else from the variable PORTOLAN_ID_TOKEN, or else from GitHub Actions.
#[derive(Debug, clap::Args)]
pub(crate) struct Login {
    #[command(flatten)]
    target: Servers,
    /// The name of the auth method.
    #[arg(long, value_name = "name")]
    method: Option<String>,
    /// The type of the auth method, which can only be jwt.
    #[arg(long = "type", value_name = "type", value_parser = ["jwt"])]
    _kind: Option<String>,
    /// The file with the JWT.
    #[arg(long = "bearer-token-file", value_name = "path")]
    bearer_token_file: Option<PathBuf>,
    /// The audience of the JWT that GitHub Actions is asked for; by default "portolan".
    #[arg(long, value_name = "name")]
    audience: Option<String>,
    /// The file for the secret. Only its owner may read it.
    #[arg(long = "token-sink-file", value_name = "path")]
    token_sink_file: Option<PathBuf>,
    /// Add this to the description of the token; may be repeated.
    #[arg(long, value_name = "key=value")]
    meta: Vec<String>,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Destroys the current ACL token.
///
/// That token must come from "login".
#[derive(Debug, clap::Args)]
pub(crate) struct Logout {
    #[command(flatten)]
    target: Servers,
    #[arg(hide = true)]
    args: Vec<String>,
}

impl Login {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.fail("Should have no non-flag arguments.");
        }
        let method = self.method.as_ref().context("Missing required '-method' flag")?;
        let sink =
            self.token_sink_file.as_ref().context("Missing required '-token-sink-file' flag")?;
        // The file is replaced, which would destroy a device such as /dev/stdout.
        if sink.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            bail!("--token-sink-file must be a regular file, and {} is not", sink.display());
        }
        let meta: Option<BTreeMap<_, _>> =
            self.meta.iter().map(|pair| pair.split_once('=')).collect();
        let meta = meta.context("--meta must have the form KEY=VALUE")?;
        let api = self.target.open_anonymously()?.announcing(None);
        let jwt = self.jwt().await?;
        let body = serde_json::to_vec(
            &json!({"AuthMethod": method, "BearerToken": jwt.trim(), "Meta": meta}),
        )?;
        let answer =
            api.send(Method::POST, "acl/login", &[], body).await.and_then(Answer::expect_ok);
        let token: Value = answer.context("Error logging in")?.json()?;
        let secret =
            token["SecretID"].as_str().context("Error logging in: the answer has no token")?;
        let file = AtomicFile::new(sink).private().with_other_writers();
        file.write(secret).context("Error writing token to file sink")?;
        Ok(DONE)
    }

    async fn jwt(&self) -> Result<String> {
        let mut variables: BTreeMap<_, _> =
            all_variables().filter(|(_, value)| !value.is_empty()).collect();
        let given = match &self.bearer_token_file {
            Some(path) => Some(
                std::fs::read_to_string(path)
                    .with_context(|| format!("open {}", path.display()))?,
            ),
            None => variables.remove("PORTOLAN_ID_TOKEN"),
        };
        match given {
            Some(_) if self.audience.is_some() => {
                bail!("--audience can't change a JWT from a file or a variable")
            }
            Some(jwt) => Ok(jwt),
            None => {
                let url = variables.get("ACTIONS_ID_TOKEN_REQUEST_URL").context(NO_JWT)?;
                let secret = variables.get("ACTIONS_ID_TOKEN_REQUEST_TOKEN").context(NO_JWT)?;
                let audience = self.audience.as_deref().unwrap_or(AUDIENCE_DEFAULT);
                ask_github(url, secret, audience)
                    .await
                    .context("Error getting a JWT from GitHub Actions")
            }
        }
    }
}

/// Source: GitHub Actions, "OpenID Connect reference".
async fn ask_github(url: &str, secret: &str, audience: &str) -> Result<String> {
    let mut url = Url::parse(url)?;
    url.query_pairs_mut().append_pair("audience", audience);
    let builder = base::internet::client(Vec::new()).await;
    let client = builder.redirect(redirect::Policy::none()).timeout(GITHUB_TIME_MAX).build()?;
    let response = client.get(url).bearer_auth(secret).send().await?.error_for_status()?;
    let answer: Value = serde_json::from_slice(&read_body(response, GITHUB_BYTES_MAX).await?)?;
    answer["value"].as_str().map(str::to_owned).context("the answer has no token")
}

impl Logout {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.fail("Should have no non-flag arguments.");
        }
        let answer = self
            .target
            .open()?
            .announcing(None)
            .send(Method::POST, "acl/logout", &[], Vec::new())
            .await;
        answer.and_then(Answer::expect_ok).context("Error destroying token")?;
        Ok(DONE)
    }
}
