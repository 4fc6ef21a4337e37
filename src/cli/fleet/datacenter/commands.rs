//! The commands `datacenter invite`, `link`, `ls` and `unlink`.

use std::io::{self, IsTerminal as _};

use anyhow::{Context as _, Result, bail};
use base::go_format::format_duration;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE};
use cli_base::listing::Listing;
use cli_base::path::ApiPath;
use cli_base::target::Target;
use client::Secret;
use serde::Deserialize;
use serde_json::{Value, json};
use status::DatacenterView;

use super::pasted;
use crate::volume::confirm;

/// Links this cluster to other datacenters.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Datacenter {
    Invite(Invite),
    Link(Link),
    Ls(Ls),
    Unlink(Unlink),
}

/// Prints an invitation for another datacenter.
///
/// The invitation is a command with which one other datacenter links to this one.
///
/// The other datacenter connects to this one, so invite from the side that is not behind NAT.
#[derive(Debug, clap::Args)]
pub(crate) struct Invite {
    #[command(flatten)]
    target: Target,
    /// Where the other datacenter reaches a server of this one; may be repeated. By default, the
    /// addresses of all servers. The default port is ports.serf_wan.
    #[arg(long, value_name = "host[:port]")]
    address: Vec<String>,
    /// The only datacenter that may use the invitation. By default, any but the primary datacenter.
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

/// Accepts the invitation of another datacenter.
///
/// LINE is what "datacenter invite" has printed there.
///
/// Without a line, or with "-", it is read from standard input, which keeps it out of the shell's history.
#[derive(Debug, clap::Args)]
pub(crate) struct Link {
    #[command(flatten)]
    target: Target,
    /// Do not ask if the other datacenter becomes the primary. Without a terminal, there is no question.
    #[arg(long)]
    yes: bool,
    #[arg(value_name = "LINE")]
    args: Vec<String>,
}

/// Lists the linked datacenters.
///
/// The nearest comes first. Each has its state, round-trip time and last error.
#[derive(Debug, clap::Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Removes the link to a datacenter.
///
/// That datacenter loses all its rights here. It need not be reachable.
#[derive(Debug, clap::Args)]
pub(crate) struct Unlink {
    #[command(flatten)]
    target: Target,
    /// Also unlink the primary datacenter, whose tokens then stop working here.
    #[arg(long)]
    yes: bool,
    /// The name of the other datacenter.
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Invitation {
    line: Secret,
    datacenter: String,
    addresses: Vec<String>,
    valid_seconds: u64,
    requires_tokens: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Linked {
    /// The address of a datacenter that would become the primary. There is no link yet then.
    new_primary: Option<String>,
    name: String,
    datacenter: String,
    requires_tokens: bool,
}

impl Datacenter {
    pub(crate) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Invite(Invite { args, .. }) if args.len() > 1 => {
                return console.wrong_number_of_arguments(1, args.len());
            }
            Self::Ls(Ls { args, .. }) if !args.is_empty() => {
                return console.wrong_number_of_arguments(0, args.len());
            }
            Self::Unlink(Unlink { args, .. }) if args.len() != 1 => {
                return console.wrong_number_of_arguments(1, args.len());
            }
            Self::Invite(invite) => invite.run(console).await?,
            Self::Link(link) => link.run(console).await?,
            Self::Ls(ls) => ls.run(console).await?,
            Self::Unlink(unlink) => unlink.run(console).await?,
        }
        Ok(DONE)
    }
}

impl Invite {
    /// Only the command goes to standard output, so that it can be piped to `link`.
    async fn run(&self, console: &mut Console<'_>) -> Result<()> {
        if self.args == [""] {
            bail!("The name of the datacenter is empty");
        }
        let name = self.args.first().map_or("", String::as_str);
        let body = serde_json::to_vec(&json!({"Name": name, "Addresses": self.address}))?;
        let Invitation { line, datacenter, addresses, valid_seconds, requires_tokens } =
            self.target.open()?.put("internal/datacenter-invite", &[], body).await?.json()?;
        let valid = format_duration(valid_seconds.saturating_mul(1000)).replace("h0m0s", "h");
        console.print_error(format_args!(
            "Run this on a server of the other datacenter. It works once, within {valid}. Keep it secret:\n"
        ))?;
        console.print(format_args!("portolan datacenter link {}", line.0))?;
        console.flush()?;
        console.print_error(format_args!(
            "\nIts servers must reach {} by TCP. --address names other addresses.",
            addresses.join(" or ")
        ))?;
        console.print_error(rights(&datacenter, "the other datacenter", requires_tokens))
    }
}

impl Link {
    async fn run(&self, console: &mut Console<'_>) -> Result<()> {
        let api = self.target.open()?;
        let text = if self.args.is_empty() || self.args == ["-"] {
            pasted::read(console).context("Error reading the line")?
        } else {
            self.args.join(" ")
        };
        let line = pasted::line_in(&text).context(
            "There is no line. \"portolan datacenter invite\" prints one in the other datacenter",
        )?;
        let body = serde_json::to_vec(&json!({"Line": line}))?;
        let answer =
            api.put("internal/datacenter-link", &[("unless-primary", "")], body.clone()).await;
        let Linked { new_primary, name, datacenter, requires_tokens } =
            answer.context("Error linking")?.json()?;
        let name = shown(&name);
        if let Some(address) = new_primary {
            console.print_error(format_args!(
                "{name} at {address} will be the primary datacenter of {datacenter}, because primary_datacenter has that name.\n\
                 Its global tokens will work here, and it will get the token for replication."
            ))?;
            if !self.yes && io::stdin().is_terminal() && io::stderr().is_terminal() {
                confirm("Is that the right cluster?", console)?;
            }
            console.flush()?;
            api.put("internal/datacenter-link", &[], body).await.context("Error linking")?;
        }
        console.print(format_args!(
            "Linked {datacenter} and {name}. Try \"portolan catalog services --datacenter={name}\"."
        ))?;
        console.flush()?;
        console.print_error(rights(&datacenter, &name, requires_tokens))
    }
}

/// What `others` need while this datacenter requires tokens.
pub(crate) fn with_tokens(others: &str) -> String {
    format!(
        "With tokens required here, clients and DNS in {others} find nothing here without a token that both\n\
         sides know. Give the agents there one with \"portolan acl set-agent-token dns\". Or run this here,\n\
         which shows the service web and all nodes to everyone without a token, also in the datacenters\n\
         that share tokens with this one:\n  \
         portolan acl policy create --name shared --rules 'service \"web\" {{ policy = \"read\" }} node_prefix \"\" {{ policy = \"read\" }}'\n  \
         portolan acl token update --id anonymous --append-policy-name shared"
    )
}

/// What a link allows in the datacenter `own`.
fn rights(own: &str, other: &str, requires_tokens: bool) -> String {
    if requires_tokens {
        return with_tokens(other);
    }
    format!(
        "{own} requires no token, so every client in {other}, and in those linked to it, can read and change\n\
         the keys, services and sessions of {own}, and fire events here. None can deploy or join.\n\
         \"portolan secure --acl\" requires tokens."
    )
}

impl Unlink {
    async fn run(&self, console: &mut Console<'_>) -> Result<()> {
        let (api, name) = (self.target.open()?, self.args.concat());
        // The route fails in a datacenter without access control.
        if !self.yes
            && let Ok(copying) = api.get_json::<Value>("acl/replication", &[]).await
            && (copying["Running"] == true || copying["Enabled"] == false)
            && copying["SourceDatacenter"] == name.as_str()
        {
            bail!(
                "{name} is the primary datacenter. Its tokens and policies work here while it is down, but not \
                 without the link.\nTo keep them, first set primary_datacenter to the name of this datacenter on all \
                 its servers, and restart these.\nTo end them, run \"portolan datacenter unlink --yes {name}\""
            );
        }
        api.delete(ApiPath::named("internal/datacenter/", &name), &[]).await?;
        console.print(format_args!("Unlinked {name}. It has no rights here any more."))
    }
}

impl Ls {
    async fn run(&self, console: &mut Console<'_>) -> Result<()> {
        let all: Vec<DatacenterView> =
            self.target.open()?.get_json("internal/datacenters", &[]).await?;
        if self.listing.is_json() {
            return console.print(serde_json::to_string_pretty(&all)?);
        } else if all.is_empty() {
            return console
                .print("No datacenter is linked. \"portolan datacenter invite\" begins a link.");
        }
        let mut rows =
            vec![row(["Datacenter", "State", "For", "Round-Trip", "Way", "Server", "Last-Error"])];
        for other in &all {
            let [holder, error] =
                [&other.holder, &other.last_error].map(|cell| cell.as_deref().unwrap_or("-"));
            let (since, round_trip, way) = (other.since(), other.round_trip(), other.way());
            rows.push(row([
                &other.name,
                other.state_word(),
                &since,
                &round_trip,
                &way,
                holder,
                error,
            ]));
        }
        console.print(table(&rows))
    }
}
