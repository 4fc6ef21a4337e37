//! Follows which volume of a service is the newest, and which are still empty. [`CopyData`] has the terms.
//!
//! A primary that is replaced while it is away may come back with old data, and pass the test of `x-primary`. So it is
//! *superseded*, and gets no clients, until it has been a replica of the new primary. So is an empty copy.
//! `start_order` uses the rest.
//!
//! The record of the last primary outlasts `down`, and `volume ls` shows it. These rules follow from it:
//!
//! - After `stop` or `down`, the last primary starts first. The others follow when it leads, or after 20 s, because it may need
//!   their votes.
//! - An empty replica starts only while a replica with data leads, and gets no clients until it has been healthy beside that
//!   primary.
//! - If somebody deletes the volume of a replica, its host creates an empty one only while another replica leads.
//! - A former primary that returns gets no clients until it has been a healthy standby, or until its successor is one.
//! - `up` and `scale` refuse to leave the newest volume out. A running primary first hands its role over, if a remaining replica
//!   works.
//! - `up` refuses a second service on the same volumes, as after a renaming. `--remove-orphans` stops the former service first.
//! - `node rm` asks before it removes the host of the newest volume.
//! - A replica is `behind` if it has not followed the last primary to its end. `volume trust` refuses it until a replica that has
//!   followed was trusted.
//!
//! Without a health check, a standby looks like a replica that is loading old data. A former primary then gets clients again if it
//! has failed the test beside the primary, and passes it at most 15 s before that primary ends. A primary whose host has failed
//! before it could report the role is not known as a former one.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::{Comeback, CopyData, DataOfCopies, Goal, Health, Phase, Role, Service, Standing};

use super::draft::Draft;
use super::needed_volumes::lacks_volume;
use super::roles::primary;
use super::view::{Placed, PlanningView};
use crate::reasons::Blocker;

/// For how long a former primary without a health check may pass the test beside the primary, and still count as its
/// successor. A host that has lost its power is reported as up for ten seconds.
const CLAIM_SECONDS_MAX: u64 = 15;

/// Stores what the reports say about the data of a service's copies, and tells the hosts which copies are superseded.
pub(super) fn follow<'a>(
    view: &PlanningView<'a>,
    name: &'a str,
    service: &'a Service,
    draft: &mut Draft<'_>,
) {
    if !service.has_copy_volumes() {
        return;
    }
    let mut superseded = BTreeSet::new();
    if service.primary.is_some() {
        let election = Election::of(view, name, service);
        for number in election.numbers() {
            let Some(data) = election.next_data(number) else {
                // An application may elect a copy that has not been filled.
                if election.winner.is_some() || !election.known.filled.is_empty() {
                    superseded.insert(number);
                    election.explain(number, Comeback::Unproven, draft);
                }
                continue;
            };
            store(view, service, number, election.with_lag(number, data), draft);
            if let Some(comeback) = data.comeback {
                superseded.insert(number);
                election.explain(number, comeback, draft);
            }
        }

        // Beside a primary, an empty or older replica can't take the place of the newest data.
        for copy in view.copies(name) {
            if election.leading.is_some() && lacks_volume(view, copy) {
                store(view, service, copy.instance.number, CopyData::EMPTY, draft);
            }
        }

        // An Engine that boots starts such a copy before its agent can stop it.
        let outdated = view.copies(name).iter().filter(|copy| !has_volumes(view, service, copy));
        superseded.extend(outdated.map(|copy| copy.instance.number));
    } else if !is_led_by_another(view, service) {
        // Without roles, nothing is known of a volume that has been used.
        let running = view
            .copies(name)
            .iter()
            .filter(|copy| copy.standing == Standing::Up && copy.report.phase == Phase::Running);
        for copy in running.filter(|copy| has_volumes(view, service, copy)) {
            store(view, service, copy.instance.number, CopyData::default(), draft);
        }
    }
    mark_instances(view, name, &superseded, draft);
}

/// Whether a service is the sidecar of one with `x-primary`, whose roles decide about their volumes.
fn is_led_by_another(view: &PlanningView<'_>, service: &Service) -> bool {
    let mut all = view.project.services.values();
    all.any(|other| other.primary.is_some() && other.shares_copy_volumes(service))
}

