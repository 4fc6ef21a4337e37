//! `network`: creates, shows and removes the networks that containers on all hosts share.

use anyhow::{Context as _, Result};
use cli_base::api::Api;
use cli_base::columns::{row, table};
use cli_base::console::{Console, DONE};
use cli_base::listing::Listing;
use cli_base::path::ApiPath;
use cli_base::target::Target;
use serde::Deserialize;
use serde_json::json;

use super::attach::Attach;
use super::check::Check;

const ROUTE: &str = "internal/network/";

/// Manages overlay networks.
///
/// Containers on all hosts share these networks.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Network {
    Attach(Box<Attach>),
    Check(Check),
    Create(Create),
    Inspect(Inspect),
    Ls(Ls),
    Rm(Rm),
}

/// Creates a network.
///
/// It appears in the Docker Engine of each host, so that "docker run --network NAME" connects a container to it.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    #[command(flatten)]
    target: Target,
    /// Is refused, with a hint at the command that encrypts all networks.
    #[arg(long, hide = true)]
    encrypted: bool,
    /// Let the containers reach nothing but each other.
    #[arg(long)]
    internal: bool,
    /// Give the containers IPv6 addresses too.
    #[arg(long)]
    ipv6: bool,
    /// Addresses of the containers, such as 10.1.0.0/16; by default a free part of 10.128.0.0/9. Can be
    /// given a second time for IPv6, such as fd00:1::/64.
    #[arg(long, value_name = "subnet")]
    subnet: Vec<String>,
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

/// Shows a network and its hosts.
///
/// These are the hosts that have containers in the network.
#[derive(Debug, clap::Args)]
pub(crate) struct Inspect {
    #[command(flatten)]
    target: Target,
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

/// Lists the networks.
#[derive(Debug, clap::Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Removes an unused network.
#[derive(Debug, clap::Args)]
pub(crate) struct Rm {
    #[command(flatten)]
    target: Target,
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

/// A network as the agent returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Shown {
    name: String,
    subnet: String,
    #[serde(default, rename = "IPv6Subnet")]
    ipv6: Option<String>,
    #[serde(default)]
    internal: bool,
    #[serde(default)]
    hosts: Vec<Host>,
}

impl Shown {
    fn subnets(&self) -> String {
        let subnets = std::iter::once(&self.subnet).chain(&self.ipv6);
        let words = subnets.map(String::as_str).chain(self.internal.then_some("(internal)"));
        words.collect::<Vec<_>>().join(" ")
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Host {
    name: String,
    address: String,
    blocks: Vec<String>,
}

/// Whether the cluster has a network. False if that can't be found out.
pub(crate) async fn exists_any(api: &Api) -> bool {
    api.get_json::<Vec<Shown>>(ROUTE, &[]).await.is_ok_and(|all| !all.is_empty())
}

impl Network {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Attach(attach) => attach.run(console).await,
            Self::Check(check) => check.run(console).await,
            Self::Create(create) => create.run(console).await,
            Self::Inspect(inspect) => inspect.run(console).await,
            Self::Ls(ls) => ls.run(console).await,
            Self::Rm(rm) => rm.run(console).await,
        }
    }
}

impl Create {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [name] = self.args.as_slice() else {
            return console.wrong_number_of_arguments(1, self.args.len());
        };
        if self.encrypted {
            return console.fail(
                "A network can't be encrypted alone. \"portolan secure --traffic\" encrypts all of them.",
            );
        }
        let mut body = json!({"EnableIPv6": self.ipv6});
        if self.internal {
            body["Internal"] = json!(true); // an agent of an earlier version refuses this field
        }
        for subnet in &self.subnet {
            let field = if subnet.contains(':') { "IPv6Subnet" } else { "Subnet" };
            if !body[field].is_null() {
                return console.fail("A network has one subnet for IPv4 and one for IPv6.");
            }
            body[field] = json!(subnet);
        }
        let body = body.to_string().into_bytes();
        let created = self.target.open()?.put(ApiPath::named(ROUTE, name), &[], body).await;
        let network: Shown =
            created.and_then(|answer| answer.json()).context("Error creating the network")?;
        console.print(format_args!(
            "Created network {} with {}",
            network.name,
            network.subnets()
        ))?;
        Ok(DONE)
    }
}

impl Inspect {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [name] = self.args.as_slice() else {
            return console.wrong_number_of_arguments(1, self.args.len());
        };
        let found = self.target.open()?.get(ApiPath::named(ROUTE, name), &[]).await;
        let network: Shown =
            found.and_then(|answer| answer.json()).context("Error reading the network")?;
        console.print(format_args!("{}  {}\n", network.name, network.subnets()))?;
        let hosts = network
            .hosts
            .iter()
            .map(|host| row([&host.name, &host.address, &host.blocks.join(" ")]));
        let title = row(["HOST", "ADDRESS", "ADDRESSES FOR CONTAINERS"]);
        console.print(table(&std::iter::once(title).chain(hosts).collect::<Vec<_>>()))?;
        Ok(DONE)
    }
}

impl Ls {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let found = self.target.open()?.get(ApiPath::from(ROUTE), &[]).await;
        let networks: Vec<Shown> =
            found.and_then(|answer| answer.json()).context("Error reading the networks")?;
        let rows = networks.iter().map(|network| row([&network.name, &network.subnets()]));
        let title = row(["NETWORK", "SUBNET"]);
        self.listing.print(&std::iter::once(title).chain(rows).collect::<Vec<_>>(), console)?;
        Ok(DONE)
    }
}

impl Rm {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [name] = self.args.as_slice() else {
            return console.wrong_number_of_arguments(1, self.args.len());
        };
        let removed = self.target.open()?.delete(ApiPath::named(ROUTE, name), &[]).await;
        removed.context("Error removing the network")?;
        console.print(format_args!("Removed network {name}"))?;
        Ok(DONE)
    }
}
