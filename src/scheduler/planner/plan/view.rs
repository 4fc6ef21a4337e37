//! A project as it is, arranged for the planner's questions.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

pub(super) use fleet_types::diagnosis::Placed;
use fleet_types::limits::SINGLETON_DELAY;
use fleet_types::{Instance, OwnData, Project, Service, Standing, State, Wanted};

use super::anonymous::needs_last_look;
use super::gathering::Gathering;
use super::removal::is_retirement_held_up;
use super::safeguards::is_only_replica;
use crate::fit::Rules;

/// What all containers of a service should have.
#[derive(Clone, Debug, Default)]
pub(super) struct Target {
    /// The first part of [`Instance::incarnation`].
    pub version: String,
    /// See [`fleet_types::Basis::restart_hash`].
    pub restart_hash: u64,
    /// See [`fleet_types::Basis::attachment_hash`]. It is also 0 while one of those containers changes.
    pub attachment_hash: u64,
    /// Whether one of those containers was removed and stays away. A container that uses it can't start again.
    pub has_lost_attachment: bool,
}

impl Target {
    /// Whether an incarnation is of this version.
    pub(super) fn has(&self, incarnation: &str) -> bool {
        incarnation.split('.').next() == Some(&self.version)
    }
}

/// One project with its containers.
pub(super) struct PlanningView<'a> {
    pub state: &'a State,
    pub name: &'a str,
    pub project: &'a Project,
    /// The containers that are being removed.
    pub leaving: Vec<Placed<'a>>,
    /// All others, by service, and then by number.
    pub staying: BTreeMap<&'a str, Vec<Placed<'a>>>,
    /// See [`Gathering::of`].
    pub gathering: OnceCell<Gathering<'a>>,
    /// See [`is_still_needed`](super::dependencies::is_still_needed).
    pub still_needed: OnceCell<BTreeSet<&'a str>>,
    targets: BTreeMap<&'a str, Target>,
    /// The services for whose end another one waits.
    jobs: BTreeSet<&'a str>,
    /// The services whose namespaces or mounts another one uses.
    attached_to: BTreeSet<&'a str>,
    /// See [`Self::has_container`] and [`Self::has_removals_on`].
    names: OnceCell<BTreeSet<&'a str>>,
    hosts_with_removals: OnceCell<BTreeSet<&'a str>>,
}

impl<'a> PlanningView<'a> {
    pub(super) fn new(state: &'a State, name: &'a str, project: &'a Project) -> Self {
        let (mut leaving, mut staying) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (host, assignment) in state.assignments.get(name).into_iter().flatten() {
            let machine = state.hosts.get(host);
            for mut placed in state.join(name, host, assignment) {
                // Another machine may have taken the name of its host, and doesn't have its data.
                if machine.is_some_and(|machine| placed.instance.is_of_other_machine(&machine.id)) {
                    placed.standing = Standing::Removed;
                }
                if placed.instance.wanted.is_leaving() {
                    leaving.push(placed);
                } else {
                    staying.entry(placed.instance.service.as_str()).or_default().push(placed);
                }
            }
        }
        for copies in staying.values_mut() {
            copies.sort_by_key(|placed| placed.instance.number);
        }
        let mut targets = BTreeMap::new();
        for service in project.services.keys() {
            add_target(project, service, &mut targets);
        }
        for (name, service) in &project.services {
            if let Some(target) = targets.get_mut(name.as_str()) {
                add_attachments(service, &staying, target);
            }
        }
        let dependencies = project.services.values().flat_map(|service| &service.depends_on);
        let attached = dependencies.filter(|(_, dependency)| dependency.is_attached);
        Self {
            state,
            name,
            project,
            leaving,
            staying,
            gathering: OnceCell::new(),
            still_needed: OnceCell::new(),
            targets,
            jobs: project.jobs(),
            attached_to: attached.map(|(name, _)| name.as_str()).collect(),
            names: OnceCell::new(),
            hosts_with_removals: OnceCell::new(),
        }
    }

    /// [`Project::is_job`], without a search.
    pub(super) fn is_job(&self, service: &str) -> bool {
        self.jobs.contains(service)
    }

    /// The containers of a service that are not being removed.
    pub(super) fn copies(&self, service: &str) -> &[Placed<'a>] {
        self.staying.get(service).map_or(&[], Vec::as_slice)
    }

    pub(super) fn target(&self, service: &str) -> &Target {
        static NONE: LazyLock<Target> = LazyLock::new(Target::default);
        self.targets.get(service).unwrap_or(&NONE)
    }

    /// Whether the project has a service with such a container.
    pub(super) fn is_wanted(&self, placed: &Placed<'_>) -> bool {
        let Instance { service, number, run, .. } = placed.instance;
        self.project.services.get(service).is_some_and(|service| match run {
            Some(_) => service.cron.is_some(),
            None => service.is_global || *number <= service.replicas,
        })
    }

