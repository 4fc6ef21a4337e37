//! What the transfer of a volume means for its users: they stop, and they must fit its new host.
//!
//! If the volume gets another host, the users' containers are also removed. An Engine that starts again would
//! otherwise start those with `restart: always`, and they would write to data that was copied already.

use std::collections::BTreeSet;

use fleet_types::api::{Action, Decision};
use fleet_types::volumes::{Kind, Luggage, Transfer};
use fleet_types::{Goal, Instance, Project, Service, Standing, State, Wanted};

use super::anonymous::needs_last_look;
use super::copy_pins::old_volume;
use super::draft::{Draft, Plan};
use super::loads::Loads;
use super::pins;
use super::pins::groups;
use super::roles::{hand_over, stops_later};
use super::update::keep_if_ended;
use super::view::{Placed, PlanningView};
use crate::fit::Load;
use crate::reasons::{Awaited, Cause, Misfit, Unfit, UserMisfit, WhyWait};

/// A service that stops for a transfer.
pub struct User<'a> {
    /// Its project.
    pub project: &'a str,
    /// Its name.
    pub service: &'a str,
    /// Whether each host has a copy, and so a volume of its own.
    pub is_global: bool,
    /// How long a container may take to stop, in seconds.
    pub stop_seconds: u32,
    /// Whether one of its containers runs.
    pub runs: bool,
    /// Why it should not be stopped now.
    pub why_wait: Option<WhyWait>,
}

/// Whether all copies of a service have one of these volumes, also by `volumes_from`, or need the namespaces of one that has.
fn uses(project: &Project, service: &Service, is_meant: impl Fn(&String) -> bool) -> bool {
    let (mut seen, mut next) = (BTreeSet::<&String>::new(), vec![service]);
    while let Some(service) = next.pop() {
        // An attachment is to the first copy.
        let is_of_first =
            !seen.is_empty() && service.volumes_of_copy(1).any(|volume| is_meant(&volume));
        if is_of_first || service.placement.volumes.iter().any(&is_meant) {
            return true;
        }
        let attached =
            service.depends_on.iter().filter(|(name, on)| on.is_attached && seen.insert(*name));
        next.extend(attached.filter_map(|(name, _)| project.services.get(name)));
    }
    false
}

/// The projects with one of these volumes.
fn views<'a>(state: &'a State, volumes: &BTreeSet<String>) -> Vec<PlanningView<'a>> {
    let projects = state.projects.iter().filter(|(_, project)| {
        project.services.values().any(|service| has_any_volume(service, volumes))
    });
    projects.map(|(name, project)| PlanningView::new(state, name, project)).collect()
}

/// Whether a service, or one of its copies, has one of these volumes.
fn has_any_volume(service: &Service, volumes: &BTreeSet<String>) -> bool {
    volumes
        .iter()
        .any(|volume| service.uses_volume(volume) || service.copy_with_volume(volume).is_some())
}

/// The projects with users of a transfer.
pub(super) fn views_of<'a>(state: &'a State, transfer: &Transfer) -> Vec<PlanningView<'a>> {
    let mut all = views(state, &transfer.volumes);
    let of_services = transfer.services.iter().filter_map(|name| Some(name.split_once('/')?.0));
    let named = of_services.chain(transfer.replicas.iter().map(|replica| replica.project.as_str()));
    for (name, project) in named.filter_map(|name| state.projects.get_key_value(name)) {
        if all.iter().all(|view| view.name != name) {
            all.push(PlanningView::new(state, name, project));
        }
    }
    all
}

/// The numbers of the copies whose own volumes are in a transfer, named or anonymous.
pub(super) fn owners(
    project: &str,
    (name, service): (&str, &Service),
    transfer: &Transfer,
) -> BTreeSet<u32> {
    let named = transfer.volumes.iter().filter_map(|volume| service.copy_with_volume(volume));
    named.chain(transfer.replicas_of(project, name).map(|replica| replica.number)).collect()
}

