//! Compares a project before and after a command, for its sender and for its history (pure).

use std::collections::BTreeMap;

use client::{Raw, Record as _, Stored};
use fleet_commands::{
    Changed, Comparison, add_stray_volumes, add_taken_volumes, left_secret_warnings, proxy_warnings,
};
use fleet_types::api::{Accepted, Change, Deployment};
use fleet_types::deployed_secrets::note_older_secrets;
use fleet_types::harms::Harms;
use fleet_types::images::ImageMemory;
use fleet_types::secrets::Secrets;
use fleet_types::{Project, State, keys};

use super::error::{AdminError, refuse};
use super::memory::decoded;
use super::sender::Sender;
use crate::differences;

/// The length of a commit's name with its suffix, in bytes.
const COMMIT_BYTES_MAX: usize = 80;

/// A command for one project, and the records to which it is applied.
pub(super) struct Command<'a> {
    pub(super) project: &'a str,
    pub(super) change: &'a Change,
    pub(super) sender: &'a Sender,
    pub(super) state: &'a State,
    pub(super) records: &'a BTreeMap<String, Stored<Raw>>,
}

impl<'a> Command<'a> {
    /// If the command has made a version, notes in it who has changed what.
    pub(super) fn describe_version(&self, changed: &mut Changed) {
        let Changed { project, blobs, .. } = changed;
        if !project.history.last().is_some_and(|version| blobs.contains_key(&version.blob)) {
            return;
        }

        let details =
            differences::details(&project.history, &|id| blobs.get(id).or(self.stored_blob(id)));
        let commit = self.commit(project);
        if let Some(version) = project.history.last_mut() {
            version.details = details;
            version.author.clone_from(&self.sender.author);
            version.commit = commit;
        }
    }

    fn commit(&self, after: &Project) -> Option<String> {
        if let Change::Up(deployment) = self.change {
            let is_plain = |commit: &String| {
                let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
                commit.len() <= COMMIT_BYTES_MAX && commit.bytes().all(is_allowed)
            };
            return deployment.commit.clone().filter(is_plain);
        }

        let restored = after.history.last()?.restores?;
        let earlier = &self.state.projects.get(self.project)?.history;
        earlier.iter().find(|version| version.number == restored)?.commit.clone()
    }

    /// Returns the warnings about the harms of the command.
    ///
    /// # Errors
    ///
    /// If the sender has not confirmed one of them.
    pub(super) fn check_harms(&self, changed: &Changed) -> Result<Vec<String>, AdminError> {
        let Some(consent) = &self.sender.consent else { return Ok(Vec::new()) };
        let memory: ImageMemory =
            decoded(self.records.get(&format!("{}{}", keys::PINNED, self.project)))?;
        // In the dry run of a conversion, the state already lacks the services that it removes.
        let before: Project =
            decoded(self.records.get(&format!("{}{}", keys::PROJECT, self.project)))?;
        let comparison = Comparison {
            change: self.change,
            before: &before,
            removed: &memory.removed,
            senders: &memory.senders,
            after: &changed.project,
            stored: &self.secrets_of(self.project),
            blob: &|id| changed.blobs.get(id).or(self.stored_blob(id)),
        };

        let is_guard_off = self.state.options.guards_variables == Some(false);
        let mut harms = comparison.harms();
        let left = self.compare_with_others(&changed.project, &mut harms);
        let confirmed = harms
            .check(|harm, name| consent.covers(name) || is_guard_off && harm.concerns_variables())
            .or_else(|open| refuse(open.to_string()))?;
        Ok([confirmed, left].concat())
    }

    /// Adds the harms that involve another project, and returns the warnings about the secrets that stay behind with one. A
    /// confined sender learns nothing about other projects.
    fn compare_with_others(&self, after: &Project, harms: &mut Harms) -> Vec<String> {
        match self.change {
            Change::Up(deployment) if !self.sender.is_confined => {
                add_taken_volumes(self.state, self.project, deployment, harms);
                add_stray_volumes(self.state, (self.project, after), harms);
                let secrets_of = |name: &str| self.secrets_of(name);
                left_secret_warnings(self.state, self.project, deployment, &secrets_of, harms)
            }
            _ => Vec::new(),
        }
    }

