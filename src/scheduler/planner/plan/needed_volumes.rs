//! Records which volumes have had data, so that no container starts on an empty or older one in their place.
//!
//! A host creates a missing container without asking, and with it the volumes. So each instance names its volumes that have had
//! data, each with its newest [stamp](fleet_types::volumes::STAMP_FILE), and the host's gate compares them with its disk.
//!
//! | volume | its record | it has had data |
//! |---|---|---|
//! | named | [`VolumeHost`], which outlasts `down` | once a container has had it; with `x-primary`, once it was filled |
//! | named, of a global service | the instance, because each host has its own | once a container has had it |
//! | anonymous | the instance, so `compose rm` and `down` end it | unless the host reports it as empty |
//!
//! `volume forget` gives the data up. Volumes on a file server or in the pool of `x-standby` have no such record, and neither have
//! the anonymous volumes of jobs.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::{CopyData, Host, Instance, Service, Standing, VolumeHost, Wanted};

use super::draft::Draft;
use super::view::{Placed, PlanningView};
use super::{copy_pins, pins};

/// Whether the host of a replica is up, and lacks the data of one of the replica's own volumes.
pub(super) fn lacks_volume(view: &PlanningView<'_>, copy: &Placed<'_>) -> bool {
    let Some(service) = view.project.services.get(&copy.instance.service) else { return false };
    let is_lacking = |volume: String| {
        let is_there = view.state.has_volume(copy.host, &volume)
            && copy.report.lost_volume() != Some(volume.as_str());
        copy.instance.needed_volumes.contains(&volume) && !is_there
    };
    copy.standing == Standing::Up && service.volumes_of_copy(copy.instance.number).any(is_lacking)
}

/// Adds what the hosts report to the records of the volumes.
pub(super) fn note_use(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    for (name, service) in &view.project.services {
        if service.is_global || !service.has_volumes() {
            continue;
        }
        for copy in view.copies(name).iter().filter(|copy| copy.standing == Standing::Up) {
            for volume in named_volumes(view, service, copy.instance.number) {
                note_one(view, (service, copy), volume, draft);
            }
        }
    }
}

fn note_one(
    view: &PlanningView<'_>,
    (service, copy): (&Service, &Placed<'_>),
    volume: &str,
    draft: &mut Draft<'_>,
) {
    // The end of a transfer writes the same record.
    if view.state.transfers.holding(volume).is_some() {
        return;
    }
    let Some(record) = record_on(view, draft, volume, copy.host) else { return };

    let mut next = record.clone();
    // `newest` decides when the volume of one replica is filled.
    if service.copy_with_volume(volume).is_none() && has_mounted(view, copy, volume) {
        next.data.is_empty = false;
    }
    next.stamp = if next.data == CopyData::EMPTY {
        None
    } else {
        next.stamp.max(reported_stamp(copy, volume))
    };
    if next != *record {
        draft.plan.volumes.insert(volume.to_owned(), Some(next));
    }
}

/// The data that the container of an instance must find on its host.
#[derive(Default)]
pub(super) struct Needs {
    named: BTreeSet<String>,
    anonymous: BTreeMap<String, String>,
    stamps: BTreeMap<String, u64>,
}

impl Needs {
    /// `instance` is the stored one, or the one that this plan puts in its place.
    pub(super) fn of<'a>(
        view: &PlanningView<'a>,
        draft: &Draft<'_>,
        host: &str,
        (service, instance): (&'a Service, &Instance),
    ) -> Self {
        // A replacement on the same machine goes on with the data of its predecessor.
        let stored = view.copy(&instance.service, instance.number);
        let stored = stored.filter(|copy| {
            let is_same = copy.instance.incarnation == instance.incarnation;
            copy.host == host && (is_same || copy.standing != Standing::Removed)
        });
        let has_standby = instance.spec.uses_standby;
        let is_task = instance.run.is_some()
            || service.one_off_of.is_some()
            || view.is_job(&instance.service);

        // Until its replacement is ordered, a container has the volumes of the version before.
        let previous = service.previous.as_deref().filter(|_| view.is_outdated(instance));
        let mut needs = Self::default();
        for volume in named_volumes(view, previous.unwrap_or(service), instance.number) {
            if service.is_global {
                needs.add_global(view, stored, volume);
            } else if let Some(record) = record_on(view, draft, volume, host)
                && !record.data.is_empty
            {
                needs.add(volume, record.stamp);
            }
        }

        // During a move, the luggage has the anonymous volumes.
        if let Some(copy) = stored
            && !(has_standby || is_task || instance.luggage.is_some())
        {
            for (path, volume) in anonymous_with_data(view, previous.unwrap_or(service), copy) {
                if !view.state.transfers.is_forgotten(host, &volume) {
                    needs.stamps.extend(own_stamp(copy, &volume).map(|at| (volume.clone(), at)));
                    needs.anonymous.insert(path, volume);
                }
            }
        }
        needs
    }

    fn add(&mut self, volume: &str, stamp: Option<u64>) {
        self.named.insert(volume.to_owned());
        if let Some(stamp) = stamp {
            self.stamps.insert(volume.to_owned(), stamp);
        }
    }

    fn add_global(&mut self, view: &PlanningView<'_>, stored: Option<&Placed<'_>>, volume: &str) {
        let Some(copy) = stored.filter(|copy| copy.standing != Standing::Removed) else { return };
        let has_had_data =
            copy.instance.needed_volumes.contains(volume) || has_mounted(view, copy, volume);
        if has_had_data && !view.state.transfers.is_forgotten(copy.host, volume) {
            self.add(volume, own_stamp(copy, volume));
        }
    }

    /// Whether an instance says just this.
    pub(super) fn are_in(&self, instance: &Instance) -> bool {
        self.named == instance.needed_volumes
            && self.anonymous == instance.needed_anonymous
            && self.stamps == instance.stamps
    }

    pub(super) fn write_into(self, instance: &mut Instance) {
        instance.needed_volumes = self.named;
        instance.needed_anonymous = self.anonymous;
        instance.stamps = self.stamps;
    }
}

/// The named volumes of one replica whose data is on its host alone.
fn named_volumes<'a>(
    view: &PlanningView<'a>,
    service: &'a Service,
    number: u32,
) -> impl Iterator<Item = &'a str> + use<'a> {
    pins::volumes(view, service).chain(copy_pins::volumes(view, service, number))
}

