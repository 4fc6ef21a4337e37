//! `secure --acl`: shows which callers would be refused, and then requires tokens.

use std::collections::BTreeMap;

use acl::Seen;
use anyhow::{Context as _, Result};
use cli_base::api::Api;
use cli_base::columns::{shown, table};
use cli_base::console::{Console, DONE};
use serde::Deserialize;
use status::DatacenterView;

use super::secure::confirm;
use crate::datacenter::with_tokens;

/// Maximum number of callers on the screen.
const SHOWN_MAX: usize = 200;

const CHANGES: &str = "\
Afterwards the HTTP ports refuse each request that no token allows. DNS, the registration of containers,
Compose projects and sudo on a server go on. Tokens can be made beforehand, with \"portolan acl\".";

/// How a command asks before it changes something.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asking {
    pub(super) dry_run: bool,
    pub(super) yes: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Survey {
    required: bool,
    callers: BTreeMap<String, Vec<Seen>>,
    silent: Vec<String>,
    powerful: Vec<Powerful>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Powerful {
    #[serde(rename = "AccessorID")]
    accessor: String,
    description: String,
}

impl Survey {
    fn print(&self, console: &mut Console<'_>) -> Result<()> {
        let all =
            self.callers.iter().flat_map(|(host, all)| all.iter().map(move |seen| (host, seen)));
        let mut all: Vec<_> = all.collect();
        all.sort_by_key(|(_, seen)| seen.age / 60);
        let row = |(host, seen): &(&String, &Seen)| {
            let token = if seen.has_unknown_token { "unknown" } else { "none" };
            let (count, age) = (seen.count.to_string(), format!("{}s ago", seen.age));
            [host.as_str(), &seen.address, &seen.program, token, &seen.request, &count, &age]
                .map(shown)
                .to_vec()
        };
        if all.is_empty() {
            console.print(
                "No host has seen a caller without a valid token since its agent has started.",
            )?;
        } else {
            let head = ["Host", "From", "Program", "Token", "First request", "Count", "Last"]
                .map(str::to_owned);
            let rows: Vec<_> =
                [head.to_vec()].into_iter().chain(all.iter().take(SHOWN_MAX).map(row)).collect();
            console.print(format_args!(
                "These callers have no valid token. With tokens, they are refused or get empty lists:\n{}",
                table(&rows)
            ))?;
        }
        if all.len() > SHOWN_MAX {
            console.print(format_args!("and {} more", all.len() - SHOWN_MAX))?;
        }
        if !self.silent.is_empty() {
            console.print(format_args!(
                "These hosts have not answered. One with an earlier release stays partly open: {}",
                shown(&self.silent.join(", "))
            ))?;
        }
        if !self.powerful.is_empty() {
            console.print("\nThese tokens may deploy, or make a token that may, and so are root on all hosts:")?;
        }
        for Powerful { accessor, description } in &self.powerful {
            console.print(format_args!("  {}  {}", shown(accessor), shown(description)))?;
        }
        if self.required { Ok(()) } else { console.print(format_args!("\n{CHANGES}")) }
    }
}

/// The survey lacks the callers in other datacenters, because they use no HTTP port of this one.
async fn print_links(api: &Api, console: &mut Console<'_>) -> Result<()> {
    let answer = api.send(reqwest::Method::GET, "internal/datacenters", &[], Vec::new()).await?;
    if answer.is_unknown_path() {
        return Ok(());
    }
    let others: Vec<DatacenterView> = answer.expect_ok()?.json()?;
    if others.is_empty() {
        return Ok(());
    }
    let names: Vec<_> = others.iter().map(|other| shown(&other.name)).collect();
    let advice = with_tokens(&names.join(", "));
    console.print(format_args!("\nCallers in other datacenters are not counted above.\n{advice}"))
}

pub(super) async fn require(api: &Api, asking: Asking, console: &mut Console<'_>) -> Result<u8> {
    let survey = api.put("internal/secure-survey", &[], Vec::new()).await;
    let survey: Survey = survey.context("Error asking the hosts for their callers")?.json()?;
    if !survey.required || asking.dry_run {
        survey.print(console)?;
        print_links(api, console).await?;
    }
    if asking.dry_run {
        return if survey.required {
            console.print("Tokens are required already.").map(|()| DONE)
        } else {
            Ok(DONE)
        };
    }
    if !survey.required && !asking.yes && !confirm("Do you want to require tokens now?", console)? {
        return console.fail("Tokens are not required. --yes confirms without a question.");
    }
    // If they are required already, this brings back a token for DNS that was deleted.
    api.put("internal/secure-acl", &[], Vec::new()).await.context("Error requiring tokens")?;
    console.print("Tokens are required. \"portolan secure --no-acl\" undoes this.").map(|()| DONE)
}

pub(super) async fn stop_requiring(
    api: &Api,
    asking: Asking,
    console: &mut Console<'_>,
) -> Result<u8> {
    console.print("Afterwards every client of an HTTP port may read and write all of Consul's data,\nand no token may deploy, unless the servers have acl.enabled.")?;
    if asking.dry_run {
        return Ok(DONE);
    }
    if !asking.yes && !confirm("Do you want that?", console)? {
        return console.fail("Nothing has changed. --yes confirms without a question.");
    }
    api.delete("internal/secure-acl", &[]).await.context("Error undoing \"secure --acl\"")?;
    console.print("The configuration of the servers decides about tokens again.").map(|()| DONE)
}
