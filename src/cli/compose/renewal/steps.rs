//! Decides what is removed, checks that nothing else is lost, and takes the steps in their order.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;

use anyhow::{Result, bail};
use bollard::query_parameters::ListContainersOptions;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use deploy::{ChangeRequest, FleetSnapshot};
use engines::Engines as _;
use fleet_types::api::{Change, Deployment, Manner, ProjectView};
use fleet_types::template::NamedVolume;
use fleet_types::{Instance, Report};

use super::followers::{followers_of, start_again};
use super::kept_volumes::spare_users;
use super::preview::Preview;
use crate::containers::engine_error;
use crate::deployment::is_yes;
use crate::network_changes::services_to_stop;
use crate::progress::carry_out;
use crate::removal::{Steps, hosts_of_volume};
use crate::volume_changes::{Consent, Difference, Differing, Fate, differing_volumes};

/// The flags of `up` that let it give data up.
pub(crate) struct Renewal<'a> {
    pub(crate) steps: Steps<'a>,
    pub(crate) snapshot: &'a FleetSnapshot,
    /// With `--renew-anon-volumes`, the named services; empty for all.
    pub(crate) anonymous: Option<&'a [String]>,
    /// Whether `--yes` is given.
    pub(crate) is_agreed: bool,
    /// The services that `--convert` removes afterwards.
    pub(crate) converted: BTreeSet<String>,
}

/// The volumes that differ from their definitions.
#[derive(Default)]
struct ChangedVolumes {
    /// Those that are created anew, each with what becomes of its data.
    renewed: BTreeMap<String, Fate>,
    /// The others, each with the definition that it has now.
    kept: BTreeMap<String, NamedVolume>,
}