/// The record of a volume after this plan, if it names this host.
fn record_on<'r>(
    view: &'r PlanningView<'_>,
    draft: &'r Draft<'_>,
    volume: &str,
    host: &str,
) -> Option<&'r VolumeHost> {
    let record = match draft.plan.volumes.get(volume) {
        Some(planned) => planned.as_ref(),
        None => view.state.volumes.get(volume),
    };
    record.filter(|record| record.host == host)
}

fn has_mounted(view: &PlanningView<'_>, copy: &Placed<'_>, volume: &str) -> bool {
    !copy.report.id.is_empty() && view.state.has_volume(copy.host, volume)
}

/// Only a container that runs as ordered has passed the gate of its host with the present records.
fn reported_stamp(copy: &Placed<'_>, volume: &str) -> Option<u64> {
    let has_passed = copy.instance.wanted == Wanted::Run && copy.is_order_done();
    if has_passed { copy.report.stamps.get(volume).copied() } else { None }
}

/// The stamp of a volume whose only record is the instance.
fn own_stamp(copy: &Placed<'_>, volume: &str) -> Option<u64> {
    copy.instance.stamps.get(volume).copied().max(reported_stamp(copy, volume))
}

/// The names of a container's anonymous volumes that may have data, by their paths in it.
fn anonymous_with_data(
    view: &PlanningView<'_>,
    service: &Service,
    copy: &Placed<'_>,
) -> BTreeMap<String, String> {
    let Placed { host, instance, report, .. } = *copy;
    // A container that is gone has no volumes in its report, and one from an older disk has the wrong ones.
    let has_volumes = !report.anonymous.is_empty() || !report.unwatched_volumes.is_empty();
    let is_present = has_volumes && !report.id.is_empty() && copy.is_order_done();
    if copy.standing == Standing::Removed || !is_present {
        return instance.needed_anonymous.clone();
    }

    // Without its agent, a container writes unseen.
    let is_unwatched = report.phase.is_alive()
        && copy.standing != Standing::Up
        && view.state.hosts.get(host).is_some_and(Host::is_unwatched);
    let watched = report.anonymous.iter().filter(|(_, volume)| !volume.is_empty || is_unwatched);
    let watched = watched.map(|(path, volume)| (path.clone(), volume.name.clone()));

    // The other volumes include those that a container no longer mounts, and only keeps for a rollback.
    let has_mounts = service.placement.stays.is_some() || report.keeps_data.is_some();
    watched.chain(report.unwatched_volumes.clone().into_iter().filter(|_| has_mounts)).collect()
}