/// Whether a transfer concerns a service as a whole.
fn is_user(
    view: &PlanningView<'_>,
    (name, service): (&str, &Service),
    transfer: &Transfer,
) -> bool {
    transfer.names_service(view.name, name)
        || uses(view.project, service, |volume| transfer.volumes.contains(volume))
}

fn users_in<'a>(view: &PlanningView<'a>, transfer: &Transfer) -> Vec<(&'a str, &'a Service)> {
    let project = view.project;
    let all = project.services.iter().map(|(name, service)| (name.as_str(), service));
    all.filter(|user| {
        is_user(view, *user, transfer) || !owners(view.name, *user, transfer).is_empty()
    })
    .collect()
}

/// The containers of a user that a transfer concerns. Each copy of a global service has its own volume.
fn concerned<'s, 'a>(
    view: &'s PlanningView<'a>,
    (name, service): (&'s str, &'s Service),
    transfer: &'s Transfer,
) -> impl Iterator<Item = &'s Placed<'a>> {
    let leaving = view.leaving.iter().filter(move |copy| copy.instance.service == name);
    let only = (!is_user(view, (name, service), transfer))
        .then(|| owners(view.name, (name, service), transfer));
    view.copies(name)
        .iter()
        .chain(leaving)
        .filter(move |copy| only.as_ref().is_none_or(|only| only.contains(&copy.instance.number)))
        .filter(|copy| !service.is_global || copy.host == transfer.to)
}

/// The users of a transfer's volumes in all projects.
pub fn users<'a>(state: &'a State, transfer: &Transfer) -> Vec<User<'a>> {
    let mut users = Vec::new();
    for view in views_of(state, transfer) {
        for (name, service) in users_in(&view, transfer) {
            let runs = concerned(&view, (name, service), transfer)
                .filter(|copy| copy.standing == Standing::Up)
                .any(|copy| copy.report.phase.is_alive() || is_open_run(copy));
            let is_task =
                service.one_off_of.is_some() || service.cron.is_some() || view.project.is_job(name);
            let why_wait = if runs && is_task {
                Some(WhyWait::Task)
            } else if runs && service.is_changing() {
                Some(WhyWait::Update)
            } else {
                None
            };

            let (project, &Service { is_global, stop_seconds, .. }) = (view.name, service);
            users.push(User { project, service: name, is_global, stop_seconds, runs, why_wait });
        }
    }
    users
}

/// Whether a container is a run of a scheduled job that has not ended.
fn is_open_run(copy: &Placed<'_>) -> bool {
    copy.instance.run.is_some() && copy.instance.wanted.is_active()
}

/// Whether the users' hosts have reported that they have stopped.
pub(crate) fn have_stopped(state: &State, transfer: &Transfer) -> bool {
    let mut have_stopped = true;
    for view in views_of(state, transfer) {
        for user in users_in(&view, transfer) {
            for placed in concerned(&view, user, transfer) {
                let Placed { host, instance, report, .. } = *placed;
                // A restore may take the place of data whose host is gone.
                let is_needed = host == transfer.to
                    || transfer.kind == Kind::Move && transfer.from.as_deref() == Some(host);
                if placed.standing != Standing::Up && !is_needed {
                    continue;
                }
                let is_at_rest = instance.wanted == Wanted::Pull
                    || !instance.wanted.is_active() && placed.is_order_done();
                let has_left = !transfer.relocates() || report.id.is_empty();
                have_stopped &= is_at_rest && has_left && !report.phase.is_alive();
            }
        }
    }
    have_stopped
}

/// These volumes, and all that must be on the same host.
pub(crate) fn companions(state: &State, volumes: &BTreeSet<String>) -> BTreeSet<String> {
    let mut all = volumes.clone();
    loop {
        let before = all.len();
        for view in views(state, &all) {
            for unit in groups(&view).iter().flat_map(|group| units(&view, group)) {
                if unit.iter().any(|volume| all.contains(volume)) {
                    all.extend(unit);
                }
            }
        }
        if all.len() == before {
            return all;
        }
    }
}

