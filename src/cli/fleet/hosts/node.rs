//! `node`: lists, approves, promotes, and demotes hosts, and leads to their `settings` and their removal.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cli_base::api::Api;
use cli_base::columns::printable;
use cli_base::console::{Console, DONE, FAILED};
use cli_base::listing::Listing;
use cli_base::path::ApiPath;
use cli_base::remote::REPORT_PATH;
use cli_base::target::Servers;
use cli_consul::list_nodes;
use deploy::Fleet;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::list::{Host, Hosts};
use super::remove::Rm;
use super::settings::{Capacity, Drain, Label, Rebalance, activate};
use super::standbys::duties;
use crate::dns_advice::EntryHosts;
use crate::setup::Add;

/// How long a host may take to start again in a new role.
const ROLE_MAX: Duration = Duration::from_mins(1);
/// How long it may be away for that before it counts as down.
const RESTART_TIME: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
/// How long `ls` waits for what the hosts use. Without a leader, nobody has that.
const USAGE_MAX: Duration = Duration::from_secs(1);

/// Adds, lists, approves, promotes, demotes, labels, drains and removes the hosts of the cluster.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Node {
    /// Lets a drained host run containers again.
    Activate(OfHost),
    Add(Add),
    /// Gives a host an identity.
    ///
    /// This is for a host that has joined without the join secret.
    ///
    /// First compare its key: "node inspect" shows it here, and "status" on that host.
    Approve(OfHost),
    Capacity(Capacity),
    /// Turns a server into an agent.
    ///
    /// It restarts by itself, and deletes its copy of the cluster's data.
    ///
    /// To replace a reinstalled server manually, join it, demote the old entry by its ID, and promote the new one.
    Demote(OfHost),
    Drain(Drain),
    /// Shows details of a host as JSON.
    Inspect(OfHost),
    Label(Label),
    Ls(Ls),
    /// Turns an agent into a server.
    ///
    /// It restarts by itself, and gets all secrets of the cluster.
    Promote(OfHost),
    Rebalance(Rebalance),
    Rm(Rm),
    /// Prints what a context learns, as JSON. The commands that set hosts up run this on a server.
    #[command(hide = true)]
    Servers(Ls),
}

/// Lists the hosts with roles and usage.
///
/// It also shows their identities. The network is in bytes a second, and the disk is the fullest one with data of Docker or
/// of the agent.
#[derive(Debug, clap::Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    target: Servers,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct OfHost {
    #[command(flatten)]
    target: Servers,
    /// The name or the id of the host.
    #[arg(value_name = "HOST")]
    args: Vec<String>,
}

impl Node {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let OfHost { target, args } = match &self {
            Self::Add(add) => return Box::pin(add.run(console)).await,
            Self::Ls(ls) => return ls.run(console).await,
            Self::Servers(ls) => {
                let report: Value = ls.target.open()?.get_json(REPORT_PATH, &[]).await?;
                return console.print(report).map(|()| DONE);
            }
            Self::Label(label) => return label.run(console).await,
            Self::Capacity(capacity) => return capacity.run(console).await,
            Self::Drain(drain) => return drain.run(console).await,
            Self::Rebalance(rebalance) => return rebalance.run(console).await,
            Self::Activate(it)
            | Self::Approve(it)
            | Self::Demote(it)
            | Self::Inspect(it)
            | Self::Promote(it) => it,
            Self::Rm(rm) => return Box::pin(rm.run(console)).await,
        };
        let [name] = args.as_slice() else {
            return console.wrong_number_of_arguments(1, args.len());
        };
        let api = target.open()?;
        match self {
            Self::Approve(_) => {
                let host = put(&api, "internal/node-approve/", name)
                    .await
                    .context("Error approving the host")?;
                console.print(format_args!("{} has an identity.", host.shown())).map(|()| DONE)
            }
            Self::Promote(_) => change_role(&api, name, true, console).await,
            Self::Demote(_) => change_role(&api, name, false, console).await,
            Self::Activate(_) => activate(&Fleet::new(api, false), name, console).await,
            Self::Inspect(_)
            | Self::Add(_)
            | Self::Ls(_)
            | Self::Rm(_)
            | Self::Servers(_)
            | Self::Label(_)
            | Self::Capacity(_)
            | Self::Drain(_)
            | Self::Rebalance(_) => inspect(&api, name, console).await,
        }
    }
}

