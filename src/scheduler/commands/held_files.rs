//! Gives a version that comes back its own files (pure).
//!
//! Containers follow the original of a read-only path, which has the files of the version that they leave. So the
//! restored service gets a template without that original, and all hosts mount what was deployed with it. A path
//! that is the same in both versions keeps its original: a renewed certificate must still arrive. So does one with other
//! credentials in an automatic rollback, because nobody has agreed to the older ones.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::Change;
use fleet_types::template::{Delivery, DeliveryKind, Original, Template};
use fleet_types::{Project, Service};
use record::{Raw, Record as _};

use super::change::{Given, blob_id};
use super::credentials::{changed_in_trees, has_own};
use crate::mounts::source_of;

/// Corrects the services that a rollback has restored, or that a failed update would. `before` is the project before
/// the command, and `blobs` are those that the command brings.
pub(super) fn hold(
    (before, project): (Option<&Project>, &mut Project),
    change: &Change,
    blobs: &mut BTreeMap<String, Raw>,
    given: &Given<'_>,
) {
    let mut new = Vec::new();
    let jobs = before.map_or_default(Project::jobs);
    let read =
        |id: &str| Template::decode(&blobs.get(id).cloned().or_else(|| (given.blob)(id))?.0).ok();
    for (name, service) in &mut project.services {
        let failing = matches!(change, Change::Up(_)).then(|| Service {
            tree_credentials: service.tree_credentials.clone(),
            ..Service::default()
        });
        let (restored, left) = match change {
            Change::Up(deployment) if deployment.services.contains_key(name) => {
                let Some(previous) = service.previous.as_deref_mut() else { continue };
                // Another template would run a migration again.
                if jobs.contains(name.as_str()) {
                    continue;
                }
                (previous, read(&service.template))
            }
            Change::Rollback(_) if service.started == project.revision => {
                let left = before.and_then(|project| project.services.get(name));
                (service, left.and_then(|left| read(&left.template)))
            }
            _ => continue,
        };
        let Some(mut template) = read(&restored.template) else { continue };
        let left = left.unwrap_or_default();
        let renewed = failing.map(|failing| {
            changed_in_trees([(&failing, &left.deliveries), (restored, &template.deliveries)])
        });
        if hold_service(restored, &mut template, (&left, &project.home), renewed.as_ref()) {
            let raw = Raw::of(&template);
            restored.template = blob_id(&project.salt, &raw);
            new.push((restored.template.clone(), raw));
        }
    }
    blobs.extend(new);
}

/// Returns whether the template has changed. For an automatic rollback, `renewed` has the large paths with other credentials.
fn hold_service(
    service: &mut Service,
    template: &mut Template,
    (left, home): (&Template, &str),
    renewed: Option<&BTreeSet<String>>,
) -> bool {
    let mut has_changed = false;
    for delivery in &mut template.deliveries {
        let is_same = |other: &Delivery| {
            let is_equal = other.tree == delivery.tree && other.entries == delivery.entries;
            other.original.is_some()
                && other.name == delivery.name
                && (is_equal
                    || renewed.is_some_and(|large| {
                        large.contains(&other.name) || has_own(delivery, other)
                    }))
        };
        if delivery.kind == DeliveryKind::Writable {
            // Earlier releases let such a file travel. Its data is at home by now.
            if service.is_global || left.deliveries.iter().any(|other| other.name == delivery.name)
            {
                continue;
            }
            if let Some(path) = source_of(left, &delivery.target) {
                let data = Some(Original { host: home.to_owned(), path: path.to_owned() });
                has_changed |= std::mem::replace(&mut delivery.original, data) != delivery.original;
            }
            if delivery.original.is_some() {
                service.placement.keep_home_for_mount(&delivery.name);
            }
        } else if let Some(same) = left.deliveries.iter().find(|other| is_same(other)) {
            // The project may have another home host by now.
            if delivery.original.is_some() && delivery.original != same.original {
                (delivery.original, has_changed) = (same.original.clone(), true);
            }
        } else if delivery.original.is_some() {
            (delivery.original, has_changed) = (None, true);
            service.held_files.insert(delivery.name.clone());
        }
    }
    has_changed
}

