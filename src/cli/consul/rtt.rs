//! `rtt`: estimates the round trip time between two nodes from their network coordinates.

use anyhow::{Context as _, Result};
use cli_base::api::{Api, agent_self};
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use serde::Deserialize;

use super::event::node_name;
use super::membership::usage;

/// Estimates the round-trip time between two nodes.
///
/// By default, the second node is that of the agent.
#[derive(Debug, clap::Args)]
pub(super) struct Rtt {
    #[command(flatten)]
    target: Target,
    /// Use the coordinates of servers across datacenters. Names then have the form NODE.DATACENTER.
    #[arg(long)]
    wan: bool,
    #[arg(value_name = "NODE")]
    args: Vec<String>,
}

/// The coordinate of one node, as the HTTP API returns it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    node: String,
    #[serde(default)]
    segment: String,
    coord: Coordinate,
}

/// The coordinates of the servers of one datacenter. The area is the set of servers that gossip
/// with each other across datacenters.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Area {
    datacenter: String,
    #[serde(rename = "AreaID", default)]
    id: String,
    coordinates: Option<Vec<Entry>>,
}

/// The network coordinate of a node, with times in seconds.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Coordinate {
    vec: Vec<f64>,
    adjustment: f64,
    height: f64,
}

impl Coordinate {
    /// The round trip time in seconds; `None` if the coordinates have different dimensions.
    fn seconds_to(&self, other: &Self) -> Option<f64> {
        if self.vec.len() != other.vec.len() {
            return None;
        }
        let pairs = self.vec.iter().zip(&other.vec);
        let apart = pairs.map(|(one, two)| (one - two) * (one - two)).sum::<f64>().sqrt();
        let raw = apart + self.height + other.height;
        let adjusted = raw + self.adjustment + other.adjustment;
        Some(if adjusted > 0.0 { adjusted } else { raw })
    }
}

/// The coordinate of a node. Only coordinates of the same area can be compared.
struct Position {
    node: String,
    /// The network segment, or with --wan the area.
    area: String,
    coordinate: Coordinate,
}

impl Rtt {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !(1..=2).contains(&self.args.len()) {
            console.print_error("One or two node names must be specified\n")?;
            return usage(console, "rtt");
        }
        if self.wan && self.args.iter().any(|name| wan_name(name).is_none()) {
            return console
                .fail("Node names must be specified as <node name>.<datacenter> with -wan");
        }
        let api = self.target.open()?;
        let first = self.args.first().cloned().unwrap_or_default();
        let second = match self.args.get(1) {
            Some(name) => name.clone(),
            None if self.wan => wan_self(&api).await.context("Unable to look up agent info")?,
            None => node_name(&api).await.context("Unable to look up agent info")?,
        };
        let found = if self.wan { areas(&api).await } else { nodes(&api).await };
        let all = found.context("Error getting coordinates")?;
        let of = |name: &String| -> Vec<&Position> {
            all.iter().filter(|position| position.node.eq_ignore_ascii_case(name)).collect()
        };
        let (from, to) = (of(&first), of(&second));
        for (name, positions) in [(&first, &from), (&second, &to)] {
            if positions.is_empty() {
                return console.fail(format_args!("Could not find a coordinate for node {name:?}"));
            }
        }
        let mut pairs = from.iter().flat_map(|one| to.iter().map(move |two| (one, two)));
        let same_area = pairs.find(|(one, two)| one.area == two.area);
        let seconds = same_area.and_then(|(one, two)| one.coordinate.seconds_to(&two.coordinate));
        let Some(seconds) = seconds else {
            return console.fail(format_args!(
                "Could not find a set of compatible coordinates for nodes {first:?} and {second:?}"
            ));
        };
        let source = if self.wan { "WAN" } else { "LAN" };
        let millis = seconds * 1000.0;
        console.print(format_args!(
            "Estimated {first} <-> {second} rtt: {millis:.3} ms (using {source} coordinates)"
        ))?;
        Ok(DONE)
    }
}

/// Splits a name of the form NODE.DATACENTER.
fn wan_name(name: &str) -> Option<(&str, &str)> {
    name.rsplit_once('.').filter(|(node, datacenter)| !node.is_empty() && !datacenter.is_empty())
}

