//! `volume refill`, and the same offer of `node rm`.

use std::collections::BTreeSet;

use anyhow::Result;
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use fleet_types::api::{ContainerView, ProjectView};
use fleet_types::volumes::VolumeChange;
use fleet_types::{Health, Phase};

use super::client::Client;
use super::inventory::confirm;

/// Refills a replica from the other replicas.
///
/// The replica starts with an empty volume.
///
/// If its host is gone, it starts on another one. On a host that is up, its present data stays as NAME.old-TIME.
/// This is for volumes with x-per-replica. It is refused unless another replica works, or with x-primary is the primary.
#[derive(Debug, clap::Args)]
pub(crate) struct Refill {
    #[command(flatten)]
    target: Target,
    /// Don't ask before setting the data on a host that is up aside.
    #[arg(long)]
    yes: bool,
    /// A volume of that replica.
    #[arg(value_name = "VOLUME")]
    pub(super) args: Vec<String>,
}

impl Refill {
    pub(super) async fn run(&self, name: &str, console: &mut Console<'_>) -> Result<()> {
        let client = Client::open(&self.target)?;
        let volumes = client.volumes().await?;
        let present = volumes.iter().find(|own| own.name == name && !own.users.is_empty());
        let Some(volume) = present.filter(|own| own.is_host_up) else {
            client.change(&VolumeChange::Refill(name.to_owned())).await?;
            return console.print(format_args!(
                "The replica with {name} starts empty as soon as another host fits."
            ));
        };

        let host = shown(&volume.host);
        if !self.yes {
            confirm(&format!("{host} is up. Set {name} aside there, and fill it anew?"), console)?;
        }
        client.change(&VolumeChange::Replace(name.to_owned())).await?;
        console.print(format_args!(
            "The replica with {name} stops, and starts empty on {host}. Its data stays there as {name}.old-TIME."
        ))
    }
}

/// The volumes of copies on a host that may have data which no other host has. If the host's removal `restores`, a
/// service without copies elsewhere gets its backup, which that command explains itself.
pub(crate) async fn last_volumes(api: &Api, host: &str, restores: bool) -> Result<Vec<String>> {
    let client = Client::of(api);
    let volumes = client.volumes().await?.into_iter();
    let newest = volumes.filter(|volume| volume.host == host && volume.is_newest);
    let mut last: BTreeSet<_> = newest.map(|volume| volume.name).collect();

    for view in client.fleet.projects().await? {
        for copy in view.containers.iter().filter(|copy| copy.host == host) {
            let name = &copy.instance.service;
            let Some(service) = view.project.services.get(name) else { continue };
            let mut copies = view.containers.iter().filter(|other| other.instance.service == *name);
            let volumes = service.volumes_of_copy(copy.instance.number);
            if restores && copies.all(|other| other.host == host) {
                last = &last - &volumes.collect();
            } else if !has_other_source(&view, copy) {
                last.extend(volumes);
            }
        }
    }
    Ok(last.into_iter().collect())
}

/// Whether a copy on another host has all data of this one.
fn has_other_source(view: &ProjectView, copy: &ContainerView) -> bool {
    let name = &copy.instance.service;
    let has_roles = view.project.services.get(name).is_some_and(|own| own.primary.is_some());
    let mut others = view.containers.iter().filter(|other| other.instance.service == *name);
    others.any(|ContainerView { host, is_host_up, report, .. }| {
        let works = report.phase == Phase::Running
            && report.health.is_none_or(|health| health == Health::Healthy);
        *host != copy.host && *is_host_up && if has_roles { report.is_primary() } else { works }
    })
}

/// Refills the copies that a removed host had, if `answer` or else the user says so. `projects` are from before
/// the removal.
pub(crate) async fn offer_refills(
    api: &Api,
    projects: &[ProjectView],
    host: &str,
    answer: Option<bool>,
    console: &mut Console<'_>,
) -> Result<u8> {
    let mut code = DONE;
    let mut seen = BTreeSet::new();
    for view in projects {
        for copy in view.containers.iter().filter(|copy| copy.host == host) {
            let service = view.project.services.get(&copy.instance.service);
            let volumes = service
                .into_iter()
                .flat_map(|service| service.volumes_of_copy(copy.instance.number));
            // Two services may share the volumes of their copies.
            let volumes: Vec<_> = volumes.filter(|volume| seen.insert(volume.clone())).collect();
            let Some(volume) = volumes.first() else { continue };
            // A restore may have given it another host.
            if Client::of(api).fleet.hosts().await?.volumes.get(volume).is_none_or(|at| at != host)
            {
                continue;
            }
            let name = shown(&copy.name);
            let question = format!(
                "Start {name} empty on another host, so that it fills from the other replicas?"
            );
            if !answer.unwrap_or_else(|| confirm(&question, console).is_ok()) {
                console.print(format_args!(
                    "{name} waits for its data. \"portolan volume refill {volume}\" starts it empty on another host, \
                     so that it fills from the other replicas."
                ))?;
                continue;
            }
            match Client::of(api).change(&VolumeChange::Refill(volume.clone())).await {
                Ok(_) => console
                    .print(format_args!("{name} starts empty as soon as another host fits."))?,
                Err(error) => {
                    code = console.fail(format_args!("{name} waits for its data: {error:#}"))?;
                }
            }
        }
    }
    Ok(code)
}
