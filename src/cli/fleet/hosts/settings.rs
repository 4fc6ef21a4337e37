//! `node label`, `capacity`, `drain`, `activate` and `rebalance`: what the scheduler may put on a host.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use cli_base::columns::printable;
use cli_base::console::{Console, DONE, FAILED};
use cli_base::listing::{Listing, print_json};
use cli_base::target::Servers;
use deploy::{Fleet, StandbyMove};
use fleet_types::api::{ContainerView, HostChange, HostView, ProjectView};
use fleet_types::labels::{HOST_INGRESS, HOST_REBOOT};
use fleet_types::{Health, Options, OwnData, Wanted};
use tokio::time::{Instant, sleep};

use super::standbys::await_moves;
use crate::dns_advice::EntryHosts;

/// How long a drain may go on without any change, before the command stops waiting.
const STALL_MAX: Duration = Duration::from_mins(5);
/// How long the leader may take to plan after a change.
const PLAN_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
const MEBIBYTE: u64 = 1024 * 1024;

/// Sets or removes labels of a host.
///
/// It then prints all labels of the host. Constraints in Compose files choose by labels.
#[derive(Debug, clap::Args)]
pub(crate) struct Label {
    #[command(flatten)]
    target: Servers,
    #[command(flatten)]
    listing: Listing,
    /// The host, and then NAME=VALUE to set a label, or NAME- to remove one.
    #[arg(value_name = "HOST [LABEL]")]
    args: Vec<String>,
}

/// Sets a host's CPU and memory capacity.
///
/// The capacity is how much containers may reserve. The command prints the result.
#[derive(Debug, clap::Args)]
pub(crate) struct Capacity {
    #[command(flatten)]
    target: Servers,
    /// CPUs, such as 1.5; 0 for all that the host has.
    #[arg(long, value_name = "number", value_parser = parse_cpus)]
    cpus: Option<u64>,
    /// Memory, such as 512m or 4g; 0 for all that the host has.
    #[arg(long, value_name = "size", value_parser = parse_size)]
    memory: Option<u64>,
    /// The host.
    #[arg(value_name = "HOST")]
    args: Vec<String>,
}

/// Moves the replicas off a host.
///
/// The host gets no new containers of Compose projects until "node activate".
///
/// A project with x-standby moves to its standby host. Other containers whose data is on the host stay. The command names them, and then ends with 1.
#[derive(Debug, clap::Args)]
pub(crate) struct Drain {
    #[command(flatten)]
    target: Servers,
    /// Also move the containers whose anonymous volumes have content. They start with empty ones.
    #[arg(long)]
    discard_anonymous: bool,
    /// The name of the host.
    #[arg(value_name = "HOST")]
    args: Vec<String>,
}

/// Turns rebalancing on or off.
///
/// The setting applies to the whole cluster. The command prints it.
#[derive(Debug, clap::Args)]
pub(crate) struct Rebalance {
    #[command(flatten)]
    target: Servers,
    /// Without this, nothing changes.
    #[arg(value_name = "on|off")]
    args: Vec<String>,
}

impl Drain {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let [name] = self.args.as_slice() else {
            return console.wrong_number_of_arguments(1, self.args.len());
        };
        let (fleet, discards_anonymous) =
            (Fleet::new(self.target.open()?, false), self.discard_anonymous);
        let change =
            HostChange { is_drained: Some(true), discards_anonymous, ..HostChange::default() };
        let before = fleet.projects().await?;
        let hosts = fleet.hosts().await?;
        let host = hosts.hosts.keys().find(|own| own.eq_ignore_ascii_case(name)).unwrap_or(name);
        let moves = StandbyMove::all_from(host, &hosts);
        if fleet.change_host(name, &change).await?.settings.discards_anonymous != discards_anonymous
        {
            bail!("{name} is drained, but this server is too old for --discard-anonymous");
        }
        if discards_anonymous {
            await_discards(&fleet, name, &before).await?;
        }

        // The other containers leave during these moves, and are reported after them.
        let mut here = BTreeSet::new();
        if !moves.is_empty() {
            let all = before.iter().flat_map(|view| &view.containers);
            let running = all.filter(|own| own.host == *host && own.instance.wanted == Wanted::Run);
            here.extend(running.map(|container| container.name.clone()));
        }
        let failures = await_moves(&fleet, &moves, console).await?;
        let failures = failures.iter().map(|failure| format!("{failure}.")).collect();
        follow_drain(&fleet, name, here, failures, console).await
    }
}

