//! `secure`: gives the hosts of a running cluster their identities.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cli_base::api::Api;
use cli_base::columns::printable;
use cli_base::console::{Console, DONE, FAILED};
use cli_base::hints::Cause;
use cli_base::target::Target;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::list::Hosts;
use super::local_users;
use super::tokens::{self, Asking};

/// How long the command waits for all hosts, also through an election.
const CONVERSION_MAX: Duration = Duration::from_mins(1);
/// How often the hosts are asked to fetch their certificates.
const REMINDER: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

const CHANGES: &str = "\
Each of these hosts gets a key and a certificate, and reaches the servers with TLS. Afterwards:
  - A host that joins with the present line has no networks until \"portolan node approve\".
  - The HTTP port saves and restores only Consul's data. For all data, use sudo on a server.
  - A local user needs root, Docker, a token or the group portolan-clients for keys, services and
    sessions. Create that group first, and add the users of your clients to it. DNS stays open.
  - The traffic of containers between hosts is encrypted, if all have WireGuard and UDP port 4790.
    To decline that, first run \"portolan secure --traffic=false\".
  - Only \"portolan node promote\" adds servers once the cluster has had three.
  - No host can go back to an earlier version, and the conversion can't be undone.";

/// Turns on host identities, encryption or ACLs.
///
/// Without flags, it makes a running cluster secure: each host gets an identity, and can be removed with "node rm". The traffic of
/// containers between hosts is encrypted too, unless a host can't do that.
///
/// The command shows the hosts and what changes, and asks before it begins. Requests and containers are
/// not disturbed. After an interruption, run it again.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct Secure {
    #[command(flatten)]
    target: Target,
    /// Also require tokens: refuse each request that no rule allows. The command first lists the callers that
    /// would be refused.
    #[arg(long)]
    acl: bool,
    /// Stop requiring tokens. The tokens, policies and roles stay.
    #[arg(long = "no-acl", conflicts_with = "acl")]
    no_acl: bool,
    /// Only for a cluster that is secure through Consul's options for TLS: users who may not use Docker can't change hosts
    /// and networks, and read neither the gossip key nor the output of containers' health checks.
    #[arg(long = "local-users", conflicts_with = "no_acl")]
    local_users: bool,
    /// Give these rights to every client of such a cluster again.
    #[arg(long = "no-local-users", conflicts_with_all = ["local_users", "acl", "no_acl"])]
    no_local_users: bool,
    /// Encrypt the traffic of containers between hosts with WireGuard, or fail. `--traffic=false` ends that.
    #[arg(long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(conflicts_with_all = ["no_acl", "no_local_users"])]
    traffic: Option<bool>,
    /// Only show what would change.
    #[arg(long = "dry-run")]
    dry_run: bool,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
    #[arg(hide = true)]
    args: Vec<String>,
}

impl Secure {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let api = self.target.open()?;
        let asking = Asking { dry_run: self.dry_run, yes: self.yes };
        if self.no_acl {
            return tokens::stop_requiring(&api, asking, console).await;
        }
        if self.no_local_users {
            return local_users::stop_limiting(&api, asking, console).await;
        }
        let hosts = Hosts::read(&api).await.context("Error listing the hosts")?;
        let wants_more = self.acl || self.local_users || self.traffic == Some(true);
        let is_needless = if wants_more { hosts.stage == "secure" } else { self.traffic.is_some() };
        let converts = hosts.stage != "secure" && !self.dry_run;
        let encrypts = converts && self.traffic.is_none() && super::traffic::is_due(&api).await?;
        let mut code = if is_needless { DONE } else { self.secure(&api, hosts, console).await? };
        if let Some(to_on) = self.traffic.filter(|_| code == DONE) {
            code = super::traffic::run(&api, to_on, asking, console).await?;
        } else if code == DONE && encrypts {
            super::traffic::encrypt_by_default(&api, console).await?;
        }
        if code == DONE && self.local_users {
            code = local_users::limit(&api, asking, console).await?;
        }
        if code == DONE && self.acl {
            tokens::require(&api, asking, console).await
        } else {
            Ok(code)
        }
    }

    async fn secure(&self, api: &Api, hosts: Hosts, console: &mut Console<'_>) -> Result<u8> {
        if hosts.stage == "secure" {
            return console.print("This cluster is secure already.").map(|()| DONE);
        }
        console.print(format_args!("{}\n", hosts.table()))?;
        for obstacle in &hosts.obstacles {
            let obstacle: String = printable(obstacle).collect();
            console.print_error(format_args!("The cluster can't become secure: {obstacle}."))?;
        }
        if !hosts.obstacles.is_empty() {
            return Ok(FAILED);
        }
        let is_new = hosts.stage == "open";
        console.print(if is_new { CHANGES } else { "The conversion has begun earlier." })?;
        if self.dry_run {
            return Ok(DONE);
        }
        if is_new
            && !self.yes
            && !confirm("Do you know all these hosts, and want to go on?", console)?
        {
            return console.fail("Nothing has changed. --yes confirms without a question.");
        }
        convert(api, hosts, console).await
    }
}

pub(super) fn confirm(question: &str, console: &mut Console<'_>) -> Result<bool> {
    console.print(format_args!("\n{question} [y/N]"))?;
    console.flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

async fn convert(api: &Api, mut hosts: Hosts, console: &mut Console<'_>) -> Result<u8> {
    let ids: Vec<_> = hosts.nodes.iter().map(|host| &host.id).collect();
    let body = json!({"Nodes": ids}).to_string().into_bytes();
    let (until, mut reminder) = (Instant::now() + CONVERSION_MAX, Instant::now());
    while hosts.stage != "secure" && Instant::now() < until {
        if Instant::now() >= reminder {
            reminder += REMINDER;
            // Status 500 means that the servers can't write at the moment.
            if let Err(error) = api.put("internal/secure", &[], body.clone()).await
                && !matches!(Cause::of(&error), Some(Cause::NoLeader | Cause::Refused(500)))
            {
                return Err(error.context("Error converting the cluster"));
            }
        }
        sleep(PAUSE).await;
        hosts = Hosts::read(api).await.context("Error following the conversion")?;
    }
    if hosts.stage == "secure" {
        let text = "The cluster is secure. \"portolan cluster token\" prints its new join line.";
        return console.print(text).map(|()| DONE);
    }
    for host in hosts.nodes.iter().filter(|host| host.identity == "enrolling") {
        let name = host.shown();
        console.print_error(format_args!(
            "{name} has not fetched its certificate. Start it, or run \"portolan node rm {name}\"."
        ))?;
    }
    console.fail("The cluster is not secure yet. \"portolan status\" says what is wrong; then run this again.")
}