/// Whether a group is one service whose copies share no volume, so that each may have another host.
pub(super) fn is_spread<'a>(view: &PlanningView<'a>, group: &pins::Group<'a>) -> bool {
    matches!(group[..], [(_, service)] if service.has_copy_volumes() && pins::volumes(view, service).next().is_none())
}

/// The volumes of a group, in sets that have to be on one host.
pub(super) fn units<'a>(view: &PlanningView<'a>, group: &pins::Group<'a>) -> Vec<Vec<String>> {
    let owning = group.iter().filter(|(_, service)| service.has_copy_volumes());
    let own = owning.flat_map(|(_, service)| {
        (1..=service.replicas).map(|number| service.volumes_of_copy(number).collect::<Vec<_>>())
    });
    if is_spread(view, group) {
        return own.collect();
    }
    let shared = group.iter().flat_map(|(_, service)| pins::volumes(view, service));
    vec![shared.map(str::to_owned).chain(own.flatten()).collect()]
}

/// Whether another copy than this one works, so that an empty one can get the data from it.
pub(crate) fn can_refill(
    state: &State,
    project: &str,
    (name, service): (&str, &Service),
    number: u32,
) -> bool {
    let Some(record) = state.projects.get(project) else { return false };
    PlanningView::new(state, project, record).copies(name).iter().any(|copy| {
        let has_data =
            if service.primary.is_some() { copy.report.is_primary() } else { copy.is_working() };
        has_data && copy.instance.number != number && copy.standing == Standing::Up
    })
}

/// Checks that the services of a transfer can run on its new host.
///
/// # Errors
///
/// The reason why one of them can't.
pub fn check_destination<'a>(
    state: &'a State,
    transfer: &'a Transfer,
) -> Result<(), impl std::error::Error + use<'a>> {
    check_host(state, transfer)
}

/// Checks that the users of a transfer's volumes, and all that stay with them, can run on its new host.
pub(crate) fn check_host<'a>(state: &'a State, transfer: &'a Transfer) -> Result<(), Misfit<'a>> {
    let Some((to, _)) = state.hosts.get_key_value(&transfer.to) else {
        return Err(Misfit::HostRemoved(&transfer.to));
    };

    let mut load = Loads::new(state).of(to).clone();
    for view in views_of(state, transfer) {
        let groups = groups(&view).into_iter().filter(|group| {
            group.iter().any(|(name, service)| {
                transfer.volumes.iter().any(|volume| service.uses_volume(volume))
                    || transfer.names_service(view.name, name)
                    || transfer.replicas_of(view.name, name).next().is_some()
            })
        });
        let has_only_replicas = transfer.volumes.is_empty() && !transfer.replicas.is_empty();
        let members = groups.flat_map(|group| {
            let is_spread = is_spread(&view, &group) || has_only_replicas && group.len() == 1;
            std::iter::repeat(is_spread).zip(group)
        });

        for (is_spread, (name, service)) in members {
            check_user(&view, (name, service), transfer, is_spread, &mut load)
                .map_err(|why| Misfit::User { project: view.name, service: name, host: to, why })?;
        }
    }
    Ok(())
}

