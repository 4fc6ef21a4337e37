//! What a standby means for the containers of its project. `crate::standby` decides about the standby itself.
//!
//! The services with data run on the active host. They stop for a conversion and for a planned move, and no new
//! container is ordered before its data is ready.

use std::collections::BTreeSet;

use fleet_types::api::Action;
use fleet_types::reasons::{Reason, Stuck};
use fleet_types::standby::{Condition, ConversionStep, Standby, condition};
use fleet_types::{Goal, Service, Standing, State, Wanted};

use super::draft::Draft;
use super::loads::Loads;
use super::standby_delay::{Delay, delay_of_move, wants_move};
use super::update::keep_if_ended;
use super::view::{Placed, PlanningView};
use super::volumes::vacate;
use crate::reasons::{Awaited, Cause, Unfit};

/// How long the services may take to stop, in seconds, besides [`Service::longest_stop`].
const STOPPING_MAX: u64 = 120;

/// Stops the containers of a service, or keeps them as they are. Returns whether that is all that happens to the service.
pub(super) fn hold(view: &PlanningView<'_>, name: &str, draft: &mut Draft<'_>) -> bool {
    let Some(record) = view.state.standbys.get(view.name) else { return false };
    let is_converted = record.conversion.as_ref().is_some_and(|own| own.services.contains(name));
    let Some(parts) = record.users.get(name) else { return false };

    // A container that has ended would keep a former active host from removing its volumes.
    if record.is_user(name) {
        for placed in view.copies(name).iter().filter(|copy| copy.host != record.active.name) {
            vacate(placed, draft);
        }
    }

    let awaited = if is_converted || record.switch.is_some() {
        let cause = if is_converted { Cause::StandbyConversion } else { Cause::StandbyMove };
        for placed in view.copies(name) {
            stop(placed, &cause, draft);
        }
        if is_converted { Awaited::StandbyConversion } else { Awaited::StandbyMove }
    } else if !parts.is_subset(&record.parts) {
        // After a failed first conversion, the services run on their plain data.
        if record.has_conversion_failed {
            return !record.parts.is_empty();
        }
        Awaited::StandbyConversion
    } else if is_opening(view, record) {
        Awaited::StandbyData(record.active.name.clone())
    } else {
        return false;
    };

    if view.state.standing_of(&record.active) == Standing::Up {
        draft.mark_busy();
        draft.plan.progress.busy_services.insert(name.to_owned());
    }
    draft.wait(name, awaited);
    true
}

/// Whether the active host has yet to read that it has new data. It would give a container the plain mounts.
fn is_opening(view: &PlanningView<'_>, record: &Standby) -> bool {
    let report = view.state.standby_report(view.name, &record.active);
    view.state.standing_of(&record.active) == Standing::Up
        && report.map_or(0, |report| report.revision) < record.settled
}

fn stop(placed: &Placed<'_>, cause: &Cause<'_>, draft: &mut Draft<'_>) {
    let instance = placed.instance;
    if instance.run.is_none() && keep_if_ended(placed, draft) {
        return;
    }

    // A user may have started a container that had ended.
    let was_started_by_hand = instance.wanted == Wanted::Keep && placed.report.phase.is_alive();
    if matches!(instance.wanted, Wanted::Run | Wanted::Prepare) || was_started_by_hand {
        draft.decide(Action::Stop, placed.name, placed.host, cause);
        draft.edit_and_order(placed, |next| {
            next.wanted = Wanted::Stop;
            next.history.resumes = next.history.has_run;
        });
    }
}

/// Says what the project waits for because of its standby. Returns whether its end has to wait too.
pub(super) fn explain(view: &PlanningView<'_>, draft: &mut Draft<'_>) -> bool {
    let (state, project) = (view.state, view.project);
    let Some(record) = state.standbys.get(view.name) else { return false };
    let is_up = state.standing_of(&record.active) == Standing::Up;
    let progress = &mut draft.plan.progress;

    if record.has_conversion_failed && !project.is_ending {
        progress.errors.extend(record.failure.clone());
    }

    // The last step of a conversion is repeated for ever, so a command must learn why it fails.
    let is_switching =
        record.conversion.as_ref().is_some_and(|own| own.step == ConversionStep::Switching);
    let report = state.standby_report(view.name, &record.active);
    if (is_switching || record.has_ended)
        && let Some(error) = report.and_then(|report| report.error.as_ref())
    {
        let host = &record.active.name;
        progress.errors.insert(format!("{host} keeps trying to finish the conversion: {error}"));
    }

    if record.has_ended {
        // The next `up` may begin a new standby, whose record replaces this one.
        let waits = record.released.iter().any(|host| state.standing_of(host) == Standing::Up);
        progress.is_busy |= waits;
        return waits;
    }

    let is_converting = record.conversion.is_some();
    let purges = project.deletes_volumes && !record.parts.is_empty();
    if is_converting || purges {
        if !is_up || record.has_conversion_failed {
            let why = condition(state, view.name).map_or_default(|own| own.to_string());
            progress.stuck.insert(view.name.to_owned(), stuck(format!("its standby {why}")));
        } else {
            progress.is_busy = true;
        }
        return true;
    }

    if is_up && wants_move(state, view.name, record) {
        explain_move(view, record, draft);
    } else if let Some(Condition::FailingOver { .. } | Condition::HandingOver { .. }) =
        condition(state, view.name)
    {
        progress.is_busy |= record.is_failover_confirmed;
    }
    false
}

