//! Plans the next step of projects.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::{CopyData, Goal, Project, Standing, State, VolumeHost, Wanted};

use super::copy_pins::ServicePins;
use super::draft::{Draft, Plan};
use super::identity::note_machines;
use super::jobs::forget_schedules;
use super::loads::Loads;
use super::newest;
use super::peers::Peers;
use super::peers_together;
use super::pins::{Claims, Pin, pins, volumes};
use super::rebalance::{Round, undo_failed_moves};
use super::removal::{end, finish_removals, finish_retirements, remove_unwanted};
use super::scaling::follow_demands;
use super::service::ServicePlanner;
use super::standby;
use super::update_outcome::{complete, note_failures, roll_back};
use super::view::PlanningView;
use super::volumes::{delays_end, hold};
use super::{anonymous, downtime, failed_stops, safeguards};

/// Plans the next step of these projects. A later plan counts on the earlier ones. `seed` decides between
/// equal hosts and gives the numbers of orders, so each call needs another one.
pub fn plan<'a>(
    state: &'a State,
    projects: impl IntoIterator<Item = &'a str>,
    seed: u64,
) -> Vec<Plan> {
    plan_all(state, projects, seed, Mode::Real)
}

/// What a plan is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Real,
    DryRun,
    /// A dry run in which no service waits for a dependency that is on its way.
    DryRunWithoutWaits,
}

pub(super) fn plan_all<'a>(
    state: &'a State,
    projects: impl IntoIterator<Item = &'a str>,
    seed: u64,
    mode: Mode,
) -> Vec<Plan> {
    let (mut loads, mut claims) = (Loads::new(state), Claims::new());
    let mut round = Round::new(state);
    let projects = projects.into_iter().filter_map(|name| state.projects.get_key_value(name));
    let plan_one = |(name, project): (&'a String, &'a Project)| {
        let view = PlanningView::new(state, name, project);
        let mut draft = Draft::new(state, name, seed, mode != Mode::Real);
        draft.skips_waits = mode == Mode::DryRunWithoutWaits;
        plan_project(&view, &mut loads, &mut claims, &mut round, &mut draft);
        if !project.is_ending {
            downtime::note(&view, &mut draft);
        }
        let mut plan = draft.plan;
        plan.progress.revision = project.revision;
        plan
    };
    projects.map(plan_one).collect()
}

/// Makes the first correction of the records that is due. The plan does nothing else then.
fn corrects_records<'a>(view: &PlanningView<'a>, draft: &mut Draft<'a>) -> bool {
    !view.project.is_ending
        && (note_machines(view, draft)
            || failed_stops::take_back(view, draft)
            || roll_back(view, draft)
            || undo_failed_moves(view, draft))
}

fn plan_project<'a>(
    view: &PlanningView<'a>,
    loads: &mut Loads<'a>,
    claims: &mut Claims<'a>,
    round: &mut Round<'a>,
    draft: &mut Draft<'a>,
) {
    if anonymous::follow(view, draft) || corrects_records(view, draft) {
        return;
    }
    let gone = finish_removals(view, draft);
    let retired = finish_retirements(view, draft);
    remove_unwanted(view, draft);
    if view.project.is_ending {
        for (name, service) in &view.project.services {
            newest::follow(view, name, service, draft);
        }
        draft.plan.progress.is_busy |= !gone.is_empty();
        let is_empty = view.staying.is_empty() && view.leaving.is_empty();
        if is_empty && !delays_end(view, draft) && !standby::explain(view, draft) {
            end(view, draft);
        }
        return;
    }
    let seed = draft.random();
    draft.peers = Peers::of(view);
    let pins = pins(view, loads, claims, &mut draft.peers, seed);
    let mut services: Vec<_> = view.project.services.iter().collect();
    services.sort_by_cached_key(|&(name, service)| {
        let is_free = !service.is_global && !pins.contains_key(name.as_str());
        (is_free, draft.peers.choices(view, &[(name.as_str(), service)]))
    });
    if draft.skips_waits {
        let places: BTreeMap<_, _> = view.project.in_order().into_iter().zip(0_usize..).collect();
        services.sort_by_cached_key(|(name, _)| places.get(name.as_str()).copied());
    }
    for (name, service) in services {
        if hold(view, (name, service), draft) || standby::hold(view, name, draft) {
            newest::follow(view, name, service, draft);
            continue;
        }
        let shared = pins.get(name.as_str());
        let own = ServicePins::new(view, (name, service), shared, claims, &draft.peers);
        let was_busy = std::mem::take(&mut draft.plan.progress.is_busy);
        ServicePlanner::new(view, (name, service), &own, loads, draft).plan(&gone, round);
        own.claim_volumes(view, (name, service), claims, draft);
        newest::follow(view, name, service, draft);
        let progress = &mut draft.plan.progress;
        let leaving = view.leaving.iter().filter(|copy| copy.instance.wanted != Wanted::Retire);
        let mut leaving = leaving.filter(|copy| copy.standing == Standing::Up);
        if progress.is_busy
            || retired.contains(name.as_str())
            || leaving.any(|placed| placed.instance.service == *name)
        {
            progress.busy_services.insert(name.clone());
        }
        progress.is_busy |= was_busy;
    }
    claim_volumes(view, &pins, claims, draft);
    peers_together::report(view, loads, draft);
    note_failures(view, draft);
    complete(view, draft);
    dispose_of_one_offs(view, draft);
    follow_demands(view, draft);
    forget_schedules(view, draft);
    take_over(view, draft);
    standby::explain(view, draft);
    safeguards::update(view, &pins, draft);
    let mut placed = view.staying.values().flatten();
    let is_working = placed.any(|copy| {
        copy.standing == Standing::Up && !copy.is_order_done() && copy.instance.run.is_none()
    });
    draft.plan.progress.is_busy |= is_working || !gone.is_empty();
}