/// Checks that one service can run on the new host of a transfer, and adds its copies to that host's `load`.
fn check_user<'a>(
    view: &PlanningView<'a>,
    (name, service): (&'a str, &'a Service),
    transfer: &'a Transfer,
    is_spread: bool,
    load: &mut Load<'a>,
) -> Result<(), UserMisfit<'a>> {
    let to = &transfer.to;
    let only = is_spread.then(|| owners(view.name, (name, service), transfer));
    let (home, copies) = (&view.project.home, view.copies(name));
    let moving = copies.iter().filter(|copy| is_among(only.as_ref(), copy));

    if let Some(why) = service.placement.home.as_ref().filter(|_| home != to) {
        return Err(UserMisfit::Home { home, why });
    }
    for placed in moving.clone().filter(|copy| copy.host != to) {
        let is_taken_along = luggage(view.name, placed, transfer).is_some();
        if !is_taken_along && let Some(why) = view.own_data(service, placed) {
            return Err(UserMisfit::OtherData { host: placed.host, why });
        }
    }

    match view.rules(service).admits(to) {
        // Data that is on such a host already can still be restored there.
        Err(Unfit::CutOff) if moving.clone().any(|copy| copy.host == to) => {}
        admitted => admitted.map_err(|unfit| unfit_host(to, unfit))?,
    }

    let there = moving.filter(|copy| copy.host == to && copy.instance.wanted.is_active());
    let count = only.as_ref().map_or(service.replicas as usize, BTreeSet::len);
    let staying =
        copies.iter().filter(|copy| copy.host == to && !is_among(only.as_ref(), copy)).count();
    // Replicas that share a volume are on one host already, so their move changes no count.
    if is_spread {
        view.rules(service)
            .allows_replicas(staying, count)
            .map_err(|unfit| unfit_host(to, unfit))?;
    }

    let wanted = if service.goal == Goal::Stopped { 0 } else { count };
    for _ in there.count()..wanted {
        view.rules(service).has_room(to, load).map_err(|unfit| unfit_host(to, unfit))?;
        load.add(name, service);
    }
    Ok(())
}

/// Whether a copy has one of these numbers. `None` stands for all copies.
fn is_among(numbers: Option<&BTreeSet<u32>>, copy: &Placed<'_>) -> bool {
    numbers.is_none_or(|numbers| numbers.contains(&copy.instance.number))
}

fn unfit_host<'a>(host: &'a str, unfit: Unfit<'a>) -> UserMisfit<'a> {
    UserMisfit::Unfit(unfit.of(host))
}

/// Stops the containers of a service for a transfer. Returns whether that is all that happens to the service.
pub(super) fn hold<'a>(
    view: &PlanningView<'a>,
    (name, service): (&str, &'a Service),
    draft: &mut Draft<'_>,
) -> bool {
    let transfers = &view.state.transfers;
    // A container that has ended would keep its host from renaming the old data.
    for placed in
        view.copies(name).iter().filter(|copy| transfers.leftovers.contains_key(copy.host))
    {
        if uses(view.project, service, |volume| transfers.is_leftover(placed.host, volume))
            || old_volume(view, service, placed.instance.number, placed.host).is_some()
        {
            vacate(placed, draft);
        }
    }

    let mut holding = transfers.list.iter().filter(|transfer| transfer.holds());
    let Some(first) = holding.find(|transfer| is_user(view, (name, service), transfer)) else {
        return false;
    };

    // A transfer of one copy's volume may also have to remove its container.
    for transfer in transfers.list.iter().filter(|transfer| transfer.holds()) {
        for placed in concerned(view, (name, service), transfer) {
            if !stops_later(view, placed, !service.is_global) {
                stop(view, placed, transfer, draft);
            }
        }
    }

    draft.mark_busy();
    draft.plan.progress.busy_services.insert(name.to_owned());
    draft.wait(name, Awaited::from(first));
    true
}

/// Stops the copies whose own volumes are transferred, and returns their numbers. The others keep running.
pub(super) fn hold_copies(
    view: &PlanningView<'_>,
    (name, service): (&str, &Service),
    draft: &mut Draft<'_>,
) -> BTreeSet<u32> {
    let mut held = BTreeSet::new();
    for transfer in view.state.transfers.list.iter().filter(|transfer| transfer.holds()) {
        for number in owners(view.name, (name, service), transfer)
            .into_iter()
            .filter(|number| *number <= service.replicas)
        {
            held.insert(number);
            draft.mark_busy();
            draft.wait(name, Awaited::from(transfer));
            let Some(copy) = view.copy(name, number) else { continue };
            if copy.instance.wanted != Wanted::Run || hand_over(view, service, copy, draft) {
                stop(view, copy, transfer, draft);
            }
        }
    }
    held
}

