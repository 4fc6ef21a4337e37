//! The gate that each container passes before it is created or started: its volumes must have the data that they have had, and
//! no container of another program may write to them.
//!
//! The instance names the volumes that have had data. That a volume exists says little: an Engine creates an empty one for
//! `docker run -v`, and a host may boot from an older disk image. So the host gives each volume in use a new
//! [stamp](fleet_types::volumes::STAMP_FILE) from time to time, and the leader records it. A volume with an older stamp is not the
//! one that was in use. Only a volume that has passed gets a new stamp.
//!
//! After a boot, the Engine starts containers by itself. So one that already runs is checked too, once for each run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use fleet_types::reasons::{Hold, LostData};
use fleet_types::template::{NamedVolume, Template};
use fleet_types::volumes::parked_name;
use fleet_types::{Instance, VolumePattern};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::removed::anonymous_names;
use super::steps::Step;
use crate::runtime::{Container, Containers, Runtime, Volumes};

/// The time between two stamps of a volume, in seconds. A disk image that is younger than the last stamp passes the gate. Each
/// stamp costs three writes to the store.
const STAMP_SECONDS: u64 = 600;
/// The pause between two attempts to stamp one volume.
const ATTEMPT_PAUSE: Duration = Duration::from_mins(1);

pub(super) struct DataGate<R> {
    runtime: Arc<R>,
    volumes: Arc<Volumes>,
    /// The start time of the run that has passed, by the id of its container.
    passed: BTreeMap<String, String>,
    /// The volumes that need a new stamp.
    due: BTreeSet<String>,
    attempts: BTreeMap<String, Instant>,
    /// A disk that stalls must not hold the reconciler up.
    stamping: JoinSet<()>,
}

impl<R: Runtime> DataGate<R> {
    pub(super) fn new(runtime: Arc<R>) -> Self {
        Self {
            runtime,
            volumes: Arc::default(),
            passed: BTreeMap::new(),
            due: BTreeSet::new(),
            attempts: BTreeMap::new(),
            stamping: JoinSet::new(),
        }
    }

    /// Takes in the volumes of the last inventory. Returns whether they have changed.
    pub(super) fn follow_volumes(&mut self) -> bool {
        let before = std::mem::replace(&mut self.volumes, self.runtime.volumes());
        before != self.volumes
    }

    /// Forgets the containers that are gone.
    pub(super) fn tidy(&mut self, containers: &Containers) {
        let all = containers.values().flat_map(|containers| containers.iter());
        let ids: BTreeSet<_> = all.map(|container| &container.report.id).collect();
        self.passed.retain(|id, _| ids.contains(id));
        self.attempts.retain(|_, at| at.elapsed() < ATTEMPT_PAUSE);
    }

    /// Why a step must not create or start the container of an instance. `containers` are all that have its name. With
    /// [`Step::Pull`], a take-over is about to stop Docker Compose's containers of this project.
    pub(super) fn hold(
        &self,
        project: &str,
        (instance, template): (&Instance, &Template),
        containers: &[&Container],
        step: &Step,
    ) -> Option<Hold> {
        let named = named_volumes(instance, template);
        let mut lost = self.missing_named(instance, &named).or_else(|| self.older(instance));
        if matches!(step, Step::Create { .. }) {
            lost = lost.or_else(|| self.missing_anonymous(project, instance, containers));
        }
        lost.map(Hold::LostData)
            .or_else(|| self.foreign_writer(project, instance, &named, *step == Step::Pull))
    }

    /// Checks a container that runs. If it has passed, this returns the stamps for its report.
    pub(super) fn check_run(
        &mut self,
        instance: &Instance,
        container: &Container,
    ) -> Result<BTreeMap<String, u64>, LostData> {
        let mut stamps = BTreeMap::new();
        if instance.volumes_with_data().next().is_none() {
            return Ok(stamps);
        }

        let report = &container.report;
        if self.passed.get(&report.id) != Some(&report.started_at) {
            if let Some(older) = self.older(instance) {
                return Err(older);
            }
            self.passed.insert(report.id.clone(), report.started_at.clone());
        }

        for name in instance.volumes_with_data() {
            let Some(stamp) = self.stamp_of(name) else { continue };
            if stamp > 0 {
                stamps.insert(name.clone(), stamp);
            }
            let is_paused = self.attempts.get(name).is_some_and(|at| at.elapsed() < ATTEMPT_PAUSE);
            if stamp + STAMP_SECONDS <= time::wall_seconds() && !is_paused {
                self.due.insert(name.clone());
            }
        }
        Ok(stamps)
    }