/// The copies of a service with `x-primary`, and what is stored of their data.
struct Election<'v, 'a> {
    view: &'v PlanningView<'a>,
    name: &'a str,
    service: &'a Service,
    /// The containers that are with their volumes, by their numbers.
    copies: BTreeMap<u32, &'v Placed<'a>>,
    known: DataOfCopies,
    /// The copy that has become the primary since then, and its term.
    winner: Option<(u32, u64)>,
    /// The number of the copy that gets the clients now.
    leading: Option<u32>,
}

impl<'v, 'a> Election<'v, 'a> {
    fn of(view: &'v PlanningView<'a>, name: &'a str, service: &'a Service) -> Self {
        let leaving = view.leaving.iter().filter(|copy| copy.instance.service == name);
        let all = leaving.chain(view.copies(name)).filter(|copy| has_volumes(view, service, copy));
        let copies: BTreeMap<_, _> = all.map(|copy| (copy.instance.number, copy)).collect();
        let known = view.state.data_of(service);

        // The last report of a host that is down counts too, because its copy may have taken writes.
        let terms = copies.iter().filter_map(|(number, copy)| match copy.report.role? {
            Role::Primary { term } if term > known.highest_term => Some((*number, term)),
            _ => None,
        });
        let winner = terms.max_by_key(|(_, term)| *term);
        let leading = primary(view, name).filter(|copy| !lacks_volume(view, copy));
        let leading = leading.map(|copy| copy.instance.number);
        Self { view, name, service, copies, known, winner, leading }
    }

    fn numbers(&self) -> BTreeSet<u32> {
        self.copies.keys().chain(self.known.filled.keys()).copied().collect()
    }

    fn newest(&self) -> Option<u32> {
        self.winner.map(|(number, _)| number).or_else(|| self.known.newest())
    }

    /// The copy with this number, if it runs on a host that is up.
    fn running(&self, number: u32) -> Option<&'v Placed<'a>> {
        let copy = *self.copies.get(&number)?;
        (copy.standing == Standing::Up && copy.report.phase == Phase::Running).then_some(copy)
    }

    /// `Some` if the copy fails the test and is ready, with whether a health check says that.
    fn as_replica(&self, number: u32) -> Option<Proof> {
        let report = self.running(number)?.report;
        match (report.role?, report.health) {
            (Role::Replica, Some(Health::Healthy)) => Some(Proof::Healthy),
            (Role::Replica, None) if report.is_serving => Some(Proof::Listens),
            _ => None,
        }
    }

    /// `None` while the copy stays empty.
    fn next_data(&self, number: u32) -> Option<CopyData> {
        if let Some((_, term)) = self.winner.filter(|(winner, _)| *winner == number) {
            return Some(CopyData::of_primary(term));
        }

        let has_joined = self.leading == Some(number)
            || self.leading.and(self.as_replica(number)).is_some()
            || self.is_chosen(number);
        let Some(data) = self.known.filled.get(&number).copied() else {
            // The report may be that of a container which has gone with its volume.
            return (has_joined && self.is_listed(number)).then(CopyData::default);
        };
        if data.primary_term == 0 || self.newest() == Some(number) {
            return Some(data);
        }

        // A copy that still loads its data fails the test too, and may pass it afterwards.
        let has_stepped_down = self.running(number).is_some_and(|copy| {
            copy.report.role == Some(Role::Replica) && copy.report.health != Some(Health::Starting)
        });
        let comeback = match data.comeback {
            // It has seen the change of the primary.
            None if has_stepped_down && self.winner.is_some() => None,
            None => Some(Comeback::Unproven),
            Some(comeback) => self.next_comeback(number, comeback),
        };
        Some(if comeback.is_some() { CopyData { comeback, ..data } } else { CopyData::default() })
    }

    fn is_listed(&self, number: u32) -> bool {
        let Some(copy) = self.copies.get(&number) else { return false };
        let mut volumes = self.service.volumes_of_copy(number);
        volumes.all(|volume| self.view.state.has_volume(copy.host, &volume))
    }

    /// Notes whether a copy misses the writes of the primary. At a stop, the replicas end first for good reason.
    fn with_lag(&self, number: u32, data: CopyData) -> CopyData {
        match self.leading {
            Some(leading) if self.should_run() => {
                let is_behind = leading != number && self.as_replica(number).is_none();
                CopyData { is_behind, ..data }
            }
            _ => data,
        }
    }

