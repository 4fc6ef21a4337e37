//! Turns plans into transactions.
//!
//! A large plan takes several transactions, and the leader may die between them. Their order makes each
//! state in between a good one: a run of a job is noted before it is ordered, a volume is recorded before
//! its users come, and a container leaves a lost
//! host before it comes to another.

use std::collections::{BTreeMap, BTreeSet};

use client::{Batch, Client, Collection, Operation, Raw, Record};
use fleet_types::volumes::Update;
use fleet_types::{Assignment, Loss, Service, keys};
use planner::Plan;
use planner::standby::Step;

use super::mirror::Mirror;
use super::standbys;
use crate::project_store;
use crate::volumes::operations;

/// The writes of one round.
pub(super) struct Writes<'a> {
    all: &'a Collection<Raw>,
    mirror: &'a Mirror,
    /// The volumes whose records the batch writes.
    volumes: BTreeSet<String>,
    pub batch: Batch,
}

impl<'a> Writes<'a> {
    pub(super) fn new(all: &'a Collection<Raw>, mirror: &'a Mirror) -> Self {
        Self { all, mirror, volumes: BTreeSet::new(), batch: Batch::default() }
    }

    pub(super) fn add_losses(&mut self, losses: &BTreeMap<String, Option<Loss>>) {
        for (host, loss) in losses {
            if loss.is_some() {
                tracing::warn!(
                    host,
                    "a host is gone; its containers will run elsewhere if they can"
                );
            }
            self.put(&format!("{}{host}", keys::LOST), loss.as_ref(), None);
        }
    }

    /// Writes records of the ingress, or removes them. Others write some of them too.
    pub(super) fn add_ingress(&mut self, records: Vec<(String, Option<Raw>)>) {
        for (key, raw) in records {
            self.put(&key, raw.as_ref(), Some(self.unchanged("", &key)));
        }
    }

    /// Writes the records of incidents, or removes them.
    pub(super) fn add_incidents(&mut self, records: Vec<(String, Option<Raw>)>) {
        for (key, raw) in records {
            self.put(&key, raw.as_ref(), None);
        }
    }

    /// Takes transfers of volumes a step further. A volume's new host is written with the end of its transfer.
    pub(super) fn add_transfers(&mut self, update: &Update) {
        self.volumes.extend(update.hosts.keys().cloned());
        self.batch.add_together(operations(update, self.all, |key| self.mirror.stored(key)), 0);
    }

    /// Takes the standby of a project a step further.
    pub(super) fn add_standby(&mut self, project: &str, step: &Step) {
        self.volumes.extend(step.volumes.keys().cloned());
        let bytes = step.project.as_ref().map_or(0, |record| Raw::of(record).0.len());
        self.batch.add_together(standbys::operations(self.all, self.mirror, project, step), bytes);
    }

    pub(super) fn add_plan(&mut self, plan: &Plan, client: &Client) {
        let project = &plan.project;
        if let Some(record) = &plan.record {
            let key = format!("{}{project}", keys::PROJECT);
            let stored = self.mirror.stored(&key);
            let raw = Raw(record.encode(stored.map(|stored| &stored.value.0)));
            self.batch.add(self.all.save(&key, stored, &raw), raw.0.len());
        }
        let journal = format!("{}{project}", keys::JOURNAL);
        if let Some(record) = plan.journal.as_ref().filter(|_| !plan.has_ended) {
            self.put(&journal, Some(record), None);
        }
        for (name, host) in &plan.volumes {
            // An administrator's command for the volume must not be undone. A second check would see this round's write.
            let is_first = self.volumes.insert(name.clone());
            let is_unchanged = is_first.then(|| self.unchanged(keys::VOLUME, name));
            self.put(&format!("{}{name}", keys::VOLUME), host.as_ref(), is_unchanged);
        }
        let mut assignments: Vec<_> = plan.assignments.iter().collect();
        assignments.sort_by_key(|(host, _)| !plan.abandoned.contains(*host));
        for (host, assignment) in assignments {
            let is_still_gone =
                plan.abandoned.contains(host).then(|| self.unchanged(keys::HOST, host));
            let assignment =
                Some(assignment).filter(|assignment| **assignment != Assignment::default());
            self.put(&format!("{}{host}/{project}", keys::ASSIGN), assignment, is_still_gone);
        }
        let key = format!("{}{project}", keys::PROGRESS);
        if plan.has_ended {
            let blobs = format!("{}{project}/", keys::BLOB);
            let blobs = self.mirror.keys_under(&blobs).map(|key| self.all.remove(key));
            let record = self.all.remove(&format!("{}{project}", keys::PROJECT));
            let rest = [self.unchanged(keys::PROJECT, project), record, self.all.remove(&key)];
            let others = [keys::JOURNAL, keys::IMAGES, keys::RISK]
                .map(|kind| self.all.remove(&format!("{kind}{project}")));
            let own_keys = project_store::loses_keys(&self.mirror.state, project)
                .then(|| project_store::remove_keys(client, project));
            self.batch.add_together(rest.into_iter().chain(others).chain(blobs).chain(own_keys), 0);
        } else if self.mirror.state.progress.get(project) != Some(&plan.progress) {
            self.put(&key, Some(&plan.progress), None);
        }
    }

    /// Deletes the templates and credentials that nothing refers to. They have old secrets.
    pub(super) fn add_garbage(&mut self, project: &str) {
        let state = &self.mirror.state;
        let services =
            state.projects.get(project).into_iter().flat_map(|record| record.services.values());
        let assignments = state.assignments.get(project).into_iter().flat_map(BTreeMap::values);
        let instances = assignments.flat_map(|assignment| assignment.instances.values());
        let of_containers = instances.flat_map(|instance| {
            [Some(instance.spec.template.as_str()), instance.spec.credentials.as_deref()]
        });
        let of_history =
            state.projects.get(project).into_iter().flat_map(|record| &record.kept_blobs);
        let used = services.flat_map(Service::blobs).chain(of_containers.flatten());
        let used: BTreeSet<_> = used.chain(of_history.map(String::as_str)).collect();
        // A blob that is newer than the project belongs to an `up` that is under way.
        let version = self.mirror.version(&format!("{}{project}", keys::PROJECT));
        let prefix = format!("{}{project}/", keys::BLOB);
        let is_garbage = |key: &&str| {
            let id = key.strip_prefix(&prefix).unwrap_or_default();
            !used.contains(id) && self.mirror.version(key) <= version
        };
        let removals: Vec<_> = self
            .mirror
            .keys_under(&prefix)
            .filter(is_garbage)
            .map(|key| self.all.remove(key))
            .collect();
        if !removals.is_empty() {
            let is_unchanged = self.unchanged(keys::PROJECT, project);
            self.batch.add_together([is_unchanged].into_iter().chain(removals), 0);
        }
    }

    fn unchanged(&self, kind: &str, name: &str) -> Operation {
        let key = format!("{kind}{name}");
        self.all.expect(&key, self.mirror.stored(&key))
    }

    fn put(&mut self, key: &str, record: Option<&impl Record>, condition: Option<Operation>) {
        let raw = record.map(Raw::of);
        let operation =
            raw.as_ref().map_or_else(|| self.all.remove(key), |raw| self.all.set(key, raw));
        let bytes = raw.map_or(0, |raw| raw.0.len());
        self.batch.add_together(condition.into_iter().chain([operation]), bytes);
    }
}
