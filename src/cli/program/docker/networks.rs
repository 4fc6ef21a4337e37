//! `docker remove-networks` and `docker plugin-proxy`, which the package runs.

use anyhow::Result;
use cli_base::console::{Console, DONE};
use docker::Removal;

/// Removes the overlay networks from this host.
///
/// The agent must be stopped. The containers keep running in bridges of the same names, and other hosts keep the networks.
#[derive(Debug, clap::Args)]
pub(crate) struct RemoveNetworks {
    /// Keep the networks that containers use.
    #[arg(long)]
    unused: bool,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Passes the calls of the Docker Engine on to the agent, and answers them while the agent is away.
/// systemd runs this command.
#[derive(Debug, clap::Args)]
pub(crate) struct PluginProxy {
    #[arg(hide = true)]
    args: Vec<String>,
}

impl RemoveNetworks {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        // A closed output must not stop the work half way.
        node::remove_networks(self.unused, |step| drop(console.print(describe(&step)))).await?;
        Ok(DONE)
    }
}

impl PluginProxy {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        plugin_proxy::run().await?;
        Ok(DONE)
    }
}

fn describe(step: &Removal) -> String {
    match step {
        Removal::Removed(network) => format!("Removed the network {network} from Docker."),
        Removal::Kept(network) => format!("The network {network} stays: containers use it."),
        Removal::Moved { container, network } => {
            format!(
                "Moved the container {container} to a bridge named {network}, with a new address."
            )
        }
    }
}
