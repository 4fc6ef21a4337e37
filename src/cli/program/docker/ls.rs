//! `docker`: shows what the containers of this host are registered as.

use anyhow::Result;
use base::model::host_port;
use cli_base::columns::{row, table};
use cli_base::console::{Console, DONE};
use cli_base::listing::{Listing, print_json};
use config::{ContainerNaming, host_name};
use docker::{Listed, Options, list_ports};
use serde_json::{Value, json};

use super::networks::{PluginProxy, RemoveNetworks};

/// Shows which containers are registered as services.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Docker {
    Ls(Ls),
    #[command(hide = true)]
    PluginProxy(PluginProxy),
    RemoveNetworks(RemoveNetworks),
}

/// Lists this host's containers and their services.
///
/// It shows each port of each running container, with the service that it is registered as, or the reason why it is not. It
/// asks the local Docker Engine and not the agent, so it also works before docker.register is switched on.
///
/// "ps" is short for this command. "compose ps" lists the containers of a project on all hosts.
#[derive(Debug, clap::Args)]
pub(crate) struct Ls {
    /// Show the names for this value of docker.naming: compose or registrator.
    #[arg(long, value_name = "naming", default_value = "compose")]
    naming: String,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

impl Docker {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Ls(ls) => ls.run(console).await,
            Self::PluginProxy(proxy) => proxy.run(console).await,
            Self::RemoveNetworks(remove) => remove.run(console).await,
        }
    }
}

impl Ls {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let Self { naming, listing, args } = self;
        if !args.is_empty() {
            return console.wrong_number_of_arguments(0, args.len());
        }
        let naming = match ContainerNaming::parse(&naming) {
            Ok(naming) => naming,
            Err(error) => return console.fail(error),
        };
        let host_name = host_name().unwrap_or_default();
        let options = Options { naming, host_name, address: "127.0.0.1".to_owned() };
        match list_ports(&options).await {
            Ok(listed) if listing.is_json() => {
                print_json(&listed.iter().map(object).collect::<Vec<_>>(), console).map(|()| DONE)
            }
            Ok(listed) => console.print(table(&rows(&listed))).map(|()| DONE),
            Err(why) => console.fail(format_args!("Error asking the Docker Engine: {why}")),
        }
    }
}

/// A port in JSON. It has either a service, or the reason why it is not registered.
fn object(Listed { container, port, service, checks }: &Listed) -> Value {
    let registered = service.as_ref().ok().map(|service| {
        json!({
            "ID": service.id,
            "Name": service.name,
            "Address": service.address,
            "Port": service.port,
            "Tags": service.tags,
            "Checks": checks.iter().map(|kind| kind.as_str()).collect::<Vec<_>>(),
        })
    });
    json!({"Container": container, "Port": port, "Service": registered, "Reason": service.as_ref().err()})
}

fn rows(listed: &[Listed]) -> Vec<Vec<String>> {
    let title = row(["CONTAINER", "PORT", "SERVICE", "FOUND AT", "CHECKS", "TAGS", "ID"]);
    let rows = listed.iter().map(|Listed { container, port, service, checks }| match service {
        Ok(service) => {
            // Without an address, it is a port of this host.
            let place = match service.address.as_str() {
                "" => service.port.to_string(),
                address => host_port(address, service.port),
            };
            let kinds: Vec<_> = checks.iter().map(|kind| kind.as_str()).collect();
            let kinds = if kinds.is_empty() { "none".to_owned() } else { kinds.join(",") };
            row([
                container,
                port,
                &service.name,
                &place,
                &kinds,
                &service.tags.join(","),
                &service.id,
            ])
        }
        Err(why) => row([container, port, "-", why]),
    });
    std::iter::once(title).chain(rows).collect()
}

#[cfg(test)]
mod tests {
    use base::model::{CheckKind, Service};

    use super::*;

    #[test]
    fn a_port_is_a_service_or_the_reason_is_shown() {
        let listed = |port: &str, service| Listed {
            container: "shop-web-1".to_owned(),
            port: port.to_owned(),
            service,
            checks: if port == "80/tcp" { vec![CheckKind::Http] } else { Vec::new() },
        };
        let (name, tags) = ("web".to_owned(), vec!["a".to_owned(), "b".to_owned()]);
        let service =
            Service { id: "w1".to_owned(), name, tags, port: 32768, ..Service::default() };
        let inside = Service {
            id: "d1".to_owned(),
            name: "db".to_owned(),
            address: "10.128.0.5".to_owned(),
            port: 5432,
            ..Service::default()
        };
        let rows = rows(&[
            listed("80/tcp", Ok(service)),
            listed("5432/tcp", Ok(inside)),
            listed("9/tcp", Err("not published".into())),
        ]);
        let want = "CONTAINER   PORT      SERVICE  FOUND AT         CHECKS  TAGS  ID\n\
                    shop-web-1  80/tcp    web      32768            http    a,b   w1\n\
                    shop-web-1  5432/tcp  db       10.128.0.5:5432  none          d1\n\
                    shop-web-1  9/tcp     -        not published";
        assert_eq!(table(&rows), want);
    }
}
