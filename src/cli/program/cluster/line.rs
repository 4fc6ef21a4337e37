//! `cluster token`: prints the line with which other hosts join.

use std::net::IpAddr;

use access::stored_role;
use anyhow::{Context as _, Result};
use cli_base::api::Api;
use cli_base::console::Console;
use cli_base::join_line::{ClusterToken, Invitation};
use client::{Role, Secret};
use config::Config;
use node::primary_gossip_key;
use serde::Deserialize;

use super::place::{Place, print_join};

/// Prints the join line for new hosts.
///
/// In a secure cluster, only the line of a server lets a host join without "node approve".
#[derive(Debug, clap::Args)]
#[command(mut_arg("advertise", |arg| arg.hide(true)))]
#[command(mut_arg("bind", |arg| arg.hide(true)), mut_arg("no_start", |arg| arg.hide(true)))]
pub(crate) struct Token {
    #[command(flatten)]
    place: Place,
    /// Replace the join secret first. Earlier lines then give no identity; members are not affected.
    #[arg(long)]
    rotate: bool,
    #[arg(hide = true)]
    args: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct JoinLine {
    address: IpAddr,
    #[serde(default)]
    other_addresses: Vec<IpAddr>,
    datacenter: String,
    key: String,
    authority: String,
    secret: Secret,
    #[serde(default)]
    needs_wireguard: bool,
}

impl Token {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        if self.place.advertise.is_some() {
            return console.fail(
                "--advertise is for \"cluster create\" and \"cluster join\"; the line has the addresses of the agent",
            );
        }
        // Earlier releases accept --bind, so scripts may pass it. --no-start holds anyway, because nothing is started.
        if self.place.bind.is_some() {
            console.print_error(
                "--bind has no effect here; the line has the addresses of the agent.",
            )?;
        }
        if self.rotate || self.place.target.is_remote()? {
            return print_join(console, &self.ask(&self.place.target.open()?).await?);
        }
        let config = match self.place.load() {
            Ok(config) => config,
            // An agent that was set up in another way can still answer.
            Err(error) => {
                let token = self.ask(&self.place.target.open_local()?).await;
                let error =
                    error.context("Run this with sudo, on a host that has joined a cluster");
                return print_join(console, &token.map_err(|_unanswered| error)?);
            }
        };
        let role = config.data_dir.as_deref().and_then(stored_role).map(|stored| stored.role);
        if role == Some(Role::Server) {
            return print_join(console, &self.ask(&self.place.target.open_local()?).await?);
        }
        // `portolan keyring` may have replaced the key of the configuration.
        let key = match primary_gossip_key(&config) {
            Ok(key) => key,
            // The group portolan can use the admin socket, but may be unable to read the data.
            Err(error) => {
                let token = self.ask(&self.place.target.open_local()?).await;
                return print_join(console, &token.map_err(|_unanswered| error)?);
            }
        };
        let Some(key) = key.filter(|_| config.encrypt.key.is_some()) else {
            return console.fail("This host has not joined a cluster with `portolan cluster`");
        };
        let invitation = before_first_start(&config).filter(|_| role.is_none());
        if invitation.is_none() && (role.is_some() || config.secure.authority.is_some()) {
            console.print_error(
                "This host is no server, so a host that joins with its line needs \"portolan node approve\".",
            )?;
        }
        let address = config.advertise.lan.unwrap_or(config.bind_addr);
        let ipv6 = config.advertise.by_family.get("lan_ipv6").copied();
        let mut other_addresses: Vec<_> = ipv6.into_iter().chain([config.bind_addr]).collect();
        other_addresses.retain(|other| *other != address && config.site.id.is_some());
        let datacenter = config.datacenter;
        print_join(
            console,
            &ClusterToken {
                address,
                other_addresses,
                datacenter,
                key,
                invitation,
                needs_wireguard: config.secure.traffic == Some(true) && role.is_none(),
            },
        )
    }

    async fn ask(&self, api: &Api) -> Result<ClusterToken> {
        let route = "internal/join-line";
        let answer = if self.rotate {
            api.put(route, &[], Vec::new()).await
        } else {
            api.get(route, &[]).await
        };
        let JoinLine {
            address,
            other_addresses,
            datacenter,
            key,
            authority,
            secret,
            needs_wireguard,
        } = answer.context("Error asking for the join line")?.json()?;
        Ok(ClusterToken {
            address,
            other_addresses,
            datacenter,
            key,
            invitation: Some(Invitation { authority, secret }),
            needs_wireguard,
        })
    }
}

/// The invitation that the files of a host have until it has joined.
fn before_first_start(config: &Config) -> Option<Invitation> {
    let secret = std::fs::read_to_string(config.secure.join_file.as_ref()?).ok()?;
    format!("{}.{}", config.secure.authority.as_ref()?, secret.trim()).parse().ok()
}
