//! What the transfer of a volume means for its users: they stop, and they must fit its new host.
//!
//! If the volume gets another host, the users' containers are also removed. An Engine that starts again would
//! otherwise start those with `restart: always`, and they would write to data that was copied already.

use std::collections::BTreeSet;

use model::api::{Action, Decision};
use model::volumes::{Kind, Transfer};
use model::{Goal, Instance, Project, Service, Standing, State, Wanted};

use super::draft::{Draft, Plan};
use super::fit::{Loads, admits, has_room};
use super::pins;
use super::pins::groups;
use super::update::keep_if_ended;
use super::view::{Placed, PlanningView};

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
    pub why_wait: Option<&'static str>,
}

/// Whether a service has one of these volumes, also by `volumes_from`, or needs the namespaces of one that has.
fn uses(project: &Project, service: &Service, is_meant: impl Fn(&String) -> bool) -> bool {
    let (mut seen, mut next) = (BTreeSet::new(), vec![service]);
    while let Some(service) = next.pop() {
        if service.placement.volumes.iter().any(&is_meant) {
            return true;
        }
        let attached =
            service.depends_on.iter().filter(|(it, on)| on.is_attached && seen.insert(*it));
        next.extend(attached.filter_map(|(name, _)| project.services.get(name)));
    }
    false
}

/// The projects with one of these volumes.
fn views<'a>(state: &'a State, volumes: &BTreeSet<String>) -> Vec<PlanningView<'a>> {
    let has_one = |it: &Service| !it.placement.volumes.is_disjoint(volumes);
    let projects = state.projects.iter().filter(|(_, it)| it.services.values().any(has_one));
    projects.map(|(name, project)| PlanningView::new(state, name, project)).collect()
}

fn users_in<'a>(view: &PlanningView<'a>, transfer: &Transfer) -> Vec<(&'a str, &'a Service)> {
    let project = view.project;
    let all = project.services.iter().map(|(name, it)| (name.as_str(), it));
    all.filter(|(_, it)| uses(project, it, |volume| transfer.volumes.contains(volume))).collect()
}

/// The containers of a user that a transfer concerns. Each copy of a global service has its own volume.
fn concerned<'s, 'a>(
    view: &'s PlanningView<'a>,
    (name, service): (&'s str, &'s Service),
    transfer: &'s Transfer,
) -> impl Iterator<Item = &'s Placed<'a>> {
    let leaving = view.leaving.iter().filter(move |it| it.instance.service == name);
    view.copies(name)
        .iter()
        .chain(leaving)
        .filter(|it| !service.is_global || it.host == transfer.to)
}

/// The users of a transfer's volumes in all projects.
pub fn users<'a>(state: &'a State, transfer: &Transfer) -> Vec<User<'a>> {
    let mut users = Vec::new();
    for view in views(state, &transfer.volumes) {
        for (name, service) in users_in(&view, transfer) {
            let up = || {
                concerned(&view, (name, service), transfer).filter(|it| it.standing == Standing::Up)
            };
            let is_open_run =
                |it: &Placed<'_>| it.instance.run.is_some() && it.instance.wanted.is_active();
            let runs = up().any(|it| it.report.phase.is_alive() || is_open_run(it));
            let is_task =
                service.one_off_of.is_some() || service.cron.is_some() || view.project.is_job(name);
            let why_wait = if runs && is_task {
                Some("has not ended; wait for that, or stop it")
            } else if runs && service.is_changing() {
                Some("is being updated; wait for that, or stop it")
            } else {
                None
            };
            let (project, &Service { is_global, stop_seconds, .. }) = (view.name, service);
            users.push(User { project, service: name, is_global, stop_seconds, runs, why_wait });
        }
    }
    users
}

/// Whether the users' hosts have reported that they have stopped.
pub(crate) fn have_stopped(state: &State, transfer: &Transfer) -> bool {
    let mut have_stopped = true;
    for view in views(state, &transfer.volumes) {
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
                    || !instance.wanted.is_active() && placed.is_done();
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
            for group in groups(&view) {
                let own = || group.iter().flat_map(|(_, it)| pins::volumes(&view, it));
                if own().any(|it| all.contains(it)) {
                    all.extend(own().map(str::to_owned));
                }
            }
        }
        if all.len() == before {
            return all;
        }
    }
}