    fn should_run(&self) -> bool {
        self.service.goal == Goal::Running && !self.view.project.is_ending
    }

    /// `None` if the copy is no longer superseded.
    fn next_comeback(&self, number: u32, comeback: Comeback) -> Option<Comeback> {
        if self.leading.is_some() {
            match self.as_replica(number) {
                Some(Proof::Healthy) => return None,
                Some(Proof::Listens) => return Some(Comeback::Follows),
                None => {}
            }
        }
        if !self.claims(number) {
            return Some(comeback);
        }

        if self.is_chosen(number) {
            return None;
        }
        let now = self.view.state.now;
        match comeback {
            Comeback::Unproven => Some(comeback),
            Comeback::Claims { since } if now >= since + CLAIM_SECONDS_MAX => {
                Some(Comeback::Unproven)
            }
            _ if self.leading.is_none() => None,
            Comeback::Follows => Some(Comeback::Claims { since: now }),
            Comeback::Claims { .. } => Some(comeback),
        }
    }

    /// Whether the application has decided for a copy that passes the test: its last primary follows it.
    fn is_chosen(&self, number: u32) -> bool {
        let of_newest = self.newest().and_then(|newest| self.as_replica(newest));
        self.claims(number) && of_newest == Some(Proof::Healthy)
    }

    fn claims(&self, number: u32) -> bool {
        self.running(number).is_some_and(|copy| copy.report.claims_primary)
    }

    /// Asks for the operator if only a superseded copy could serve.
    fn explain(&self, number: u32, comeback: Comeback, draft: &mut Draft<'_>) {
        if let Comeback::Claims { since } = comeback {
            draft.wake_at(since + CLAIM_SECONDS_MAX);
        }

        let newest = self.newest().and_then(|newest| self.copies.get(&newest));
        let is_coming = newest
            .is_some_and(|copy| copy.standing == Standing::Up && copy.instance.wanted.is_active());
        if self.should_run()
            && self.claims(number)
            && self.leading.is_none()
            && !is_coming
            && let Some(volume) = self.service.volumes_of_copy(number).next()
        {
            draft.block(self.name, Blocker::Superseded { volume });
        }
    }
}

/// What shows that a copy is a replica.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Proof {
    Healthy,
    Listens,
}

/// Whether the volumes of a container are those that the records mean.
fn has_volumes(view: &PlanningView<'_>, service: &Service, copy: &Placed<'_>) -> bool {
    let state = view.state;
    let mut volumes = service.volumes_of_copy(copy.instance.number);
    !lacks_volume(view, copy)
        && volumes.all(|volume| {
            state.volumes.get(&volume).is_none_or(|record| record.host == copy.host)
                && !state.transfers.is_leftover(copy.host, &volume)
        })
}

fn store(
    view: &PlanningView<'_>,
    service: &Service,
    number: u32,
    data: CopyData,
    draft: &mut Draft<'_>,
) {
    let state = view.state;
    for volume in service.volumes_of_copy(number) {
        // The end of a transfer writes the same record.
        if state.transfers.holding(&volume).is_some() {
            continue;
        }
        let planned = draft.plan.volumes.get(&volume).and_then(Option::as_ref);
        let Some(record) = planned.or_else(|| state.volumes.get(&volume)) else { continue };
        if record.data != data {
            let mut record = record.clone();
            record.data = data;
            if data.is_empty {
                record.stamp = None;
            }
            draft.plan.volumes.insert(volume, Some(record));
        }
    }
}

/// This is no order, and is also written for a host that is down. That host reads it before it gives any copy clients.
fn mark_instances(
    view: &PlanningView<'_>,
    name: &str,
    superseded: &BTreeSet<u32>,
    draft: &mut Draft<'_>,
) {
    for copy in view.copies(name) {
        if copy.instance.is_superseded != superseded.contains(&copy.instance.number) {
            draft.assignment(copy.host);
        }
    }

    let planned = draft.plan.assignments.values_mut().flat_map(|own| own.instances.values_mut());
    for instance in planned.filter(|instance| instance.service == name) {
        instance.is_superseded = superseded.contains(&instance.number);
    }
}
