//! Reads the state of the cluster with the program of one of its servers.
//!
//! The HTTP client would log in a second time, and again after each restart of that server's agent.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use cli_base::join_line::ClusterToken;
use cli_base::remote::{Destination, Report, addresses_in_use, learn_servers};
use fleet_types::labels::HOST_LOGIN;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::address::portable_login;
use super::dialog::Dialog;
use super::host::{Host, failure};
use super::shell::{last_lines, quoted};

/// How long a new member may take to report its Docker Engine, after which it can have labels.
const REPORT_MAX: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(500);

/// A host as `node ls --json` prints it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Member {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) name: String,
    pub(super) address: Option<String>,
    pub(super) status: String,
    pub(super) role: String,
    pub(super) raft: Option<String>,
    pub(super) version: Option<String>,
}

impl Member {
    pub(super) fn is_server(&self) -> bool {
        self.role == "server"
    }

    pub(super) fn version(&self) -> &str {
        self.version.as_deref().unwrap_or_default()
    }
}

/// Logs in to the first server of the context that answers, and lists the members there.
pub(super) async fn open_server(dialog: &Dialog<'_, '_>) -> Result<(Host, Vec<Member>)> {
    let addresses = addresses_in_use()?;
    let Some((last, others)) = addresses.split_last() else {
        return open(None).await.context(
            "No context is in use, and this machine is no server that you administer. Begin with \
             \"portolan cluster create USER@HOST\", or see \"portolan context ls\"",
        );
    };
    for address in others {
        match open(Some(address)).await {
            Ok(found) => return Ok(found),
            Err(error) => dialog.print(format_args!("{error:#}\nTrying the next server."))?,
        }
    }
    open(Some(last)).await
}

async fn open(address: Option<&str>) -> Result<(Host, Vec<Member>)> {
    let mut server = match address {
        None => Host::log_in(None).await?,
        Some(address) if address.starts_with("ssh://") => {
            Host::log_in(Some(Destination::of_argument(address)?)).await?
        }
        Some(address) if address.starts_with("unix://") => {
            let mut own = Host::log_in(None).await?;
            own.shell.define(&format!("export PORTOLAN_HOST={}", quoted(address))).await?;
            own
        }
        Some(_) => bail!(
            "This needs the admin socket of a server, but the context or a variable names an HTTP \
             port. Use a context with ssh://USER@SERVER"
        ),
    };
    let members = members(&mut server).await?;
    update_context(&mut server, None).await?;
    Ok((server, members))
}

/// Lets the named context, or the one in use, learn the servers. A server of an earlier release names none.
pub(super) async fn update_context(server: &mut Host, context: Option<&str>) -> Result<()> {
    let report = ask::<Report>(server, &["node", "servers"]).await;
    match (&server.destination, report) {
        (Some(destination), Ok(report)) => learn_servers(context, destination, &report),
        _ => Ok(()),
    }
}

/// Stores the login of a member in the cluster, for the contexts of other machines. Without it, they try its address.
pub(super) async fn share_login(server: &mut Host, name: &str, login: &Destination) {
    let (label, until) =
        (format!("{HOST_LOGIN}={}", portable_login(login).await), Instant::now() + REPORT_MAX);
    while command(server, &["node", "label", name, &label]).await.is_err() && Instant::now() < until
    {
        sleep(PAUSE).await;
    }
}

/// Runs a command of Portolan, and returns its output.
pub(super) async fn command(server: &mut Host, words: &[&str]) -> Result<String> {
    let run = async { server.shell.run(&[&["portolan"], words].concat()).await?.success() };
    run.await.with_context(|| format!("\"portolan {}\" has failed", words.join(" ")))
}

/// The hosts of the cluster, without those that have left.
pub(super) async fn members(server: &mut Host) -> Result<Vec<Member>> {
    let listed = ask(server, &["node", "ls", "-json"]).await;
    let mut members: Vec<Member> =
        listed.with_context(|| failure(server.name(), "list the hosts"))?;
    members.retain(|member| member.status != "left");
    Ok(members)
}

/// Runs a command of Portolan that prints JSON.
pub(super) async fn ask<T: DeserializeOwned>(server: &mut Host, command: &[&str]) -> Result<T> {
    let text = server.shell.run(&[&["ask"], command].concat()).await?.text;
    // Warnings may follow the value.
    let value = T::deserialize(&mut serde_json::Deserializer::from_str(&text)).ok();
    value.with_context(|| format!("\"portolan {}\" prints{}", command.join(" "), last_lines(&text)))
}

pub(super) async fn join_line(server: &mut Host) -> Result<String> {
    let read = async {
        let text = server.shell.run(&["portolan", "cluster", "token"]).await?.success()?;
        let line = ClusterToken::word_in(&text);
        line.map(str::to_owned).context("\"portolan cluster token\" has printed none")
    };
    read.await.with_context(|| failure(server.name(), "read the join line"))
}
