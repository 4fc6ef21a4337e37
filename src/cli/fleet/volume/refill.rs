//! `volume refill`, and the same offer of `node rm`.

use anyhow::Result;
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use fleet_types::api::ProjectView;
use fleet_types::volumes::VolumeChange;

use super::client::Client;
use super::inventory::confirm;

/// Starts a copy whose host is gone for good on another host, empty, so that it fills from the other copies.
///
/// This is for volumes with x-per-copy. It is refused unless another copy works, or with x-primary is the primary.
#[derive(Debug, clap::Args)]
pub(crate) struct Refill {
    #[command(flatten)]
    target: Target,
    /// A volume of that copy.
    #[arg(value_name = "VOLUME")]
    pub(super) args: Vec<String>,
}

impl Refill {
    pub(super) async fn run(&self, name: &str, console: &mut Console<'_>) -> Result<()> {
        Client::open(&self.target)?.change(&VolumeChange::Refill(name.to_owned())).await?;
        console
            .print(format_args!("The copy with {name} starts empty as soon as another host fits."))
    }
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
    let mut seen = std::collections::BTreeSet::new();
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
                "Start {name} empty on another host, so that it fills from the other copies?"
            );
            if !answer.unwrap_or_else(|| confirm(&question, console).is_ok()) {
                console.print(format_args!(
                    "{name} waits for its data. \"portolan volume refill {volume}\" starts it empty on another host, \
                     so that it fills from the other copies."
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