    /// Says in the answer what an `up` changes.
    ///
    /// # Errors
    ///
    /// If the sender can't read the project's secrets.
    pub(super) fn review_deployment(
        &self,
        deployment: &Deployment,
        changed: &Changed,
        accepted: &mut Accepted,
    ) -> Result<(), AdminError> {
        self.check_sender_knows_secrets(deployment)?;
        let none = Project::default();
        let before = self.state.projects.get(self.project).unwrap_or(&none);
        let blob = |id: &str| changed.blobs.get(id).or(self.stored_blob(id));

        accepted.warnings.extend(self.too_few_servers(deployment));
        accepted.warnings.extend(self.proxy_warnings(changed));

        accepted.changes = differences::summaries(before, &changed.project, deployment, &blob);
        for (service, paths) in &changed.kept_modes {
            let paths: Vec<_> = paths.iter().map(String::as_str).collect();
            let text = format!(
                "keeps the deployed owner and mode of {}; --force-recreate applies those of this folder",
                paths.join(", ")
            );
            let summary = accepted.changes.entry(service.clone()).or_default();
            *summary = if summary.is_empty() { text } else { format!("{summary}; {text}") };
        }
        Ok(())
    }

    /// Notes the secrets that would go back if an `up` failed.
    pub(super) fn review_secrets(&self, changed: &mut Changed) {
        if matches!(self.change, Change::Up(_)) {
            let Changed { project: after, blobs, .. } = changed;
            let blob = |id: &str| blobs.get(id).or(self.stored_blob(id));
            note_older_secrets(after, &self.secrets_of(self.project), &blob);
        }
    }

    fn secrets_of(&self, project: &str) -> Secrets {
        let stored = self.records.get(&format!("{}{project}", keys::SECRET));
        stored.and_then(|stored| Secrets::decode(&stored.value.0).ok()).unwrap_or_default()
    }

    fn proxy_warnings(&self, changed: &Changed) -> Vec<String> {
        proxy_warnings(self.state, (self.project, &changed.project), &|project, id| {
            if project == self.project {
                return changed.blobs.get(id).or(self.stored_blob(id));
            }
            // A confined sender learns nothing about other projects.
            if self.sender.is_confined {
                return None;
            }
            Some(&self.records.get(&format!("{}{project}/{id}", keys::BLOB))?.value)
        })
    }

    /// A service that elects through `x-store` can't fail over without a quorum of the servers.
    fn too_few_servers(&self, deployment: &Deployment) -> Option<String> {
        let mut services = deployment.services.iter().map(|(name, own)| (name, &own.service));
        let (name, _) = services.find(|(_, own)| own.uses_store && own.one_off_of.is_none())?;
        let servers = match self.state.servers.len() {
            1 => "only one server",
            2 => "only two servers",
            _ => return None,
        };
        Some(format!(
            "{name} has x-store, and the cluster has {servers}. It can't elect while a server is down; \
             \"portolan node promote HOST\" adds servers, and three survive the loss of one"
        ))
    }

    /// The command line of an earlier release doesn't fetch the secrets, and would deploy its own values.
    fn check_sender_knows_secrets(&self, deployment: &Deployment) -> Result<(), AdminError> {
        let has_secrets = !self.secrets_of(self.project).secrets.is_empty();
        if has_secrets && deployment.services.values().any(|own| own.service.variables.is_none()) {
            return refuse(format!(
                "project {} has secrets in the cluster, which this release of the command line \
                 can't read; upgrade it",
                self.project
            ));
        }
        Ok(())
    }

    fn stored_blob(&self, id: &str) -> Option<&'a Raw> {
        Some(&self.records.get(&format!("{}{}/{id}", keys::BLOB, self.project))?.value)
    }
}
