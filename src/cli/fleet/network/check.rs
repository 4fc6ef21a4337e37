//! `network check`: tests whether containers on all hosts can reach each other.

use anyhow::{Context as _, Result};
use cli_base::columns::table;
use cli_base::console::{Console, DONE, FAILED};
use cli_base::path::ApiPath;
use cli_base::target::Target;
use serde::Deserialize;

/// The largest number of hosts whose results are printed one by one.
const TABLE_HOSTS_MAX: usize = 12;

/// Tests the networks between all hosts.
///
/// It tests whether containers can reach each other, and says how to fix what is broken.
///
/// Each host sends packets of several lengths to all others, the way that those of containers take, and
/// asks for a name inside its own containers. The exit code is 0 only if all is well.
#[derive(Debug, clap::Args)]
pub(crate) struct Check {
    #[command(flatten)]
    target: Target,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// The result as the agent returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Report {
    mtu: u32,
    hosts: Vec<Host>,
    problems: Vec<Problem>,
    notes: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Host {
    name: String,
    /// The longest packet from each host; empty if this host has tested nothing.
    received: Vec<u32>,
    containers: usize,
    unresolved: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Problem {
    problem: String,
    cure: String,
}

impl Check {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let path = ApiPath::from("internal/network-check");
        let checked = self.target.open()?.put(path, &[], Vec::new()).await;
        let report: Report =
            checked.and_then(|answer| answer.json()).context("Error checking the networks")?;
        report.print(console)
    }
}

impl Report {
    fn print(&self, console: &mut Console<'_>) -> Result<u8> {
        if self.hosts.len() <= TABLE_HOSTS_MAX {
            console.print(format_args!("{}\n", self.table()))?;
        }
        for Problem { problem, cure } in &self.problems {
            console.print(format_args!("PROBLEM: {problem}\n  {cure}"))?;
        }
        for note in &self.notes {
            console.print(note)?;
        }
        if !self.problems.is_empty() {
            return Ok(FAILED);
        }
        let (hosts, mtu) = (self.hosts.len(), self.mtu);
        console.print(match hosts {
            1 => "Only one host takes part in networks, so there is no way to test.".to_owned(),
            _ => format!("All {hosts} hosts reach each other, with packets of up to {mtu} bytes."),
        })?;
        Ok(DONE)
    }

    /// One line for each host, with what it has received from the others.
    fn table(&self) -> String {
        let from = self.hosts.iter().map(|host| format!("FROM {}", host.name));
        let title = std::iter::once("HOST".to_owned()).chain(from);
        let mut rows: Vec<Vec<String>> = vec![title.chain(["NAMES".to_owned()]).collect()];
        for (index, host) in self.hosts.iter().enumerate() {
            let cell = |from: usize| match host.received.get(from) {
                _ if from == index => "-".to_owned(),
                None => "?".to_owned(),
                Some(0) => "nothing".to_owned(),
                Some(length) if *length < self.mtu => format!("{length} bytes"),
                Some(_) => "ok".to_owned(),
            };
            let names = match (host.received.len(), host.containers, host.unresolved.len()) {
                (0, _, _) => "?",
                (_, 0, _) => "no containers",
                (_, _, 0) => "ok",
                _ => "fail",
            };
            let cells = (0..self.hosts.len()).map(cell);
            let name = std::iter::once(host.name.clone());
            rows.push(name.chain(cells).chain([names.to_owned()]).collect());
        }
        table(&rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = r#"{"Mtu": 1450, "Later": 1, "Notes": ["A note."], "Problems": [
        {"Problem": "Something is broken.", "Cure": "Mend it."}], "Hosts": [
        {"Name": "h1", "Address": "10.0.0.1", "Received": [0, 1450, 1350], "Containers": 1, "Unresolved": []},
        {"Name": "h2", "Address": "10.0.0.2", "Received": [0, 0, 1450], "Containers": 0, "Unresolved": []},
        {"Name": "h3", "Address": "10.0.0.3", "Received": [], "Containers": 0, "Unresolved": []}]}"#;

    #[test]
    fn a_report_is_printed() {
        let mut report: Report = serde_json::from_str(REPORT).unwrap();
        let print = |report: &Report| {
            let (mut out, mut err) = (Vec::new(), Vec::new());
            let code = report.print(&mut Console::new(&mut out, &mut err)).unwrap();
            (code, String::from_utf8(out).unwrap())
        };
        let wanted = "\
HOST  FROM h1  FROM h2  FROM h3     NAMES
h1    -        ok       1350 bytes  ok
h2    nothing  -        ok          no containers
h3    ?        ?        -           ?

PROBLEM: Something is broken.
  Mend it.
A note.
";
        assert_eq!(print(&report), (FAILED, wanted.to_owned()));
        report.problems.clear();
        let (code, text) = print(&report);
        assert_eq!(code, DONE);
        assert!(
            text.ends_with("All 3 hosts reach each other, with packets of up to 1450 bytes.\n")
        );
    }
}
