//! Makes the standby host the active one: in a planned move, or in a failover.

use std::collections::BTreeSet;

use fleet_types::limits::LEASE_TTL;
use fleet_types::standby::{
    Condition, Contact, ConversionStep, Direction, Failover, Handover, Machine, SnapshotId,
    Standby, Switch, SwitchStep, condition, is_fenced_by_kernel, report_with_snapshot,
};
use fleet_types::{Feature, Standing, State};

use super::hosts;
use super::step::Facts;
use crate::plan::{Delay, delay_of_move, have_users_stopped, stopping_time, wants_move};

/// How long the last snapshot of a planned move may take, in seconds. The services are down meanwhile.
pub(super) const FLUSHING_MAX: u64 = 120;
/// The pause after a planned move has failed, in seconds. Each attempt stops the services.
pub(super) const MOVE_PAUSE: u64 = 120;

/// Begins a planned move if one is wanted, and the services will be down only for seconds.
pub(super) fn begin_move(state: &State, name: &str, record: &mut Standby, facts: &Facts) {
    if !record.has_conversion_failed && state.now >= record.failed_at + MOVE_PAUSE {
        record.failure = None;
    }
    if !wants_move(state, name, record) {
        record.scrub = None;
        return;
    }

    match delay_of_move(state, name, record) {
        None => {
            let has_images =
                record.standby.iter().all(|own| !facts.awaiting_images.contains(&own.name));
            if is_scrubbed(state, name, record, facts) && has_images {
                record.scrub = None;
                record.switch =
                    Some(Switch { id: facts.random >> 11, since: state.now, ..Switch::default() });
            }
        }
        // A drain goes on waiting, but a command must get an answer.
        Some(Delay::Blocked(why @ Condition::Unfit { .. })) if record.wanted.is_some() => {
            give_up(state, record, &format!("the standby {why}"));
        }
        Some(_) => {}
    }
}

/// Asks the standby host to read its copy, and returns whether that was whole. The active host may be removed after the move.
fn is_scrubbed(state: &State, name: &str, record: &mut Standby, facts: &Facts) -> bool {
    let Some(standby) = &record.standby else { return false };
    if !state.hosts.get(&standby.name).is_some_and(|host| host.supports(Feature::SafeDefaults)) {
        return true;
    }
    let id = *record.scrub.get_or_insert(facts.random >> 11);
    state.standby_report(name, standby).is_some_and(|report| report.scrubbed == Some(id))
}

/// Takes a planned move further, while the active host is up.
pub(super) fn follow_move(state: &State, name: &str, record: &mut Standby) {
    let is_wanted = wants_move(state, name, record);
    let standby = record.standby.clone().filter(|host| state.standing_of(host) == Standing::Up);
    let (Some(standby), Some(switch)) = (standby, &mut record.switch) else {
        return give_up(state, record, "the standby host is down");
    };
    let report = state.standby_report(name, &record.active);

    match (switch.step, report.and_then(|report| report.flushed)) {
        (SwitchStep::Flushing, Some((id, snapshot))) if id == switch.id => {
            swap_roles(record, standby, snapshot);
        }
        (SwitchStep::Flushing, _) if state.now > switch.since + FLUSHING_MAX => {
            let error = report.and_then(|report| report.error.as_deref());
            give_up(state, record, error.unwrap_or("the last snapshot takes too long"));
        }
        (SwitchStep::Flushing, _) => {}
        (SwitchStep::Stopping, _) if !is_wanted => record.switch = None,
        (SwitchStep::Stopping, _) => {
            let users: BTreeSet<_> = record.users.keys().cloned().collect();
            if have_users_stopped(state, name, &users) {
                switch.step = SwitchStep::Flushing;
                switch.since = state.now;
            } else if state.now > switch.since + stopping_time(state, name) {
                give_up(state, record, "the services don't stop");
            }
        }
    }
}

