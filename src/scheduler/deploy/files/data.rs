//! The one place of a project's writable paths.
//!
//! That place is the same for all machines that run `up`. If it is the project's directory on the home host and that directory is
//! missing, `up` stops, because the service would start without its data. If `:ro` is added later and no container has changed
//! what `up` sent, the path is synced from the user's machine again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use engines::files::{Destination, Place, Request, Search};
use fleet_types::DataHome;
use serde::de::DeserializeOwned;

use super::edits::FilledPath;
use super::work::Files;
use crate::error::DeployError;
use crate::images::Notice;
use crate::translate::{DataPath, is_kept};

impl Files<'_> {
    /// Whether the home host can be asked for the place of data.
    pub(super) fn can_locate(&self) -> bool {
        let home = self.snapshot.hosts.hosts.get(self.home);
        // Only Docker Compose knows where the data of a project is that it has run.
        let is_foreign = self.snapshot.former_host.is_some() && !self.is_on_home;
        home.is_some_and(|view| view.host.files.is_some()) && !is_foreign
    }

    /// Those of these read-only paths that containers have written on the home host, in another folder than this one.
    /// `:ro` takes a right away, and must not give a service other content.
    pub(super) async fn written(&self, names: &BTreeSet<String>) -> Result<BTreeSet<String>> {
        let mut written = BTreeSet::new();
        let Some(DataHome { folder: Some(folder), paths, .. }) = &self.snapshot.data_home else {
            return Ok(written);
        };
        let folder = Path::new(folder);
        if !self.can_locate() || self.is_on_home && folder == self.project.working_dir {
            return Ok(written);
        }
        // A mount of `/` or `/srv` says nothing about the project's paths.
        let own = paths.iter().map(Path::new);
        let own: Vec<_> = own.filter(|path| *path == folder || !folder.starts_with(path)).collect();
        // The record doesn't say which kind of place the folder is.
        let above = folder.parent().unwrap_or(folder).to_owned();
        let places = [Place::Project(folder.to_owned()), Place::Agent(above)];
        for name in names {
            let mut possible = places.iter().map(|place| place.path(name));
            let path = possible.find(|path| own.iter().any(|outer| path.starts_with(outer)));
            if let Some(path) = path
                && self.ask_home::<bool>(Request::IsWritten(path.display().to_string())).await?
            {
                written.insert(name.clone());
            }
        }
        Ok(written)
    }

    pub(super) async fn ask_home<T: DeserializeOwned>(
        &self,
        request: Request,
    ) -> Result<T, DeployError> {
        self.on(self.home).ask(request).await.map_err(|why| DeployError::DataUnreachable {
            host: self.home.to_owned(),
            why: why.to_string(),
        })
    }

    /// Asks the home host where it has these paths, by their names.
    pub(super) async fn locate(
        &self,
        paths: &BTreeMap<String, DataPath>,
        is_one_off: bool,
    ) -> Result<Place> {
        let stored = self.snapshot.stored.as_ref().map(|view| &view.project);
        let known = self.snapshot.data_home.as_ref().and_then(|home| home.folder.as_ref());
        let beside_file = || Path::new(stored?.config_files.first()?).parent();
        let earlier = known.map(Path::new).or_else(beside_file);
        let mut services = stored.iter().flat_map(|project| project.services.values());
        let search = Search {
            own: self.is_on_home.then(|| self.project.working_dir.clone()),
            earlier: earlier.map(Path::to_owned),
            names: paths.keys().cloned().collect(),
            must_exist: services.any(|service| service.placement.is_home_for_project_path()),
            keeps_folder: is_one_off,
            is_dry_run: self.is_dry_run,
        };
        let place: Option<Place> = self.ask_home(Request::Locate(search)).await?;
        Ok(place.ok_or_else(|| DeployError::DataNotFound { host: self.home.to_owned() })?)
    }

    /// Sends each path whose place is elsewhere and still empty, and says where it is. A folder comes before its content.
    /// Returns the writable paths that have content on both machines.
    pub(super) async fn fill<'p>(
        &self,
        place: &Place,
        paths: &'p BTreeMap<String, DataPath>,
        written: &BTreeSet<String>,
    ) -> Result<Vec<FilledPath<'p>>> {
        let mut filled = Vec::new();
        if self.is_on_home && *place == self.own_place() {
            return Ok(filled);
        }
        let home = self.home;
        let kept = self.standby_paths();
        for (name, data @ DataPath { source, .. }) in paths {
            let path = place.path(name).display().to_string();
            // A path of the standby looks empty while it is not mounted, and this machine may have a placeholder or old data.
            let has_standby = is_kept(&kept, Path::new(&path));
            let is_empty =
                !has_standby && self.on(home).ask::<bool>(Request::IsEmpty(path.clone())).await?;
            let is_here = Path::new(source).try_exists()?;
            if is_here && is_empty {
                self.send((source, name), home, Destination::Empty(path.clone())).await?.map_err(
                    |why| DeployError::FilesNotSent {
                        name: name.clone(),
                        host: home.to_owned(),
                        why: why.to_string(),
                    },
                )?;
                self.ask_home::<()>(Request::NoteSent(path.clone())).await?;
            }
            let text = if written.contains(name) {
                format!(
                    "containers have written it, so it lives at {home}:{path}. To send what this folder \
                     has, move that away"
                )
            } else {
                format!("containers may write it, so it lives at {home}:{path}")
            };
            (self.notify)(Notice::Path { name, text: &text });
            if is_here && !is_empty && !written.contains(name) {
                filled.push(FilledPath { name, data, path, has_standby });
            }
        }
        Ok(filled)
    }
}
