//! `catalog`: lists the datacenters, nodes and services of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use cli_base::columns::row;
use cli_base::console::{Console, DONE};
use cli_base::flags::NoPair;
use cli_base::listing::{Listing, print_json};
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use serde::Deserialize;
use serde_json::json;

/// How many characters of a node's id the short list shows.
const ID_LETTERS: usize = 8;

/// Lists datacenters, nodes and services.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Catalog {
    Datacenters(Datacenters),
    Instances(super::instances::Instances),
    Nodes(Nodes),
    Services(Services),
}

/// Lists all known datacenters.
#[derive(Debug, clap::Args)]
pub(crate) struct Datacenters {
    #[command(flatten)]
    target: Servers,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Lists the nodes of a datacenter.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Nodes {
    #[command(flatten)]
    target: Servers,
    /// Show full ids, tagged addresses and metadata.
    #[arg(long)]
    detailed: bool,
    /// Show only nodes that match this filter expression.
    #[arg(long, value_name = "expression")]
    filter: Option<String>,
    /// Sort by round trip time from this node; _agent is the node of the agent.
    #[arg(long, value_name = "node")]
    near: Option<String>,
    /// Show only nodes with this metadata; may be repeated.
    #[arg(long = "node-meta", value_name = "key=value", value_parser = parse_pair)]
    node_meta: Vec<String>,
    /// Show only nodes that provide this service.
    #[arg(long, value_name = "name")]
    service: Option<String>,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Lists the services of a datacenter.
///
/// "instances" shows their hosts and health.
#[derive(Debug, clap::Args)]
pub(crate) struct Services {
    #[command(flatten)]
    target: Servers,
    /// Show only the services of this node.
    #[arg(long, value_name = "id or name")]
    node: Option<String>,
    /// Show only services on nodes with this metadata; may be repeated.
    #[arg(long = "node-meta", value_name = "key=value", value_parser = parse_pair)]
    node_meta: Vec<String>,
    /// Show each service's tags.
    #[arg(long)]
    tags: bool,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// A node as the HTTP API returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Host {
    #[serde(rename = "ID", default)]
    id: String,
    #[serde(rename = "Node")]
    name: String,
    #[serde(default)]
    address: String,
    #[serde(default)]
    datacenter: String,
    #[serde(default)]
    tagged_addresses: Option<BTreeMap<String, String>>,
    #[serde(default, alias = "NodeMeta")]
    meta: Option<BTreeMap<String, String>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeServices {
    services: BTreeMap<String, NodeService>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeService {
    service: String,
    #[serde(default)]
    tags: Option<Vec<String>>,
}

impl Catalog {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Datacenters(Datacenters { args, .. })
            | Self::Nodes(Nodes { args, .. })
            | Self::Services(Services { args, .. })
                if !args.is_empty() =>
            {
                console.wrong_number_of_arguments(0, args.len())
            }
            Self::Datacenters(datacenters) => datacenters.run(console).await,
            Self::Instances(instances) => instances.run(console).await,
            Self::Nodes(nodes) => nodes.run(console).await,
            Self::Services(services) => services.run(console).await,
        }
    }
}

impl Datacenters {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let found = self.target.open()?.get("catalog/datacenters", &[]).await;
        let names = found.and_then(|answer| answer.list::<String>());
        let names = names.context("Error listing datacenters")?;
        if self.listing.is_json() {
            return print_json(&names, console).map(|()| DONE);
        }
        for name in names {
            console.print(name)?;
        }
        Ok(DONE)
    }
}

/// Does what `catalog nodes` does without further flags.
pub async fn list_nodes(target: Servers, console: &mut Console<'_>) -> Result<u8> {
    Nodes { target, ..Nodes::default() }.run(console).await
}

impl Nodes {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let path = match &self.service {
            Some(service) => ApiPath::named("catalog/service/", service),
            None => ApiPath::from("catalog/nodes"),
        };
        let meta = with_colons(&self.node_meta);
        let mut query: Vec<_> = meta.iter().map(|pair| ("node-meta", pair.as_str())).collect();
        query.extend(self.near.iter().map(|near| ("near", near.as_str())));
        query.extend(self.filter.iter().map(|filter| ("filter", filter.as_str())));
        let nodes = self.target.open()?.get_stored::<Option<Vec<Host>>>(path, &query).await;
        let nodes = nodes.context("Error listing nodes")?.unwrap_or_default();
        if nodes.is_empty() && !self.listing.is_json() {
            console.print_error("No nodes match the given query - try expanding your search.")?;
            return Ok(DONE);
        }
        let mut rows = vec![if self.detailed {
            row(["Node", "ID", "Address", "DC", "TaggedAddresses", "Meta"])
        } else {
            row(["Node", "ID", "Address", "DC"])
        }];
        rows.extend(nodes.iter().map(|node| self.line(node)));
        self.listing.print(&rows, console)?;
        Ok(DONE)
    }

    /// The row of a node in the list.
    fn line(&self, node: &Host) -> Vec<String> {
        if !self.detailed {
            let letters = if self.listing.is_json() { usize::MAX } else { ID_LETTERS };
            let id: String = node.id.chars().take(letters).collect();
            return row([&node.name, &id, &node.address, &node.datacenter]);
        }
        let tagged = joined(node.tagged_addresses.as_ref());
        let meta = joined(node.meta.as_ref());
        row([&node.name, &node.id, &node.address, &node.datacenter, &tagged, &meta])
    }
}

