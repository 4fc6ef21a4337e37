//! Lists all effects of the loss of one host. The starting point is the containers that work now.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fleet_types::backups::age;
use fleet_types::standby::Standby;
use fleet_types::template::Blobs;
use fleet_types::what_if::{Effect, Harm, Target};
use fleet_types::{
    Assignment, Health, Instance, Journal, Loss, OwnData, Phase, Progress, Project, Report,
    Service, Standing, State, Status, Wanted,
};
use planner::dry_run;

use crate::advisor::{Advisor, Outage, allows_one_replica};
use crate::remedy::Remedy;
use crate::standby::{Takeover, of_receiver};

/// Longer than any wait of the planner for a host.
const LONG_GONE: Duration = Duration::from_hours(24);

/// The effects of a host's loss on services and their data. Without a quorum, nothing is replaced.
///
/// The state is changed for the plans, and is as before afterwards. That costs less than a copy for each host.
pub fn effects_of_loss(
    state: &mut State,
    host: &str,
    has_quorum: bool,
    advisor: &mut Advisor<'_>,
) -> Vec<Effect> {
    let names: Vec<_> = projects_on(state, host).cloned().collect();
    let before: Vec<_> = names.iter().map(|name| count_copies(state, name, host)).collect();
    let after = if has_quorum {
        plan_without(state, host, &names)
    } else {
        before.iter().map(Outcome::unchanged).collect()
    };

    let mut effects = of_receiver(state, host, has_quorum);
    for ((name, before), after) in names.iter().zip(&before).zip(&after) {
        let project = &state.projects[name];
        let takeover = Takeover::of(state, name, host, has_quorum);
        effects.extend(takeover.iter().map(|takeover| takeover.of_data(state, name, host)));

        for (service, record) in project.services.iter().filter(|(_, own)| own.one_off_of.is_none())
        {
            let harmed =
                Harmed { state, host, project: (name, project), service: (service, record) };
            let copies = before.get(service).copied().unwrap_or_default();
            match &takeover {
                Some(takeover) if harmed.outage().follows_standby() => {
                    if copies.here > 0 && !harmed.is_job() {
                        effects.push(takeover.of_service(name, service, host));
                    }
                }
                _ => {
                    effects.extend(harmed.of_job().or_else(|| harmed.of_data(advisor.blobs)));
                    effects.extend(harmed.of_copies(copies, after, has_quorum, advisor));
                }
            }
            effects.extend(harmed.of_ports(copies));
        }
    }
    effects
}

/// How many containers the plans for the loss of a host look at.
pub fn cost_of_loss(state: &State, host: &str) -> usize {
    let assignments = projects_on(state, host).filter_map(|name| state.assignments.get(name));
    assignments.flat_map(BTreeMap::values).map(|assignment| assignment.instances.len()).sum()
}

/// The containers that should run on hosts that are up, and don't work.
pub fn unready_containers(state: &State) -> BTreeSet<String> {
    let all = state.assignments.keys().flat_map(|project| containers(state, project));
    let unready = all.filter(|copy| {
        let has_ended =
            copy.report.order == copy.instance.order && copy.report.phase == Phase::Exited;
        copy.instance.wanted.is_active()
            && copy.instance.run.is_none()
            && !has_ended
            && !copy.works()
    });
    unready.map(|copy| copy.name.to_owned()).collect()
}

fn projects_on<'a>(state: &'a State, host: &'a str) -> impl Iterator<Item = &'a String> {
    let all = state.projects.iter().filter(|(_, project)| !project.is_ending);
    all.filter(move |(name, project)| project.home == host || has_assignment(state, name, host))
        .map(|(name, _)| name)
}

fn has_assignment(state: &State, project: &str, host: &str) -> bool {
    state.assignments.get(project).is_some_and(|all| all.contains_key(host))
}

/// A container on a host that is up.
struct Container<'a> {
    name: &'a str,
    host: &'a str,
    instance: &'a Instance,
    report: &'a Report,
}

impl Container<'_> {
    fn works(&self) -> bool {
        self.instance.wanted == Wanted::Run
            && self.report.phase == Phase::Running
            && self.report.health.is_none_or(|health| health == Health::Healthy)
    }
}

fn containers<'a>(state: &'a State, project: &'a str) -> impl Iterator<Item = Container<'a>> {
    static ABSENT: std::sync::LazyLock<Report> = std::sync::LazyLock::new(Report::default);

    let assignments = state.assignments.get(project).into_iter().flatten();
    let up = assignments.filter(|(host, _)| state.standing(host) == Standing::Up);
    up.flat_map(move |(host, assignment)| {
        let status = state.statuses.get(project).and_then(|all| all.get(host));
        assignment.instances.iter().map(move |(name, instance)| {
            let report = status.and_then(|status| status.reports.get(name)).unwrap_or(&ABSENT);
            Container { name, host, instance, report }
        })
    })
}