/// Takes the service of `run --detach --rm` out of the project when its container has ended.
fn dispose_of_one_offs(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    for (name, service) in &view.project.services {
        if service.is_disposable
            && view.copies(name).iter().any(|copy| copy.instance.history.ended.is_some())
        {
            let record = draft.plan.record.get_or_insert_with(|| view.project.clone());
            record.services.remove(name);
            record.purged.insert(name.clone());
        }
    }
}

/// Records the host of each volume whose users are there.
fn claim_volumes<'a>(
    view: &PlanningView<'a>,
    pins: &BTreeMap<&'a str, Pin<'a>>,
    claims: &mut Claims<'a>,
    draft: &mut Draft<'a>,
) {
    let planned = draft.plan.assignments.iter().flat_map(|(host, assignment)| {
        assignment.instances.values().map(|instance| (host.clone(), instance.service.clone()))
    });
    let planned: BTreeSet<_> = planned.filter(|(_, name)| pins.contains_key(&**name)).collect();
    for (name, service) in &view.project.services {
        let Some(host) = pins.get(name.as_str()).and_then(|pin| pin.host) else {
            continue;
        };
        let is_there = view.copies(name).iter().any(|placed| placed.host == host)
            || planned.contains(&(host.to_owned(), name.clone()));
        for volume in volumes(view, service).filter(|_| is_there) {
            claim(view, volume, host, claims, draft);
        }
    }
}

/// Records the host of one volume.
pub(super) fn claim<'a>(
    view: &PlanningView<'a>,
    volume: &'a str,
    host: &'a str,
    claims: &mut Claims<'a>,
    draft: &mut Draft<'a>,
) {
    let Some(record) = view.state.hosts.get(host) else { return };
    // The end of a transfer may give the volume another host in this very round.
    if view.state.transfers.holding(volume).is_some() {
        return;
    }
    let is_own = view.project.volumes.get(volume).is_some_and(|declared| !declared.is_external);
    let stored = view.state.volumes.get(volume);
    // A project gives a volume up by declaring it external. Of two others, the first one owns it.
    let other = stored
        .map(|record| record.project.as_str())
        .filter(|owner| !owner.is_empty() && *owner != view.name);
    let project = other.unwrap_or(if is_own { view.name } else { "" }).to_owned();
    let data = data_of_claim(view, volume, host);
    let stamp = stored.and_then(|record| record.stamp);
    let claim = VolumeHost { host: host.to_owned(), id: record.id.clone(), project, data, stamp };
    let is_first = claims.insert(volume, host).is_none();

    // An earlier service of this plan may have stored more about the data.
    if stored != Some(&claim) && (is_first || !draft.plan.volumes.contains_key(volume)) {
        draft.plan.volumes.insert(volume.to_owned(), Some(claim));
    }
}

/// What a volume holds on this host. Without a record, it counts as empty until a container has it. The volume of one replica is
/// not empty if it exists already, because that decides which replica starts first.
fn data_of_claim(view: &PlanningView<'_>, volume: &str, host: &str) -> CopyData {
    let state = view.state;
    let mut services = view.project.services.values();
    let is_of_copy = services.any(|service| service.copy_with_volume(volume).is_some());
    let is_new = state.standing(host) == Standing::Up && !state.has_volume(host, volume);
    match state.volumes.get(volume) {
        Some(stored) => stored.data,
        None if is_new || !is_of_copy => CopyData::EMPTY,
        None => CopyData::default(),
    }
}

/// Lets a host replace the containers of Docker Compose for as long as it has some of the project's.
fn take_over(view: &PlanningView<'_>, draft: &mut Draft<'_>) {
    let (state, project) = (view.state, view.project);
    let Some((host, record)) =
        project.taken_over.as_ref().and_then(|host| state.hosts.get_key_value(host))
    else {
        return;
    };
    let is_replaced = |service: &String| {
        project.services.get(service).is_some_and(|service| service.goal != Goal::Stopped)
    };
    let stored = state.assignments.get(view.name).and_then(|all| all.get(host));
    let assigned = draft.plan.assignments.get(host).or(stored);
    let mut foreign = record.foreign_projects.get(view.name).into_iter().flatten();
    let takes_over = foreign.any(|(name, service)| {
        is_replaced(service)
            && assigned.is_some_and(|assignment| assignment.instances.contains_key(name))
    });
    if takes_over != stored.is_some_and(|assignment| assignment.takes_over) {
        draft.assignment(host).takes_over = takes_over;
    }
}
