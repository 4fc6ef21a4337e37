//! Applies a command to the standby of a project. The result is written together with the project's record.

use std::collections::BTreeSet;

use fleet_types::api::{Change, Deployment};
use fleet_types::standby::{
    Condition, Contact, DataLoss, Direction, Handover, Machine, Part, Rule, Standby, condition,
    is_fenced_by_kernel, lacking_path, occupied_path, report_with_snapshot,
};
use fleet_types::template::Template;
use fleet_types::{Project, Standing, State};
use record::{Raw, Record as _};

use super::parts::{Finder, mounts};
use super::{conversion, hosts};
use crate::plan::has_movable_volumes;
use crate::plan::mix;
use fleet_commands::{Refusal, refuse};

/// What a command means for the standby.
#[derive(Debug, Default)]
pub struct Commanded {
    /// Its new record, if that changes.
    pub record: Option<Standby>,
    /// What the user should read, or for a failover has to confirm.
    pub warnings: Vec<String>,
}

/// Applies a command that has made `after` of the project `name`. `blob` returns a blob of that project.
///
/// # Errors
///
/// If the standby can't keep the project's data, or the command would harm it.
pub fn apply(
    state: &State,
    (name, after): (&str, &Project),
    change: &Change,
    blob: &dyn Fn(&str) -> Option<Raw>,
) -> Result<Commanded, Refusal> {
    let stored = state.standbys.get(name);
    let finder = Finder { state, name, project: after, blob };
    let mut command = Command { finder, warnings: Vec::new() };
    let mut record = stored.filter(|record| !record.has_ended).cloned();

    match (change, &mut record) {
        (Change::Up(deployment), _) => {
            command.check_other_standbys(deployment)?;
            record = command.up(record, deployment)?;
            if deployment.converts_standby {
                command.warnings.extend(record.as_mut().and_then(Standby::give_up_lost_parts));
            }
        }
        (Change::Failover { epoch, is_confirmed }, Some(record)) if !record.parts.is_empty() => {
            command.failover(record, *epoch, *is_confirmed)?;
        }
        (Change::Failover { .. }, _) => {
            return refuse(format!(
                "project {name} has no standby; the key x-standby gives it one"
            ));
        }
        (Change::Home(host), Some(record)) if !record.parts.is_empty() => {
            command.home(record, host)?;
        }
        (Change::Home(_), Some(record)) if record.conversion.is_some() => return Err(busy(name)),
        (Change::Down { .. }, Some(record)) => forget_failure(record),
        (Change::Rollback(_), Some(record)) => command.follow_services(record)?,
        (Change::Remove { .. }, Some(record)) => command.finder.fill(record)?,
        _ => {}
    }

    // A record that equals the stored one wakes no host.
    let mut record = record.filter(|record| Some(record) != stored);
    if let Some(record) = &mut record {
        record.revision = stored.map_or(1, |stored| stored.revision + 1);
    }
    Ok(Commanded { record, warnings: command.warnings })
}

/// Gives a dry run the record as it will be when its conversions are complete.
pub fn assume_done(state: &mut State, name: &str, mut record: Standby) {
    if record.conversion.take().is_some_and(|own| own.direction != Direction::In) {
        state.standbys.remove(name);
        return;
    }
    record.parts.extend(record.missing_parts());
    record.settled = 0;
    state.standbys.insert(name.to_owned(), record);
}

struct Command<'a> {
    finder: Finder<'a>,
    warnings: Vec<String>,
}

fn busy(name: &str) -> Refusal {
    Refusal::Invalid(format!(
        "the data of {name} is moving into or out of its standby, or to another host; try again when \
         \"portolan status\" no longer says so"
    ))
}

/// The record of a standby without data, in the place of `last`.
fn first_record(last: Option<&Standby>, id: u64, active: Machine) -> Standby {
    let Some(last) = last.filter(|last| !last.released.is_empty()) else {
        return Standby { id, epoch: 1, generation: 1, active, ..Standby::default() };
    };

    // A host that is away may have writes that a failover has lost. It finds them only by the last id, and makes them old
    // data because the epoch is a later one.
    Standby {
        id: last.id,
        epoch: last.epoch + 1,
        generation: last.generation + 1,
        released: last.released.iter().filter(|host| **host != active).cloned().collect(),
        active,
        ..Standby::default()
    }
}

fn forget_failure(record: &mut Standby) {
    record.failure = None;
    record.has_conversion_failed = false;
}