/// The copies of a service that work.
#[derive(Clone, Copy, Default)]
pub(crate) struct Copies {
    pub(crate) here: usize,
    pub(crate) elsewhere: usize,
    has_primary_here: bool,
}

/// The counts by service. `host` is what "here" means.
pub(crate) fn count_copies(state: &State, project: &str, host: &str) -> BTreeMap<String, Copies> {
    let mut counts = BTreeMap::<String, Copies>::new();
    for copy in containers(state, project).filter(Container::works) {
        let count = counts.entry(copy.instance.service.clone()).or_default();
        if copy.host == host {
            count.here += 1;
            count.has_primary_here |= copy.report.is_primary();
        } else {
            count.elsewhere += 1;
        }
    }
    counts
}

/// A project after the loss.
pub(crate) struct Outcome {
    pub(crate) copies: BTreeMap<String, Copies>,
    progress: Progress,
}

impl Outcome {
    fn unchanged(copies: &BTreeMap<String, Copies>) -> Self {
        Self { copies: copies.clone(), progress: Progress::default() }
    }
}

/// The records of a project that a dry run changes.
struct Saved {
    project: Option<Project>,
    standby: Option<Standby>,
    progress: Option<Progress>,
    journal: Option<Journal>,
    assignments: Option<BTreeMap<String, Assignment>>,
    statuses: Option<BTreeMap<String, Status>>,
}

impl Saved {
    fn of(state: &State, name: &str) -> Self {
        Self {
            project: state.projects.get(name).cloned(),
            standby: state.standbys.get(name).cloned(),
            progress: state.progress.get(name).cloned(),
            journal: state.journals.get(name).cloned(),
            assignments: state.assignments.get(name).cloned(),
            statuses: state.statuses.get(name).cloned(),
        }
    }

    fn restore(self, state: &mut State, name: &str) {
        put_back(&mut state.projects, name, self.project);
        put_back(&mut state.standbys, name, self.standby);
        put_back(&mut state.progress, name, self.progress);
        put_back(&mut state.journals, name, self.journal);
        put_back(&mut state.assignments, name, self.assignments);
        put_back(&mut state.statuses, name, self.statuses);
    }
}

fn put_back<T>(records: &mut BTreeMap<String, T>, name: &str, record: Option<T>) {
    match record {
        Some(record) => records.insert(name.to_owned(), record),
        None => records.remove(name),
    };
}

/// Plans the projects one after the other, so that each finds the room that the earlier ones have left.
pub(crate) fn plan_without(state: &mut State, host: &str, projects: &[String]) -> Vec<Outcome> {
    let saved: Vec<_> = projects.iter().map(|name| Saved::of(state, name)).collect();
    let volumes = state.volumes.clone();
    for name in projects {
        if let Some(takeover) = Takeover::of(state, name, host, true) {
            takeover.assume_done(state, name);
        }
    }

    let was_live = state.live.remove(host);
    let version = state.host_versions.get(host).copied().unwrap_or_default();
    let down_for = state.down_for.insert(host.to_owned(), LONG_GONE);
    let loss = state.losses.remove(host);

    // If too many hosts are gone with this one, the leader moves nothing.
    if state.vanished_together().is_empty() {
        state.losses.insert(host.to_owned(), Loss { version });
    }
    let mut outcomes = Vec::new();
    for name in projects {
        dry_run(state, name, 1);
        let progress = state.progress.get(name).cloned().unwrap_or_default();
        outcomes.push(Outcome { copies: count_copies(state, name, host), progress });
    }

    for (name, saved) in projects.iter().zip(saved) {
        saved.restore(state, name);
    }
    state.volumes = volumes;
    put_back(&mut state.down_for, host, down_for);
    put_back(&mut state.losses, host, loss);
    if was_live {
        state.live.insert(host.to_owned());
    }
    outcomes
}

/// One service, and the host that it loses.
struct Harmed<'a> {
    state: &'a State,
    host: &'a str,
    project: (&'a str, &'a Project),
    service: (&'a str, &'a Service),
}