/// What a container keeps in place of its anonymous volumes, if a move takes it along.
fn luggage(project: &str, placed: &Placed<'_>, transfer: &Transfer) -> Option<Luggage> {
    let mut replicas = transfer.replicas_of(project, &placed.instance.service);
    let replica = replicas.find(|replica| replica.number == placed.instance.number)?;

    // The container may have been created anew at the moment when the move began.
    let mut reported = placed.report.anonymous.iter();
    let is_meant = transfer.from.as_deref() == Some(placed.host)
        && placed.instance.run.is_none()
        && (replica.volumes.is_empty()
            || reported.all(|(target, volume)| replica.volumes.get(target) == Some(&volume.name)));
    is_meant.then(|| Luggage { transfer: transfer.id, volumes: replica.volumes.clone() })
}

/// The record of a container that a transfer removes from its host.
fn vacated(view: &PlanningView<'_>, placed: &Placed<'_>, transfer: &Transfer) -> Instance {
    let (mut next, luggage) = (placed.instance.clone(), luggage(view.name, placed, transfer));
    next.options.vacates = true;
    next.options.spares_content = luggage.is_none() && needs_last_look(view, placed);
    next.luggage = luggage.or(next.luggage);
    next
}

fn stop(view: &PlanningView<'_>, placed: &Placed<'_>, transfer: &Transfer, draft: &mut Draft<'_>) {
    let instance = placed.instance;
    if instance.run.is_none() && keep_if_ended(placed, draft) {
        return;
    }
    if matches!(instance.wanted, Wanted::Run | Wanted::Prepare) {
        draft.decide(Action::Stop, placed.name, placed.host, &Cause::Transfer(transfer));
        let mut next =
            if transfer.relocates() { vacated(view, placed, transfer) } else { instance.clone() };
        next.wanted = Wanted::Stop;
        next.options.vacates = transfer.relocates();
        next.history.resumes = next.history.has_run;
        draft.order(placed.host, placed.name, next);
    } else if transfer.relocates() && matches!(instance.wanted, Wanted::Stop | Wanted::Keep) {
        let next = vacated(view, placed, transfer);
        if next != *instance {
            draft.store(placed.host, placed.name, next);
        }
    }
}

/// Stops and removes a container whose volume has become old data, as for a refill. Only then can its host rename that.
pub(super) fn make_way(placed: &Placed<'_>, draft: &mut Draft<'_>) {
    let instance = placed.instance;
    if matches!(instance.wanted, Wanted::Run | Wanted::Prepare) {
        draft.decide(Action::Stop, placed.name, placed.host, &Cause::OldData);
        draft.edit_and_order(placed, |next| {
            next.wanted = Wanted::Stop;
            next.options.vacates = true;
            next.history.resumes = instance.history.has_run;
        });
    }
}

pub(super) fn vacate(placed: &Placed<'_>, draft: &mut Draft<'_>) {
    let instance = placed.instance;
    if matches!(instance.wanted, Wanted::Stop | Wanted::Keep) && !instance.options.vacates {
        draft.edit_and_store(placed, |next| next.options.vacates = true);
    }
}

/// Whether `down -v` has to wait, because a transfer still works on a volume.
pub(super) fn delays_end(view: &PlanningView<'_>, draft: &mut Draft<'_>) -> bool {
    let project = view.project;
    let mut volumes = view.state.transfers.open().flat_map(|transfer| &transfer.volumes);
    let waits =
        project.deletes_volumes && volumes.any(|volume| project.volumes.contains_key(volume));
    draft.plan.progress.is_busy |= waits;
    waits
}

/// Adds the step of a transfer to the journal of a plan's project.
pub fn log_transfer(state: &State, plan: &mut Plan, decision: &Decision) {
    let mut draft = Draft::new(state, &plan.project, 0, false);
    draft.plan = std::mem::take(plan);
    draft.log_decision("", decision.clone());
    *plan = draft.plan;
}