impl Renewal<'_> {
    /// Removes what is in the way of a deployment. Its images are there by now. A dry run only returns those steps.
    pub(crate) async fn run(
        &self,
        change: &mut Change,
        console: &mut Console<'_>,
    ) -> Result<Preview> {
        let Change::Up(deployment) = change else { return Ok(Preview::default()) };
        if self.anonymous.is_some() && deployment.take_over.is_some() {
            bail!("A take-over keeps all volumes. Run \"up --renew-anon-volumes\" after it");
        }

        let ChangedVolumes { renewed: volumes, kept } =
            self.changed_volumes(deployment, console).await?;
        let mut services = self.renewed_services(deployment);
        for name in volumes.keys() {
            services.extend(Box::pin(self.users_to_remove(deployment, name)).await?);
        }
        let keepers = self.keepers(deployment, &services);
        let mut followers = BTreeMap::new();
        if let Some(view) = &self.snapshot.stored {
            check_no_own_data(view, &keepers, "nothing was removed")?;
            let removed = &services | &self.converted;
            followers = followers_of(view, &removed, deployment, self.snapshot.hosts.is_confined);
            start_again(&view.project, &followers, deployment);
        }

        deployment.removed_first.clone_from(&services);
        let stopped = Box::pin(services_to_stop(&self.steps, self.snapshot, deployment)).await?;
        let stopped = &stopped - &services;
        for name in &deployment.renewed_networks {
            let text = format_args!(
                "the network {name} has new settings, so its containers stop while it is created anew"
            );
            self.steps.invocation.warn(text, console)?;
        }
        Box::pin(spare_users(&self.steps, self.snapshot, deployment, &kept)).await;

        if self.steps.invocation.dry_run {
            let mut preview = Preview::default();
            if let Some(view) = &self.snapshot.stored {
                preview.add_removed(view, deployment, &keepers);
                preview.add_stopped(view, &followers, &stopped);
            }
            preview.add_volumes(&self.snapshot.hosts, self.steps.project, &volumes);
            return Ok(preview);
        }

        if !services.is_empty() || !volumes.is_empty() || !followers.is_empty() {
            // Nothing is removed for a deployment that the server would refuse.
            let manner = Manner { is_dry_run: true, timeout: None };
            self.steps.fleet.change(self.steps.project, change, manner).await?;
        }
        Box::pin(self.take_last_look(&services, &keepers, console)).await?;
        self.stop(followers.into_keys().collect(), "nothing was removed", console).await?;
        self.steps.remove(services, false, console).await?;
        for (name, fate) in &volumes {
            if *fate == Fate::OldData {
                self.steps.set_volume_aside(&self.snapshot.hosts, name, console).await?;
            } else {
                self.steps.delete_volume(&self.snapshot.hosts, name, console).await?;
            }
        }
        self.stop(stopped, "their network stays as it is", console).await?;
        Ok(Preview::default())
    }

    /// The services that are removed only for a named volume. They come back without their own data, which nobody has given up.
    fn keepers(&self, deployment: &Deployment, removed: &BTreeSet<String>) -> BTreeSet<String> {
        let keepers = removed.iter().filter(|name| {
            deployment.services.contains_key(*name)
                && !self.anonymous.is_some_and(|all| all.is_empty() || all.contains(name))
        });
        keepers.cloned().collect()
    }

    /// Stops the services, and fails if one of the `keepers` has written to its empty volumes as it stopped.
    async fn take_last_look(
        &self,
        services: &BTreeSet<String>,
        keepers: &BTreeSet<String>,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let mut copies = self.snapshot.stored.iter().flat_map(|view| &view.containers);
        let has_volumes = copies.any(|copy| {
            keepers.contains(&copy.instance.service) && !copy.report.anonymous.is_empty()
        });
        if !has_volumes {
            return Ok(());
        }

        self.steps.take(Change::Stop(services.clone()), console).await?;
        let view = self.steps.fleet.deployed(self.steps.project).await?;
        check_no_own_data(&view, keepers, "its users are only stopped, and \"start\" starts them")
    }

    /// Stops services that the deployment starts again.
    async fn stop(
        &self,
        services: BTreeSet<String>,
        outcome: &str,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let Steps { invocation, fleet, project, timeout } = self.steps;
        if services.is_empty() {
            return Ok(());
        }

        let request =
            ChangeRequest::new(project, Change::Stop(services), invocation.manner(timeout));
        let ending = carry_out(request, invocation, fleet, console).await?;
        if ending.is_some_and(|ending| ending.code != DONE) {
            bail!("The services have not stopped, so {outcome}. Another \"up\" continues");
        }
        Ok(())
    }

    /// A replacement inherits the volumes of its predecessor, so these services must have none.
    fn renewed_services(&self, deployment: &Deployment) -> BTreeSet<String> {
        let Some(view) = &self.snapshot.stored else { return BTreeSet::new() };
        let with_data = view.containers.iter().filter(|copy| copy.report.keeps_data.is_some());
        let with_data: BTreeSet<_> = with_data.map(|copy| &copy.instance.service).collect();
        let is_renewed = |name| {
            let is_named = self.anonymous.is_some_and(|all| all.is_empty() || all.contains(name));
            is_named && deployment.recreate.contains(name) && with_data.contains(name)
        };
        view.project.services.keys().filter(|name| is_renewed(*name)).cloned().collect()
    }

    /// Asks about each volume that differs from its definition, or warns of it.
    async fn changed_volumes(
        &self,
        deployment: &Deployment,
        console: &mut Console<'_>,
    ) -> Result<ChangedVolumes> {
        let Steps { invocation, project, .. } = self.steps;
        let asks = !self.is_agreed && !invocation.dry_run && std::io::stdin().is_terminal();
        let differences = Box::pin(differing_volumes(self.snapshot, project, deployment)).await;

        let mut changed = ChangedVolumes::default();
        for (name, Differing { difference, present }) in differences {
            let Difference { what, consent, fate } = difference;
            let fact = format!("the volume {name} exists with {what} than the files give it");
            let can_recreate = deployment.take_over.is_none() && consent != Consent::Never;
            let obeys_flag = can_recreate && consent == Consent::Flag;
            let outcome = match fate {
                Fate::OldData => "Its services then start empty, and its data stays as old data",
                Fate::Untouched => "The data that it mounts now stays where it is",
                Fate::Lost => "Its data will be lost",
            };
            let question = format!("Warning: {fact}. Create it anew? {outcome}.");
            if self.is_agreed && obeys_flag || can_recreate && asks && is_yes(&question, console)? {
                changed.renewed.insert(name, fate);
                continue;
            }

            let cure = if consent == Consent::Never {
                "Docker can't change a volume".to_owned()
            } else if obeys_flag {
                format!("\"up --yes\" creates it anew. {outcome}")
            } else {
                format!(
                    "To create it anew without its data, run \"down\" and \"portolan volume rm {name}\""
                )
            };
            invocation.warn(format_args!("{fact}, and stays as it is. {cure}"), console)?;
            changed.kept.insert(name, present);
        }
        Ok(changed)
    }

    /// The services that have to go with a volume. Fails if the volume would stay in use, or if the deployment
    /// doesn't bring one of them back. Only the Engines know all users, such as those with `volumes_from`.
    async fn users_to_remove(
        &self,
        deployment: &Deployment,
        volume: &String,
    ) -> Result<BTreeSet<String>> {
        let refusal = format!("The volume {volume} can't be created anew, so nothing was removed");
        let stored = || self.snapshot.stored.iter();
        let services = || stored().flat_map(|view| &view.project.services);
        let copies = || stored().flat_map(|view| &view.containers);
        let users = services().filter(|(_, service)| service.placement.volumes.contains(volume));
        let mut users: BTreeSet<_> = users.map(|(name, _)| name.clone()).collect();
        for host in hosts_of_volume(&self.snapshot.hosts, self.steps.project, volume) {
            let filters = Some([("volume".to_owned(), vec![volume.clone()])].into());
            let options = Some(ListContainersOptions { all: true, filters, ..Default::default() });
            let listed =
                async { self.steps.fleet.connect(host).await?.list_containers(options).await };
            for found in
                listed.await.map_err(|error| engine_error(error).context(refusal.clone()))?
            {
                let id = found.id.unwrap_or_default();
                let Some(copy) = copies().find(|copy| copy.report.id == id) else {
                    bail!("{refusal}: the container {:.12} on {host} uses it", shown(&id));
                };
                users.insert(copy.instance.service.clone());
            }
        }
        for (name, service) in services().filter(|(name, _)| users.contains(*name)) {
            let mut own = copies().filter(|copy| copy.instance.service == *name);
            let may_go = deployment.services.contains_key(name)
                || deployment.orphans.contains(name)
                || service.one_off_of.is_some() && !own.any(|copy| copy.report.phase.is_alive());
            if !may_go {
                bail!("{refusal}: {name} uses it, and is no part of this command");
            }
        }
        Ok(users)
    }
}