impl Harmed<'_> {
    fn outage(&self) -> Outage<'_> {
        let Self { state, host, project, service } = *self;
        Outage { state, host, project, service }
    }

    fn name(&self) -> String {
        format!("{}/{}", self.project.0, self.service.0)
    }

    fn effect(&self, harm: Harm, target: Target, text: &str, remedy: Option<&str>) -> Effect {
        let name = self.name();
        Effect {
            harm,
            target,
            text: format!("{name} {text}"),
            name,
            remedy: remedy.map(str::to_owned),
        }
    }

    /// The names of its containers on the host, whether they run or not.
    fn containers_here(&self) -> impl Iterator<Item = &String> {
        let assignment =
            self.state.assignments.get(self.project.0).and_then(|all| all.get(self.host));
        let instances = assignment.into_iter().flat_map(|assignment| &assignment.instances);
        instances.filter(|(_, copy)| copy.service == self.service.0).map(|(name, _)| name)
    }

    fn is_job(&self) -> bool {
        self.service.1.cron.is_some() || self.project.1.is_job(self.service.0)
    }

    /// Whether its container stays exited after a reboot.
    fn may_be_job(&self) -> bool {
        let assignment =
            self.state.assignments.get(self.project.0).and_then(|all| all.get(self.host));
        let mut instances = assignment.into_iter().flat_map(|own| own.instances.values());
        instances.any(|copy| copy.service == self.service.0 && copy.may_be_job)
    }

    fn of_copies(
        &self,
        before: Copies,
        after: &Outcome,
        has_quorum: bool,
        advisor: &mut Advisor<'_>,
    ) -> Option<Effect> {
        let service = self.service.1;
        if before.here == 0 || self.is_job() || service.is_global && before.elsewhere > 0 {
            return None;
        }

        let left = after.copies.get(self.service.0).map_or(0, |copies| copies.elsewhere);
        let all = before.here + before.elsewhere;
        let why = if has_quorum {
            self.obstacle(&after.progress)
        } else {
            "no quorum replaces a replica"
        };

        if left == 0 {
            let start = if self.may_be_job() { " and you start it again" } else { "" };
            let text = format!("is down until {} is back{start}: {why}", self.host);
            let steps = if has_quorum { advisor.for_outage(self.outage()) } else { Vec::new() };
            let steps: Vec<_> = steps.iter().map(Remedy::to_string).collect();
            let remedy = (!steps.is_empty()).then(|| steps.join("; and by: "));
            Some(self.effect(Harm::Stops, Target::Service, &text, remedy.as_deref()))
        } else if before.elsewhere == 0 {
            let text = "is down until a replica has started on another host";
            Some(self.effect(Harm::Pauses, Target::Service, text, self.remedy_for_pause(before)))
        } else if before.has_primary_here {
            let has_handover = service.primary.is_some_and(|rule| rule.has_handover);
            let target =
                if has_handover { Target::Primary } else { Target::PrimaryWithoutHandover };
            let text = format!(
                "has no primary until another replica takes over, and then has {left} of {all} replicas"
            );
            Some(self.effect(Harm::Pauses, target, &text, None))
        } else {
            let text = format!("goes on with {left} of {all} replicas: {why}");
            (left < all).then(|| self.effect(Harm::Weakens, Target::Service, &text, None))
        }
    }

    /// The planner's reason for a copy that isn't replaced.
    fn obstacle<'p>(&self, progress: &'p Progress) -> &'p str {
        let service = self.service.0;
        let of_replica = self.containers_here().find_map(|name| {
            let stuck = progress.stuck.get(name).map(|why| why.as_str());
            stuck.or_else(|| Some(progress.unplaced.get(name)?.as_str()))
        });
        of_replica
            .or_else(|| Some(progress.blocked.get(service)?.as_str()))
            .or_else(|| Some(progress.waiting.get(service)?.as_str()))
            .unwrap_or("no other host takes its replica")
    }

    fn remedy_for_pause(&self, before: Copies) -> Option<&'static str> {
        let service = self.service.1;
        // Each replica of a cache or a queue would have its own anonymous volume, and so only a part of the data.
        let is_tied = service.placement.stays.is_some() || !service.placement.with.is_empty();
        if is_tied || allows_one_replica(service) {
            None
        } else if before.here > 1 {
            Some(
                "replicas on two hosts, which \"portolan node rebalance on\" brings about within minutes",
            )
        } else if service.upkeep.autoscale.is_some() {
            Some("min: 2 in x-autoscale, and a max of at least that")
        } else {
            Some("deploy: {replicas: 2}")
        }
    }

    fn of_ports(&self, copies: Copies) -> Option<Effect> {
        let reach = &self.service.1.reach;
        let runs = copies.here + copies.elsewhere > 0;
        let is_entrance = !reach.is_on_all_hosts
            && self.state.keeps_ports_open(self.host, self.project.1, self.service.1);
        let text = format!("loses its published ports at {}, its home host", self.host);
        let value = if reach.balances_ports { "[all, balanced]" } else { "all" };
        let advice = format!("x-publish: {value}, and clients that know several hosts");
        (runs && is_entrance).then(|| {
            let remedy = self.are_ports_free().then_some(advice.as_str());
            self.effect(Harm::Stops, Target::Ports, &text, remedy)
        })
    }

    /// Whether no other project publishes one of its ports, which `x-publish: all` needs on every host.
    fn are_ports_free(&self) -> bool {
        let others = self.state.projects.iter().filter(|(name, _)| *name != self.project.0);
        let mut services = others.flat_map(|(_, project)| project.services.values());
        services.all(|other| other.reach.ports.is_disjoint(&self.service.1.reach.ports))
    }

    /// What it has on this host only, in a few words.
    fn data_here(&self) -> Vec<String> {
        let (state, service) = (self.state, self.service.1);

        // Copies with volumes of their own keep the data while any of these is elsewhere.
        let of_copies: Vec<_> =
            (1..=service.replicas).flat_map(|number| service.volumes_of_copy(number)).collect();
        let is_replicated = of_copies
            .iter()
            .any(|volume| self.host_of_volume(volume).is_some_and(|host| host != self.host));
        let of_copies = if is_replicated { &[] } else { of_copies.as_slice() };

        let volumes = service
            .placement
            .volumes
            .iter()
            .chain(of_copies)
            .filter(|volume| self.host_of_volume(volume) == Some(self.host));
        let mut data: Vec<_> = volumes.map(|volume| format!("volume {volume}")).collect();

        let has_written_paths =
            state.data_homes.get(self.project.0).is_some_and(|home| home.host == self.host);
        if has_written_paths && service.placement.is_home_for_mount() {
            data.push("the paths that it writes".to_owned());
        }
        if self.has_own_data_here() {
            data.push("the data of its container".to_owned());
        }
        data
    }

    fn host_of_volume(&self, volume: &str) -> Option<&str> {
        self.state.volumes.get(volume).map(|record| record.host.as_str())
    }

    /// Whether one of its containers has data on this host. An empty anonymous volume is none.
    fn has_own_data_here(&self) -> bool {
        self.outage().has_own_data(self.service.0)
    }

    /// The image of a database has a volume, also where it only runs a migration.
    fn of_job(&self) -> Option<Effect> {
        let (name, service) = self.service;
        let is_tied = self.project.1.is_job(name)
            && service.placement.stays_for == Some(OwnData::Anonymous)
            && !service.has_volumes();
        if !is_tied || !self.has_own_data_here() {
            return None;
        }

        let text =
            format!("stays with its anonymous volume, so the next \"up\" waits for {}", self.host);
        Some(self.effect(
            Harm::Stops,
            Target::Data,
            &text,
            Some("tmpfs: PATH, at the path of that volume"),
        ))
    }

    fn of_data(&self, blobs: &Blobs) -> Option<Effect> {
        let data = self.data_here().join(", ");
        if data.is_empty() {
            return None;
        }

        let backup = self.state.backups.services.get(&self.name()).map(|record| &record.last);
        let backup = backup.filter(|last| !last.place.is_lost(self.state));
        let (what, remedy) = match backup {
            Some(last)
                if last.place.keeper.as_ref().is_some_and(|keeper| keeper.name == self.host) =>
            {
                (format!("{data}, and the backup"), Some("portolan backup target set URL"))
            }
            Some(last) => (
                format!(
                    "the changes of {data} since its backup of {} ago",
                    age(self.state.now, last.time)
                ),
                None,
            ),
            None if self.service.1.upkeep.backup.is_some() => {
                (format!("{data}, which has no backup yet"), Some("portolan backup now"))
            }
            None => (format!("{data}, which has no backup"), self.remedy_for_loss(blobs)),
        };
        Some(self.effect(
            Harm::Loses,
            Target::Data,
            &format!("loses {what}, unless the disk comes back"),
            remedy,
        ))
    }

    /// The form of `x-backup` that `up` accepts for the service, if there is one.
    fn remedy_for_loss(&self, blobs: &Blobs) -> Option<&'static str> {
        let (name, service) = self.service;
        let placement = &service.placement;
        if service.is_global || placement.stays.is_some() && service.replicas > 1 {
            return None;
        }

        // The files of one replica are a backup only if it has all data, and shares nothing with the others.
        let mut others = self.project.1.services.iter().filter(|(other, _)| *other != name);
        let shares = !placement.volumes.is_empty()
            || placement.home.is_some()
            || service.uses_store && others.any(|(_, other)| other.uses_store);
        let is_partial = service.has_copy_volumes() && (service.primary.is_none() || shares);

        let template = blobs.template(self.project.0, &service.template).unwrap_or_default();
        if is_partial || template.volume_without_folder().is_some() {
            service.cron.is_none().then_some("x-backup: {command: COMMAND}, which prints a dump")
        } else {
            Some("x-backup: true")
        }
    }
}