/// The services of a drained host are not stuck if a planned move will take them.
fn explain_move(view: &PlanningView<'_>, record: &Standby, draft: &mut Draft<'_>) {
    let delay = delay_of_move(view.state, view.name, record);
    let is_stuck = matches!(delay, Some(Delay::Blocked(_) | Delay::AllDrained(_)));
    let awaited =
        delay.map_or(Awaited::StandbyMove, |delay| Awaited::StandbyDelay(delay.to_string()));
    let why = stuck(awaited.to_string());
    let plan = &mut draft.plan;

    // Without a drain no container is stuck, and the command would never learn why it waits.
    if is_stuck && record.wanted.is_some() {
        plan.progress.stuck.insert(view.name.to_owned(), why.clone());
    }

    // All that needs the home host follows the data.
    for (name, service) in &view.project.services {
        if !record.is_user(name) && !service.needs_home() {
            continue;
        }
        for placed in view.copies(name) {
            match plan.progress.stuck.get_mut(placed.name) {
                Some(reason) if is_stuck => reason.clone_from(&why),
                Some(_) => {
                    plan.progress.stuck.remove(placed.name);
                    plan.decisions
                        .retain(|own| own.action != Action::Stuck || own.name != placed.name);
                }
                None => {}
            }
        }
        if !is_stuck {
            plan.progress
                .waiting
                .entry(name.clone())
                .or_insert_with(|| Reason::of(awaited.clone()));
        }
    }
    plan.progress.is_busy |= !is_stuck;
}

fn stuck(why: String) -> Reason<Stuck> {
    Reason { sentence: why.into(), kind: Some(Stuck::Standby) }
}

fn view_of<'a>(state: &'a State, project: &str) -> Option<PlanningView<'a>> {
    let (name, record) = state.projects.get_key_value(project)?;
    Some(PlanningView::new(state, name, record))
}

/// Whether the hosts that are up have reported that these services have stopped.
pub(crate) fn have_users_stopped(
    state: &State,
    project: &str,
    services: &BTreeSet<String>,
) -> bool {
    let Some(view) = view_of(state, project) else { return true };
    let all = view.staying.values().flatten().chain(&view.leaving);
    let mut concerned = all.filter(|placed| {
        placed.standing == Standing::Up && services.contains(&placed.instance.service)
    });

    concerned.all(|placed| {
        let wanted = placed.instance.wanted;
        let is_at_rest = wanted == Wanted::Pull || !wanted.is_active() && placed.is_order_done();
        is_at_rest && !placed.report.phase.is_alive()
    })
}

/// After how many seconds a stop of a project's services is given up.
pub(crate) fn stopping_time(state: &State, project: &str) -> u64 {
    let services = state.projects.get(project).into_iter().flat_map(|own| own.services.values());
    services.map(Service::longest_stop).max().unwrap_or(0) + STOPPING_MAX
}

/// A container with data that does one task, such as a migration. A planned move lets it finish.
pub(super) fn running_task(state: &State, project: &str, record: &Standby) -> Option<String> {
    let view = view_of(state, project)?;
    let tasks = view.project.services.iter().filter(|(name, service)| {
        record.is_user(name)
            && (service.one_off_of.is_some() || service.cron.is_some() || view.is_job(name))
    });

    let mut containers = tasks.flat_map(|(name, _)| view.copies(name));
    let running =
        containers.find(|own| own.standing == Standing::Up && own.report.phase.is_alive());
    running.map(|placed| placed.name.to_owned())
}

/// Checks that a host could run all services that would follow the data there. The error is for the user.
pub(crate) fn check_standby_host(
    state: &State,
    project: &str,
    record: &Standby,
    host: &str,
) -> Result<(), String> {
    let (Some(view), Some((host, _))) = (view_of(state, project), state.hosts.get_key_value(host))
    else {
        return Ok(());
    };
    let mut load = Loads::new(state).of(host).clone();

    for (name, service) in &view.project.services {
        let follows = record.users.contains_key(name) || service.needs_home();
        if !follows || service.one_off_of.is_some() {
            continue;
        }

        view.rules(service).suits(host).map_err(|unfit| refusal(name, host, unfit))?;

        // Just after a planned move, the former active host still has the containers.
        let copies = view.copies(name).iter();
        let there = copies.filter(|copy| copy.host == host && copy.instance.wanted.is_active());
        let wanted = if service.goal == Goal::Stopped { 0 } else { service.replicas as usize };
        for _ in there.count()..wanted {
            view.rules(service)
                .has_room(host, &load)
                .map_err(|unfit| refusal(name, host, unfit))?;
            load.add(name, service);
        }
    }
    Ok(())
}

/// The message for the user that a host can't run a service.
fn refusal(service: &str, host: &str, unfit: Unfit<'_>) -> String {
    format!("for {service}, {}", unfit.of(host))
}
