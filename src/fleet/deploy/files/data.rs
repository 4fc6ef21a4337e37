//! The one place of a project's writable paths.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use engines::files::{Destination, Place, Request, Search};

use super::work::Files;
use crate::error::DeployError;
use crate::images::Notice;
use crate::translate::DataPath;

impl Files<'_> {
    /// Whether the home host can be asked for the place of data.
    pub(super) fn can_locate(&self) -> bool {
        let home = self.snapshot.hosts.hosts.get(self.home);
        // Only Docker Compose knows where the data of a project is that it has run.
        let is_foreign = self.snapshot.former_host.is_some() && !self.is_on_home;
        home.is_some_and(|view| view.host.files.is_some()) && !is_foreign
    }

    /// Asks the home host where it has these paths, by their names.
    pub(super) async fn locate(&self, paths: &BTreeMap<String, DataPath>) -> Result<Place> {
        let stored = self.snapshot.stored.as_ref().map(|view| &view.project);
        let known = self.snapshot.data_home.as_ref().and_then(|home| home.folder.as_ref());
        let beside_file = || Path::new(stored?.config_files.first()?).parent();
        let earlier = known.map(Path::new).or_else(beside_file);
        let services = stored.iter().flat_map(|project| project.services.values());
        // Earlier releases have stored only this sentence.
        let mut reasons = services.filter_map(|service| service.placement.home.as_ref());
        let search = Search {
            own: self.is_on_home.then(|| self.project.working_dir.clone()),
            earlier: earlier.map(Path::to_owned),
            names: paths.keys().cloned().collect(),
            must_exist: reasons.any(|why| why.starts_with("mounts .")),
            is_dry_run: self.is_dry_run,
        };
        let host = self.home.to_owned();
        let place: Option<Place> =
            self.on(self.home).ask(Request::Locate(search)).await.map_err(|why| {
                DeployError::DataUnreachable { host: host.clone(), why: why.to_string() }
            })?;
        Ok(place.ok_or(DeployError::DataNotFound { host })?)
    }

    /// Sends each path whose place is elsewhere and still empty, and says where it is. A folder comes before its content.
    pub(super) async fn fill(
        &self,
        place: &Place,
        paths: &BTreeMap<String, DataPath>,
    ) -> Result<()> {
        if self.is_on_home && *place == self.own_place() {
            return Ok(());
        }
        let home = self.home;
        for (name, DataPath { source, .. }) in paths {
            let path = place.path(name).display().to_string();
            let is_empty: bool = self.on(home).ask(Request::IsEmpty(path.clone())).await?;
            let is_here = Path::new(source).try_exists()?;
            if is_here && is_empty {
                self.send((source, name), home, Destination::Empty(path.clone())).await?.map_err(
                    |why| DeployError::FilesNotSent {
                        name: name.clone(),
                        host: home.to_owned(),
                        why,
                    },
                )?;
            }
            let rest =
                if is_here && !is_empty { ". What this folder has is not sent again" } else { "" };
            let text = format!("containers may write it, so it lives at {home}:{path}{rest}");
            (self.notify)(Notice::Path { name, text: &text });
        }
        Ok(())
    }
}
