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
    /// Sends alerts to webhooks.
    ///
    /// For example, an alert fires when a host is down or a service has too few replicas.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Alert(alert::Alert),
    /// Creates, checks and restores backups.
    ///
    /// Backups cover the services with x-backup, and the state of the cluster.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Backup(Box<backup::Backup>),
    /// Links this cluster to other datacenters.
    ///
    /// Each datacenter can then find the services and keys of the others.
    ///
    /// All commands but "ls" need the admin socket of a server: run them there with sudo, or with a context.
    ///
    /// Each datacenter needs a name of its own, which "cluster create --datacenter=NAME" sets. To rename one
    /// before its first link, stop all its agents, change "datacenter" in the configuration of each
    /// (/etc/portolan/cluster.hcl), and start them again. Its data stays. Update the DNS names, policies
    /// and certificates of your own that contain the old name.
    #[command(subcommand)]
    Datacenter(Box<datacenter::Datacenter>),
    /// Manages HTTPS routes and certificates.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Ingress(ingress::Ingress),
    Leader(status::Leader),
    /// Manages overlay networks.
    ///
    /// Containers on all hosts share these networks.
    #[command(subcommand)]
    Network(network::Network),
    /// Manages the hosts of the cluster.
    ///
    /// These commands need the admin socket of a server: run them there with sudo, or with a context.
    #[command(subcommand)]
    Node(hosts::Node),
    Secure(hosts::Secure),
    Status(status::Status),
    Ui(web::Web),
    /// Manages the named volumes of all hosts.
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
