//! Gives new containers to the services under whose mounts a read-only path was replaced.
//!
//! The new file or folder may have the deployed content. The template is the same then, and would replace nothing.
//!
//! With `--no-recreate` or `--no-start`, or while the host of another replica is down, `up` only warns. The home host notices
//! such a container within seconds. From then on `status` reports it, and `exec` and `kill -s HUP` warn.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fleet_types::api::{ContainerView, Deployment};
use fleet_types::template::DeliveryKind;
use jiff::Timestamp;

/// Adds these services to [`Deployment::recreate`]. Returns a warning for each one that can't be added.
pub(crate) fn renew_mounts(
    containers: &[ContainerView],
    deployment: &mut Deployment,
) -> Vec<String> {
    // The next run of a job mounts the new path by itself.
    let copies = containers.iter().filter(|copy| copy.is_host_up && copy.instance.run.is_none());
    let outdated: BTreeMap<&String, String> = copies
        .filter_map(|copy| Some((&copy.instance.service, replaced_path(copy, deployment)?)))
        .collect();
    let mut warnings = Vec::new();
    for (service, path) in outdated {
        if !deployment.services.contains_key(service) || deployment.recreate.contains(service) {
            continue;
        }
        // A migration must not begin again while it runs.
        if deployment.services.values().any(|other| other.service.awaits_end_of(service)) {
            continue;
        }
        // A forced replacement would wait for a host that is down, and give up the data of one that is gone.
        let away =
            containers.iter().find(|copy| copy.instance.service == *service && !copy.is_host_up);
        let why = if let Some(copy) = away {
            format!("{} is down", copy.host)
        } else if deployment.keep.contains(service) || deployment.create_only.contains(service) {
            "this command leaves its containers running".to_owned()
        } else {
            deployment.recreate.insert(service.clone());
            continue;
        };
        warnings.push(format!(
            "{path} was replaced, and {service} may keep the old one because {why}; \
             \"portolan compose restart {service}\" gives it the new one"
        ));
    }
    warnings
}

/// A script runs `up` right after its checkout, before the host has reported that. A deployment has originals only if the
/// command runs on their host, so the command can see whether one was created after the container's start.
fn replaced_path(copy: &ContainerView, deployment: &Deployment) -> Option<String> {
    if copy.report.replaced_path.is_some() || !copy.report.phase.is_alive() {
        return copy.report.replaced_path.clone();
    }
    let started = SystemTime::try_from(copy.report.started_at.parse::<Timestamp>().ok()?).ok()?;
    // A time in the future would replace the container at each `up`.
    let soon = UNIX_EPOCH + Duration::from_secs(base::time::wall_seconds() + 1);
    let deliveries = &deployment.services.get(&copy.instance.service)?.template.deliveries;
    deliveries.iter().filter(|delivery| delivery.kind == DeliveryKind::ReadOnly).find_map(
        |delivery| {
            let original =
                delivery.original.as_ref().filter(|original| original.host == copy.host)?;
            let created = std::fs::metadata(&original.path).ok()?.created().ok()?;
            (started < created && created < soon).then(|| delivery.name.clone())
        },
    )
}

#[cfg(test)]
mod tests {
    use fleet_types::api::Definition;

    use super::*;

    #[test]
    fn a_service_with_an_old_mount_is_replaced_or_gets_a_warning() {
        for (is_other_up, is_kept, expected) in
            [(true, false, (1, 0)), (false, false, (0, 1)), (true, true, (0, 1))]
        {
            let mut copies = [true, is_other_up].map(|is_host_up| ContainerView {
                is_host_up,
                instance: fleet_types::Instance { service: "web".to_owned(), ..Default::default() },
                ..ContainerView::default()
            });
            copies[0].report.replaced_path = Some("./conf".to_owned());
            let mut deployment = Deployment::default();
            deployment.services.insert("web".to_owned(), Definition::default());
            deployment.keep.extend(is_kept.then(|| "web".to_owned()));
            let warnings = renew_mounts(&copies, &mut deployment);
            assert_eq!((deployment.recreate.len(), warnings.len()), expected, "{warnings:?}");
        }
    }
}