/// Checks that the users of a transfer's volumes, and all that stay with them, can run on its new host.
pub(crate) fn check_host(state: &State, transfer: &Transfer) -> Result<(), String> {
    let Some((to, _)) = state.hosts.get_key_value(&transfer.to) else {
        return Err(format!("{} has left the fleet", transfer.to));
    };
    let mut load = Loads::new(state).of(to).clone();
    for view in views(state, &transfer.volumes) {
        let has_one = |it: &Service| !it.placement.volumes.is_disjoint(&transfer.volumes);
        let groups = groups(&view).into_iter().filter(|it| it.iter().any(|(_, it)| has_one(it)));
        for (name, service) in groups.flatten() {
            let refusal = |why: String| format!("{name} of {} can't run on {to}: {why}", view.name);
            let (home, copies) = (&view.project.home, view.copies(name));
            if let Some(why) = service.placement.home.as_ref().filter(|_| home != to) {
                return Err(refusal(format!("it needs the home host {home}: {why}")));
            }
            for placed in copies.iter().filter(|it| it.host != to) {
                if let Some(why) = view.own_data(service, placed) {
                    return Err(refusal(format!("it has other data on {}: {why}", placed.host)));
                }
            }
            admits(&view, service, to).map_err(|unfit| refusal(format!("{to} {unfit}")))?;
            let there = copies.iter().filter(|it| it.host == to && it.instance.wanted.is_active());
            let wanted = if service.goal == Goal::Stopped { 0 } else { service.replicas as usize };
            for _ in there.count()..wanted {
                has_room(&view, service, to, &load).map_err(|it| refusal(format!("{to} {it}")))?;
                load.add(name, service);
            }
        }
    }
    Ok(())
}

/// Stops the containers of a service for a transfer. Returns whether that is all that happens to the service.
pub(super) fn hold(
    view: &PlanningView<'_>,
    (name, service): (&str, &Service),
    draft: &mut Draft<'_>,
) -> bool {
    let transfers = &view.state.transfers;
    // A container that has ended would keep its host from renaming the old data.
    for placed in view.copies(name).iter().filter(|it| transfers.leftovers.contains_key(it.host)) {
        if uses(view.project, service, |volume| transfers.is_leftover(placed.host, volume)) {
            vacate(placed, draft);
        }
    }
    let is_its = |it: &&Transfer| uses(view.project, service, |volume| it.volumes.contains(volume));
    let Some(transfer) = transfers.list.iter().filter(|it| it.holds()).find(is_its) else {
        return false;
    };
    let what = format!("the {} of volume {}", transfer.kind, transfer.names());
    for transfer in transfers.list.iter().filter(|it| it.holds()).filter(is_its) {
        for placed in concerned(view, (name, service), transfer) {
            let instance = placed.instance;
            if instance.run.is_none() && keep_if_ended(placed, draft) {
                continue;
            }
            if matches!(instance.wanted, Wanted::Run | Wanted::Prepare) {
                draft.decide(Action::Stop, placed.name, placed.host, &format!("for {what}"));
                let (wanted, vacates) = (Wanted::Stop, transfer.relocates());
                draft.order(
                    placed.host,
                    placed.name,
                    Instance { wanted, vacates, resumes: instance.has_run, ..instance.clone() },
                );
            } else if transfer.relocates() {
                vacate(placed, draft);
            }
        }
    }
    let progress = &mut draft.plan.progress;
    progress.is_busy = true;
    progress.busy_services.insert(name.to_owned());
    progress.waiting.insert(name.to_owned(), what);
    true
}

fn vacate(Placed { host, name, instance, .. }: &Placed<'_>, draft: &mut Draft<'_>) {
    if matches!(instance.wanted, Wanted::Stop | Wanted::Keep) && !instance.vacates {
        draft.note(host, name, Instance { vacates: true, ..(*instance).clone() });
    }
}

/// Whether `down -v` has to wait, because a transfer still works on a volume.
pub(super) fn delays_end(view: &PlanningView<'_>, draft: &mut Draft<'_>) -> bool {
    let project = view.project;
    let mut volumes = view.state.transfers.open().flat_map(|it| &it.volumes);
    let waits = project.deletes_volumes && volumes.any(|it| project.volumes.contains_key(it));
    draft.plan.progress.is_busy |= waits;
    waits
}

/// Adds the step of a transfer to the journal of a plan's project.
pub fn tell(state: &State, plan: &mut Plan, Decision { action, name, host, reason }: &Decision) {
    let mut draft = Draft::new(state, &plan.project, 0, false);
    draft.plan = std::mem::take(plan);
    draft.tell(*action, "", (name, host), reason);
    *plan = draft.plan;
}
