//! `node rm`.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use base::limits::FIRST_SERVERS;
use cli_base::answer::StatusError;
use cli_base::api::Api;
use cli_base::columns::{printable, shown};
use cli_base::console::{Console, DONE};
use cli_base::path::ApiPath;
use cli_base::target::Servers;
use deploy::Fleet;
use engines::volumes::Remote;
use fleet_types::api::{ContainerView, FleetView, ProjectView};
use fleet_types::{OwnData, Placement};
use tokio::time::timeout;

use super::list::{Host, Hosts};
use super::standbys::{check_failed_over, vacate};
use crate::backup::{agree_to_removal, hand_over, recover};
use crate::dns_advice::EntryHosts;
use crate::volume::{confirm, last_volumes};

/// How long a host may take to show that it is up.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Removes a host from the cluster.
///
/// This also works for a host that is still running. If it is the active host of a project with x-standby, the command drains
/// it, and waits until the project has moved. If such a host is down, run "compose failover" first.
///
/// The backups that it keeps are first copied to another host. This replaces the gossip key and the join line. Hosts that wait for approval have to join again.
///
/// With --restore, the backups that the host keeps for other hosts are lost with it, and the command names them.
#[derive(Debug, clap::Args)]
pub(crate) struct Rm {
    #[command(flatten)]
    target: Servers,
    /// Also start its services on other hosts, with the data of their last backups. This shows their ages first, and asks.
    #[arg(long)]
    restore: bool,
    /// Also start its replicas with x-per-replica on other hosts, empty, so that they fill from the other replicas. Without this, it asks.
    #[arg(long)]
    refill: bool,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
    /// The name or the id of the host.
    #[arg(value_name = "HOST")]
    args: Vec<String>,
}

impl Rm {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let [name] = self.args.as_slice() else {
            return console.wrong_number_of_arguments(1, self.args.len());
        };
        let api = &self.target.open()?;
        let before = EntryHosts::read(api).await;
        let removed = Box::pin(self.carry_out(api, name, &before, console)).await;

        // The entry hosts have changed even if a restore has failed.
        api.learn_servers().await;
        before.advise(api, console).await?;
        removed
    }

    async fn carry_out(
        &self,
        api: &Api,
        name: &str,
        entry_hosts: &EntryHosts,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let last_volumes = self.agree_to_data(api, name, console).await?;
        if !self.restore {
            self.warn_of_visitors(api, name, entry_hosts, console).await?;
            move_standbys(api, name, console).await?;
            hand_over(api, name, self.yes, console).await?;
            return remove(api, name, self, &last_volumes, console).await;
        }
        let fleet = Fleet::new(api.clone(), false);
        let hosts = fleet.hosts().await?;
        let Some((host, _)) = hosts
            .hosts
            .iter()
            .find(|(own, view)| own.eq_ignore_ascii_case(name) || view.host.id == *name)
        else {
            return console.fail(format_args!("No host {name} runs containers. If it is removed already, run \"portolan backup restore --lost\""));
        };
        // Its lease would outlast a power cut by some seconds, so the host itself is asked.
        let disk = Remote::new(Arc::new(fleet), host);
        if timeout(ANSWER_MAX, disk.free_bytes()).await.is_ok_and(|answer| answer.is_ok()) {
            return console.fail(format_args!(
                "{name} is up, and has newer data than its backups. Move that with \"compose home\" or \"volume move\", or run \
                 \"node rm\" and then \"backup restore --lost\""
            ));
        }
        check_failed_over(&hosts, host)?;
        agree_to_removal(api, host, self.yes, console).await?;
        remove(api, name, self, &last_volumes, console).await
    }

    /// Returns the volumes of copies whose data may be on no other host. The user has to agree to that.
    async fn agree_to_data(
        &self,
        api: &Api,
        name: &str,
        console: &mut Console<'_>,
    ) -> Result<Vec<String>> {
        let hosts = empty_without_projects(Fleet::new(api.clone(), false).hosts().await)?.hosts;
        let found =
            hosts.iter().find(|(own, view)| own.eq_ignore_ascii_case(name) || view.host.id == name);
        let Some((host, _)) = found else { return Ok(Vec::new()) };

        let last = last_volumes(api, host, self.restore).await?;
        if !last.is_empty() && self.refill {
            bail!(
                "Nothing has changed: no replica on another host could fill {}, which may be the last with the data. \
                 Wait until another replica is the primary, or bring {host} back. Without --refill, the host can be removed",
                shown(&last.join(", "))
            );
        } else if !last.is_empty() && !self.yes {
            let names = shown(&last.join(", "));
            confirm(&format!("The newest data may be only in {names}. Remove {host}?"), console)?;
        }
        Ok(last)
    }

    /// A host without an identity reaches no copy on other hosts, so it can't serve until DNS has left it.
    async fn warn_of_visitors(
        &self,
        api: &Api,
        name: &str,
        entry_hosts: &EntryHosts,
        console: &mut Console<'_>,
    ) -> Result<()> {
        if entry_hosts.0.is_empty() {
            return Ok(());
        }
        let hosts = Fleet::new(api.clone(), false).hosts().await.unwrap_or_default().hosts;
        let found =
            hosts.iter().find(|(own, view)| own.eq_ignore_ascii_case(name) || view.host.id == name);
        let Some((host, _)) = found.filter(|(_, view)| view.is_up) else { return Ok(()) };
        let Some(site) = entry_hosts.names_at(host).first().copied() else { return Ok(()) };

        console.print_error(shown(&format!(
            "DNS may lead visitors of {site} to {host}, and they would fail. To lose none, first run \"portolan node label \
             {host} ingress=no\", and wait until \"portolan ingress ls\" no longer lists it."
        )))?;
        // The scripts of earlier releases expect no question.
        if !self.yes && std::io::stdin().is_terminal() {
            confirm(&format!("Remove {host} now?"), console)?;
        }
        Ok(())
    }
}

