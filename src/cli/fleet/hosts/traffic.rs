//! `secure --traffic`: turns the encryption of the containers' traffic on or off.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;
use cli_base::columns::printable;
use cli_base::console::{Console, DONE};
use cli_base::hints::Cause;
use netspec::{Problem, TrafficSwitch};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::secure::confirm;
use super::tokens::Asking;

const ROUTE: &str = "internal/secure-traffic";
/// How long the command waits for all hosts. A thousand of them need a minute to try all ways.
const SWITCH_MAX: Duration = Duration::from_mins(5);
/// The time between two stages, in which the packets of the earlier one arrive.
const PAUSE: Duration = Duration::from_secs(1);

const TO_ON: &str = "\
The traffic of containers between hosts will go through WireGuard, if their kernels have it. Connections stay open.
  - The hosts need UDP port 4790 between them. This is tried first.
  - The MTU of containers is 60 bytes lower.
  - A host without WireGuard in its kernel can't join.";
const TO_OFF: &str = "\
Whoever is on the way between two hosts can then read and change the traffic of their containers.
The hosts need UDP port 4789 between them.";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Checked {
    hosts: Vec<CheckedHost>,
    problems: Vec<Problem>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CheckedHost {
    /// The longest packet from each host; empty if this host has tested nothing.
    received: Vec<u32>,
}

impl Checked {
    /// Whether a host has received nothing from another one that has taken part.
    fn is_blocked(&self) -> bool {
        self.hosts.iter().enumerate().any(|(to, host)| {
            let mut ways = host.received.iter().zip(&self.hosts).enumerate();
            ways.any(|(from, (length, sender))| {
                from != to && *length == 0 && !sender.received.is_empty()
            })
        })
    }
}

pub(super) async fn run(
    api: &Api,
    to_on: bool,
    asking: Asking,
    console: &mut Console<'_>,
) -> Result<u8> {
    console.print(if to_on { TO_ON } else { TO_OFF })?;
    if asking.dry_run {
        return Ok(DONE);
    }
    if !asking.yes && !confirm("Do you want to go on?", console)? {
        return console.fail("The encryption has not changed. --yes confirms without a question.");
    }
    if to_on {
        encrypt_traffic(api).await?;
        return console.print("The traffic between hosts is encrypted.").map(|()| DONE);
    }
    let was_encrypted: bool = api.get_json("internal/network-encryption", &[]).await?;
    let last = switch(api, Goal::Declined).await?;
    if !last.is_done {
        bail!("{}\nThe encryption is not off yet. Run this again", obstacles(&last));
    }
    // A cluster without networks has nothing to check.
    if was_encrypted && let Ok(answer) = api.put("internal/network-check", &[], Vec::new()).await {
        let checked: Checked = answer.json()?;
        if checked.is_blocked() {
            console.print_error(lines(&checked.problems))?;
            encrypt_traffic(api).await?;
            return console.fail("Plain packets don't arrive, so the traffic is encrypted again.");
        }
    }
    console.print("The traffic between hosts is not encrypted.").map(|()| DONE)
}

/// Turns the encryption on. If the hosts can't begin with it, they return to plain packets.
pub async fn encrypt_traffic(api: &Api) -> Result<()> {
    let last = switch(api, Goal::Encrypted).await?;
    if last.is_done {
        Ok(())
    } else if !last.is_encrypted && switch(api, Goal::Undecided).await?.is_done {
        bail!("{}\nThe traffic between hosts stays unencrypted", obstacles(&last))
    } else {
        bail!(
            "{}\nThe encryption does not work on all hosts. Fix that, and run this again",
            obstacles(&last)
        )
    }
}

/// Whether a conversion should encrypt. Ask before it, because each host leaves the networks for a moment to take a new lease.
pub(super) async fn is_due(api: &Api) -> Result<bool> {
    let is_settled: bool =
        api.get_json("internal/network-encryption", &[("or-needless", "")]).await?;
    Ok(!is_settled)
}

/// Encrypts the traffic of a cluster that has just become secure. The conversion stands even if that fails.
pub(super) async fn encrypt_by_default(api: &Api, console: &mut Console<'_>) -> Result<()> {
    match encrypt_traffic(api).await {
        Ok(()) => console.print("The traffic between hosts is encrypted."),
        Err(error) => console.print_error(format_args!(
            "Warning: {error:#}. \"portolan secure --traffic\" tries again."
        )),
    }
}

#[derive(Clone, Copy)]
enum Goal {
    Encrypted,
    Declined,
    /// The way back from a switch that has failed. `status` goes on asking for the encryption.
    Undecided,
}

/// Returns when the switch is done or can't go on.
async fn switch(api: &Api, goal: Goal) -> Result<TrafficSwitch> {
    let until = Instant::now() + SWITCH_MAX;
    loop {
        let is_late = Instant::now() > until;
        let answer = match goal {
            Goal::Encrypted => api.put(ROUTE, &[], Vec::new()).await,
            Goal::Declined => api.delete(ROUTE, &[]).await,
            Goal::Undecided => api.delete(ROUTE, &[("undecided", "")]).await,
        };
        match answer {
            // Status 500 means that the servers can't write at the moment.
            Err(error)
                if !is_late
                    && matches!(Cause::of(&error), Some(Cause::NoLeader | Cause::Refused(500))) => {
            }
            answer => {
                let switch: TrafficSwitch =
                    answer.context("Error switching the encryption")?.json()?;
                if switch.is_done || is_late || !switch.problems.is_empty() {
                    return Ok(switch);
                }
            }
        }
        sleep(PAUSE).await;
    }
}

fn obstacles(switch: &TrafficSwitch) -> String {
    if switch.problems.is_empty() {
        printable(&format!("These hosts have not switched: {}.", switch.waits_for.join(", ")))
            .collect()
    } else {
        lines(&switch.problems)
    }
}

fn lines(problems: &[Problem]) -> String {
    let line =
        |Problem { problem, cure }: &Problem| printable(&format!("{problem} {cure}")).collect();
    problems.iter().map(line).collect::<Vec<String>>().join("\n")
}