impl Ls {
    async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let api = self.target.open()?;
        let answer = api.send(reqwest::Method::GET, "internal/nodes", &[], Vec::new()).await;
        let answer = answer.context("Error listing the hosts")?;
        // In a cluster that is not secure, everybody may use this as another name of `catalog nodes`.
        if matches!(answer.status, 403 | 404)
            && !self.listing.is_json()
            && api.get_json::<Value>("agent/self", &[]).await?["Identity"].is_null()
        {
            return list_nodes(self.target.clone(), console).await;
        }
        let mut hosts: Hosts = answer.expect_ok().context("Error listing the hosts")?.json()?;
        let fleet = Fleet::new(api, false);
        let usage = timeout(USAGE_MAX, fleet.usage(None))
            .await
            .ok()
            .and_then(Result::ok)
            .unwrap_or_default();
        hosts.add_use(&usage);
        if self.listing.is_json() {
            return console.print(serde_json::to_string_pretty(&hosts.nodes)?).map(|()| DONE);
        }
        let scheduled = fleet.hosts().await.unwrap_or_default();
        console.print(hosts.table_with(&scheduled))?;
        for (name, why) in &usage.problems {
            let note = format!("Figures of {name} are missing: {why}.");
            console.print_error(printable(&note).collect::<String>())?;
        }
        for (name, _) in scheduled.hosts.iter().filter(|(_, host)| host.settings.is_drained) {
            console
                .print_error(format_args!("{} is drained.", printable(name).collect::<String>()))?;
        }
        match hosts.stage.as_str() {
            "open" => console
                .print_error("Hosts have no identities here; see \"portolan secure --help\".")?,
            "converting" => {
                console.print_error("The conversion is not complete; run \"portolan secure\".")?;
            }
            _ => {}
        }
        Ok(DONE)
    }
}

async fn put(api: &Api, route: &'static str, name: &str) -> Result<Host> {
    api.put(ApiPath::named(route, name), &[], Vec::new()).await?.json()
}

async fn change_role(
    api: &Api,
    name: &str,
    is_server: bool,
    console: &mut Console<'_>,
) -> Result<u8> {
    let before = EntryHosts::read(api).await;
    let host = if is_server {
        put(api, "internal/node-promote/", name).await.context("Error promoting the host")?
    } else {
        put(api, "internal/node-demote/", name).await.context("Error demoting the host")?
    };

    let code = await_role(api, &host, is_server, console).await?;
    api.learn_servers().await;
    before.advise(api, console).await.map(|()| code)
}

async fn inspect(api: &Api, name: &str, console: &mut Console<'_>) -> Result<u8> {
    let mut hosts = Hosts::read(api).await.context("Error reading the host")?.nodes;
    hosts.retain(|host| host.id == name || host.name.eq_ignore_ascii_case(name));
    if hosts.is_empty() {
        return console
            .fail(format_args!("There is no host {name}; \"portolan node ls\" lists them"));
    }
    // A cluster that is not secure has no scheduler.
    let scheduled = Fleet::new(api.clone(), false).hosts().await.unwrap_or_default();
    for host in hosts {
        let mut shown = serde_json::to_value(&host)?;
        if let Some(view) = scheduled.hosts.get(&host.name) {
            shown["Labels"] = json!(view.settings.labels);
            shown["Drained"] = json!(view.settings.is_drained);
            shown["Containers"] = json!(view.containers);
            shown["Volumes"] = view.host.volumes.keys().map(String::as_str).collect();
            let duties = duties(&scheduled, &view.host.id);
            if !duties.is_empty() {
                shown["Standbys"] = json!(duties);
            }
        }
        console.print(serde_json::to_string_pretty(&shown)?)?;
    }
    Ok(DONE)
}

/// Waits until a host runs in the role that it has been given.
async fn await_role(
    api: &Api,
    host: &Host,
    is_server: bool,
    console: &mut Console<'_>,
) -> Result<u8> {
    let (name, role) = (host.shown(), if is_server { "a server" } else { "an agent" });
    let has_role = |it: &Host| {
        it.id == host.id
            && it.status == "alive"
            && (it.runs_server, it.raft.is_some()) == (is_server, is_server)
    };
    let (restarted, until) = (Instant::now() + RESTART_TIME, Instant::now() + ROLE_MAX);
    loop {
        let hosts = Hosts::read(api).await?.nodes;
        if hosts.iter().any(has_role) {
            return console.print(format_args!("{name} is {role}.")).map(|()| DONE);
        }
        if !hosts.iter().any(|it| it.id == host.id) {
            let text = format!("{name} is no member any more. A new host may have taken its name.");
            return console.print(text).map(|()| if is_server { FAILED } else { DONE });
        }
        if hosts.iter().any(|it| it.id == host.id && it.status != "alive")
            && (host.status != "alive" || Instant::now() > restarted)
        {
            let text = format!("{name} does not answer. It becomes {role} when it is back.");
            return console.print(text).map(|()| DONE);
        }
        if Instant::now() > until {
            return console.fail(format_args!(
                "{name} has its new role, but is not {role} yet. \"portolan status\" there says why; a \
                 server needs port 8300"
            ));
        }
        sleep(PAUSE).await;
    }
}
