//! Checks a plan before it is carried out. It knows only what must never happen, and the leader drops a plan that fails here.
//!
//! It finds out by itself what a plan does, without the planner's view, pins or loads, so that one mistake can't be in both.
//! What a rule of placement means, it asks [`crate::fit`], as the planner does: if the two read a rule differently, every plan
//! of the project would be dropped. So this check can't find a mistake inside such a rule; the tests of the rule have to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fleet_types::limits::SINGLETON_DELAY;
use fleet_types::volumes::{Step, Transfer};
use fleet_types::{
    Assignment, Instance, OwnData, Port, Project, Report, Service, Standing, State, Wanted,
};

use crate::fit::Rules;
use crate::plan::Plan;

/// A rule that a plan breaks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the plan for {container} on {host} is wrong: {rule}")]
pub struct Violation {
    /// The container, or the volume.
    pub container: String,
    /// Its host.
    pub host: String,
    /// What would happen.
    pub rule: &'static str,
}

/// Returns the rules that a plan breaks in this state.
pub fn check(state: &State, plan: &Plan) -> Vec<Violation> {
    let Some(project) = state.projects.get(&plan.project).filter(|_| !plan.assignments.is_empty())
    else {
        return Vec::new();
    };

    let (none, no_assignment) = (BTreeMap::new(), Assignment::default());
    let before = state.assignments.get(&plan.project).unwrap_or(&none);
    let checker = Checker { state, plan, project };
    let mut violations = Vec::new();
    let mut report = |container: &str, host: &str, rule| {
        violations.push(Violation { container: container.to_owned(), host: host.to_owned(), rule });
    };

    for (host, after) in &plan.assignments {
        let before = before.get(host).unwrap_or(&no_assignment);
        for (name, old) in &before.instances {
            let new = after.instances.get(name).or_else(|| find_renamed(after, name));
            checker.of_old(host, name, old, new).unwrap_or_else(|rule| report(name, host, rule));
        }

        for (name, new) in &after.instances {
            let old = before
                .instances
                .get(name)
                .or_else(|| before.instances.get(new.options.former_name.as_ref()?));
            checker.of_new(host, old, new).unwrap_or_else(|rule| report(name, host, rule));
            if old.is_none_or(|old| old.wanted.is_leaving())
                && checker.shares_port(after, name, new)
            {
                report(name, host, "another container has its port");
            }
        }

        for volume in &after.delete_volumes {
            let is_own = project.volumes.get(volume).is_some_and(|record| !record.is_external);
            if !(is_own && project.deletes_volumes && project.is_ending) {
                report(volume, host, "a volume would be deleted without down -v");
            }
        }
    }

    let unchanged = before.iter().filter(|(host, _)| !plan.assignments.contains_key(*host));
    let (mut names, mut singletons, mut jobs) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for (host, assignment) in unchanged.chain(&plan.assignments) {
        for (name, instance) in &assignment.instances {
            let may_run = matches!(instance.wanted, Wanted::Run | Wanted::Retire);
            if !instance.wanted.is_leaving() && !names.insert(name) {
                report(name, host, "it would be on two hosts");
            } else if instance.spec.is_singleton && may_run && !singletons.insert(name) {
                report(name, host, "a singleton could run twice");
            } else if instance.run.is_some() && may_run && !jobs.insert(&instance.service) {
                report(name, host, "two runs of a job could overlap");
            }
        }
    }
    violations
}

fn find_renamed<'a>(assignment: &'a Assignment, former_name: &str) -> Option<&'a Instance> {
    let mut instances = assignment.instances.values();
    instances.find(|instance| instance.options.former_name.as_deref() == Some(former_name))
}

struct Checker<'a> {
    state: &'a State,
    plan: &'a Plan,
    project: &'a Project,
}

type Rule = Result<(), &'static str>;

fn require(holds: bool, rule: &'static str) -> Rule {
    if holds { Ok(()) } else { Err(rule) }
}

