//! Gives new containers to the services under whose mounts a read-only path was replaced (pure).
//!
//! The new file or folder may have the deployed content. The template is the same then, and would replace nothing.

use std::collections::BTreeMap;

use model::api::{ContainerView, Deployment};

/// Adds these services to [`Deployment::recreate`]. Returns a warning for each one that can't be added.
pub(crate) fn renew_mounts(
    containers: &[ContainerView],
    deployment: &mut Deployment,
) -> Vec<String> {
    // The next run of a job mounts the new path by itself.
    let copies = containers.iter().filter(|copy| copy.is_host_up && copy.instance.run.is_none());
    let outdated: BTreeMap<&String, &String> = copies
        .filter_map(|copy| Some((&copy.instance.service, copy.report.replaced_path.as_ref()?)))
        .collect();
    let mut warnings = Vec::new();
    for (service, path) in outdated {
        if !deployment.services.contains_key(service) || deployment.recreate.contains(service) {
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

#[cfg(test)]
mod tests {
    use model::api::Definition;

    use super::*;

    #[test]
    fn a_service_with_an_old_mount_is_replaced_or_gets_a_warning() {
        for (is_other_up, is_kept, expected) in
            [(true, false, (1, 0)), (false, false, (0, 1)), (true, true, (0, 1))]
        {
            let mut copies = [true, is_other_up].map(|is_host_up| ContainerView {
                is_host_up,
                instance: model::Instance { service: "web".to_owned(), ..Default::default() },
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
