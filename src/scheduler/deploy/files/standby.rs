//! The writable paths of a project with `x-standby`.
//!
//! They keep their absolute paths when the home host changes, and no disk shows where those are. A former home host has
//! empty placeholders there, and the new one may lack the project's folder. So the cluster's records decide.

use std::collections::BTreeSet;
use std::path::Path;

use engines::files::Place;
use fleet_types::standby::Standby;

use super::work::Files;
use crate::translate::{is_kept, relative_name};

impl Files<'_> {
    /// The paths that the standby keeps.
    pub(super) fn standby_paths(&self) -> BTreeSet<String> {
        let record = self.snapshot.hosts.standbys.get(&self.project.name);
        record.into_iter().flat_map(Standby::paths).cloned().collect()
    }

    /// The place of the project's paths, if the standby keeps one of them.
    pub(super) fn standby_place(&self) -> Option<Place> {
        let folder = Path::new(self.snapshot.data_home.as_ref()?.folder.as_ref()?);
        let services = self.project.services.values();
        let services = services.chain(self.project.disabled_services.values());
        let mounts = services.flat_map(|service| &service.volumes).filter(|mount| mount.relative);
        let names = mounts.map(|mount| relative_name(&self.project.working_dir, &mount.source));
        recorded_place(&self.project.name, folder, &self.standby_paths(), names)
    }
}

/// Returns the place whose folder is `folder`, if one of the `kept` paths is in that folder or has one of the names there.
fn recorded_place(
    project: &str,
    folder: &Path,
    kept: &BTreeSet<String>,
    mut names: impl Iterator<Item = String>,
) -> Option<Place> {
    // The record doesn't say which kind of place the folder is.
    let is_of_agent = folder.ends_with(format!("delivered-data/{project}/project"));
    let place = match folder.parent() {
        Some(above) if is_of_agent => Place::Agent(above.to_owned()),
        _ => Place::Project(folder.to_owned()),
    };

    let is_used = kept.iter().any(|path| Path::new(path).starts_with(folder))
        || names.any(|name| is_kept(kept, &place.path(&name)));
    is_used.then_some(place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recorded_folder_counts_only_if_the_standby_has_data_of_it() {
        let project = || Some(Place::Project("/srv/app".into()));
        let agent = Some(Place::Agent("/d/delivered-data/p".into()));
        for (folder, kept, name, expected) in [
            ("/srv/app", "/srv/app/data", "./data", project()),
            ("/srv/app", "/srv/app/data", "./new", project()),
            ("/srv/app", "/srv/shared", "../shared/db", project()),
            ("/srv/app", "/var/db", "./data", None),
            ("/d/delivered-data/p/project", "/d/delivered-data/p/parent-1/db", "../db", agent),
        ] {
            let names = [name.to_owned()].into_iter();
            let place = recorded_place("p", Path::new(folder), &[kept.to_owned()].into(), names);
            assert_eq!(place, expected, "{kept} {name}");
        }
    }
}