impl Command<'_> {
    fn up(
        &mut self,
        record: Option<Standby>,
        deployment: &Deployment,
    ) -> Result<Option<Standby>, Refusal> {
        let has_begun = |record: &Standby| !record.parts.is_empty() || record.conversion.is_some();

        match (record, &deployment.standby) {
            (None, None) => Ok(None),
            (Some(record), Some(rule)) if has_begun(&record) => self.update(record, rule).map(Some),
            (record, Some(rule)) => self.begin(record, rule, deployment).map(Some),
            (Some(record), None) if deployment.knows_standby => {
                self.end(record, deployment).map(Some)
            }
            // An older command line ignores the key, and `run` doesn't look for it.
            (Some(mut record), None) => {
                self.follow_services(&mut record)?;
                Ok(Some(record))
            }
        }
    }

    /// Follows a change of the services. A new part whose data is on another host would move in empty.
    fn follow_services(&self, record: &mut Standby) -> Result<(), Refusal> {
        self.finder.fill(record)?;

        // After a failed first conversion, nothing moves in until `up` has checked it again.
        if !record.parts.is_empty() || !record.has_conversion_failed {
            self.existing_parts(record)?;
        }
        Ok(())
    }

    /// Makes the record of a project whose data has yet to move in.
    fn begin(
        &mut self,
        earlier: Option<Standby>,
        rule: &Rule,
        deployment: &Deployment,
    ) -> Result<Standby, Refusal> {
        let Finder { state, name, project, .. } = self.finder;
        let home = &project.home;
        check_rule(rule)?;
        if deployment.take_over.is_some() {
            return refuse(format!(
                "Docker Compose still runs {name}; take it over without x-standby first, and then add the key"
            ));
        }
        let Some(host) = state.hosts.get(home).filter(|_| !state.has_lost_home(project)) else {
            return refuse(format!(
                "x-standby needs a Docker Engine on the home host {home}; \"portolan compose home HOST\" chooses \
                 another host"
            ));
        };
        if let Err(why) = hosts::support(host) {
            return refuse(format!("the home host {home} can't keep data with x-standby: {why}"));
        }

        // After a failed attempt on the same machine, the same id lets it tidy up.
        let active = Machine { name: home.clone(), id: host.id.clone() };
        let mut record = earlier.filter(|own| own.active == active).unwrap_or_else(|| {
            let id = (mix(project.revision, &format!("standby {}", project.salt)) >> 11).max(1);
            first_record(state.standbys.get(name), id, active)
        });
        record.rule = rule.clone();
        forget_failure(&mut record);
        self.finder.fill(&mut record)?;

        let existing = self.existing_parts(&record)?;
        if let Some(part) = existing.first() {
            if !deployment.converts_standby {
                return refuse(format!(
                    "x-standby has to move the existing data, such as {part}, into its storage. \"compose up \
                     --convert\" does that. The services stop while it is copied, and the former data stays as old data"
                ));
            }
            self.warnings.push(format!(
                "the services with data stop while {home} copies that into the storage of x-standby"
            ));
        }
        if record.users.is_empty() {
            let why =
                "x-standby has nothing to keep: no service has a volume or a writable bind mount";
            self.warnings.push(why.to_owned());
        }
        Ok(record)
    }

    /// The parts that containers may have written. They have to be on the active host.
    fn existing_parts(&self, record: &Standby) -> Result<Vec<Part>, Refusal> {
        let mut existing = Vec::new();
        // The former active host may still list a lost part, and may never come back.
        for part in &record.missing_parts() - &record.lost_parts {
            // A conversion finds anonymous volumes through their containers.
            if matches!(part, Part::Anonymous { .. })
                && let Some(container) = self.finder.state.replica_with_luggage(self.finder.name)
            {
                return refuse(format!(
                    "a move has left the anonymous volumes of {container} without a container; start it before x-standby takes them"
                ));
            }

            let hosts = self.hosts_with(&part);
            let home = &record.active.name;
            match (hosts.iter().find(|host| *host != home), &part) {
                (Some(other), Part::Volume(volume)) => {
                    return refuse(format!(
                        "x-standby keeps all data on the home host {home}, but volume {volume} is on {other}; \
                         \"portolan volume move {volume} {home}\" brings it there"
                    ));
                }
                (Some(other), Part::Anonymous { service, .. }) => {
                    let cure = self.cure_for_anonymous(service, other, home);
                    return refuse(format!(
                        "x-standby keeps all data on the home host {home}, but {service} has anonymous volumes on \
                         {other}; {cure}"
                    ));
                }
                (Some(other), Part::Path(path)) => {
                    return refuse(format!(
                        "x-standby keeps all data on the home host {home}, but {path} is written on {other}; \
                         \"portolan compose home {other}\" makes that the home host"
                    ));
                }
                (None, _) if hosts.is_empty() => {}
                (None, _) => existing.push(part),
            }
        }
        Ok(existing)
    }

    /// Giving the data up is only advised if it can't move, as from a host of an earlier release.
    fn cure_for_anonymous(&self, service: &str, from: &str, to: &str) -> String {
        let Finder { state, name, .. } = self.finder;
        let assignment = state.assignments.get(name).and_then(|all| all.get(from));
        let mut replicas = assignment.into_iter().flat_map(|assignment| &assignment.instances);
        let movable = replicas.find(|(container, instance)| {
            instance.service == service && has_movable_volumes(state, name, container)
        });
        match movable {
            Some((container, _)) => {
                format!("\"portolan volume move {container} {to}\" brings them there")
            }
            None => format!("\"portolan compose rm --stop {service}\" gives their data up"),
        }
    }

    /// The hosts on which the fleet knows of data of a part.
    fn hosts_with(&self, part: &Part) -> BTreeSet<String> {
        let Finder { state, name, project, blob } = self.finder;
        if let Part::Volume(volume) = part {
            if let Some(record) = state.volumes.get(volume) {
                return [record.host.clone()].into();
            }
            // A volume that no project has used yet may come from Docker Compose.
            let having = state.hosts.keys().filter(|host| state.has_volume(host, volume));
            let mut having: BTreeSet<_> = having.cloned().collect();
            if having.contains(&project.home) {
                having.retain(|host| *host == project.home);
            }
            return having;
        }

        let mut hosts = BTreeSet::new();
        if let (Part::Path(root), Some(home)) = (part, state.data_homes.get(name))
            && home.paths.iter().any(|path| std::path::Path::new(path).starts_with(root))
        {
            hosts.insert(home.host.clone());
        }
        let before = state.projects.get(name).into_iter().flat_map(|own| &own.services);
        for (user, service) in before {
            let has_data = match part {
                Part::Anonymous { service: owner, .. } => {
                    owner == user && service.placement.stays.is_some()
                }
                _ => blob(&service.template)
                    .and_then(|raw| Template::decode(&raw.0).ok())
                    .is_some_and(|template| mounts(&template, part)),
            };
            if has_data {
                hosts.extend(hosts_of_service(state, name, user));
            }
        }
        hosts
    }

    fn update(&mut self, mut record: Standby, rule: &Rule) -> Result<Standby, Refusal> {
        check_rule(rule)?;
        if record.conversion.as_ref().is_some_and(|own| own.direction != Direction::In) {
            return Err(busy(self.finder.name));
        }

        // The active host may still fence by the former times.
        if (record.rule.max_loss_ms, record.rule.after_ms) != (rule.max_loss_ms, rule.after_ms) {
            record.generation += 1;
        }
        record.rule = rule.clone();
        forget_failure(&mut record);
        self.finder.fill(&mut record)?;
        self.existing_parts(&record)?;
        Ok(record)
    }

    /// Ends a standby whose key the file no longer has.
    fn end(&mut self, mut record: Standby, deployment: &Deployment) -> Result<Standby, Refusal> {
        let Finder { state, name, project, .. } = self.finder;
        match &record.conversion {
            Some(own) if own.direction == Direction::Out => return Ok(record),
            None if record.switch.is_none() => {}
            _ => return Err(busy(name)),
        }
        if record.parts.is_empty() {
            conversion::end(&mut record);
            return Ok(record);
        }

        let active = record.active.name.clone();
        if !deployment.converts_standby {
            return refuse(format!(
                "project {name} has a standby, but its files no longer have x-standby. Add the key again, or end the \
                 standby with \"compose up --convert\". The services stop while the data is copied"
            ));
        }
        if state.standing_of(&record.active) != Standing::Up {
            return refuse(format!("the data of {name} can't be converted while {active} is down"));
        }

        forget_failure(&mut record);
        record.wanted = None;
        let (id, parts) = (mix(project.revision, &project.salt), record.parts.clone());
        conversion::begin(&mut record, Direction::Out, parts, (id, state.now));
        self.warnings.push(format!(
            "the standby ends, and the services with data stop while {active} copies that"
        ));
        Ok(record)
    }

    /// Another project would not stop and move with the data.
    fn check_other_standbys(&self, deployment: &Deployment) -> Result<(), Refusal> {
        let Finder { state, name, .. } = self.finder;
        for (other, record) in state.standbys.iter().filter(|(other, _)| *other != name) {
            for (service, definition) in &deployment.services {
                if let Some(part) =
                    record.parts.iter().find(|part| mounts(&definition.template, part))
                {
                    return refuse(format!(
                        "{service} can't mount {part}: project {other} keeps that with x-standby, and it may move to \
                         another host at any time"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Asks for a planned move.
    fn home(&self, record: &mut Standby, host: &str) -> Result<(), Refusal> {
        let Finder { state, name, .. } = self.finder;
        if state.standing_of(&record.active) != Standing::Up {
            let why = condition(state, name).map_or_default(|own| own.to_string());
            let active = &record.active.name;
            return refuse(format!(
                "{active} has the data of {name}, and is down. The standby {why}"
            ));
        }
        if host == record.active.name {
            record.wanted = None;
            return Ok(());
        }
        if let Err(why) = hosts::check(state, name, record, host) {
            return refuse(format!("{host} can't take the data of {name}: {why}"));
        }
        if record.has_conversion_failed {
            let why = record.failure.clone().unwrap_or_default();
            return refuse(format!("run \"compose up\" first, because {why}"));
        }

        forget_failure(record);
        record.wanted = Some(host.to_owned());
        Ok(())
    }

    fn failover(
        &mut self,
        record: &mut Standby,
        epoch: u64,
        is_confirmed: bool,
    ) -> Result<(), Refusal> {
        let Finder { state, name, .. } = self.finder;
        let from = record.active.name.clone();
        if epoch != record.epoch {
            return refuse(format!("{from} has taken the data of {name} over meanwhile"));
        }

        let found = condition(state, name);
        let standby = record.standby.clone();
        let report = standby.as_ref().and_then(|host| report_with_snapshot(state, name, host));
        let (Some(standby), Some(report), false) =
            (standby, report, matches!(found, Some(Condition::StillRuns { .. })))
        else {
            let why = found.map_or_default(|own| own.to_string());
            return refuse(format!("the standby of {name} {why}"));
        };
        let handover = Handover::of(state, name);
        if handover.is_none() && state.standing_of(&record.active) == Standing::Up {
            return self.home(record, &standby.name);
        }

        let (to, loss) = (&standby.name, DataLoss::of(report));
        self.warnings.push(match &handover {
            Some(Handover { has_data: true, .. }) => {
                format!("{to} takes over. If {from} can't send a last snapshot, that loses {loss}.")
            }
            Some(_) => format!("{to} takes over without {loss}."),
            None => format!(
                "{to} takes over without {loss}. If {from} comes back, it keeps them as old data."
            ),
        });
        if let Some(path) = occupied_path(state, name, &standby) {
            self.warnings.push(format!(
                "{to} has other data at {path}, which gets the name {path}.old-TIME."
            ));
        }
        if let Some(path) = lacking_path(state, name, &standby) {
            self.warnings.push(format!("{to} lacks {path}, so the services get an empty folder."));
        }
        let is_fenced = record.rule.max_loss_ms.is_some()
            && report.generation == record.generation
            && report.contact != Contact::Unattended
            && !state.is_unattended(&from);
        if !is_fenced && handover.is_none() && !is_fenced_by_kernel(state, record, report) {
            self.warnings.push(format!(
                "Make sure that {from} is off. If it still runs, both hosts serve the data."
            ));
        }
        record.is_failover_confirmed |= is_confirmed;
        Ok(())
    }
}

fn check_rule(rule: &Rule) -> Result<(), Refusal> {
    if rule.is_valid() { Ok(()) } else { refuse("the times of x-standby are out of range".into()) }
}

/// The hosts on which a service has run.
fn hosts_of_service(state: &State, project: &str, service: &str) -> Vec<String> {
    let assignments = state.assignments.get(project).into_iter().flatten();
    let with_service = assignments.filter(|(_, assignment)| {
        assignment.instances.values().any(|own| own.service == service && own.history.has_run)
    });
    with_service.map(|(host, _)| host.clone()).collect()
}