/// Waits until the leader has seen that anonymous volumes may go. Until then, the reasons that an earlier drain has
/// left would end the command.
async fn await_discards(fleet: &Fleet, host: &str, before: &[ProjectView]) -> Result<()> {
    let deadline = Instant::now() + PLAN_MAX;
    for old in before {
        let freed = old
            .containers
            .iter()
            .filter(|container| stays_for_anonymous_volume(old, container, host));
        for ContainerView { name, .. } in freed {
            let Some(why) = old.progress.stuck.get(name) else { continue };
            while fleet
                .project(&old.name)
                .await?
                .is_some_and(|view| view.progress.stuck.get(name) == Some(why))
                && Instant::now() < deadline
            {
                sleep(PAUSE).await;
            }
        }
    }
    Ok(())
}

/// Whether a container is on `host`, and an anonymous volume keeps it there.
fn stays_for_anonymous_volume(view: &ProjectView, container: &ContainerView, host: &str) -> bool {
    let service = view.project.services.get(&container.instance.service);
    container.host.eq_ignore_ascii_case(host)
        && service.is_some_and(|service| service.placement.stays_for == Some(OwnData::Anonymous))
}

impl Rebalance {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let new = match self.args.as_slice() {
            [] => None,
            [word] if word == "on" || word == "off" => {
                Some(Options { rebalances: word == "on", guards_variables: None })
            }
            _ => bail!("Write on or off"),
        };
        let options = Fleet::new(self.target.open()?, false).options(new).await?;
        let state = if options.rebalances { "on" } else { "off" };
        console.print(format_args!("Rebalancing is {state}.")).map(|()| DONE)
    }
}

impl Label {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let Some((host, words)) = self.args.split_first() else {
            return console.wrong_number_of_arguments(1, 0);
        };
        let mut change = HostChange::default();
        for word in words {
            match (word.split_once('='), word.strip_suffix('-')) {
                (Some((name, value)), _) => {
                    change.labels.insert(name.to_owned(), Some(value.to_owned()))
                }
                (None, Some(name)) => change.labels.insert(name.to_owned(), None),
                (None, None) => {
                    bail!("Write {word}=VALUE to set the label, or {word}- to remove it")
                }
            };
        }

        let api = self.target.open()?;
        let concerns_ingress = change.labels.keys().any(|name| name.starts_with(HOST_INGRESS));
        let before =
            if concerns_ingress { EntryHosts::read(&api).await } else { EntryHosts::default() };

        let labels =
            Fleet::new(api.clone(), false).change_host(host, &change).await?.settings.labels;
        if self.listing.is_json() {
            print_json(&labels, console)?;
        } else {
            for (name, value) in labels {
                console.print(format_args!("{name}={value}"))?;
            }
        }
        before.advise(&api, console).await.map(|()| DONE)
    }
}

impl Capacity {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let [name] = self.args.as_slice() else {
            return console.wrong_number_of_arguments(1, self.args.len());
        };
        let change =
            HostChange { millicpus: self.cpus, memory: self.memory, ..HostChange::default() };
        let HostView { host, settings, .. } =
            Fleet::new(self.target.open()?, false).change_host(name, &change).await?;

        let millicpus = effective_capacity(settings.capacity.millicpus, host.capacity.millicpus);
        let mebibytes =
            effective_capacity(settings.capacity.memory, host.capacity.memory) / MEBIBYTE;
        let (whole, part) = (millicpus / 1000, millicpus % 1000 / 10);
        let text =
            format!("Containers may reserve {whole}.{part:02} CPUs and {mebibytes} MiB on {name}.");
        console.print(text).map(|()| DONE)
    }
}

/// A setting of 0 means that the capacity which the host reports counts.
fn effective_capacity(configured: u64, reported: u64) -> u64 {
    if configured == 0 { reported } else { configured }
}

fn parse_cpus(text: &str) -> Result<u64, &'static str> {
    thousandths(text).ok_or("write a number, such as 1.5")
}

fn parse_size(text: &str) -> Result<u64, &'static str> {
    // Unlike a Compose file, this flag also takes `4Gi`, as Kubernetes writes it.
    let text = text.trim();
    units::size::parse(text.strip_suffix(['i', 'I']).unwrap_or(text))
        .ok_or("write a size, such as 512m or 4g")
}

fn thousandths(text: &str) -> Option<u64> {
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    format!("{whole}{part:0<3}").parse().ok().filter(|_| part.len() <= 3 && !text.is_empty())
}

