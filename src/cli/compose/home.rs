//! `compose home`, and what `up` says of the home host.
//!
//! The order of the steps makes each interruption harmless. Until the paths are copied, the old host is the home host.
//! After that, a service whose volume has not followed yet starts nowhere, and the same command moves the rest.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use cli_fleet::volume::move_volumes;
use deploy::{ChangeRequest, Fleet, StandbyMove};
use engines::volumes::{PathRequest, Remote};
use fleet_types::Goal;
use fleet_types::api::{Accepted, Change, ContainerView, ProjectView, Relocation};
use fleet_types::standby::Standby;

use super::containers::not_deployed;
use super::failover;
use super::home_paths::{self, PathPlan};
use super::invocation::Invocation;
use super::progress::carry_out;

/// Maximum number of lines in a list.
const LINES_MAX: usize = 20;

/// Shows or changes the project's home host.
///
/// If the old home host is up, the project's volumes and writable bind mounts move from there, and their services stop
/// meanwhile. Otherwise the command says what the new host lacks, and asks.
///
/// With x-standby, the new host receives the data while the services run, and they stop only for the last snapshot. If the
/// old host is down, use "compose failover".
///
/// Without it, the services with writable bind mounts stop first. Each such path is copied to the same path on the new host and
/// verified, including the paths of services that aren't deployed. Read-only bind mounts are copied if the new host lacks
/// them, and their replicas are replaced one at a time. Then the volumes move, except those that a constraint keeps in
/// place, and the services start again. Services with one replica and published ports follow.
///
/// The command never overwrites a path that has content. It asks for confirmation if the new host already has a writable
/// bind mount, or other content at a read-only one; if a path is missing or empty there and isn't copied; if another project
/// on the old host mounts the same data (stop both projects, and move one after the other); or if the project has written
/// 200 paths or more, which is all that it remembers. While a lost home host hasn't been removed with "node rm", it asks
/// about each writable bind mount, because that host may return with newer data. After "down", it moves no data and always
/// asks.
///
/// It refuses to split data that two paths share through a symbolic link, or to leave the target of a link behind. It also
/// refuses if a failed move has left a copy, marked by .NAME.portolan-arriving. Move that copy aside first, because the
/// service may have written newer data since.
#[derive(Debug, clap::Args)]
pub(super) struct Home {
    /// Don't ask, although a service starts with other data or with none.
    #[arg(short, long)]
    yes: bool,
    /// The new home host.
    #[arg(value_name = "host")]
    host: Option<String>,
}

/// The move of one project.
struct Moving<'a> {
    invocation: &'a Invocation,
    fleet: &'a Fleet,
    view: &'a ProjectView,
    to: &'a str,
    relocation: &'a Relocation,
}

