//! What tools ask of the program `docker` around their calls of `docker compose`, so that they can call this one instead.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use cli_base::console::{Console, DONE, FAILED};
use cli_base::target::Target;
use deploy::Fleet;
use engines::Engines as _;
use fleet_types::api::{ContainerView, ProjectView};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::containers::{engine_error, host_is_down};
use super::format::Format;

/// The addresses that tools send when their user has chosen none.
const USUAL_SOCKETS: [&str; 2] = [base::docker_engine::DEFAULT_ADDRESS, "unix:///run/docker.sock"];

/// How long a server may take to name the version of its Engine.
const VERSION_MAX: Duration = Duration::from_secs(10);

/// Turns Docker's `--host ADDRESS` before a command into our flag behind it. `None` if the line doesn't begin so.
pub(super) fn without_host(words: &[String]) -> Option<Result<Vec<String>>> {
    let (address, rest) = match words {
        [flag, address, rest @ ..] if flag == "--host" || flag == "-H" => (address.as_str(), rest),
        [flag, rest @ ..] => (flag.strip_prefix("--host=")?, rest),
        [] => return None,
    };
    let length = if rest.first()? == "container" { 2 } else { 1 };
    let (command, arguments) = rest.split_at_checked(length)?;
    Some(flag_for(address).map(|flag| [command, flag.as_slice(), arguments].concat()))
}

fn flag_for(address: &str) -> Result<Option<String>> {
    if USUAL_SOCKETS.contains(&address) {
        return Ok(None);
    }
    if !address.starts_with("ssh://") {
        bail!(
            "--host {address} names a Docker Engine. Choose a cluster with --context, or with --host ssh://USER@SERVER"
        );
    }
    Ok(Some(format!("--http-addr={address}")))
}

/// `version` with a template, which only Docker's tools send.
#[derive(Debug, clap::Parser)]
#[command(name = "version")]
pub(super) struct TemplatedVersion {
    #[command(flatten)]
    target: Target,
    #[arg(short, long, value_parser = Format::parse)]
    format: Format,
}

impl TemplatedVersion {
    pub(super) fn is_meant(words: &[String]) -> bool {
        words.first().is_some_and(|first| first == "version")
            && words.iter().any(|word| word.contains("{{"))
    }

    /// `Server` is the Engine of a server. A project may name another cluster, so there need not be one.
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let server = async {
            let fleet = Fleet::new(self.target.open()?.announcing(None), self.target.is_remote()?);
            let engine = fleet.connect(&fleet.hosts().await?.server).await?;
            anyhow::Ok(engine.version().await?)
        };
        let server = timeout(VERSION_MAX, Box::pin(server)).await.ok().and_then(Result::ok);
        let client =
            json!({"Platform": {"Name": "Portolan"}, "Version": env!("CARGO_PKG_VERSION")});
        let row = json!({"Client": client, "Server": server});
        let lines = self.format.lines(std::slice::from_ref(&row), &row)?;
        lines.iter().try_for_each(|line| console.print(line)).map(|()| DONE)
    }
}

/// Inspects single containers on any host.
#[derive(Debug, clap::Subcommand)]
pub(super) enum Container {
    Inspect(Inspect),
}

/// Shows details of containers.
///
/// It prints the same as "docker container inspect", for containers on any host.
#[derive(Debug, clap::Args)]
pub(super) struct Inspect {
    #[command(flatten)]
    target: Target,
    /// json, or a template such as {{.State.Status}}.
    #[arg(long, value_name = "format", default_value = "json", value_parser = Format::parse)]
    format: Format,
    /// The same as --format.
    #[arg(long = "f", value_name = "format", value_parser = Format::parse)]
    short_format: Option<Format>,
    /// The names or the ids that "compose ps" shows.
    #[arg(required = true, value_name = "container")]
    containers: Vec<String>,
}

impl Inspect {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let fleet = Fleet::new(self.target.open()?.announcing(None), self.target.is_remote()?);
        let projects = fleet.projects().await?;
        let mut found = Vec::new();
        for wanted in &self.containers {
            match Box::pin(inspect(&fleet, &projects, wanted)).await {
                Ok(container) => found.push(container),
                Err(error) => console.print_error(format_args!("Error: {error:#}"))?,
            }
        }

        if let format @ Format::Template { .. } = self.short_format.unwrap_or(self.format) {
            let lines = format.lines(&found, found.first().unwrap_or(&Value::Null))?;
            lines.iter().try_for_each(|line| console.print(line))?;
        } else {
            console.print(format_args!("{:#}", json!(found)))?;
        }
        Ok(if found.len() == self.containers.len() { DONE } else { FAILED })
    }
}

async fn inspect(fleet: &Fleet, projects: &[ProjectView], wanted: &str) -> Result<Value> {
    let all = || {
        projects.iter().flat_map(|view| &view.containers).filter(|own| !own.report.id.is_empty())
    };
    // While a copy moves, two hosts have its name.
    let named = all()
        .filter(|own| own.name == wanted.trim_start_matches('/'))
        .min_by_key(|own| own.instance.wanted.is_leaving());
    let by_id: Vec<&ContainerView> =
        all().filter(|own| !wanted.is_empty() && own.report.id.starts_with(wanted)).collect();
    if named.is_none() && by_id.len() > 1 {
        bail!("the ids of several containers begin with {wanted}");
    }
    let container =
        named.or(by_id.first().copied()).with_context(|| format!("No such container: {wanted}"))?;
    if !container.is_host_up {
        return Err(host_is_down(container));
    }

    let engine = fleet.connect(&container.host).await.map_err(engine_error)?;
    Ok(json!(engine.inspect_container(&container.report.id, None).await.map_err(engine_error)?))
}