/// Reads the name of the agent's node in the form NODE.DATACENTER.
async fn wan_self(api: &Api) -> Result<String> {
    let own = agent_self(api).await?;
    let text = |name: &str| own["Config"][name].as_str().unwrap_or_default().to_owned();
    Ok(format!("{}.{}", text("NodeName"), text("Datacenter")))
}

/// Reads the coordinates of the nodes in this datacenter.
async fn nodes(api: &Api) -> Result<Vec<Position>> {
    let entries = api.get_stored::<Vec<Entry>>("coordinate/nodes", &[]).await?;
    let position = |entry: Entry| {
        let Entry { node, segment: area, coord: coordinate } = entry;
        Position { node, area, coordinate }
    };
    Ok(entries.into_iter().map(position).collect())
}

/// Reads the coordinates of the servers of all datacenters.
async fn areas(api: &Api) -> Result<Vec<Position>> {
    let areas = api.get_json::<Vec<Area>>("coordinate/datacenters", &[]).await?;
    let all = areas.into_iter().flat_map(|area| {
        let (datacenter, id) = (area.datacenter, area.id);
        let entries = area.coordinates.unwrap_or_default().into_iter();
        entries.map(move |entry| Position {
            node: format!("{}.{datacenter}", entry.node),
            area: id.clone(),
            coordinate: entry.coord,
        })
    });
    Ok(all.collect())
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    const NODES: &str = r#"[
        {"Node":"a","Segment":"","Coord":{"Vec":[0.003,0],"Error":1.5,"Adjustment":0,"Height":0.00001}},
        {"Node":"b","Segment":"","Coord":{"Vec":[0,0.004],"Error":1.5,"Adjustment":0.0005,"Height":0.00001}},
        {"Node":"c","Segment":"x","Coord":{"Vec":[0,0],"Error":1.5,"Adjustment":0,"Height":0}}]"#;

    #[test]
    fn round_trip_time_is_estimated() {
        let (code, out, _, requests) = COMMANDS.run_with(&["rtt", "a", "b"], &[(200, NODES)]);
        let expected = "Estimated a <-> b rtt: 5.520 ms (using LAN coordinates)\n";
        assert_eq!((code, out.as_str()), (0, expected));
        assert_eq!(requests, ["GET /v1/coordinate/nodes"]);
        let own = (200, r#"{"Config":{"NodeName":"a","Datacenter":"dc1"}}"#);
        let (_, out, _, _) = COMMANDS.run_with(&["rtt", "a"], &[own, (200, NODES)]);
        assert_eq!(out, "Estimated a <-> a rtt: 0.020 ms (using LAN coordinates)\n");
        let wan = format!(r#"[{{"Datacenter":"dc1","AreaID":"wan","Coordinates":{NODES}}}]"#);
        let (_, out, _, requests) =
            COMMANDS.run_with(&["rtt", "-wan", "b.dc1"], &[own, (200, &wan)]);
        assert_eq!(out, "Estimated b.dc1 <-> a.dc1 rtt: 5.520 ms (using WAN coordinates)\n");
        assert_eq!(requests[1], "GET /v1/coordinate/datacenters");
    }

    /// Arguments, the answers of the agent, the expected error.
    type Row = (&'static [&'static str], &'static [(u16, &'static str)], &'static str);

    #[test]
    fn nodes_that_cannot_be_compared_are_reported() {
        let table: [Row; 5] = [
            (&["rtt", "a", "z"], &[(200, NODES)], "Could not find a coordinate for node \"z\"\n"),
            (
                &["rtt", "a", "c"],
                &[(200, NODES)],
                "Could not find a set of compatible coordinates for nodes \"a\" and \"c\"\n",
            ),
            (
                &["rtt", "-wan", "a"],
                &[],
                "Node names must be specified as <node name>.<datacenter> with -wan\n",
            ),
            (
                &["rtt", "a", "b"],
                &[(500, "no")],
                "Error getting coordinates: Unexpected response code: 500 (no)\n",
            ),
            (&["rtt"], &[], "One or two node names must be specified\n"),
        ];
        for (line, answers, expected) in table {
            let (code, _, err, _) = COMMANDS.run_with(line, answers);
            assert_eq!(code, 1);
            assert!(err.starts_with(expected), "{line:?}: {err}");
        }
    }
}