async fn move_standbys(api: &Api, name: &str, console: &mut Console<'_>) -> Result<()> {
    let fleet = Fleet::new(api.clone(), false);
    let hosts = empty_without_projects(fleet.hosts().await)?;
    let mut all = hosts.hosts.iter();
    match all.find(|(own, view)| own.eq_ignore_ascii_case(name) || view.host.id == name) {
        Some((host, _)) => vacate(&fleet, &hosts, host, console).await,
        None => Ok(()),
    }
}

/// A cluster that can't have projects refuses questions about them, and the removal has its own advice for that.
/// Any other failure ends the command, because the host may have data.
fn empty_without_projects<T: Default>(answer: Result<T>) -> Result<T> {
    const TOO_MANY_REQUESTS: u16 = 429;

    let is_refusal = |error: &StatusError| error.status < 500 && error.status != TOO_MANY_REQUESTS;
    match answer {
        Err(error) if error.downcast_ref().is_some_and(is_refusal) => Ok(T::default()),
        answer => answer.context("The host was not removed, because its data is unknown"),
    }
}

/// Removes all hosts that have an identity and are not this one.
pub async fn remove_all_but(api: &Api, id: &str) -> Result<()> {
    for host in Hosts::read(api)
        .await?
        .nodes
        .iter()
        .filter(|host| host.id != id && host.identity != "removed")
    {
        anyhow::ensure!(
            host.status != "alive",
            "{} is alive, so not all hosts are gone; use \"node rm --restore\"",
            host.shown()
        );
        api.delete(ApiPath::named("internal/node/", &host.id), &[]).await?;
    }
    Ok(())
}

async fn remove(
    api: &Api,
    name: &str,
    flags: &Rm,
    last_volumes: &[String],
    console: &mut Console<'_>,
) -> Result<u8> {
    let restores = flags.restore;
    let fleet = Fleet::new(api.clone(), false);
    let projects = empty_without_projects(fleet.projects().await)?;
    let before = empty_without_projects(fleet.hosts().await)?;
    let answer = api.delete(ApiPath::named("internal/node/", name), &[]).await;
    let host: Host = answer.context("Error removing the host")?.json()?;
    console.print(format_args!(
        "Removed {}. The gossip key and the join line are new: \"portolan cluster token\" on a server prints the line.",
        host.shown()
    ))?;

    let mut has_data = !last_volumes.is_empty();
    if has_data {
        let names = shown(&last_volumes.join(", "));
        console.print(format_args!("The newest data may be only in {names}. Keep that disk."))?;
    }
    for view in &projects {
        has_data |= explain_project(view, &before, &host.name, restores, console)?;
    }
    if host.runs_server || host.raft.is_some() {
        let advice = if has_data {
            "Lock that disk away, and wipe it when its data is safe"
        } else {
            "Erase that disk"
        };
        console.print(format_args!(
            "It was a server, and its disk has all secrets of the cluster. {advice}."
        ))?;
    }

    // The removal has succeeded, whatever this request does.
    let others = Hosts::read(api).await.map_or_default(|hosts| hosts.nodes);
    if host.raft.is_some() && others.iter().filter(|it| it.raft.is_some()).count() < FIRST_SERVERS {
        console
            .print("Fewer than three servers are left: \"portolan node add USER@HOST\" or \"portolan node promote HOST\" adds one.")?;
    }
    for other in others {
        if matches!(other.identity.as_str(), "none" | "waiting") {
            console
                .print(format_args!("{} has no identity, and has to join again.", other.shown()))?;
        }
    }
    let code = if restores { recover(api, None, console).await? } else { DONE };
    let answer = (flags.refill || flags.yes).then_some(flags.refill);
    Ok(crate::volume::offer_refills(api, &projects, &host.name, answer, console).await?.max(code))
}

