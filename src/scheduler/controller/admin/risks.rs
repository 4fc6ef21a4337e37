//! Tells `up` which services the loss of a single host would stop, and remembers that it has.

use base::model::Feature;
use client::{Raw, Record as _};
use fleet_types::keys;
use fleet_types::what_if::{KnownRisks, Risks};
use forecast::{Review, review};

use super::error::AdminError;
use super::handle::Admin;
use super::memory::decoded;
use crate::store;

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

        let (state, records) = self.project_records(project).await?;
        let key = format!("{}{project}", keys::RISK);
        let stored = records.get(&key);
        let before: KnownRisks = decoded(stored)?;
        let (name, earlier) = (project.to_owned(), before.clone());
        let work = tokio::task::spawn_blocking(move || review(state, &name, &earlier)).await;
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