fn volumes_of(service: &Service, number: u32) -> impl Iterator<Item = String> {
    service.placement.volumes.iter().cloned().chain(service.volumes_of_copy(number))
}

fn is_purged(instance: &Instance) -> bool {
    instance.wanted == Wanted::Purge
}

impl Checker<'_> {
    fn report(&self, host: &str, name: &str) -> Option<&Report> {
        self.state.statuses.get(&self.plan.project)?.get(host)?.reports.get(name)
    }

    fn standby(&self) -> Option<&fleet_types::standby::Standby> {
        self.state.standby(&self.plan.project)
    }

    /// The rules for a container that a host had.
    fn of_old(&self, host: &str, name: &str, old: &Instance, new: Option<&Instance>) -> Rule {
        let state = self.state;
        let machine = state.hosts.get(host).map(|record| &record.id);
        let is_replaced = old.host_id.as_ref().zip(machine).is_some_and(|(old, now)| old != now);
        let standing = if is_replaced { Standing::Removed } else { state.standing(host) };
        let report = self.report(host, name);
        let is_removed = matches!(old.wanted, Wanted::Remove | Wanted::Purge);
        let is_gone = is_removed && report.is_some_and(|report| report.order == old.order);
        if new.is_none() && self.has_followed_its_volumes(host, name, old) {
            return Ok(());
        }
        if new.is_none() && !is_gone {
            let is_lost = matches!(standing, Standing::Lost | Standing::Removed);
            require(is_lost, "it would be forgotten while its host is not lost")?;
            require(self.plan.abandoned.contains(host), "its host may be back by then")?;
            let needed = SINGLETON_DELAY + Duration::from_secs(old.spec.stop_seconds.into());
            let has_stopped = state.down_for.get(host).is_some_and(|duration| *duration >= needed);
            let may_run = old.spec.is_singleton && (!has_stopped || state.is_unattended(host));
            let record = state.standby(&self.plan.project);
            let has_lost_data =
                old.spec.uses_standby && record.is_some_and(|record| record.active.name != host);
            require(!may_run || is_replaced || has_lost_data, "a singleton could run twice")?;
        }
        let Some(service) = self.project.services.get(&old.service) else { return Ok(()) };
        let is_wanted = !self.project.is_ending
            && old.run.is_none()
            && (service.is_global || old.number <= service.replicas);
        let leaves = !old.wanted.is_leaving() && new.is_none_or(|new| new.wanted.is_leaving());
        let has_data = old.history.has_run
            && !self.is_empty(host, name, old, new)
            && !self.gives_way(host, name, old)
            && (service.placement.stays.is_some()
                || report.is_some_and(|report| report.keeps_data.is_some()));
        let is_given_up = match (service.placement.stays_for, standing) {
            (Some(OwnData::Named), Standing::Removed) => service.recreated > old.basis.revision,
            (_, Standing::Removed) => {
                old.needed_anonymous.is_empty()
                    || service.recreated > old.basis.revision
                    || state.backups.settings.is_drill
            }
            (Some(OwnData::Anonymous), _) => state.discards_anonymous(host),
            _ => false,
        };
        let has_standby = self.standby().is_some_and(|standby| standby.is_user(&old.service));
        let moves = is_wanted && leaves && !service.is_global && !is_given_up && !has_standby;
        require(!(moves && has_data), "it would leave its data behind")
    }

    /// Whether the anonymous volumes of a container that leaves are empty. A host that is up has to look once more.
    fn is_empty(&self, host: &str, name: &str, old: &Instance, new: Option<&Instance>) -> bool {
        let service = self.project.services.get(&old.service);
        let is_anonymous =
            service.is_some_and(|service| service.placement.stays_only_for_anonymous());
        if !is_anonymous || old.luggage.as_ref().is_some_and(|luggage| !luggage.volumes.is_empty())
        {
            return false;
        }

        let Some(report) = self.report(host, name).filter(|report| !report.id.is_empty()) else {
            return old.options.vacates && old.options.spares_content;
        };
        let is_certain = if self.state.standing(host) == Standing::Up {
            new.is_some_and(|new| new.options.spares_content)
        } else {
            !report.phase.is_alive()
                || self.state.hosts.get(host).is_some_and(|record| !record.is_unwatched())
        };
        is_certain && report.has_only_empty_volumes()
    }

    /// Whether a container has never started, and the one whose place it was to take stays after all.
    fn gives_way(&self, host: &str, name: &str, old: &Instance) -> bool {
        let has_started = !matches!(old.wanted, Wanted::Pull | Wanted::Prepare)
            || self.report(host, name).is_some_and(|report| !report.started_at.is_empty());
        let stays = self.plan.assignments.iter().any(|(other, assignment)| {
            let stays = assignment.instances.get(name).is_some_and(|new| !new.wanted.is_leaving());
            stays && self.stored(other, name).is_some_and(|before| before.wanted.is_leaving())
        });
        stays && !has_started
    }

    fn stored(&self, host: &str, name: &str) -> Option<&Instance> {
        self.state.assignments.get(&self.plan.project)?.get(host)?.instances.get(name)
    }

    /// The move that has brought the anonymous volumes of a replica to another host, after removing its container.
    fn completed_move(&self, instance: &Instance) -> Option<&Transfer> {
        let id = instance.luggage.as_ref()?.transfer;
        let transfer = self.state.transfers.list.iter().find(|transfer| transfer.id == id)?;
        (transfer.step == Step::Done && !instance.wanted.is_active()).then_some(transfer)
    }

    /// Whether the plan gives a replica to the host that has its anonymous volumes now.
    fn has_followed_its_volumes(&self, host: &str, name: &str, old: &Instance) -> bool {
        self.completed_move(old).is_some_and(|transfer| {
            let assignment = self.plan.assignments.get(&transfer.to);
            let new = assignment.and_then(|assignment| assignment.instances.get(name));
            transfer.from.as_deref() == Some(host)
                && new.is_some_and(|new| new.luggage == old.luggage)
        })
    }

    /// The rules for a container that a host is to create.
    fn of_new(&self, host: &str, old: Option<&Instance>, new: &Instance) -> Rule {
        let may_purge = self.project.deletes_volumes
            || new.run.is_some()
            || self.project.purged.contains(&new.service);
        require(
            !is_purged(new) || may_purge || old.is_some_and(is_purged),
            "its volumes would be deleted",
        )?;
        if self.completed_move(new).is_some_and(|transfer| transfer.to == host) {
            return Ok(());
        }

        let starts = new.wanted == Wanted::Run && old.is_none_or(|old| old.order != new.order);
        let service = self.project.services.get(&new.service).filter(|_| starts);
        let first = service.and_then(|service| service.restored_copy);
        require(
            first.is_none_or(|first| first == new.number),
            "it would start before the restored replica",
        )?;

        let mut volumes = service.into_iter().flat_map(|service| volumes_of(service, new.number));
        let is_held = volumes.any(|name| self.state.transfers.holding(&name).is_some());
        let mut open = self.state.transfers.open();
        let is_moved = starts
            && open.any(|transfer| {
                transfer
                    .replicas_of(&self.plan.project, &new.service)
                    .any(|moved| moved.number == new.number)
            });
        require(!is_held && !is_moved, "it would start while its volume is transferred")?;

        if let Some(standby) =
            self.standby().filter(|standby| starts && standby.is_user(&new.service))
        {
            let machine = self.state.hosts.get(host).map(|record| &record.id);
            require(machine == Some(&standby.active.id), "its host is not the active host")?;
            require(standby.switch.is_none(), "it would start while its data moves")?;
            require(new.spec.uses_standby, "it would start without the data of its standby")?;
        }
        if service.is_some_and(Service::needs_home) {
            self.is_home(host)?;
        }
        if let Some(service) = service {
            self.has_volumes(host, service.volumes_of_copy(new.number))?;
        }

        if old.is_some_and(|old| old.incarnation == new.incarnation) {
            return Ok(());
        }
        let service = self.project.services.get(&new.service).ok_or("it has no service")?;
        require(self.state.standing(host) == Standing::Up, "its host is not up")?;
        let has_storage = service.has_volumes() || service.placement.stays.is_some();
        let is_alone = has_storage && !service.shares_storage
            || new.spec.is_singleton
            || old.is_some_and(|old| old.spec.is_singleton);
        require(
            new.rollout.predecessor.is_none() || !is_alone,
            "it would run beside its predecessor",
        )?;
        if !service.is_global {
            self.has_its_data(host, service)?;
            self.has_volumes(host, service.volumes_of_copy(new.number))?;
        }
        if old.is_some() {
            return Ok(());
        }

        // Only a container that is new on its host has to fit. Another one may be there because it can't leave.
        let Self { state, plan, project } = *self;
        let rules = Rules { state, project_name: &plan.project, project, service };
        require(rules.meets_constraints(host).is_ok(), "its host doesn't meet a constraint")?;
        require(rules.runs_image(host).is_ok(), "its host can't run the image")
    }

    fn is_home(&self, host: &str) -> Rule {
        require(host == self.project.home, "it needs the home host")?;
        let machine = self.state.hosts.get(host).map(|record| &record.id);
        let is_same = self.project.home_id.as_ref().is_none_or(|id| Some(id) == machine);
        require(is_same, "its host has only the name of the home host")
    }

    fn has_its_data(&self, host: &str, service: &Service) -> Rule {
        if service.placement.home.is_some() {
            self.is_home(host)?;
        }
        self.has_volumes(host, service.placement.volumes.iter().cloned())
    }

    fn has_volumes(&self, host: &str, volumes: impl Iterator<Item = String>) -> Rule {
        for name in &volumes.collect::<Vec<_>>() {
            let has_standby = self.standby().is_some_and(|standby| standby.has_volume(name));
            if has_standby || self.project.volumes.get(name).is_some_and(|volume| volume.is_remote)
            {
                continue;
            }
            let stored = self.state.volumes.get(name);
            let recorded = self.plan.volumes.get(name).map_or(stored, Option::as_ref);
            require(
                recorded.is_some_and(|record| record.host == host),
                "its volume is on another host",
            )?;
            // Only a volume that a project has created can be the one of a machine that has left.
            let is_lost = stored.is_some_and(|stored| {
                self.state.hosts.get(&stored.host).is_none_or(|record| record.id != stored.id)
            });
            let maker = self.state.hosts.get(host).and_then(|record| record.volumes.get(name));
            let is_found_again = maker.is_some_and(Option::is_some);
            require(
                !is_lost || is_found_again,
                "an empty volume would take the place of lost data",
            )?;
            let is_old = self.state.transfers.is_leftover(host, name);
            require(!is_old, "its host has old data of its volume")?;
            let former = stored
                .filter(|record| record.host != host)
                .filter(|record| !self.state.transfers.is_leftover(&record.host, name))
                .and_then(|record| self.state.hosts.get(&record.host));
            let is_left = former.is_some_and(|record| record.volumes.contains_key(name));
            require(!is_left, "its volume's data is on another host")?;
        }
        Ok(())
    }

    fn shares_port(&self, assignment: &Assignment, name: &str, new: &Instance) -> bool {
        self.active_ports(new).iter().any(|port| {
            let others = assignment.instances.iter().filter(|(other, _)| *other != name);
            others
                .flat_map(|(_, other)| self.active_ports(other))
                .any(|other| other.collides_with(port))
        })
    }

    fn active_ports(&self, instance: &Instance) -> &[Port] {
        let service = self.project.services.get(&instance.service);
        let active = service.filter(|_| instance.wanted.is_active());
        active.map_or(&[][..], |service| &service.placement.ports)
    }
}
