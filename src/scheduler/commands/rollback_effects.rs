//! Names the version that a rollback brings back, and all that it takes away (pure).

use fleet_types::api::{Action, Decision};
use fleet_types::ingress::lost_protections;
use fleet_types::{Project, Service};

/// What a version lacks. The number is that of the version.
#[derive(Clone, Copy, Debug, thiserror::Error)]
enum Lack<'a> {
    #[error("version {0} doesn't have this service")]
    Service(u64),
    #[error("version {0} doesn't have this job")]
    Job(u64),
    #[error("version {0} doesn't have this route of {1}")]
    Route(u64, &'a str),
    #[error("version {0} serves this address without {1}")]
    Protection(u64, &'a str),
    #[error("version {0} doesn't publish this port of {1}")]
    Port(u64, &'a str),
    #[error("version {0} doesn't run {1} on a schedule")]
    Schedule(u64, &'a str),
    #[error("version {0} doesn't mount this volume in {1}; its data stays")]
    Mount(u64, &'a str),
    #[error("version {0} doesn't back {1} up")]
    Backup(u64, &'a str),
}

/// The decisions of the rollback that has made `after` out of `before`. The first one names the version.
pub fn rollback_effects(name: &str, before: &Project, after: &Project) -> Vec<Decision> {
    let version = after.history.last().map_or(0, |last| last.restores.unwrap_or(last.number));
    let decision = |action, name, reason: String| Decision {
        action,
        name,
        host: String::new(),
        reason: reason.into(),
    };
    let reason = format!("it goes back to version {version}");
    let removed = before
        .services
        .iter()
        .flat_map(|(service, old)| losses(version, service, old, after.services.get(service)));
    let [old_routes, new_routes] =
        [before, after].map(|project| project.routes().map(|(_, route)| route));
    let opened = lost_protections(old_routes, new_routes).into_iter().map(|(route, key)| {
        (format!("protection of {}", route.url()), Lack::Protection(version, key))
    });
    let removed =
        removed.chain(opened).map(|(name, lack)| decision(Action::Remove, name, lack.to_string()));
    [decision(Action::RollBack, name.to_owned(), reason)].into_iter().chain(removed).collect()
}

/// What a service loses, each with its name.
fn losses<'a>(
    version: u64,
    name: &'a str,
    old: &Service,
    new: Option<&Service>,
) -> Vec<(String, Lack<'a>)> {
    let mut all = Vec::from_iter(match (new, &old.cron) {
        (None, None) => Some((name.to_owned(), Lack::Service(version))),
        (None, Some(_)) => Some((name.to_owned(), Lack::Job(version))),
        (Some(new), Some(_)) if new.cron.is_none() => {
            Some(("x-cron".to_owned(), Lack::Schedule(version, name)))
        }
        (Some(_), _) => None,
    });
    let none = Service::default();
    let new = new.unwrap_or(&none);
    if old.upkeep.backup.is_some() && new.upkeep.backup.is_none() {
        all.push(("x-backup".to_owned(), Lack::Backup(version, name)));
    }
    let routes = old.routes.iter().map(fleet_types::ingress::Route::url);
    let routes = routes.filter(|url| new.routes.iter().all(|route| route.url() != *url));
    all.extend(routes.map(|url| (url, Lack::Route(version, name))));
    let ports = old.placement.ports.iter().filter(|port| !new.placement.ports.contains(port));
    let ports = ports.map(|port| format!("{}/{}", port.number, port.protocol));
    all.extend(ports.map(|port| (port, Lack::Port(version, name))));
    let volumes = old.all_volumes().into_iter().filter(|volume| !new.uses_volume(volume));
    all.extend(volumes.map(|volume| (format!("mount of {volume}"), Lack::Mount(version, name))));
    all
}