pub(super) fn give_up(state: &State, record: &mut Standby, why: &str) {
    let active = &record.active.name;
    record.failure =
        Some(format!("the planned move was given up, and the data stays on {active}: {why}"));
    record.failed_at = state.now;
    record.switch = None;
    record.wanted = None;
}

/// Ends a move whose last snapshot has arrived.
pub(super) fn swap_roles(record: &mut Standby, standby: Machine, last: SnapshotId) {
    record.standby = Some(take_over(record, standby, last));
}

/// Lets the standby host go on from its newest snapshot, which has the writes up to `as_of_ms`.
pub(super) fn fail_over(
    state: &State,
    record: &mut Standby,
    standby: Machine,
    (newest, as_of_ms): (SnapshotId, u64),
) {
    let (was_confirmed, to) = (record.is_failover_confirmed, standby.name.clone());
    let former = take_over(record, standby, newest);
    let from = former.name.clone();
    record.failover = Some(Failover { from, to, at: state.now, as_of_ms, was_confirmed });
    record.wanted = None;
    record.released.push(former);
    record.lost_parts.extend(record.missing_parts());
    record.may_replace_lost_parts = false;
}

/// Begins the next epoch, and returns the former active host.
fn take_over(record: &mut Standby, successor: Machine, base: SnapshotId) -> Machine {
    record.epoch += 1;
    record.generation += 1;
    record.base = Some(base);
    record.released.extend(record.candidate.take());
    record.standby = None;
    record.misfit = None;
    record.switch = None;
    record.scrub = None;
    record.conversion = None;
    record.wanted.take_if(|wanted| *wanted == successor.name);
    record.is_failover_confirmed = false;
    record.failure = None;
    record.has_conversion_failed = false;

    std::mem::replace(&mut record.active, successor)
}

/// A user has confirmed the loss of one outage. An active host that is back takes writes that the question didn't name.
pub(super) fn withdraw_confirmation(state: &State, name: &str, record: &mut Standby) {
    let is_back = state.standing_of(&record.active) == Standing::Up
        || matches!(condition(state, name), Some(Condition::StillRuns { .. }));
    record.is_failover_confirmed &= !is_back || Handover::of(state, name).is_some();
}

/// Fails over if that is safe and allowed.
pub(super) fn without_active_host(state: &State, name: &str, record: &mut Standby) {
    if record.switch.is_some() {
        return give_up(state, record, "that host is down");
    }

    // A standby host that is only down may have the later snapshot, so it is not given up for a candidate.
    let has_no_standby =
        record.standby.iter().all(|own| state.standing_of(own) == Standing::Removed);
    let candidate = record.candidate.as_ref();
    if has_no_standby
        && candidate.is_some_and(|own| report_with_snapshot(state, name, own).is_some())
    {
        return hosts::promote(record);
    }

    // A candidate that is down may have the last snapshot, which it would delete once it is released.
    let report = candidate.and_then(|own| state.standby_report(name, own));
    let is_all_gone = has_no_standby && !report.is_some_and(|report| report.has_snapshot);
    if is_all_gone && state.standing_of(&record.active) == Standing::Removed {
        return lose_all(state, record);
    }

    if let Some((standby, newest, as_of_ms)) = successor(state, name, record) {
        fail_over(state, record, standby, (newest, as_of_ms));
    }
}

/// Maximum number of gaps in a record.
const GAPS_MAX: usize = 8;

/// Lets an active host open its data without a word from the standby host.
pub(super) fn note_gap(state: &State, name: &str, record: &mut Standby) {
    let gap = state.standby_report(name, &record.active).and_then(|report| report.gap);
    if let Some(gap) =
        gap.filter(|gap| gap.before.epoch == record.epoch && !record.gaps.contains(gap))
    {
        record.gaps.push(gap);
        record.gaps.drain(..record.gaps.len().saturating_sub(GAPS_MAX));
    }
}