impl Home {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let (name, fleet) = (invocation.project_name()?, invocation.fleet()?);
        let Some(view) = fleet.project(&name).await? else {
            return self.run_after_down(invocation, &fleet, &name, console).await;
        };
        let Some(to) = &self.host else {
            return console.print(shown(&view.project.home)).map(|()| DONE);
        };
        let trial = fleet_types::api::Manner { is_dry_run: true, timeout: None };
        let answer = fleet.change(&name, &Change::Home(to.clone()), trial).await;
        let has_travelled_file = view.containers.iter().any(|copy| {
            let service = view.project.services.get(&copy.instance.service);
            copy.report.keeps_data.is_some()
                && service.is_some_and(|own| own.placement.stays.is_none())
        });
        if answer.is_err() && has_travelled_file {
            console.print_error(
                "A file that an earlier release has deployed can move only after the next \"up\".",
            )?;
        }
        let answer = answer?;
        let mut hosts = fleet.hosts().await?;
        if hosts.hosts.get(to).is_some_and(|host| !host.is_server) {
            console.print_error(format_args!(
                "{to} is no server, so commands can't run there, and each \"up\" syncs the read-only bind mounts of its own \
                 machine. \"portolan node promote {to}\" changes that."
            ))?;
        }
        let Accepted { relocation, dns, .. } = answer.ok_or_else(|| not_deployed(&name))?;
        let relocation = relocation.unwrap_or_default();
        let moving = Moving { invocation, fleet: &fleet, view: &view, to, relocation: &relocation };
        let plan = moving.plan_paths().await?;
        let unmoved = relocation.unmoved.iter().map(|(name, why)| format!("Volume {name}: {why}."));
        for line in unmoved.chain(plan.doubts.iter().cloned()).chain(dns) {
            console.print_error(shown(&line))?;
        }
        if invocation.dry_run {
            for item in plan.copies.iter().chain(relocation.moves.iter().flatten()) {
                console.print(shown(&format!("{item} would move to {to}.")))?;
            }
            return console.print(format_args!("{to} would be the home host.")).map(|()| DONE);
        }
        if !plan.doubts.is_empty() && !self.yes {
            confirm(to, console)?;
        }
        match hosts.standbys.remove(&name).filter(|record| !record.parts.is_empty()) {
            Some(record) => Box::pin(moving.carry_out_with_standby(record, &plan, console)).await,
            None => Box::pin(moving.carry_out(&plan, console)).await,
        }
    }

    /// A project with writable paths keeps its home host after `down`. Its mounts are unknown then, so nothing moves.
    async fn run_after_down(
        &self,
        invocation: &Invocation,
        fleet: &Fleet,
        name: &str,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let view = fleet.hosts().await?;
        if let Some(record) = view.standbys.get(name).filter(|record| !record.parts.is_empty()) {
            let Some(to) = &self.host else {
                return console.print(shown(&record.active.name)).map(|()| DONE);
            };
            return move_standby(invocation, name, record.clone(), to, console).await;
        }

        let home = view.data_homes.get(name).ok_or_else(|| not_deployed(name))?;
        let (from, paths) = (&home.host, home.listed_paths());
        let Some(to) = &self.host else { return console.print(shown(from)).map(|()| DONE) };
        let change = Change::Home(to.clone());
        fleet
            .change(name, &change, fleet_types::api::Manner { is_dry_run: true, timeout: None })
            .await?;
        let is_lost = home.is_lost(view.hosts.get(from).map(|view| &view.host));
        if is_lost || from != to {
            let fate = if is_lost {
                format!("has left the fleet with the machine that was {from}")
            } else {
                format!("stays on {from}, unless you run \"compose create\" first")
            };
            console.print_error(shown(&format!(
                "The data in {paths} {fate}. The next \"up\" would start with what {to} has."
            )))?;
            if !self.yes && !invocation.dry_run {
                confirm(to, console)?;
            }
        }
        let answer = fleet.change(name, &change, invocation.manner(None)).await?;
        answer.ok_or_else(|| not_deployed(name))?;
        let verb = if invocation.dry_run { "would be" } else { "is" };
        console.print(format_args!("{to} {verb} the home host of {name}.")).map(|()| DONE)
    }
}

/// Has the leader move a project with a standby, and waits for that.
async fn move_standby(
    invocation: &Invocation,
    name: &str,
    before: Standby,
    to: &str,
    console: &mut Console<'_>,
) -> Result<u8> {
    let fleet = invocation.fleet()?;
    let answer = fleet.change(name, &Change::Home(to.to_owned()), invocation.manner(None)).await?;
    answer.ok_or_else(|| not_deployed(name))?;
    if invocation.dry_run {
        return console.print(format_args!("{to} would be the home host.")).map(|()| DONE);
    }

    let moving = StandbyMove { project: name.to_owned(), before, to: Some(to.to_owned()) };
    failover::follow(&moving, invocation, &fleet, console).await
}

fn confirm(to: &str, console: &mut Console<'_>) -> Result<()> {
    let mut answer = String::new();
    if std::io::stdin().is_terminal() {
        console.print_error(format_args!("Make {to} the home host all the same? [y/N]"))?;
        std::io::stdin().read_line(&mut answer)?;
    }
    if !matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
        bail!("Nothing has changed. If {to} has the data that counts, agree with --yes");
    }
    Ok(())
}