    /// Begins to stamp the volumes for which [`Self::check_run`] has found that due.
    pub(super) fn stamp_due(&mut self) {
        while self.stamping.try_join_next().is_some() {}
        let due = std::mem::take(&mut self.due);
        if due.is_empty() {
            return;
        }

        self.attempts.extend(due.iter().map(|name| (name.clone(), time::now())));
        let runtime = Arc::clone(&self.runtime);
        self.stamping.spawn(async move {
            if let Err(error) = runtime.stamp(due, time::wall_seconds()).await {
                tracing::info!(%error, "cannot note that volumes are in use; trying again later");
            }
        });
    }

    fn stamp_of(&self, volume: &str) -> Option<u64> {
        self.volumes.get(volume)?.stamp
    }

    /// The data of a parked volume comes back with its next container.
    fn lacks(&self, volume: &str) -> bool {
        !self.volumes.contains_key(volume) && !self.volumes.contains_key(&parked_name(volume))
    }

    fn missing_named(&self, instance: &Instance, named: &NamedVolumes<'_>) -> Option<LostData> {
        let mut missing = instance.needed_volumes.iter().filter(|name| self.lacks(name));
        // With options, such as those for tmpfs or a bind mount, a new volume leads to the same place as the old one.
        let volume = missing.find(|name| !named.get(*name).is_some_and(|own| is_mount(own)))?;
        Some(LostData { volume: volume.clone(), path: None, is_older: false })
    }

    fn missing_anonymous(
        &self,
        project: &str,
        instance: &Instance,
        containers: &[&Container],
    ) -> Option<LostData> {
        // A container holds the volumes that it mounts. It also names those that only a rollback would need.
        let held: BTreeSet<_> =
            containers.iter().flat_map(|old| anonymous_names(&old.report).into_values()).collect();
        let mut needed = instance.needed_anonymous.iter();
        let (path, volume) = needed.find(|(_, name)| self.lacks(name) && !held.contains(*name))?;
        if self.runtime.has_restored_volumes(project, &instance.service, instance.number) {
            return None;
        }
        Some(LostData { volume: volume.clone(), path: Some(path.clone()), is_older: false })
    }

    fn older(&self, instance: &Instance) -> Option<LostData> {
        let mut recorded = instance.stamps.iter();
        let (volume, _) =
            recorded.find(|(name, stamp)| self.stamp_of(name).is_some_and(|own| own < **stamp))?;
        let anonymous = instance.needed_anonymous.iter().find(|(_, name)| *name == volume);
        let path = anonymous.map(|(path, _)| path.clone());
        Some(LostData { volume: volume.clone(), path, is_older: true })
    }

    /// An external volume may be meant for sharing. There, only a container of the same project is a second writer.
    fn foreign_writer(
        &self,
        project: &str,
        instance: &Instance,
        named: &NamedVolumes<'_>,
        takes_over: bool,
    ) -> Option<Hold> {
        named.keys().chain(instance.volumes_with_data()).find_map(|volume| {
            let is_external = named.get(volume).is_some_and(|own| own.is_external);
            let mut writers = self.volumes.get(volume)?.foreign_writers.iter();
            let (container, _) = writers.find(|(_, owner)| {
                if owner.as_deref() == Some(project) { !takes_over } else { !is_external }
            })?;
            Some(Hold::ForeignWriter { container: container.clone(), volume: volume.clone() })
        })
    }
}

/// The named volumes of one replica, by the names that they have for it.
type NamedVolumes<'a> = BTreeMap<String, &'a NamedVolume>;

fn named_volumes<'a>(instance: &Instance, template: &'a Template) -> NamedVolumes<'a> {
    let all = template.volumes.iter();
    all.map(|(name, volume)| (VolumePattern(name.clone()).name(instance.number), volume)).collect()
}

fn is_mount(volume: &NamedVolume) -> bool {
    matches!(volume.driver.as_str(), "" | "local") && volume.options.contains_key("device")
}
