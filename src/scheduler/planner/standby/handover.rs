//! Takes the role from an active host that has its lease, but can't serve.
//!
//! This is a planned move that doesn't wait for the services to stop. If no last snapshot comes, it ends as a failover.

use fleet_types::standby::{Handover, Standby, Switch, SwitchStep, report_with_snapshot};
use fleet_types::{Standing, State};

use super::step::Facts;
use super::takeover::{FLUSHING_MAX, MOVE_PAUSE, fail_over, give_up, swap_roles};

/// Returns whether a handover is under way, so that no other step is due.
pub(super) fn advance(state: &State, name: &str, record: &mut Standby, facts: &Facts) -> bool {
    let handover = Handover::of(state, name);
    if let Some(switch) = record.switch.clone().filter(|switch| switch.is_handover) {
        follow(state, name, record, &switch, handover.as_ref());
        return true;
    }

    let Some(handover) = handover else { return false };
    let has_paused = record.failure.is_none() || state.now >= record.failed_at + MOVE_PAUSE;
    let begins =
        record.is_failover_confirmed || handover.is_due && handover.needs.is_none() && has_paused;
    if begins {
        let (id, step) = (facts.random >> 11, SwitchStep::Flushing);
        record.switch = Some(Switch { id, step, since: state.now, is_handover: true });
    }
    begins
}

fn follow(
    state: &State,
    name: &str,
    record: &mut Standby,
    switch: &Switch,
    handover: Option<&Handover>,
) {
    let has_lease = state.live.contains(&record.active.name)
        && state.standing_of(&record.active) != Standing::Removed;
    let own = state.standby_report(name, &record.active).filter(|_| has_lease);
    let standby = record.standby.clone();
    let theirs = standby.as_ref().and_then(|host| report_with_snapshot(state, name, host));
    let (Some(own), Some(standby), Some(theirs)) = (own, standby, theirs) else {
        return give_up(state, record, "one of the two hosts is down");
    };

    if let Some((_, last)) = own.flushed.filter(|(id, _)| *id == switch.id) {
        return swap_roles(record, standby, last);
    }

    let is_late = state.now > switch.since + FLUSHING_MAX;
    let may_lose = handover.is_some_and(|handover| {
        (is_late || !handover.has_data)
            && (record.is_failover_confirmed || handover.loss_needs.is_none())
    });
    let newest = theirs.newest.filter(|(newest, _)| record.counts(*newest));
    match newest.filter(|_| may_lose && own.closed_for == Some(switch.id)) {
        Some(newest) => fail_over(state, record, standby, newest),
        None if is_late => {
            record.is_failover_confirmed = false;
            give_up(
                state,
                record,
                own.error.as_deref().unwrap_or("the last snapshot takes too long"),
            );
        }
        None => {}
    }
}