impl Moving<'_> {
    fn on(&self, host: &str) -> Remote {
        Remote::new(Arc::new(self.fleet.clone()), host)
    }

    async fn plan_paths(&self) -> Result<PathPlan> {
        let Relocation { from, is_reachable, .. } = self.relocation;
        let source = from.as_ref().filter(|_| *is_reachable).map(|from| self.on(from));
        let all = home_paths::compare(self.relocation, source.as_ref(), &self.on(self.to)).await?;
        home_paths::plan(self.relocation, &all, self.to)
    }

    async fn carry_out(&self, plan: &PathPlan, console: &mut Console<'_>) -> Result<u8> {
        let (name, to) = (&self.view.name, self.to);
        // A service that has ended, such as a migration, must not run again for the move.
        let is_active = |name: &&String| {
            let mut own = self.view.containers.iter().filter(|own| own.instance.service == **name);
            self.view.project.services.get(*name).is_some_and(|service| {
                service.cron.is_some() && service.goal == Goal::Running
                    || own.any(|own| own.instance.wanted.is_active() || own.report.phase.is_alive())
            })
        };
        let stopped: BTreeSet<_> = plan.users.iter().filter(is_active).cloned().collect();
        if !stopped.is_empty() && self.send(Change::Stop(stopped.clone()), console).await? != DONE {
            bail!("The home host is unchanged; \"portolan compose start\" starts what has stopped");
        }
        let moved = async {
            self.copy_paths(plan, console).await?;
            let manner = self.invocation.manner(None);
            let answer = self.fleet.change(name, &Change::Home(to.to_owned()), manner).await?;
            console.print(format_args!("{to} is the home host of {name}."))?;
            if let Err(error) = self.confirm_paths(plan).await {
                console
                    .print_error(shown(&format!("The marks beside the copies stay: {error}")))?;
            }
            // A service may have written to an empty anonymous volume as it stopped.
            let latest = answer.and_then(|accepted| accepted.relocation);
            for volumes in &latest.as_ref().unwrap_or(self.relocation).moves {
                let volumes = Vec::from_iter(volumes.clone());
                let target = self.invocation.bound_target()?;
                let moving = move_volumes(&target, (&volumes, to), false, console);
                Box::pin(moving)
                    .await
                    .context("Not all volumes have moved; run this command again")?;
            }
            anyhow::Ok(())
        };
        let moved = Box::pin(moved).await;
        let started = if stopped.is_empty() {
            Ok(DONE)
        } else {
            self.send(Change::Start(stopped), console).await
        };
        moved?;
        if started? != DONE {
            return Ok(cli_base::console::FAILED);
        }
        // This changes nothing more, but waits for the containers that follow the project.
        self.send(Change::Home(to.to_owned()), console).await
    }

    /// All that the services write is in the standby, so they keep running while the other paths are copied.
    async fn carry_out_with_standby(
        &self,
        before: Standby,
        plan: &PathPlan,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        self.copy_paths(plan, console).await?;
        // The move goes on without this command, so the marks can't wait for its end.
        for path in &plan.copies {
            self.on(self.to).ask_path::<()>(path, PathRequest::Confirm).await?;
        }
        move_standby(self.invocation, &self.view.name, before, self.to, console).await
    }

    async fn copy_paths(&self, plan: &PathPlan, console: &mut Console<'_>) -> Result<()> {
        let Some(from) = self.relocation.from.as_ref().filter(|_| !plan.copies.is_empty()) else {
            return Ok(());
        };
        let (to, source, target) = (self.to, self.on(from), self.on(self.to));
        for path in &plan.copies {
            let has_host_ids =
                self.relocation.paths.get(path).is_some_and(|used| used.has_host_ids);
            let copied = source.copy_path(path, &target, has_host_ids).await;
            copied
                .with_context(|| format!("Error copying {path}, so {from} stays the home host"))?;
            console
                .print(shown(&format!("Copied {path} to {to}. The old data stays on {from}.")))?;
        }
        plan.check_arrival(&target).await
    }

    /// Removes the marks of the copies, also those of a command that was interrupted. Call this only when the new host is the
    /// home host, because until then the services may write the old paths again.
    async fn confirm_paths(&self, plan: &PathPlan) -> Result<()> {
        let mut paths =
            self.fleet.hosts().await?.data_homes.remove(&self.view.name).unwrap_or_default().paths;
        paths.extend(plan.copies.clone());
        for path in paths {
            self.on(self.to).ask_path::<()>(&path, PathRequest::Confirm).await?;
        }
        Ok(())
    }

    /// Sends a change, waits for it, and returns the exit code.
    async fn send(&self, change: Change, console: &mut Console<'_>) -> Result<u8> {
        let request = ChangeRequest::new(&self.view.name, change, self.invocation.manner(None));
        let ending = carry_out(request, self.invocation, self.fleet, console).await?;
        Ok(ending.ok_or_else(|| not_deployed(&self.view.name))?.code)
    }
}

/// Names the new containers that users would look for on the home host, and that have got another one.
pub(super) fn print_strays(
    before: Option<&ProjectView>,
    view: &ProjectView,
    console: &mut Console<'_>,
) -> Result<()> {
    let home = &view.project.home;
    // Another line explains the hosts of peers.
    let peers: BTreeSet<_> = fleet_types::peers::of(&view.project).into_iter().flatten().collect();
    let is_stray = |container: &&ContainerView| {
        let Some(service) = view.project.services.get(&container.instance.service) else {
            return false;
        };
        let placement = &service.placement;
        let mut earlier = before.iter().flat_map(|view| &view.containers);
        container.host != *home
            && (service.replicas == 1 || !placement.volumes.is_empty())
            && container.instance.number == 1
            && !service.is_global
            && placement.gathers()
            && !peers.contains(container.instance.service.as_str())
            && placement.constraints.is_empty()
            && !earlier.any(|old| old.name == container.name && old.host == container.host)
    };
    for container in view.containers.iter().filter(is_stray).take(LINES_MAX) {
        let ContainerView { name, host, instance, .. } = container;
        let why = &instance.history.reason;
        console.print_error(shown(&format!("{name} runs on {host}, not on {home}: {why}")))?;
    }
    Ok(())
}
