//! The records of a project that outlast `down`: its secrets, its images and its incidents.

use std::collections::BTreeMap;

use base::model::Feature;
use base::time;
use client::{Operation, Raw, Record, StoreError, Stored};
use fleet_commands::is_name;
use fleet_types::api::Change;
use fleet_types::images::{ImageMemory, ImageOrder};
use fleet_types::incidents::{Incident, Incidents};
use fleet_types::limits::PROJECT_BYTES_MAX;
use fleet_types::secrets::{SecretChange, SecretOutcome, Secrets};
use fleet_types::{Project, State, keys};

use super::error::{AdminError, refuse};
use super::handle::{ATTEMPTS_MAX, Admin};
use super::sender::Sender;
use crate::confinement::Review;
use crate::store;

type Result<T> = std::result::Result<T, AdminError>;

impl Admin {
    /// The secrets of a project, with their values.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn secrets(&self, project: &str) -> Result<Secrets> {
        decoded(self.stored(keys::SECRET, project).await?.as_ref())
    }

    /// Sets or removes secrets of a project, which need not be deployed.
    ///
    /// # Errors
    ///
    /// If the command is invalid, or a server of an earlier release would deploy without the secrets.
    pub async fn change_secrets(
        &self,
        project: &str,
        change: &SecretChange,
        sender: &Sender,
    ) -> Result<BTreeMap<String, SecretOutcome>> {
        if !self.client.supports(Feature::ProjectMemory) {
            return refuse(
                "secrets need a later release on all servers; finish the upgrade first".into(),
            );
        }

        self.update(keys::SECRET, project, |secrets: Secrets| {
            let after = secrets.after(change, &sender.author, time::wall_seconds());
            after.or_else(|error| refuse(error.to_string()))
        })
        .await
    }

    /// What the cluster remembers of a project's images.
    ///
    /// # Errors
    ///
    /// [`AdminError::NotFound`] while a server of an earlier release could deploy without noting that.
    pub async fn image_memory(&self, project: &str) -> Result<ImageMemory> {
        self.require_image_memory()?;
        decoded(self.stored(keys::PINNED, project).await?.as_ref())
    }

    /// Notes the result of a build, a pull or a removal of images.
    ///
    /// # Errors
    ///
    /// Those of [`Self::image_memory`], and if the sender may not use an image.
    pub async fn order_images(
        &self,
        project: &str,
        order: ImageOrder,
        sender: &Sender,
    ) -> Result<()> {
        self.require_image_memory()?;
        if let ImageOrder::Use { images, .. } = &order
            && sender.is_confined
        {
            let (state, records) = &self.project_records(project).await?;
            let review = Review { admin: self, project, state, records };
            Box::pin(review.images(images.iter().collect(), false)).await?;
        }

        self.update(keys::PINNED, project, |mut memory: ImageMemory| {
            memory.order(order.clone(), &sender.author);
            if Raw::of(&memory).0.len() > PROJECT_BYTES_MAX {
                return refuse("too many images wait for an \"up\" of this project".to_owned());
            }
            Ok((memory, ()))
        })
        .await
    }

    /// The write that lets the memory of images follow a command, and its size. `None` if nothing changes.
    pub(super) fn remember_images(
        &self,
        (name, after): (&str, &Project),
        change: &Change,
        state: &State,
        records: &BTreeMap<String, Stored<Raw>>,
    ) -> Result<Option<(Operation, usize)>> {
        if !self.client.supports(Feature::ProjectMemory) {
            return Ok(None);
        }

        let key = format!("{}{name}", keys::PINNED);
        let stored = records.get(&key);
        let before: ImageMemory = decoded(stored)?;
        let mut memory = before.clone();
        memory.follow(state.projects.get(name), after, change, state.now);
        if memory == before {
            return Ok(None);
        }

        let record = Raw(memory.encode(stored.map(|stored| &stored.value.0)));
        let save = store::records::<Raw>(&self.client, "").save(&key, stored, &record);
        Ok(Some((save, record.0.len())))
    }

    /// What has happened to the containers of a project in the last week, the oldest first.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn incidents(&self, project: &str) -> Result<Vec<Incident>> {
        let mut all: Incidents = decoded(self.stored(keys::INCIDENT, project).await?.as_ref())?;
        all.expire(time::wall_seconds());
        Ok(all.entries)
    }

    fn require_image_memory(&self) -> Result<()> {
        if self.client.supports(Feature::ProjectMemory) {
            return Ok(());
        }
        Err(AdminError::NotFound("not all servers remember images".to_owned()))
    }

    async fn stored(&self, kind: &str, project: &str) -> Result<Option<Stored<Raw>>> {
        match store::records::<Raw>(&self.client, kind).get(project).await {
            Ok(stored) => Ok(stored),
            Err(StoreError::Unavailable(error)) => Err(error.into()),
            Err(error) => refuse(error.to_string()),
        }
    }

    /// Replaces one record of a project, or removes it if it becomes empty.
    async fn update<T: Record + Default + PartialEq, R>(
        &self,
        kind: &str,
        project: &str,
        change: impl Fn(T) -> Result<(T, R)>,
    ) -> Result<R> {
        if !is_name(project) {
            return refuse(format!("{project:?} is no valid name of a project"));
        }

        let all = store::records::<Raw>(&self.client, kind);
        for _ in 0..ATTEMPTS_MAX {
            let stored = self.stored(kind, project).await?;
            let (record, result) = change(decoded(stored.as_ref())?)?;
            let write = if record == T::default() {
                all.remove(project)
            } else {
                all.set(project, &Raw(record.encode(stored.as_ref().map(|old| &old.value.0))))
            };
            let is_unchanged = all.expect(project, stored.as_ref());
            if self.client.transact([is_unchanged, write]).await?.is_applied() {
                return Ok(result);
            }
        }
        refuse(format!("others change project {project} at the same time; try again"))
    }
}

/// A record that is missing is empty. The error leaves out its cause, which could quote a secret.
pub(crate) fn decoded<T: Record + Default>(stored: Option<&Stored<Raw>>) -> Result<T> {
    let Some(stored) = stored else { return Ok(T::default()) };
    T::decode(&stored.value.0)
        .or_else(|_| refuse("a newer version wrote this record; upgrade this server".to_owned()))
}
