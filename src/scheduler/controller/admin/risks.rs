//! Tells `up` which services the loss of a single host would stop, and remembers that it has.

use base::model::Feature;
use client::{Raw, Record as _};
use fleet_types::keys;
use fleet_types::template::Blobs;
use fleet_types::what_if::{KnownRisks, Risks};
use forecast::{Review, fingerprint, needs_room, review};

use super::error::AdminError;
use super::handle::Admin;
use super::memory::decoded;
use crate::store;
use crate::what_if::sites_with_one_entry;

impl Admin {
    /// The risks of a project that no earlier call has returned.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn new_risks(&self, project: &str) -> Result<Risks, AdminError> {
        // A leader of an earlier release would keep the record after `down`.
        if !self.client.supports(Feature::Standby) {
            return Ok(Risks::default());
        }

        let (mut state, records) = self.project_records(project).await?;
        let key = format!("{}{project}", keys::RISK);
        let stored = records.get(&key);
        let before: KnownRisks = decoded(stored)?;
        let sites = sites_with_one_entry(&state, project);
        if before.fingerprint == Some(fingerprint(&state, project, &sites)) {
            return Ok(Risks::default());
        }

        // The containers of other projects are decoded only if they can be in the way.
        if state.projects.get(project).is_some_and(needs_room) {
            let others = self.state().await?.assignments.into_iter();
            state.assignments.extend(others.filter(|(name, _)| name != project));
        }

        let blobs = Blobs::among(records.iter().map(|(key, own)| (key.clone(), own.value.clone())));
        let name = project.to_owned();
        let earlier = before.clone();
        let work = move || review(state, &name, &earlier, &sites, &blobs);
        let work = tokio::task::spawn_blocking(work).await;
        let Review { new, known } = work.map_err(|error| AdminError::Refused(error.to_string()))?;

        // If the project has changed or ended meanwhile, nothing is written, and the next `up` says it again.
        if known != before {
            let all = store::records::<Raw>(&self.client, "");
            let of_project = format!("{}{project}", keys::PROJECT);
            let record = Raw(known.encode(stored.map(|stored| &stored.value.0)));
            let is_unchanged = all.expect(&of_project, records.get(&of_project));
            self.client.transact([is_unchanged, all.set(&key, &record)]).await?;
        }
        Ok(new)
    }
}
