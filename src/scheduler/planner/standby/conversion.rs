//! Moves data into the storage of a standby, and out of it.

use std::collections::BTreeSet;

use fleet_types::standby::{Conversion, ConversionStep, Direction, Part, Standby};
use fleet_types::{Standing, State};

use super::step::Facts;
use crate::plan::{has_transfer, have_users_stopped, stopping_time};

/// `id` and `now` are a random number and the time.
pub(super) fn begin(
    record: &mut Standby,
    direction: Direction,
    parts: BTreeSet<Part>,
    (id, now): (u64, u64),
) {
    // No container has the parts that join later, because their users wait for them.
    let stops = direction != Direction::In || record.parts.is_empty();
    let services = if stops { record.users.keys().cloned().collect() } else { BTreeSet::new() };

    let (id, step) = (id >> 11, ConversionStep::Stopping);
    record.conversion = Some(Conversion { id, direction, parts, services, step, began: now });
}

/// Ends a standby that has no data. Its hosts then delete what they have left.
pub(super) fn end(record: &mut Standby) {
    let others = [record.standby.take(), record.candidate.take()].into_iter().flatten();
    record.released.extend(others.chain([record.active.clone()]));
    record.parts.clear();
    record.users.clear();
    record.failure = None;
    record.has_conversion_failed = false;
    record.has_ended = true;
}

/// Begins a conversion or takes it further. Returns whether there is one.
pub(super) fn advance(state: &State, name: &str, record: &mut Standby, facts: &Facts) -> bool {
    let Some(conversion) = &mut record.conversion else {
        return !record.has_conversion_failed && begin_due(state, name, record, facts);
    };
    let report = state.standby_report(name, &record.active);

    match conversion.step {
        ConversionStep::Stopping if have_users_stopped(state, name, &conversion.services) => {
            conversion.step = ConversionStep::Copying;
        }
        ConversionStep::Stopping if state.now > conversion.began + stopping_time(state, name) => {
            give_up(state, record, "the services don't stop");
        }
        ConversionStep::Stopping => {}
        ConversionStep::Copying => match report.and_then(|report| report.copied.as_ref()) {
            Some((id, Ok(()))) if *id == conversion.id => {
                conversion.step = ConversionStep::Switching;
            }
            Some((id, Err(why))) if *id == conversion.id => give_up(state, record, why),
            _ => {}
        },
        ConversionStep::Switching => {
            if report.is_some_and(|report| report.converted == Some(conversion.id)) {
                finish(record);
            }
        }
    }
    true
}

/// Begins the conversion that `up` or `down -v` has made necessary. Returns whether there is one.
fn begin_due(state: &State, name: &str, record: &mut Standby, facts: &Facts) -> bool {
    let Some(project) = state.projects.get(name) else { return false };
    let start = (facts.random, state.now);

    if !project.is_ending {
        let missing = record.missing_parts();
        // A restore may be writing one of these volumes.
        let is_due = !missing.is_empty() && !has_transfer(state, name, record);
        if is_due {
            begin(record, Direction::In, missing, start);
        }
        return is_due;
    }

    let mut assignments = state.assignments.get(name).into_iter().flat_map(|all| all.values());
    let has_containers = assignments.any(|assignment| !assignment.instances.is_empty());
    if has_containers || !project.deletes_volumes && !record.parts.is_empty() {
        return false;
    }

    if record.parts.is_empty() {
        end(record);
    } else {
        // `down -v` deletes no bind mount, and no volume that the files no longer declare.
        let kept = record.parts.iter().filter(|part| match part {
            Part::Volume(volume) => !project.volumes.contains_key(volume),
            Part::Path(_) => true,
            Part::Anonymous { .. } => false,
        });
        let kept = kept.cloned().collect();
        begin(record, Direction::Purge, kept, start);
    }
    true
}

fn finish(record: &mut Standby) {
    let Some(conversion) = record.conversion.take() else { return };
    match conversion.direction {
        Direction::In => record.parts.extend(conversion.parts),
        Direction::Out | Direction::Purge => end(record),
    }
}

fn give_up(state: &State, record: &mut Standby, why: &str) {
    let is_in = record.conversion.take().is_some_and(|own| own.direction == Direction::In);
    let way = if is_in { "into" } else { "out of" };
    let host = &record.active.name;

    record.failure = Some(format!(
        "{host} could not move the data {way} the storage of x-standby, and has left it as it was: {why}"
    ));
    record.has_conversion_failed = true;
    record.failed_at = state.now;
}

/// A conversion waits for an active host that reboots. It ends if that has left the fleet.
pub(super) fn follow_lost_host(state: &State, record: &mut Standby) {
    if record.conversion.is_some() && state.standing_of(&record.active) == Standing::Removed {
        give_up(state, record, "it was removed from the cluster");
    }
}
