//! `compose port`.

use anyhow::{Result, bail};
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};

use super::engine_calls::Named;
use super::invocation::Invocation;

/// Prints the address of a published port.
///
/// The address has a host in place of 0.0.0.0.
#[derive(Debug, clap::Args)]
pub(super) struct Port {
    /// Number of the replica; by default the lowest one that runs.
    #[arg(long, value_name = "number")]
    index: Option<u32>,
    /// Either tcp or udp.
    #[arg(long, value_name = "protocol", default_value = "tcp")]
    protocol: String,
    service: String,
    /// The port inside the container.
    #[arg(value_name = "port")]
    inside: u16,
}

impl Port {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let Named { view, mut selection, .. } =
            Named::in_project(invocation, &[self.service]).await?;
        selection.index = self.index.filter(|index| *index > 0);
        let container = selection.first_running(&view)?;
        let wanted = format!("{}/{}", self.inside, self.protocol.to_lowercase());
        let ports = shown(&view.ports(container));
        // The first list lacks the ports that are published only for IPv6.
        let own = shown(&container.report.ports.join(", "));
        let mut all =
            ports.split(", ").chain(own.split(", ")).filter_map(|port| port.split_once("->"));
        let Some((outside, _)) = all.find(|(_, inside)| *inside == wanted) else {
            bail!("no port {wanted} for container {}: {ports}", container.name);
        };
        console.print(outside).map(|()| DONE)
    }
}
