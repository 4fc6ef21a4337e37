//! The leader's next change of a standby.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fleet_types::standby::{ConversionStep, Machine, Part, Standby};
use fleet_types::{DataHome, Project, Standing, State, VolumeHost};

use super::{conversion, handover, hosts, takeover};

/// The leader looks for this much longer than `after`, so that it looks at least once afterwards.
const GRACE: Duration = Duration::from_secs(10);

/// What the leader knows besides the records.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// A random number, for the id of a conversion or a planned move.
    pub random: u64,
    /// The hosts to which the leader is still copying images.
    pub awaiting_images: BTreeSet<String>,
}

/// The writes of one step. They are one transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// The new record; `None` deletes it.
    pub record: Option<Standby>,
    /// The project with its new home host.
    pub project: Option<Project>,
    /// The same for its writable paths.
    pub data_home: Option<DataHome>,
    /// The volumes that get a host, or with `None` are forgotten.
    pub volumes: BTreeMap<String, Option<VolumeHost>>,
    /// For a failover: the lost host and its successor. It holds only while the record of the first and the report of the
    /// second are unchanged.
    pub failover: Option<(String, String)>,
}

impl Step {
    /// Changes a state as the leader's write changes the store.
    pub fn apply_to(self, state: &mut State, name: &str) {
        match self.record {
            Some(record) => state.standbys.insert(name.to_owned(), record),
            None => state.standbys.remove(name),
        };
        state.projects.extend(self.project.map(|project| (name.to_owned(), project)));
        state.data_homes.extend(self.data_home.map(|home| (name.to_owned(), home)));
        for (volume, host) in self.volumes {
            match host {
                Some(host) => state.volumes.insert(volume, host),
                None => state.volumes.remove(&volume),
            };
        }
    }
}

/// The next step of a project's standby; `None` if there is nothing to write.
pub fn step(state: &State, name: &str, facts: &Facts) -> Option<Step> {
    let stored = state.standbys.get(name)?;
    let mut record = stored.clone();

    hosts::forget_released(state, name, &mut record);
    if record.has_ended && record.released.is_empty() {
        return Some(Step::default());
    }
    if !record.has_ended {
        advance(state, name, &mut record, facts);
    }
    if record == *stored {
        return None;
    }

    record.revision += 1;
    let has_new_data = record.epoch != stored.epoch || !record.parts.is_subset(&stored.parts);
    if has_new_data {
        record.settled = record.revision;
    }

    let mut step = Step::default();
    if has_new_data {
        follow_active_host(state, name, &record, &mut step);
    }
    if record.failover != stored.failover {
        step.failover = Some((stored.active.name.clone(), record.active.name.clone()));
    }
    step.record = Some(record);
    Some(step)
}

/// Whether the next step may become due only because time has passed.
pub fn waits_for_time(state: &State, name: &str, record: &Standby) -> bool {
    // Nothing more is timed for a host that has been down for longer than `after`.
    let mut hosts = [&record.active].into_iter().chain(&record.standby);
    let is_one_missing = hosts.any(|host| {
        state.down_for.get(&host.name).is_some_and(|time| *time <= record.rule.after() + GRACE)
    });
    let is_stopping =
        record.conversion.as_ref().is_some_and(|own| own.step == ConversionStep::Stopping);
    let has_move_failed = record.failure.is_some() && !record.has_conversion_failed;
    let awaits_images = record.candidate.is_none()
        && record.misfit.is_none()
        && crate::plan::wants_move(state, name, record);

    is_one_missing || is_stopping || has_move_failed || awaits_images || record.switch.is_some()
}

/// Takes the first of the steps that is due. The hosts answer each one before the next makes sense.
fn advance(state: &State, name: &str, record: &mut Standby, facts: &Facts) {
    if takeover::adopt_later_epoch(state, name, record) {
        return;
    }
    takeover::withdraw_confirmation(state, name, record);
    takeover::follow_lost_parts(state, name, record);
    takeover::note_gap(state, name, record);
    if handover::advance(state, name, record, facts) {
        return;
    }

    if state.standing_of(&record.active) != Standing::Up {
        conversion::follow_lost_host(state, record);
        takeover::without_active_host(state, name, record);
    } else if record.switch.is_some() {
        takeover::follow_move(state, name, record);
    } else if !conversion::advance(state, name, record, facts) && !record.parts.is_empty() {
        let before = record.clone();
        hosts::choose(state, name, record);
        if *record == before {
            takeover::begin_move(state, name, record, facts);
        }
    }
}

/// Makes all other records name the active host, so that commands, backups, ports and routes follow it.
fn follow_active_host(state: &State, name: &str, record: &Standby, step: &mut Step) {
    let Machine { name: host, id } = &record.active;

    for part in &record.parts {
        if let Part::Volume(volume) = part {
            let (host, id, project) = (host.clone(), id.clone(), name.to_owned());
            let placed = VolumeHost { host, id, project, ..VolumeHost::default() };
            step.volumes.insert(volume.clone(), Some(placed));
        }
    }

    if let Some(home) = state.data_homes.get(name).filter(|home| home.id != *id) {
        step.data_home = Some(DataHome { host: host.clone(), id: id.clone(), ..home.clone() });
    }
    if let Some(project) = state.projects.get(name).filter(|own| own.home_id.as_ref() != Some(id)) {
        let mut project = project.clone();
        let former = std::mem::replace(&mut project.home, host.clone());
        project.former_homes.insert(former);
        project.former_homes.retain(|other| other != host && state.hosts.contains_key(other));
        project.home_id = Some(id.clone());
        for service in project.services.values_mut() {
            service.restored_on = None;
        }
        step.project = Some(project);
    }
}
