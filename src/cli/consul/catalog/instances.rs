//! `catalog instances`: lists where services run, and whether they are healthy.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use base::model::{AGENT_CHECK, host_port};
use cli_base::columns::{printable, row};
use cli_base::console::{Console, DONE};
use cli_base::listing::Listing;
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use serde::Deserialize;

/// Lists service instances and their health.
///
/// Each has its host and address. Without SERVICE, it lists the instances of all services.
/// DNS leaves out instances that are critical.
#[derive(Debug, clap::Args)]
pub(crate) struct Instances {
    #[command(flatten)]
    target: Servers,
    #[command(flatten)]
    listing: Listing,
    #[arg(value_name = "SERVICE")]
    args: Vec<String>,
}

/// An instance as the HTTP API returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Instance {
    node: Node,
    service: Service,
    checks: Vec<Check>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Node {
    #[serde(rename = "Node")]
    name: String,
    address: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Service {
    #[serde(rename = "Service")]
    name: String,
    address: String,
    #[serde(default)]
    port: u16,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    #[serde(rename = "CheckID", default)]
    id: String,
    name: String,
    status: String,
}

impl Instances {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let api = self.target.open()?;
        let names: BTreeSet<_> = match self.args.as_slice() {
            [] => {
                let all = api.get_stored::<BTreeMap<String, Vec<String>>>("catalog/services", &[]);
                // The catalog lists `web` and `Web`, and finds the instances of both under each name.
                all.await
                    .context("Error listing services")?
                    .keys()
                    .map(|name| name.to_lowercase())
                    .collect()
            }
            [name] => [name.clone()].into(),
            more => return console.wrong_number_of_arguments(1, more.len()),
        };
        let mut rows = vec![row(["SERVICE", "HOST", "ADDRESS", "HEALTH"])];
        for name in &names {
            let path = ApiPath::named("health/service/", name);
            let found = api.get_stored::<Vec<Instance>>(path, &[]).await;
            let found = found.with_context(|| format!("Error listing the service {name:?}"))?;
            if found.is_empty() && !self.args.is_empty() {
                return console.fail(format_args!("There is no service {name:?}"));
            }
            rows.extend(found.iter().map(Instance::row));
        }
        self.listing.print(&rows, console).map(|()| DONE)
    }
}

impl Instance {
    fn row(&self) -> Vec<String> {
        let Self { node, service, checks } = self;
        let address = if service.address.is_empty() { &node.address } else { &service.address };
        let with = |status: &str| checks.iter().find(|check| check.status == status);
        let health = match with("critical").or_else(|| with("warning")) {
            Some(Check { id, status, .. }) if id == AGENT_CHECK => {
                format!("{status}: the host does not answer")
            }
            Some(Check { name, status, .. }) => format!("{status}: {name}"),
            None => "passing".to_owned(),
        };
        let address =
            if service.port == 0 { address.clone() } else { host_port(address, service.port) };
        let cells = [&service.name, &node.name, &address, &health];
        cells.into_iter().map(|cell| printable(cell).collect()).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn each_instance_has_its_address_and_its_worst_check() {
        let web = r#"[
            {"Node":{"Node":"h1","Address":"10.0.0.1"},"Service":{"Service":"web","Address":"","Port":80},
             "Checks":[{"Name":"load","Status":"warning"},{"Name":"up\u001b","Status":"critical"}]},
            {"Node":{"Node":"h2","Address":"10.0.0.2"},"Service":{"Service":"web","Address":"::1","Port":81},
             "Checks":[]},
            {"Node":{"Node":"h3","Address":"10.0.0.3"},"Service":{"Service":"web","Address":""},
             "Checks":[{"CheckID":"serfHealth","Name":"Serf Health Status","Status":"critical"}]}]"#;
        let answers = [(200, r#"{"Web":[],"gone":[],"web":[]}"#), (200, "[]"), (200, web)];
        let (code, out, _, _) = COMMANDS.run_with(&["catalog", "instances"], &answers);
        let want = "SERVICE  HOST  ADDRESS      HEALTH\n\
                    web      h1    10.0.0.1:80  critical: up\n\
                    web      h2    [::1]:81     passing\n\
                    web      h3    10.0.0.3     critical: the host does not answer\n";
        assert_eq!((code, out.as_str()), (0, want));
        let (code, _, err, _) = COMMANDS.run_with(&["catalog", "instances", "wbe"], &[(200, "[]")]);
        assert_eq!((code, err.as_str()), (1, "There is no service \"wbe\"\n"));
    }
}