    /// Whether a container on this host is being removed, or is about to be.
    pub(super) fn has_removals_on(&self, host: &str) -> bool {
        let hosts = self.hosts_with_removals.get_or_init(|| {
            let unwanted = self.staying.values().flatten().filter(|copy| !self.is_wanted(copy));
            // A primary may itself wait for the start of another copy of its service.
            let unwanted = unwanted.filter(|copy| {
                !copy.report.is_primary()
                    || self
                        .project
                        .services
                        .get(&copy.instance.service)
                        .is_none_or(|own| own.replicas == 0)
            });
            let leaving = self.leaving.iter().filter(|copy| !is_retirement_held_up(self, copy));
            leaving.chain(unwanted).map(|copy| copy.host).collect()
        });
        hosts.contains(host)
    }

    /// Whether a container has this name. One that waits for a successor doesn't count.
    pub(super) fn has_container(&self, name: &str) -> bool {
        let names = self.names.get_or_init(|| {
            let all = self.staying.values().flatten().chain(&self.leaving);
            let all = all.filter(|placed| placed.instance.wanted != Wanted::Retire);
            all.map(|placed| placed.name).collect()
        });
        names.contains(name)
    }

    /// The container that takes the place of one that leaves.
    pub(super) fn successor(&self, leaving: &Placed<'_>) -> Option<&Placed<'a>> {
        self.copy(&leaving.instance.service, leaving.instance.number)
    }

    /// The container with this number, unless it is being removed.
    pub(super) fn copy(&self, service: &str, number: u32) -> Option<&Placed<'a>> {
        let copies = self.copies(service);
        copies.get(copies.binary_search_by_key(&number, |copy| copy.instance.number).ok()?)
    }

    /// Whether a container that leaves has to end before its successor starts.
    pub(super) fn must_end_first(&self, leaving: &Placed<'_>, service: &Service) -> bool {
        leaving.instance.spec.is_singleton
            || !self.may_overlap(&leaving.instance.service, service)
            || is_only_worker(leaving, service)
            || needs_last_look(self, leaving)
    }

    /// Whether a copy may run beside its replacement on another host.
    pub(super) fn may_overlap(&self, name: &str, service: &Service) -> bool {
        !service.policy().stops_first
            && service.why_exclusive().is_none()
            && !service.depends_on.values().any(|dependency| dependency.is_attached)
            && !self.attached_to.contains(name)
            && !self.is_job(name)
    }

    /// Whether a container has to be replaced.
    pub(super) fn is_outdated(&self, instance: &Instance) -> bool {
        let target = self.target(&instance.service);
        let are_known = instance.basis.attachment_hash != 0 && target.attachment_hash != 0;
        let has_new_attachment =
            are_known && instance.basis.attachment_hash != target.attachment_hash;
        !target.has(&instance.incarnation) || has_new_attachment && !self.stays_ended(instance)
    }

    /// The rules for the hosts of one of its services.
    pub(super) fn rules(&self, service: &'a Service) -> Rules<'a> {
        Rules { state: self.state, project_name: self.name, project: self.project, service }
    }

    /// Whether a container has ended for good, and no command has asked for it since.
    fn stays_ended(&self, instance: &Instance) -> bool {
        let service = self.project.services.get(&instance.service);
        let last_command = service.map_or(0, |service| service.started.max(service.restarted));
        instance.wanted == Wanted::Keep && last_command <= instance.basis.revision
    }

    /// Whether a container has to be restarted.
    pub(super) fn needs_restart(&self, service: &Service, instance: &Instance) -> bool {
        let target = self.target(&instance.service);
        service.restarted > instance.basis.revision
            || instance.wanted == Wanted::Run
                && instance.basis.restart_hash != target.restart_hash
                && !target.has_lost_attachment
    }

    /// Whether the order of a container includes all commands for its service.
    pub(super) fn is_current(&self, service: &Service, instance: &Instance) -> bool {
        service.started <= instance.basis.revision
            && !self.is_outdated(instance)
            && !self.needs_restart(service, instance)
    }

    /// Whether a container may be forgotten although its host has not reported its removal.
    pub(super) fn may_abandon(&self, placed: &Placed<'_>) -> bool {
        matches!(placed.standing, Standing::Lost | Standing::Removed)
            && (!self.awaits_fence(placed) || self.has_surely_stopped(placed))
    }

    /// Whether its host stops a container when the lease ends, and a replacement has to wait for that.
    pub(super) fn awaits_fence(&self, placed: &Placed<'_>) -> bool {
        let Placed { instance, report, .. } = *placed;
        let is_replaced = !self.project.is_ending && self.is_wanted(placed);
        let may_run = instance.history.has_run && instance.wanted != Wanted::Keep;
        instance.spec.is_singleton
            || instance.is_fenced && may_run && is_replaced && !report.listens()
    }

    /// Whether a singleton on a lost or removed host can no longer be running.
    fn has_surely_stopped(&self, placed: &Placed<'_>) -> bool {
        let Placed { host, instance, standing, .. } = *placed;
        let grace = std::time::Duration::from_secs(instance.spec.stop_seconds.into());
        let down_for = self.state.down_for.get(host).copied().unwrap_or_default();

        // The name of a host is given to another machine only when that host is dead.
        let is_replaced = standing == Standing::Removed && self.state.hosts.contains_key(host);
        // A standby takes over only from a host that has closed the data.
        let has_lost_data = instance.spec.uses_standby
            && self.state.standby(self.name).is_some_and(|record| record.active.name != host);
        is_replaced
            || has_lost_data
            || !self.state.is_unattended(host) && down_for >= SINGLETON_DELAY + grace
    }

    /// Why a container can't be created anew on another host.
    pub(super) fn own_data(&self, service: &'a Service, placed: &Placed<'a>) -> Option<&'a str> {
        // A standby takes the anonymous volumes and the paths along.
        if self.state.standby(self.name).is_some_and(|own| own.is_user(&placed.instance.service)) {
            return None;
        }

        // A removed host has no reports, so only the instance tells below whether it had data.
        let Placed { host, instance, report, standing, .. } = *placed;
        if standing != Standing::Removed
            && self.state.has_only_empty_volumes(service, host, instance, report)
        {
            return None;
        }

        // One that was never ordered to start has no data, unless it has replaced another one.
        let is_new = instance.wanted == Wanted::Pull
            && report.id.is_empty()
            && instance.luggage.is_none()
            && self.project.data_host(&instance.service, instance.number) != Some(placed.host);
        let is_taken_over = self.project.taken_over.as_deref() == Some(placed.host);
        let reason = service.placement.stays.as_deref().or(placed.report.keeps_data.as_deref());
        let (is_removed, kind) =
            (placed.standing == Standing::Removed, service.placement.stays_for);
        let is_given_up = match kind {
            Some(OwnData::Named) => {
                is_removed && service.recreated > placed.instance.basis.revision
            }
            Some(OwnData::Anonymous) | None if is_removed => {
                let has_data = !instance.needed_anonymous.is_empty() || instance.has_luggage();
                // A drill takes no `up`, and production still has the data.
                !has_data
                    || service.recreated > instance.basis.revision
                    || self.state.backups.settings.is_drill
            }
            Some(OwnData::Anonymous) => self.state.discards_anonymous(placed.host),
            None => false,
        };
        reason
            .filter(|_| !is_given_up && placed.instance.run.is_none() && (!is_new || is_taken_over))
    }
}

