//! What a token that only reads a project learns of its secrets: their names, and where they are deployed.

use fleet_types::confinement::{Access, Scope};
use fleet_types::deployed_secrets::{BLOB_ID_PREFIX, SecretListing};
use fleet_types::mask::Mask;
use fleet_types::secrets::Secrets;
use fleet_types::{Project, keys};

use super::error::AdminError;
use super::handle::Admin;
use super::memory::decoded;
use crate::store;

type Result<T> = std::result::Result<T, AdminError>;

/// What a token may see of the saved logs with one id.
#[derive(Debug)]
pub enum LogAccess {
    /// They belong to none of its projects.
    Denied,
    /// It only reads their project.
    Masked(Mask),
    /// It may deploy their project.
    Whole,
}

impl Admin {
    /// The secrets of a project without their values, and the services that have each.
    ///
    /// # Errors
    ///
    /// If the store can't be reached. So do the other methods.
    pub async fn secret_listing(&self, project: &str) -> Result<SecretListing> {
        let (mut state, records) = self.project_records(project).await?;
        let stored = decoded(records.get(&format!("{}{project}", keys::SECRET)))?;
        let deployed = state.projects.remove(project).unwrap_or_default();
        let blob = |id: &str| Some(&records.get(&format!("{}{project}/{id}", keys::BLOB))?.value);
        Ok(SecretListing::of(stored, &deployed, &blob))
    }

    /// The mask for the stored secrets of some projects, and for the values that any of their versions has.
    ///
    /// # Errors
    ///
    /// See [`Self::secret_listing`].
    pub async fn mask(&self, projects: &[&str]) -> Result<Mask> {
        let mut all = Vec::new();
        for project in projects {
            all.push(self.secrets(project).await?);

            let prefix = format!("{}{project}/{BLOB_ID_PREFIX}", keys::BLOB);
            let deployed = store::records::<Secrets>(&self.client, &prefix).list().await?;
            all.extend(deployed.into_values().map(|stored| stored.value));
        }
        Ok(Mask::new(&all))
    }

    /// What a token may see of the logs that hosts save under this id.
    ///
    /// # Errors
    ///
    /// See [`Self::secret_listing`].
    pub async fn log_access(&self, scope: &Scope, id: &str) -> Result<LogAccess> {
        let (state, _) = self.project_records("").await?;
        let has_id = |name: &String| {
            state.projects.get(name).and_then(Project::log_id).as_deref() == Some(id)
        };
        Ok(match scope.0.iter().find(|(name, _)| has_id(name)) {
            None => LogAccess::Denied,
            Some((name, Access::Read)) => LogAccess::Masked(self.mask(&[name]).await?),
            Some((_, Access::Write)) => LogAccess::Whole,
        })
    }
}
