//! Follows the load of the services with `x-autoscale`, and says when they need another number of copies.
//!
//! Added replicas don't wait for `depends_on`, except during an update. A replica that is starting counts as needed on top of the
//! load, even if it is only moving to another host. While samples are missing, no replica is removed, and `status` names the
//! host. The quiet period before a removal starts again when the samples are back, and under a new leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use fleet_types::{
    Autoscale, ByProject, ContainerUse, Demand, Excess, Goal, Health, Phase, Report, ScalingReason,
    Service, Standing, State, Wanted,
};

use super::moment::Moment;
use super::reading::{Measured, read};

/// How long a load must last to add copies. One sample is visible for about this long.
const CONFIRMATION: Duration = Duration::from_secs(2);
/// Copies are removed if no load within this time has needed them.
const QUIET: Duration = Duration::from_mins(2);
/// The same after the load has come back within [`RELAPSE`] of a removal, for the time of [`WARINESS`].
const LONG_QUIET: Duration = Duration::from_mins(10);
const RELAPSE: Duration = Duration::from_mins(5);
const WARINESS: Duration = Duration::from_hours(1);
/// How long a copy may work before it must have a sample.
const FIRST_SAMPLE: Duration = Duration::from_secs(15);
/// How long samples may be missing before `status` says so.
const MISSING_MAX: Duration = Duration::from_secs(30);

/// What the leader remembers of all services with `x-autoscale`.
#[derive(Default)]
pub struct Demands {
    tracks: ByProject<Track>,
}

/// A container of such a service.
struct Member<'a> {
    host: &'a str,
    is_host_up: bool,
    is_leaving: bool,
    report: Option<&'a Report>,
    used: Option<&'a ContainerUse>,
}

struct Track {
    rule: Autoscale,
    replicas: u32,
    /// The number that it has last asked for.
    asked: Option<u32>,
    /// Since when the load is known, and no command has changed the number.
    began: Moment,
    changed_at: Moment,
    lowered_at: Option<Moment>,
    relapsed_at: Option<Moment>,
    missing_since: Option<Moment>,
    /// Since when each container works, by host and id; `None` if it did when the track began.
    working: Option<BTreeMap<(String, String), Option<Moment>>>,
    /// The newest first.
    looks: VecDeque<Look>,
}

/// What the load has asked for at one time.
struct Look {
    at: Moment,
    /// The number of copies to keep.
    kept: u32,
    /// The number of copies that it needed at once, with the load, if that was more than the service had.
    urgent: Option<(u32, Excess)>,
}

impl Demands {
    /// Looks at the samples, about once a second. Sets [`State::demands`], and returns the projects to plan.
    pub fn look(&mut self, state: &mut State, now: Moment) -> BTreeSet<String> {
        let (mut earlier, mut demands) = (std::mem::take(&mut self.tracks), ByProject::new());
        for (project, record) in state.projects.iter().filter(|(_, project)| !project.is_ending) {
            let mut all = None;
            for (name, service) in
                record.services.iter().filter(|(_, service)| service.goal == Goal::Running)
            {
                let Some(rule) = service.upkeep.autoscale else { continue };
                let track = earlier.get_mut(project).and_then(|tracks| tracks.remove(name));
                let mut track = track.unwrap_or_else(|| Track::new(rule, service.replicas, now));
                let copies =
                    all.get_or_insert_with(|| copies(state, project)).remove(name.as_str());
                if let Some(demand) = track.look((service, rule), &copies.unwrap_or_default(), now)
                {
                    demands.entry(project.clone()).or_default().insert(name.clone(), demand);
                }
                self.tracks.entry(project.clone()).or_default().insert(name.clone(), track);
            }
        }
        let before = std::mem::replace(&mut state.demands, demands);
        let projects = before.keys().chain(state.demands.keys());
        projects
            .filter(|project| before.get(*project) != state.demands.get(*project))
            .cloned()
            .collect()
    }
}

/// The containers of a project that may have a load, by service.
fn copies<'a>(state: &'a State, project: &str) -> BTreeMap<&'a str, Vec<Member<'a>>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
        let status = state.statuses.get(project).and_then(|all| all.get(host));
        let sample = state.samples.get(host).and_then(|sample| sample.containers.get(project));
        let is_host_up = state.standing(host) == Standing::Up;
        for (name, instance) in
            assignment.instances.iter().filter(|(_, instance)| instance.wanted != Wanted::Keep)
        {
            all.entry(instance.service.as_str()).or_default().push(Member {
                host,
                is_host_up,
                is_leaving: instance.wanted.is_leaving(),
                report: status.and_then(|status| status.reports.get(name)),
                used: sample.and_then(|containers| containers.get(name)),
            });
        }
    }
    all
}

/// The copies of a service at one look.
#[derive(Default)]
struct Census<'a> {
    measured: Vec<Measured<'a>>,
    /// The number of those that should work, and don't or have only just begun.
    idle: u32,
    /// The host of one that may have a load, and has no sample.
    missing: Option<&'a str>,
}

