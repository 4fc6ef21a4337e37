//! `network attach`: gives a running container one more network interface.

use anyhow::{Context as _, Result};
use cli_base::console::{Console, DONE};
use cli_base::path::ApiPath;
use cli_base::target::Target;
use serde::Deserialize;
use serde_json::json;

const ROUTE: &str = "internal/network-attach/";

/// Adds a network interface to a container.
///
/// The container must be running on this host.
///
/// With --network, the container joins a network, as with "docker network connect". With --bridge or
/// --macvlan, it gets an interface in the network behind a bridge or an interface of the host. Docker
/// does not know this interface, so it is gone when the container starts again: run the command again
/// then.
#[derive(Debug, clap::Args)]
pub(crate) struct Attach {
    #[command(flatten)]
    target: Target,
    /// Another name for the container in the network. May be repeated.
    #[arg(long, value_name = "name")]
    alias: Vec<String>,
    /// Existing bridge of the host, such as br0.
    #[arg(long, value_name = "name", default_value = "")]
    bridge: String,
    /// Address that becomes the container's default route.
    #[arg(long, value_name = "address", default_value = "")]
    gateway: String,
    /// Name of the interface inside the container; by default the first free of eth0, eth1 and so on.
    #[arg(long, value_name = "name", default_value = "")]
    interface: String,
    /// Address of the container: 10.1.2.3/24 for a bridge or an interface, 10.1.2.3 for a network. A
    /// network chooses one by default; behind an interface, the container may ask for one with DHCP.
    #[arg(long, value_name = "address", default_value = "")]
    ip: String,
    /// Hardware address of the new interface.
    #[arg(long, value_name = "address", default_value = "")]
    mac: String,
    /// Interface of the host, such as eth0, whose network the container joins. The container and the
    /// host itself can't reach each other this way.
    #[arg(long, value_name = "interface", default_value = "")]
    macvlan: String,
    /// Network of the cluster or of this host's Docker.
    #[arg(long, value_name = "name", default_value = "")]
    network: String,
    #[arg(value_name = "CONTAINER")]
    container: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Attached {
    /// The name of the interface, unless Docker has chosen it.
    interface: Option<String>,
    /// Whether the host's firewall sees the packets inside the bridge.
    #[serde(default)]
    filtered: bool,
}

impl Attach {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let Some(container) = self.container.filter(|name| !name.is_empty()) else {
            return console.fail("Missing CONTAINER argument");
        };
        let body = json!({
            "Network": self.network, "Bridge": self.bridge, "Macvlan": self.macvlan,
            "Address": self.ip, "Gateway": self.gateway, "Mac": self.mac,
            "Interface": self.interface, "Aliases": self.alias,
        });
        let path = ApiPath::named(ROUTE, &container);
        let answer = self.target.open()?.put(path, &[], body.to_string().into_bytes()).await;
        let attached: Attached = answer
            .and_then(|answer| answer.json())
            .with_context(|| format!("Error attaching {container}"))?;
        let to = [self.network, self.bridge, self.macvlan].concat();
        console.print(match attached.interface {
            Some(interface) => {
                format!("Attached {container} to {to} with its interface {interface}")
            }
            None => format!("Attached {container} to network {to}"),
        })?;
        if attached.filtered {
            console.print(format_args!(
                "If the container reaches only this host, let packets inside the bridge through the \
                 firewall: iptables -I DOCKER-USER -i {to} -o {to} -j ACCEPT"
            ))?;
        }
        Ok(DONE)
    }
}