/// Lets a drained host run containers again.
pub(super) async fn activate(fleet: &Fleet, name: &str, console: &mut Console<'_>) -> Result<u8> {
    // With this label, the next reboot would also end a drain of an administrator.
    let labels = [(HOST_REBOOT.to_owned(), None)].into();
    fleet
        .change_host(name, &HostChange { is_drained: Some(false), labels, ..HostChange::default() })
        .await?;
    console.print(format_args!("{name} gets new containers again.")).map(|()| DONE)
}

/// Waits for the containers of a drained host, and names those that can't move. The exit code is 0 if none is left.
/// `here` and `failures` have what the command has seen so far.
async fn follow_drain(
    fleet: &Fleet,
    name: &str,
    mut here: BTreeSet<String>,
    mut failures: Vec<String>,
    console: &mut Console<'_>,
) -> Result<u8> {
    let mut changed_at = Instant::now();
    loop {
        let (projects, mut stuck, mut is_moving) = (fleet.projects().await?, Vec::new(), false);
        let containers = projects
            .iter()
            .flat_map(|view| view.containers.iter().map(move |container| (view, container)));
        let left: BTreeSet<_> = containers
            .clone()
            .filter(|(_, container)| is_leaving_host(container, name))
            .map(|(_, container)| &container.name)
            .collect();

        for (view, found) in containers {
            let ContainerView { name: container, host, instance, report, .. } = found;
            let is_here = host.eq_ignore_ascii_case(name);
            let has_failed = report.error.is_some() && !report.lacks_image;
            let has_arrived = report.order == instance.order
                && report.health != Some(Health::Starting)
                && !(instance.wanted == Wanted::Prepare && instance.history.has_run);
            // A container of "run" ends by itself, and is not ordered to run.
            let runs = instance.wanted == Wanted::Run || instance.wanted.is_leaving();
            if is_here && runs {
                let why = view.progress.stuck.get(container).map(|why| &why.sentence).or(view
                    .progress
                    .blocked
                    .get(&instance.service)
                    .map(|why| &why.sentence));
                is_moving |= why.is_none() || instance.is_handing_over(report);
                stuck.extend(
                    report.is_primary().then(|| format!("{container} is still the primary.")),
                );
                stuck.extend(why.map(|why| format!("{container} can't move: {why}")));
                here.insert(container.clone());
            } else if left.contains(container) || instance.wanted.is_leaving() {
                // Its predecessor stands for both, and may stay after all.
            } else if !is_here && (has_arrived || has_failed) && here.remove(container) {
                print_line(console, &format!("{container} has moved to {host}."))?;
                if let Some(trouble) = view.placed(found).diagnosis().trouble() {
                    failures.push(format!("{container} {trouble}"));
                }
                changed_at = Instant::now();
            } else {
                is_moving |= !is_here && here.contains(container);
            }
        }

        if is_moving && changed_at.elapsed() < STALL_MAX {
            sleep(PAUSE).await;
            continue;
        }

        failures.extend(stuck);
        failures.extend(
            is_moving
                .then(|| "Some containers still move; \"portolan status\" shows why.".to_owned()),
        );
        failures.iter().try_for_each(|line| print_line(console, line))?;
        print_line(
            console,
            &format!("{name} is drained, until \"portolan node activate {name}\"."),
        )?;
        return Ok(if failures.is_empty() { DONE } else { FAILED });
    }
}

fn is_leaving_host(container: &ContainerView, host: &str) -> bool {
    container.host.eq_ignore_ascii_case(host) && container.instance.wanted.is_leaving()
}

/// Prints a line without its control characters.
fn print_line(console: &mut Console<'_>, line: &str) -> Result<()> {
    console.print(printable(line).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processors_and_sizes_are_read_as_docker_writes_them() {
        let cpus =
            ["2", "1.5", ".25", "0", "", "-1", "1e3", "0.0001"].map(|text| parse_cpus(text).ok());
        assert_eq!(cpus, [Some(2000), Some(1500), Some(250), Some(0), None, None, None, None]);
        let sizes =
            ["0", "512m", "1.5G", "2Gi", "1 kb", "1 5g", "4x"].map(|text| parse_size(text).ok());
        assert_eq!(
            sizes,
            [Some(0), Some(512 << 20), Some(3 << 29), Some(2 << 30), Some(1024), None, None]
        );
    }
}