#[cfg(test)]
mod tests {
    use fleet_types::State;
    use fleet_types::api::{Definition, Deployment};
    use fleet_types::template::{Content, Entry};

    use super::*;
    use crate::apply;

    /// A service whose `./conf` has this content, and whose `./certs` never changes.
    fn up(conf: &str) -> Change {
        let delivery = |name: &str, tree: &str| Delivery {
            name: name.to_owned(),
            tree: Some(tree.to_owned()),
            original: Some(Original::default()),
            ..Delivery::default()
        };
        let deliveries = vec![delivery("./conf", conf), delivery("./certs", "same")];
        let template = Template { deliveries, ..Template::default() };
        let services =
            [("web".to_owned(), Definition { template, ..Definition::default() })].into();
        Change::Up(Box::new(Deployment { services, ..Deployment::default() }))
    }

    #[test]
    fn an_automatic_rollback_keeps_a_renewed_certificate() {
        let with = |text: &str| {
            let entries = vec![Entry {
                path: String::new(),
                mode: 0,
                uid: 0,
                gid: 0,
                content: Content::File(text.into()),
            }];
            let original = Some(Original::default());
            let deliveries = vec![Delivery { entries, original, ..Delivery::default() }];
            Template { deliveries, ..Template::default() }
        };
        for (start, is_automatic, is_held) in
            [("-----BEGIN ", true, false), ("-----BEGIN ", false, true), ("listen ", true, true)]
        {
            let [mut old, left] = [1, 2].map(|number| with(&format!("{start}{number}")));
            hold_service(
                &mut Service::default(),
                &mut old,
                (&left, "h1"),
                is_automatic.then(BTreeSet::new).as_ref(),
            );
            assert_eq!(old.deliveries[0].original.is_none(), is_held, "{start}, {is_automatic}");
        }
    }

    #[test]
    fn a_file_that_was_sent_from_a_laptop_is_restored_as_the_data_at_home() {
        let (name, target) = ("./db".to_owned(), "/db".to_owned());
        let sent = Delivery { name, target, kind: DeliveryKind::Writable, ..Delivery::default() };
        let mut template = Template { deliveries: vec![sent], ..Template::default() };
        let (mut service, mut left) = (Service::default(), Template::default());
        let mounts = serde_json::json!({"Binds": ["/etc/x:/x:ro", "/place/db:/db:rw"]});
        left.request.insert("HostConfig".to_owned(), mounts);
        assert!(hold_service(&mut service, &mut template, (&left, "h1"), None));
        let data = Original { host: "h1".to_owned(), path: "/place/db".to_owned() };
        assert_eq!(template.deliveries[0].original, Some(data));
        assert_eq!(service.placement.home.as_deref(), Some("mounts ./db"));
    }

    #[test]
    fn a_restored_version_follows_only_the_paths_that_are_the_same_in_both() {
        let (mut state, mut blobs) = (State::default(), BTreeMap::new());
        let mut run = |change: Change| {
            let blob = |id: &str| blobs.get(id).cloned();
            let given = Given { first: Project::default(), now: 0, blob: &blob };
            let changed = apply(&state, "p", &change, &given).unwrap();
            blobs.extend(changed.blobs);
            state.projects.insert("p".to_owned(), changed.project);
            let web = &state.projects["p"].services["web"];
            let shown = |service: &Service| {
                let all = Template::decode(&blobs[&service.template].0).unwrap().deliveries;
                let follows = all.iter().map(|delivery| delivery.original.is_some());
                (
                    all[0].tree.clone().unwrap(),
                    follows.collect::<Vec<_>>(),
                    service.held_files.len(),
                )
            };
            (shown(web), web.previous.as_deref().map(shown))
        };
        let (live, held) = (|conf: &str| (conf.to_owned(), vec![true, true], 0), vec![false, true]);
        run(up("one"));
        assert_eq!(run(up("two")).0, live("two"));
        assert_eq!(run(Change::Rollback(None)).0, ("one".to_owned(), held.clone(), 1));
        assert_eq!(run(up("one")), (live("one"), Some(("one".to_owned(), held, 1))));
    }
}
