//! The arguments of `proxy`, and its local port.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use cli_base::child::interrupted;
use cli_base::console::{Console, DONE};
use cli_base::folder::options_here;
use cli_base::target::Target;
use deploy::Fleet;
use engines::tunnel::ResetOnDrop;
use fleet_types::api::ProjectView;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::net::{TcpListener, TcpStream};

use super::upstream::Upstream;

/// Maximum number of connections; further ones wait. A process on macOS may open 256 files.
const CONNECTIONS_MAX: usize = 200;
/// The pause after a connection could not be accepted, as when no file can be opened.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Forwards a local port to a service.
///
/// For example: portolan proxy db 5432.
///
/// It listens on 127.0.0.1 until Ctrl-C. Each connection goes to a ready replica, or with x-primary to the
/// primary. The port need not be published. "15432:5432" chooses another local port, "0:5432" a free
/// one, and "0.0.0.0:15432:5432" another address.
///
/// The agent connects from inside the container's network, first to the container's addresses and then to its loopback, so
/// the image needs no tools. It chooses the ready replica with the lowest number that accepts the connection. While none is
/// ready, a new connection waits for 30 seconds. A connection that fails is reset, and the command prints the reason. An
/// IPv6 address is written as in `[::1]:15432:5432`.
///
/// Half-closed connections work, and a reset reaches the other side after two seconds. Beyond 200 connections, further ones
/// wait. A host accepts 500 streams in total, including those of "logs" and "exec". A replica that stops doesn't wait for
/// requests to a port that is only on its loopback.
#[derive(Debug, clap::Args)]
pub(crate) struct Proxy {
    #[command(flatten)]
    target: Target,
    /// The project; by default that of the Compose file here, or else the only one with this service.
    #[arg(long = "p", value_name = "name")]
    project: Option<String>,
    /// Use only the replica with this number, even if it is unhealthy or not the primary.
    #[arg(long, value_name = "number")]
    index: Option<u32>,
    /// The service, and its TCP port.
    #[arg(value_name = "SERVICE [[ADDRESS:]LOCAL:]PORT")]
    args: Vec<String>,
}

impl Proxy {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [service, ports] = self.args.as_slice() else {
            return console.wrong_number_of_arguments(2, self.args.len());
        };
        let (local, port) = parse_ports(ports).with_context(|| {
            format!(
                "{ports:?} is no TCP port; write it like 5432, 15432:5432 or 127.0.0.1:15432:5432"
            )
        })?;
        let fleet = Fleet::new(self.target.open()?, self.target.is_remote()?);
        let view = self.find_project(&fleet, service).await?;
        let upstream = Upstream::new(fleet, &view.name, service, self.index);
        if let Some(warning) = upstream.check(&view).await? {
            console.print_error(format_args!("Warning: {warning}"))?;
        }
        let listener = TcpListener::bind(local).await.map_err(|error| {
            anyhow!("Error listening on {local}: {error}. Choose another port with LOCAL:{port}, or a free one with 0:{port}")
        })?;
        let local = listener.local_addr()?;
        if !local.ip().is_loopback() {
            console.print_error(format_args!(
                "Warning: each machine that reaches {local} reaches {service}"
            ))?;
        }
        let project = &view.name;
        console.print(format_args!(
            "Forwarding {local} to port {port} of {service} in {project}. Ctrl-C ends it."
        ))?;
        console.flush()?;
        tokio::select! {
            ended = interrupted() => ended.map(|()| DONE),
            failed = serve(&listener, &upstream, port, console) => failed,
        }
    }

    async fn find_project(&self, fleet: &Fleet, service: &str) -> Result<ProjectView> {
        if let Some(name) = self.project_name()? {
            let view = fleet.deployed(&name).await?;
            if !view.project.services.contains_key(service) {
                let known = view.project.services.into_keys().collect::<Vec<_>>().join(", ");
                bail!(
                    "The project {name} has no service {service}, only {known}. -p chooses another project"
                );
            }
            return Ok(view);
        }
        let mut all = fleet.projects().await?;
        all.retain(|view| view.project.services.contains_key(service));
        if all.len() > 1 {
            let names: Vec<_> = all.into_iter().map(|view| view.name).collect();
            bail!(
                "Several projects have a service {service}. Choose one with -p: {}",
                names.join(", ")
            );
        }
        all.pop().with_context(|| {
            format!(
                "No project has a service {service}. \"portolan compose ls\" lists the projects"
            )
        })
    }

    /// The name that `compose` would use here. `None` if there is neither a name nor a file.
    fn project_name(&self) -> Result<Option<String>> {
        let options = compose::Options { project_name: self.project.clone(), ..options_here()? };
        match compose::project_name(&options) {
            Err(compose::Error::NoFile { .. }) => Ok(None),
            name => Ok(Some(name?)),
        }
    }
}

/// Reads `[[ADDRESS:]LOCAL:]PORT` as the local address and the port of the service.
fn parse_ports(text: &str) -> Option<(SocketAddr, u16)> {
    let (local, port) = text.rsplit_once(':').unwrap_or((text, text));
    let on_loopback = local.parse::<u16>().map(|port| (Ipv4Addr::LOCALHOST, port).into());
    on_loopback.ok().or_else(|| local.parse().ok()).zip(port.parse().ok().filter(|port| *port != 0))
}

async fn serve(
    listener: &TcpListener,
    upstream: &Upstream,
    port: u16,
    console: &mut Console<'_>,
) -> Result<u8> {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((client, _)) => connections.push(forward(client, upstream, port)),
                Err(error) => {
                    console.print_error(format_args!("Error accepting a connection: {error}"))?;
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(ended) = connections.next() => if let Err(error) = ended {
                console.print_error(format_args!("A connection has failed: {error:#}"))?;
            },
        }
    }
}

async fn forward(client: TcpStream, upstream: &Upstream, port: u16) -> Result<()> {
    drop(client.set_nodelay(true)); // the client may be gone
    let client = ResetOnDrop::from(client);
    Ok(upstream.connect(port).await?.splice(client).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_named_address_leaves_the_loopback() {
        for (text, local) in [
            ("80", "127.0.0.1:80"),
            ("8080:80", "127.0.0.1:8080"),
            ("0:80", "127.0.0.1:0"),
            ("0.0.0.0:81:80", "0.0.0.0:81"),
            ("[::1]:81:80", "[::1]:81"),
        ] {
            assert_eq!(parse_ports(text), Some((local.parse().unwrap(), 80)), "{text}");
        }
        for text in ["", "0", "80:0", "65536", "53/udp", ":81:80", "0.0.0.0:80", "80-81"] {
            assert_eq!(parse_ports(text), None, "{text}");
        }
    }
}