/// Fails if a replica of these services has data that its removal would drop.
fn check_no_own_data(view: &ProjectView, services: &BTreeSet<String>, outcome: &str) -> Result<()> {
    for copy in view.containers.iter().filter(|copy| services.contains(&copy.instance.service)) {
        if let Some(why) = own_data(&copy.instance, &copy.report) {
            bail!(
                "A volume can't be created anew, so {outcome}: {} would lose other data, because it {}. \
                 Add --renew-anon-volumes to give that up too",
                shown(&copy.name),
                shown(why)
            );
        }
    }
    Ok(())
}

/// Why a replica has data besides its named volumes. The run of a job passes none on.
fn own_data<'a>(instance: &Instance, report: &'a Report) -> Option<&'a str> {
    if instance.has_luggage() {
        return Some("has anonymous volumes from a move");
    }
    if instance.run.is_some() || report.has_only_empty_volumes() {
        return None;
    }
    report.keeps_data.as_deref()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_a_replica_without_content_may_go_with_a_named_volume() {
        for (report, has_data) in [
            (json!({}), false),
            (json!({"keeps_data": "has", "anonymous": {"/a": {"is_empty": true}}}), false),
            (json!({"keeps_data": "has", "anonymous": {"/a": {"is_empty": true}, "/b": {}}}), true),
            (json!({"keeps_data": "has"}), true),
        ] {
            let report: Report = from_value(report).unwrap();
            assert_eq!(own_data(&Instance::default(), &report).is_some(), has_data, "{report:?}");
        }
    }
}