impl Services {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let services = self.read().await.context("Error listing services")?;
        if self.listing.is_json() {
            let all = services.iter().map(|(name, tags)| json!({"Name": name, "Tags": tags}));
            return print_json(&all.collect::<Vec<_>>(), console).map(|()| DONE);
        }
        if services.is_empty() {
            console
                .print_error("No services match the given query - try expanding your search.")?;
            return Ok(DONE);
        }
        if !self.tags {
            for name in services.keys() {
                console.print(name)?;
            }
            return Ok(DONE);
        }
        let width = services.keys().map(|name| name.chars().count()).max().unwrap_or(0) + 6;
        for (name, tags) in &services {
            let tags = tags.iter().map(String::as_str).collect::<Vec<_>>().join(",");
            console.print(format_args!("{name:width$}{tags}"))?;
        }
        Ok(DONE)
    }

    async fn read(&self) -> Result<BTreeMap<String, BTreeSet<String>>> {
        let api = self.target.open()?;
        let meta = with_colons(&self.node_meta);
        let query: Vec<_> = meta.iter().map(|pair| ("node-meta", pair.as_str())).collect();
        let mut services: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let Some(node) = &self.node else {
            let all: BTreeMap<String, Option<Vec<String>>> =
                api.get_stored("catalog/services", &query).await?;
            let sets = all.into_iter().map(|(name, tags)| (name, tags.into_iter().flatten()));
            return Ok(sets.map(|(name, tags)| (name, tags.collect())).collect());
        };
        let found: Option<NodeServices> =
            api.get_stored(ApiPath::named("catalog/node/", node), &query).await?;
        for service in found.into_iter().flat_map(|found| found.services.into_values()) {
            let tags = service.tags.into_iter().flatten();
            services.entry(service.service).or_default().extend(tags);
        }
        Ok(services)
    }
}

fn parse_pair(text: &str) -> Result<String, NoPair> {
    let wrong = || NoPair(text.to_owned());
    text.contains('=').then(|| text.to_owned()).ok_or_else(wrong)
}

/// Turns `key=value` into `key:value`, the form of the HTTP API.
fn with_colons(pairs: &[String]) -> Vec<String> {
    pairs.iter().map(|pair| pair.replacen('=', ":", 1)).collect()
}

/// Formats a map as `name=value`, with a comma between two pairs.
fn joined(map: Option<&BTreeMap<String, String>>) -> String {
    let pairs = map.into_iter().flatten().map(|(name, value)| format!("{name}={value}"));
    pairs.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    #[test]
    fn output_is_consuls() {
        let nodes = r#"[{"ID":"27337552-d833-4692-0d18-2c7677820165","Node":"vm",
            "Address":"127.0.0.1","Datacenter":"dc1","TaggedAddresses":{"wan":"2","lan":"1"},
            "Meta":{"k":""}}]"#;
        let services = r#"{"web":["b","a"],"consul":[]}"#;
        let node = r#"{"Node":{},"Services":{"w1":{"Service":"web","Tags":["x"]},
            "w2":{"Service":"web","Tags":["a","x"]}}}"#;
        let table: [(&[&str], &str, &str, &str); 7] = [
            (&["catalog", "datacenters"], r#"["dc1","dc2"]"#, "catalog/datacenters", "dc1\ndc2\n"),
            (
                &["catalog", "nodes", "-node-meta=a=b"],
                nodes,
                "catalog/nodes?node-meta=a%3Ab",
                "Node  ID        Address    DC\nvm    27337552  127.0.0.1  dc1\n",
            ),
            (
                &["catalog", "nodes", "-detailed"],
                nodes,
                "catalog/nodes",
                "Node  ID                                    Address    DC   \
                 TaggedAddresses  Meta\n\
                 vm    27337552-d833-4692-0d18-2c7677820165  127.0.0.1  dc1  lan=1, wan=2     k=\n",
            ),
            (&["catalog", "services"], services, "catalog/services", "consul\nweb\n"),
            (
                &["catalog", "services", "-tags"],
                services,
                "catalog/services",
                "consul      \nweb         a,b\n",
            ),
            (
                &["catalog", "services", "-tags", "-node=n"],
                node,
                "catalog/node/n",
                "web      a,x\n",
            ),
            (
                &["catalog", "nodes", "-service=web"],
                nodes,
                "catalog/service/web",
                "Node  ID        Address    DC\nvm    27337552  127.0.0.1  dc1\n",
            ),
        ];
        for (line, body, path, shown) in table {
            let (code, out, err, requests) = COMMANDS.run_with(line, &[(200, body)]);
            assert_eq!((code, out.as_str(), err.as_str()), (0, shown, ""), "{line:?}");
            assert_eq!(requests, [format!("GET /v1/{path}")], "{line:?}");
        }
        let (code, _, err, _) =
            COMMANDS.run_with(&["catalog", "services", "-node=n"], &[(200, "null")]);
        let expected = "No services match the given query - try expanding your search.\n";
        assert_eq!((code, err.as_str()), (0, expected));
        let (code, _, err, _) = COMMANDS.run_with(&["catalog", "nodes", "-stale=false", "x"], &[]);
        assert_eq!((code, err.as_str()), (1, "Too many arguments (expected 0, got 1)\n"));
    }
}