impl Track {
    fn new(rule: Autoscale, replicas: u32, now: Moment) -> Self {
        Self {
            rule,
            replicas,
            asked: None,
            began: now,
            changed_at: now,
            lowered_at: None,
            relapsed_at: None,
            missing_since: None,
            working: None,
            looks: VecDeque::new(),
        }
    }

    fn look(
        &mut self,
        (service, rule): (&Service, Autoscale),
        copies: &[Member<'_>],
        now: Moment,
    ) -> Option<Demand> {
        self.follow(rule, service.replicas, now);
        let Census { measured, idle, missing } = self.count(copies, now);
        let reading = read(&rule, self.replicas, &measured);
        let (enough, urgent) = reading.map_or((0, 0), |reading| (reading.enough, reading.urgent));
        let is_blind = missing.is_some() || measured.is_empty();
        let kept =
            if is_blind { self.replicas } else { enough.saturating_add(idle).min(self.replicas) };
        let more = reading.filter(|_| urgent > self.replicas).map(|reading| (urgent, reading.load));
        self.looks.push_front(Look { at: now, kept: kept.max(urgent), urgent: more });
        while self.looks.back().is_some_and(|look| now - look.at > LONG_QUIET) {
            self.looks.pop_back();
        }
        self.missing_since = missing.map(|_| self.missing_since.unwrap_or(now));
        let lower = || self.lower(now).filter(|_| !service.is_changing());
        if let Some((to, reason)) = self.higher(now).or_else(lower) {
            self.asked = Some(to);
            return Some(Demand::Copies { from: self.replicas, to, reason });
        }
        let host =
            missing.filter(|_| self.missing_since.is_some_and(|at| now - at >= MISSING_MAX))?;
        Some(Demand::Unknown { host: host.to_owned() })
    }

    /// Notes a change of the service.
    fn follow(&mut self, rule: Autoscale, replicas: u32, now: Moment) {
        if rule != self.rule || replicas != self.replicas && self.asked != Some(replicas) {
            self.began = now;
            self.looks.clear();
        } else if replicas < self.replicas {
            (self.changed_at, self.lowered_at) = (now, Some(now));
        } else if replicas > self.replicas {
            self.changed_at = now;
            if self.lowered_at.is_some_and(|at| now - at < RELAPSE) {
                self.relapsed_at = Some(now);
            }
        }
        (self.rule, self.replicas) = (rule, replicas);
    }

    fn count<'a>(&mut self, copies: &[Member<'a>], now: Moment) -> Census<'a> {
        let (mut census, mut working) = (Census::default(), BTreeMap::new());
        let before = self.working.take();
        for copy in copies {
            let works = |report: &&Report| {
                report.phase == Phase::Running && report.health != Some(Health::Starting)
            };
            let Some(report) = copy.report.filter(works) else {
                census.idle += u32::from(!copy.is_leaving);
                continue;
            };
            let key = (copy.host.to_owned(), report.id.clone());
            let since = before.as_ref().and_then(|all| all.get(&key).copied().unwrap_or(Some(now)));
            working.insert(key, since);
            let age = since.map_or(Duration::MAX, |since| now - since);
            let is_complete = |used: &&ContainerUse| {
                used.connections.is_some() || self.rule.connections.is_none()
            };
            match copy.used.filter(is_complete).filter(|_| copy.is_host_up) {
                Some(used) => {
                    census.measured.push(Measured { used, age });
                    // It gets no requests, so the others must not be counted against it.
                    census.idle += u32::from(report.health == Some(Health::Unhealthy));
                }
                None if copy.is_leaving => {}
                None if age < FIRST_SAMPLE && copy.is_host_up => census.idle += 1,
                None => census.missing = census.missing.or(Some(copy.host)),
            }
        }
        self.working = Some(working);
        census
    }

    /// The number of copies that all of the latest looks have asked for, if it is higher, with the reason.
    fn higher(&self, now: Moment) -> Option<(u32, ScalingReason)> {
        let last = self.looks.iter().position(|look| now - look.at >= CONFIRMATION)?;
        let (urgent, load) = self.looks.iter().take(last + 1).map(|look| look.urgent).min()??;
        let to = self.rule.bound(urgent);
        (to > self.replicas).then_some((to, ScalingReason::Busy(load)))
    }

    /// The number of copies that a quiet time has needed, if it is lower, with the reason.
    fn lower(&self, now: Moment) -> Option<(u32, ScalingReason)> {
        let is_wary = self.relapsed_at.is_some_and(|at| now - at < WARINESS);
        let quiet = if is_wary { LONG_QUIET } else { QUIET };
        let recent = self.looks.iter().take_while(|look| now - look.at <= quiet);
        let peak = recent.map(|look| look.kept).max().filter(|_| now - self.began >= quiet)?;
        let to = self.rule.bound(peak);
        // A load that falls slowly must not cause a decision with each sample.
        let is_worth_it = u64::from(to) * 10 <= u64::from(self.replicas) * 9
            || to == self.rule.min
            || now - self.changed_at >= quiet;
        let reason = ScalingReason::Quiet { minutes: quiet.as_secs() / 60, needed: peak.max(1) };
        (to < self.replicas && is_worth_it).then_some((to, reason))
    }
}
