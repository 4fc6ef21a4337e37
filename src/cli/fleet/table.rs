//! The table of the commands that manage the fleet.

use anyhow::Result;
use cli_base::commands::{Group, Run, plainly};
use cli_base::console::Console;

use super::{alert, backup, datacenter, hosts, ingress, network, status, volume, web};

/// The commands of this crate.
pub static GROUP: Group = Group::of::<Command>();

/// A command line with only these commands.
#[cfg(test)]
pub(crate) static COMMANDS: cli_base::commands::Commands = cli_base::commands::Commands(&[&GROUP]);

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Sends alerts to webhooks, such as when a host is down or a service lacks copies.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Alert(alert::Alert),
    /// Makes, lists, checks and restores the backups of services with x-backup, and of the cluster.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Backup(Box<backup::Backup>),
    /// Links this cluster to other datacenters, whose services and keys it then finds.
    ///
    /// All commands but "ls" need the admin socket of a server: run them there with sudo, or with a context.
    ///
    /// Each datacenter needs a name of its own, which "cluster create -datacenter=NAME" sets. To rename one
    /// before its first link, stop all its agents, change "datacenter" in the configuration of each
    /// (/etc/portolan/cluster.hcl), and start them again. Its data stays. Update the DNS names, policies
    /// and certificates of your own that contain the old name.
    #[command(subcommand)]
    Datacenter(Box<datacenter::Datacenter>),
    /// Shows the host names that the cluster serves, and sets how it gets certificates.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Ingress(ingress::Ingress),
    Leader(status::Leader),
    /// Creates, shows and removes the networks that containers on all hosts share.
    #[command(subcommand)]
    Network(network::Network),
    /// Lists, approves, promotes, demotes and removes the hosts of the cluster.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Node(hosts::Node),
    Secure(hosts::Secure),
    Status(status::Status),
    Ui(web::Web),
    /// Lists, backs up, restores and moves the named volumes of all hosts.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Volume(Box<volume::Volume>),
}

impl Run for Command {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Alert(alert) => plainly(alert.run(console).await, console),
            Self::Backup(backup) => plainly(Box::pin(backup.run(console)).await, console),
            Self::Datacenter(links) => plainly(Box::pin(links.run(console)).await, console),
            Self::Ingress(ingress) => plainly(ingress.run(console).await, console),
            Self::Leader(leader) => leader.run(console).await,
            Self::Network(network) => plainly(network.run(console).await, console),
            Self::Node(node) => plainly(node.run(console).await, console),
            Self::Secure(secure) => plainly(secure.run(console).await, console),
            Self::Status(status) => status.run(console).await,
            Self::Ui(ui) => ui.run(console).await,
            Self::Volume(volume) => plainly(volume.run(console).await, console),
        }
    }
}