/// Says what a project has had on a removed host. Returns whether it still needs data from there.
fn explain_project(
    view: &ProjectView,
    fleet: &FleetView,
    host: &str,
    restores: bool,
    console: &mut Console<'_>,
) -> Result<bool> {
    let mut services = BTreeSet::new();
    let mut has_data = false;
    let is_unwatched = fleet.hosts.get(host).is_none_or(|view| view.host.is_unwatched());
    let standby = fleet.standbys.get(&view.name);
    let moved = standby.filter(|record| !record.parts.is_empty() && record.active.name != host);
    for container in view.containers.iter().filter(|container| container.host == host) {
        services.insert(container.instance.service.as_str());
        if moved.is_some_and(|record| record.is_user(&container.instance.service)) {
            continue;
        }

        let service = view.project.services.get(&container.instance.service);
        let waits = service.is_some_and(|service| {
            let Placement { home, volumes, stays_for, .. } = &service.placement;
            home.is_some() || !volumes.is_empty() || *stays_for == Some(OwnData::Named)
        });
        has_data |= waits && !restores;
        if !restores && service.is_some_and(|service| !service.placement.volumes.is_empty()) {
            console.print(format_args!(
                "The volumes of {} are on that host. Keep its disk.",
                container.name
            ))?;
        }
        if !waits && let Some(why) = own_data(container, is_unwatched) {
            let ContainerView { name, instance, .. } = container;
            let waits = !instance.needed_anonymous.is_empty() || instance.has_luggage();
            has_data |= waits;
            let text = if waits {
                format!(
                    "{name} has data on that host: it {why}. It waits until \"portolan compose up -d --force-recreate {}\" \
                     starts it elsewhere without that data.",
                    instance.service
                )
            } else {
                format!("{name} starts elsewhere without its data on that host: it {why}.")
            };
            console.print(printable(&text).collect::<String>())?;
        }
    }

    if moved.and_then(|record| record.failover.as_ref()).is_some_and(|last| last.from == host) {
        has_data = true;
        console.print(format_args!(
            "The writes that the failover of {} has lost may be on its disk.",
            view.name
        ))?;
    }
    if view.project.home == host && !restores {
        console.print(format_args!(
            "It was the home host of {0}. \"portolan compose -p {0} home HOST\" names another one.",
            view.name
        ))?;
    }
    if !services.is_empty() {
        let services = Vec::from_iter(services).join(", ");
        console.print(format_args!(
            "It may still run {services} of {}, and knows their secrets.",
            view.name
        ))?;
    }
    Ok(has_data)
}

/// Why a replica may have data that it gives up with its host. Without an agent, a container that runs writes unseen.
fn own_data(container: &ContainerView, is_unwatched: bool) -> Option<&str> {
    let ContainerView { instance, report, .. } = container;
    if instance.has_luggage() {
        return Some("has anonymous volumes from a move");
    }

    let may_have_written = is_unwatched && report.phase.is_alive();
    if report.has_only_empty_volumes() && !may_have_written {
        return None;
    }
    report.keeps_data.as_deref()
}

#[cfg(test)]
mod tests {
    use fleet_types::Phase;
    use fleet_types::volumes::Luggage;

    use super::*;

    #[test]
    fn an_anonymous_volume_is_lost_data_unless_it_is_known_to_be_empty() {
        for (is_empty, phase, is_unwatched, has_data) in [
            (true, Phase::Running, false, false),
            (true, Phase::Running, true, true),
            (true, Phase::Exited, true, false),
            (false, Phase::Exited, false, true),
        ] {
            let mut container = ContainerView::default();
            container.report.phase = phase;
            container.report.keeps_data = Some("has an anonymous volume".to_owned());
            container.report.anonymous.entry("/data".to_owned()).or_default().is_empty = is_empty;
            assert_eq!(own_data(&container, is_unwatched).is_some(), has_data, "{container:?}");
        }

        let mut moved = ContainerView::default();
        let volumes = [("/data".to_owned(), "v".to_owned())].into();
        moved.instance.luggage = Some(Luggage { transfer: 1, volumes });
        assert!(own_data(&moved, false).is_some());
    }

    #[test]
    fn a_busy_or_failing_server_does_not_mean_that_the_host_has_no_data() {
        for (status, goes_on) in [(403, true), (404, true), (429, false), (500, false)] {
            let answer: Result<Vec<String>> = Err(StatusError::new(status, b"").into());
            assert_eq!(empty_without_projects(answer).is_ok(), goes_on, "{status}");
        }
    }
}
