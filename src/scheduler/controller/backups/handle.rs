//! What all parts of backups need on a server.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use backup_planner::{NoRestore, parts};
use client::{Raw, Record, StoreError, Stored};
use engines::Engines;
use engines::backups::{Result, ServiceData, failure};
use fleet_types::backups::deployed;
use fleet_types::template::Template;
use fleet_types::{State, keys, labels};

use crate::admin::Admin;
use crate::store;

/// What only the server's own process can do.
pub trait ThisServer: Send + Sync {
    /// Its node id.
    fn id(&self) -> String;
    /// The names of the hosts that have an identity.
    fn hosts(&self) -> Vec<String>;
    /// The full backup of the cluster, as an archive. This blocks.
    fn archive(&self) -> Box<dyn std::io::Read + Send>;
    /// A hash of the clients' keys that a restore needs. This blocks.
    fn lasting_keys_hash(&self) -> u64;
    /// Whether another machine has this path too. `identities` are those that backups have noted. This blocks.
    fn is_shared_path(&self, path: &Path, identities: &BTreeSet<String>) -> bool;
    /// A new random secret.
    fn secret(&self) -> String;
}

/// Makes and restores backups. Each server has one. Cheap to clone.
#[derive(Clone)]
pub struct Backups {
    /// The store, and this server's name.
    pub admin: Admin,
    /// The way to the hosts.
    pub engines: Arc<dyn Engines>,
    /// This server.
    pub server: Arc<dyn ThisServer>,
    /// A private folder for restic.
    pub folder: PathBuf,
}

impl std::fmt::Debug for Backups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backups").finish_non_exhaustive()
    }
}

/// All records at one moment.
pub(super) struct Records {
    pub stored: BTreeMap<String, Stored<Raw>>,
    pub state: State,
}

impl Records {
    pub(super) fn template(&self, project: &str, id: &str) -> Option<Template> {
        Template::decode(&self.stored.get(&format!("{}{project}/{id}", keys::BLOB))?.value.0).ok()
    }

    /// The template of the service with the name `PROJECT/SERVICE`.
    pub(super) fn template_of(&self, name: &str) -> Result<Template> {
        let project = name.split('/').next().unwrap_or_default();
        let found = deployed(&self.state, name)
            .and_then(|service| self.template(project, &service.template));
        found.ok_or_else(|| failure(NoRestore::NotDeployed(name.to_owned())))
    }

    pub(super) fn data_of(&self, name: &str) -> Result<ServiceData> {
        let (project, service) = name.split_once('/').unwrap_or_default();
        let record = deployed(&self.state, name);
        let template = self.template_of(name)?;
        let declared = (labels::DECLARED.to_owned(), "true".to_owned());
        let own = template.volumes.iter().filter(|(_, volume)| !volume.is_external);
        let labels = own.map(|(name, volume)| {
            (name.clone(), volume.labels.clone().into_iter().chain([declared.clone()]).collect())
        });
        Ok(ServiceData {
            project: project.to_owned(),
            service: service.to_owned(),
            copy: None,
            parts: parts(&template),
            labels: labels.collect(),
            needs_container: record
                .is_some_and(|own| own.placement.stays.is_some() && own.cron.is_none()),
            has_host_ids: template
                .request
                .get("HostConfig")
                .is_some_and(|host| host["UsernsMode"] == "host"),
        })
    }
}

impl Backups {
    pub(super) async fn read(&self) -> Result<Records> {
        let stored = store::records::<Raw>(&self.admin.client, "").list().await.map_err(failure)?;
        let state = store::decode(&stored, (self.admin.servers)());
        match state.unreadable.first() {
            Some(key) => Err(failure(format!("a newer version wrote {key}; upgrade this server"))),
            None => Ok(Records { stored, state }),
        }
    }

    /// Changes the record with this name below `prefix`, and creates it if it is missing.
    pub(super) async fn update<T: Record + Clone + Default, R>(
        &self,
        prefix: &str,
        name: &str,
        change: impl Fn(&mut T) -> R,
    ) -> Result<R> {
        let all = store::records::<T>(&self.admin.client, prefix);
        Box::pin(all.update(name, &[], |record| Ok::<_, StoreError>(change(record))))
            .await
            .map_err(failure)
    }
}