/// Whether a container is the only one of its service, and listens on no port. No client waits for its replacement, and two
/// would do the same work twice.
pub(super) fn is_only_worker(placed: &Placed<'_>, service: &Service) -> bool {
    let Placed { instance, report, .. } = *placed;
    // A replacement that has not begun to listen says nothing about the container that still serves.
    let has_no_port =
        report.phase.is_alive() && !report.listens() && instance.rollout.predecessor.is_none();
    has_no_port && is_only_replica(service) && !service.policy().starts_first
}

/// Adds the target of a service after those of its dependencies.
fn add_target<'a>(project: &'a Project, name: &'a str, targets: &mut BTreeMap<&'a str, Target>) {
    let Some(service) = project.services.get(name).filter(|_| !targets.contains_key(name)) else {
        return;
    };
    // Two files can give a cycle together. It ends at this entry.
    targets.insert(name, Target::default());
    let own = service.recreated << 1 | u64::from(service.is_singleton);
    let own = mix(own, service.container_name.as_deref().unwrap_or_default());
    let (mut version, mut restart_hash) = (mix(own, &service.template), 0);
    for (other, dependency) in &service.depends_on {
        add_target(project, other, targets);
        let Some((target, other)) = targets.get(&**other).zip(project.services.get(other)) else {
            continue;
        };
        if dependency.is_attached {
            version = mix(version, &target.version);
        }
        if dependency.restarts {
            restart_hash = mix(restart_hash ^ other.restarted, &target.version);
        }
    }
    targets.insert(
        name,
        Target { version: format!("{version:016x}"), restart_hash, ..Target::default() },
    );
}

/// A container keeps the namespaces of another one's present run. The Engine may restart that one, and a
/// user may remove it, without any change of its service.
fn add_attachments(
    service: &Service,
    staying: &BTreeMap<&str, Vec<Placed<'_>>>,
    target: &mut Target,
) {
    let (mut ids, mut are_running) = (0, true);
    for (name, dependency) in
        service.depends_on.iter().filter(|(_, dependency)| dependency.is_attached)
    {
        let Some(other) = staying.get(name.as_str()).and_then(|copies| copies.first()) else {
            continue;
        };
        are_running &= other.is_order_done() && !other.report.id.is_empty();
        target.has_lost_attachment |= other.report.id.is_empty()
            && matches!(other.instance.wanted, Wanted::Keep | Wanted::Stop);
        ids = mix(ids, &other.report.id);
        if dependency.restarts {
            target.restart_hash = mix(target.restart_hash, &other.report.started_at);
        }
    }
    target.attachment_hash = if are_running { ids } else { 0 };
}

/// A hash that is the same in every release: FNV-1a, and then the last step of SplitMix64.
pub(crate) fn mix(seed: u64, text: &str) -> u64 {
    let bytes = seed.to_le_bytes().into_iter().chain(text.bytes());
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325, fnv_step);

    let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

fn fnv_step(hash: u64, byte: u8) -> u64 {
    (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
}