/// A part can join while the standby is late, so the snapshot of a failover may lack it. The other parts open without it.
pub(super) fn follow_lost_parts(state: &State, name: &str, record: &mut Standby) {
    let report = state.standby_report(name, &record.active);
    if let Some((revision, part)) = report.and_then(|report| report.lacking_part.as_ref())
        && *revision >= record.settled
        && record.failover.is_some()
        && record.parts.len() > 1
        && record.parts.remove(part)
    {
        record.lost_parts.insert(part.clone());
        record.may_replace_lost_parts = false;
    }

    // `down -v` must still be able to end the standby.
    if state.projects.get(name).is_some_and(|project| !project.is_ending) {
        record.hold_lost_parts();
    }
}

/// The host that may take over now, with its newest snapshot and the time of that data.
fn successor(state: &State, name: &str, record: &Standby) -> Option<(Machine, SnapshotId, u64)> {
    let standby = record.standby.as_ref()?;
    let report = report_with_snapshot(state, name, standby)?;
    let (newest, as_of_ms) = report.newest.filter(|(newest, _)| record.counts(*newest))?;

    // On the way out, the lost host's plain copy may be the truth already. Only a user can give that up.
    let is_leaving = record.conversion.as_ref().is_some_and(|conversion| {
        conversion.direction != Direction::In && conversion.step == ConversionStep::Switching
    });
    let is_allowed = matches!(condition(state, name), Some(Condition::FailingOver { .. }))
        && (record.is_failover_confirmed || !is_leaving);
    if !is_allowed {
        return None;
    }

    // With `max_loss`, even a command waits until the host has fenced itself. Its lease has outlasted its last renewal.
    // So the brake for mass failures doesn't apply: the project is down in any case.
    if record.rule.max_loss_ms.is_some() {
        let down_for = state.down_for.get(&record.active.name).copied().unwrap_or_default();
        let is_removed = state.standing_of(&record.active) == Standing::Removed;
        let has_no_lease = is_removed || down_for + LEASE_TTL * 2 >= record.rule.after();
        let is_fenced = matches!(report.contact, Contact::Gone | Contact::Unattended)
            || is_fenced_by_kernel(state, record, report)
            || is_removed && report.contact == Contact::Answering;
        if !has_no_lease || !is_fenced {
            return None;
        }
    }
    Some((standby.clone(), newest, as_of_ms))
}

/// All hosts with the data have left the fleet. The project then waits for a restore, as one without a standby does.
fn lose_all(state: &State, record: &mut Standby) {
    if record.parts.is_empty() && record.has_conversion_failed {
        return;
    }

    record.parts.clear();
    record.released.extend(record.candidate.take());
    record.standby = None;
    record.wanted = None;
    record.failure = Some(
        "all hosts with its data have left the cluster. Restore a backup; then \"compose up --convert\" makes a new standby"
            .to_owned(),
    );
    record.has_conversion_failed = true;
    record.failed_at = state.now;
}

/// A restore of the store may bring back an earlier epoch. The host that has gone on with the data stays the active one.
pub(super) fn adopt_later_epoch(state: &State, name: &str, record: &mut Standby) -> bool {
    let reports = state.standby_reports.get(name).into_iter().flatten();
    let epochs = reports.filter(|(_, report)| report.id == record.id);
    let latest = epochs.filter_map(|(host, report)| Some((report.live_epoch?, host))).max();
    let Some((epoch, host)) = latest.filter(|(epoch, _)| *epoch > record.epoch) else {
        return false;
    };
    let Some(own) = state.hosts.get(host) else { return false };

    let successor = Machine { name: host.clone(), id: own.id.clone() };
    let standby = record.standby.clone();
    let former = take_over(record, successor.clone(), SnapshotId::default());
    record.epoch = epoch;
    record.base = None;
    record.released.extend(standby.into_iter().chain([former]));
    record.released.retain(|released| *released != successor);
    true
}
