//! The order of the steps for the files of a deployment.

use std::collections::BTreeMap;

use anyhow::Result;
use engines::files::{Place, Remote};

use super::edits::Edit;
use crate::snapshot::{FleetSnapshot, Notify};
use crate::translate::{Context, Translated, translate};

/// The work on the files of one deployment.
pub(crate) struct Files<'a> {
    pub snapshot: &'a FleetSnapshot,
    pub project: &'a compose::Project,
    /// The home host.
    pub home: &'a str,
    /// Whether the command runs there.
    pub is_on_home: bool,
    pub is_dry_run: bool,
    pub notify: Notify<'a>,
}

impl Files<'_> {
    /// Says in the context what the fleet can do, so that a first translation lists the paths to work on.
    pub(crate) fn begin(&self, context: &mut Context) {
        let hosts = &self.snapshot.hosts.hosts;
        // An agent of an earlier release would start a container without the files of a tree.
        let has_trees = hosts.contains_key(self.receiver())
            && hosts.values().all(|view| view.host.files.is_some());
        context.trees = has_trees.then(BTreeMap::new);
        let own = (self.is_on_home || self.can_locate()).then(|| self.own_place());
        context.place = self.standby_place().or(own);
        context.standby_paths = self.standby_paths();
        let stored = self.snapshot.stored.iter().flat_map(|view| &view.project.services);
        let at_home = stored.filter(|(_, service)| service.placement.home.is_some());
        context.kept_home = at_home.map(|(name, _)| name.clone()).collect();
    }

    /// Does the work that the `first` translation has listed, and returns the final one with the edits of writable paths.
    pub(crate) async fn send_all(
        &self,
        mut first: Translated,
        mut context: Context,
    ) -> Result<(Translated, Vec<Edit>)> {
        context.written = self.written(&first.travelling).await?;
        if !context.written.is_empty() {
            first = translate(self.project, &context)?;
        }
        if context.trees.is_some() {
            self.send_trees(&first.large, &mut context).await?;
        }
        if !first.data.is_empty() && self.can_locate() && self.standby_place().is_none() {
            context.place = Some(self.locate(&first.data, context.one_off.is_some()).await?);
        }
        let mut translated = translate(self.project, &context)?;
        let mut edits = Vec::new();
        if let Some(place) = &context.place {
            let folder = (!translated.data.is_empty()).then(|| place.path("."));
            translated.deployment.data_folder = folder.map(|path| path.display().to_string());
            let filled = self.fill(place, &translated.data, &context.written).await?;
            // `--no-recreate` deploys no change of the files.
            if context.may_replace || context.one_off.is_some() {
                edits = self.find_edits(filled).await?;
            }
            // This is the last step, because it stops services.
            self.bring_home((place, &translated.data), context.may_replace).await?;
        }
        Ok((translated, edits))
    }

    /// The host that gets the trees. Services without data can be deployed while the home host is down.
    pub(super) fn receiver(&self) -> &str {
        let fleet = &self.snapshot.hosts;
        let is_up = fleet.hosts.get(self.home).is_some_and(|view| view.is_up);
        if is_up || self.is_on_home { self.home } else { &fleet.server }
    }

    pub(super) fn own_place(&self) -> Place {
        Place::Project(self.project.working_dir.clone())
    }

    pub(super) fn on<'a>(&'a self, host: &'a str) -> Remote<'a> {
        Remote { engines: &self.snapshot.fleet, project: &self.project.name, host }
    }
}
