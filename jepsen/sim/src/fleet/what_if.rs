//! Compares what `status -what-if` predicts with what the Engines do after a host has lost its power.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use controller::Admin;
use fleet_types::template::Blobs;
use fleet_types::what_if::{Harm, Target};
use fleet_types::{Health, Phase};
use tokio::time::sleep;

use super::processes::{Engines, Host};
use super::project::{DATABASE, PROJECT, VOLUME};

/// How long the leader gets to replace what it can.
const HEALING_TIME: Duration = Duration::from_mins(1);

/// The number of copies that work, by service.
type Copies = BTreeMap<String, usize>;

/// Returns the number of effects that were predicted and seen. The host has power again afterwards.
pub(super) async fn check_loss(
    victim: &mut Host,
    engines: &Engines,
    admin: &Admin,
) -> Result<usize, String> {
    let name = victim.link.name.clone();
    let state = admin.state().await.map_err(|error| error.to_string())?;
    let forecast = controller::forecast(state, &BTreeMap::new(), Some(&name), &Blobs::default());
    let effects = forecast.hosts.get(&name).ok_or(format!("{name} gets no forecast"))?;

    let loses_database =
        effects.iter().any(|effect| effect.harm == Harm::Loses && effect.name == full(DATABASE));
    if loses_database != victim.engine.volumes().iter().any(|volume| volume == VOLUME) {
        return Err(format!("the forecast is wrong about the data on {name}: {effects:?}"));
    }

    let (before, at_once) = (working(engines, None), working(engines, Some(&name)));
    victim.kill();
    victim.engine.cut_power();
    sleep(HEALING_TIME).await;
    let seen = harms(&before, &at_once, &working(engines, Some(&name)));
    victim.start();

    let of_services = effects.iter().filter(|effect| effect.target == Target::Service);
    let predicted: BTreeSet<_> =
        of_services.map(|effect| (effect.name.clone(), effect.harm)).collect();
    if predicted != seen {
        return Err(format!("the loss of {name} did {seen:?}, but the forecast was {effects:?}"));
    }
    Ok(seen.len())
}

fn harms(before: &Copies, at_once: &Copies, later: &Copies) -> BTreeSet<(String, Harm)> {
    let harm = |service: &String, count: usize| match later.get(service) {
        None => Some(Harm::Stops),
        Some(_) if !at_once.contains_key(service) => Some(Harm::Pauses),
        Some(left) => (*left < count).then_some(Harm::Weakens),
    };
    before
        .iter()
        .filter_map(|(service, count)| Some((full(service), harm(service, *count)?)))
        .collect()
}

fn working(engines: &Engines, without: Option<&str>) -> Copies {
    let mut copies = Copies::new();
    let others = engines.iter().filter(|(host, _)| Some(host.as_str()) != without);
    for (container, program) in others.flat_map(|(_, engine)| engine.contents()) {
        let is_healthy = container.report.health.is_none_or(|health| health == Health::Healthy);
        if container.report.phase == Phase::Running && is_healthy && program.exits_after.is_none() {
            *copies.entry(program.name).or_default() += 1;
        }
    }
    copies
}

fn full(service: &str) -> String {
    format!("{PROJECT}/{service}")
}
