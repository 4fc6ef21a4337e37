//! Chooses the backups and the host with which lost services come back, and changes the records for that (pure).
//!
//! If no data can come back, `node rm --restore` removes nothing. A second recovery waits for the first.
//!
//! A project that has lost its home host gets another one. Its writable bind mounts are restored at the same paths, and so are the
//! synced read-only ones that the new host lacks. Edits there reach the containers from the next `up` on. There are three
//! exceptions:
//!
//! - A path on a file server that the new host has mounted stays as it is. The command names any other content that it would
//!   replace.
//! - If a path has no backup but others of the project have, its users are stopped.
//! - The paths of a service that is not deployed are not restored. The command names them before it asks.

use std::collections::{BTreeMap, BTreeSet};

use fleet_commands::Refusal;
use fleet_types::backups::{Machine, Part, Recovered, Saved};
use fleet_types::volumes::Transfer;
use fleet_types::{Goal, OwnData, Project, State, VolumeHost, peers};
use planner::check_destination;

use super::copies::start_from_copy;
use super::losses::{Loss, LostService};

/// How the services of one [`Loss`] come back.
#[derive(Clone, Debug)]
pub struct Recovery<'a> {
    loss: &'a Loss,
    /// The backups to restore, in this order, each with only the parts that are taken from it.
    pub backups: Vec<(&'a LostService, Saved)>,
    /// The paths that services only read, and that the new host lacks.
    pub missing_paths: BTreeSet<String>,
    /// The paths that the new host shares with the lost one, as on a file server. They are not restored.
    pub alive_paths: BTreeSet<Part>,
}

impl<'a> Recovery<'a> {
    /// `newest` has the chosen backups of each service by its name. Shared data comes from the newest one that has it. A
    /// path doesn't if that backup has only a piece of what another one has of one moment.
    pub fn new(loss: &'a Loss, newest: &BTreeMap<String, Vec<Saved>>) -> Self {
        let found = loss.services.iter().flat_map(|lost| {
            newest.get(&lost.name()).into_iter().flatten().map(move |saved| (lost, saved.clone()))
        });
        let mut backups: Vec<_> = found.collect();
        let mut taken = Vec::<Part>::new();
        let is_piece = |one: &Saved| {
            newest.values().flatten().any(|other| {
                other.parts.len() > one.parts.len()
                    && one.parts.iter().all(|(part, _)| other.has(part))
            })
        };
        backups.sort_by_key(|(_, saved)| (!is_piece(saved), saved.rank()));
        for (lost, saved) in backups.iter_mut().rev() {
            let rank = saved.rank();
            let has_newer = |part: &Part| {
                newest.values().flatten().any(|other| other.has(part) && other.rank() > rank)
            };
            saved.parts.retain(|(part, _)| match part {
                Part::Volume(_) if has_newer(part) => false,
                Part::Anonymous(_) => lost.own_data == Some(OwnData::Named),
                _ => lost.parts.contains(part) && !taken.iter().any(|newer| newer.covers(part)),
            });
            taken.extend(saved.parts.iter().map(|(part, _)| part.clone()));
        }
        backups.retain(|(_, saved)| !saved.parts.is_empty());
        Self { loss, backups, missing_paths: BTreeSet::new(), alive_paths: BTreeSet::new() }
    }

    /// The named volumes that come back.
    pub fn volumes(&self) -> BTreeSet<String> {
        let all = self.backups.iter();
        all.flat_map(|(lost, saved)| {
            saved.parts.iter().filter_map(|(part, _)| part.volume_of(lost.copy))
        })
        .collect()
    }

    /// The services that start from one restored copy, each with the number of that.
    pub fn copies(&self) -> BTreeMap<String, u32> {
        let all = self.backups.iter();
        let per_copy =
            all.filter(|(_, saved)| saved.parts.iter().any(|(part, _)| part.is_per_copy()));
        per_copy.filter_map(|(lost, _)| Some((lost.name(), lost.copy?))).collect()
    }

    /// The time of the backup from which a part comes.
    fn time_of(&self, part: &Part) -> Option<u64> {
        let with_it = self
            .backups
            .iter()
            .filter(|(_, saved)| saved.parts.iter().any(|(own, _)| own.covers(part)));
        with_it.map(|(_, saved)| saved.time).max()
    }

    fn own_time(&self, lost: &LostService) -> Option<u64> {
        self.backups.iter().find(|(own, _)| own.name() == lost.name()).map(|(_, saved)| saved.time)
    }

    /// The data that a service doesn't get back.
    fn lacking(&self, lost: &LostService) -> Vec<String> {
        let read = lost.read_paths.intersection(&self.missing_paths).cloned().map(Part::Path);
        let parts =
            lost.parts.iter().cloned().chain(read).filter(|part| self.time_of(part).is_none());
        let mut lacking: Vec<_> = parts.map(|part| part.to_string()).collect();
        if lacking.is_empty()
            && lost.own_data == Some(OwnData::Named)
            && self.own_time(lost).is_none()
        {
            lacking.push(format!("its data on {}", lost.machine.name));
        }
        lacking
    }

    /// A warning for each path of the lost home host that only services have written which are not deployed now.
    pub fn paths_left_behind(&self, state: &State) -> Vec<String> {
        let written = self.loss.homes.iter().filter_map(|project| state.data_homes.get(project));
        let parts = written.flat_map(|home| &home.paths).cloned().map(Part::Path);
        let mounted = || self.loss.services.iter().flat_map(|lost| &lost.parts);
        let left = parts.filter(|part| !mounted().any(|own| own.covers(part)));
        left.map(|path| {
            format!("{path} is not restored, so a later \"up\" of its service starts without it.")
        })
        .collect()
    }

    /// A sentence for each doubtful backup.
    pub fn warnings(&self) -> Vec<String> {
        let all = self.backups.iter();
        all.filter_map(|(lost, saved)| {
            Some(format!("The backup of {} may lack data: {}.", lost.name(), saved.warning()?))
        })
        .collect()
    }

    /// Whether anything changes. A project that would get none of its data back keeps waiting for its home host.
    pub fn is_useful(&self) -> bool {
        let lacks_nothing = self.loss.services.iter().all(|lost| self.lacking(lost).is_empty());
        !self.backups.is_empty() || !self.loss.homes.is_empty() && lacks_nothing
    }

    /// The hosts on which the services can run, the best first.
    ///
    /// # Errors
    ///
    /// If there is none.
    pub fn hosts(&self, state: &State) -> Result<Vec<Machine>, Refusal> {
        let returning = self.loss.services.iter().filter(|lost| self.lacking(lost).is_empty());
        let services: BTreeSet<_> = returning.map(LostService::name).collect();
        // Of a replicating service, only the copy with these volumes has to fit.
        let of_copies = if self.copies().is_empty() { BTreeSet::new() } else { self.volumes() };
        let (mut fitting, mut why) = (Vec::new(), "no other host is up".to_owned());
        let all = state.hosts.keys().filter_map(|name| Machine::named(state, name));
        for host in all.filter(|host| host.is_ready(state) && !state.is_drained(&host.name)) {
            let mut after = state.clone();
            self.apply(&mut after, &host);
            let transfer = Transfer {
                services: services.clone(),
                volumes: of_copies.clone(),
                to: host.name.clone(),
                ..Transfer::default()
            };
            match check_destination(&after, &transfer) {
                Ok(()) => fitting.push(host),
                Err(misfit) => why = misfit.to_string(),
            }
        }
        let peer_hosts = self.peer_hosts(state);
        fitting.sort_by_cached_key(|host| self.rank(state, &host.name, &peer_hosts));
        if fitting.is_empty() { Err(Refusal::Invalid(why)) } else { Ok(fitting) }
    }

    /// The host of each peer of the lost services, also of those that have just been restored.
    fn peer_hosts<'s>(&self, state: &'s State) -> Vec<&'s str> {
        let mut hosts = Vec::new();
        for (name, project) in &state.projects {
            let lost = self.loss.services.iter().filter(|lost| lost.project == *name);
            let lost: BTreeSet<_> = lost.map(|lost| lost.service.as_str()).collect();
            let mut records = lost.iter().filter_map(|service| project.services.get(*service));
            if lost.is_empty() || records.any(|service| service.placement.packs) {
                continue;
            }

            let sets = peers::of(project).into_iter();
            let members = sets.filter(|set| set.iter().any(|peer| lost.contains(peer))).flatten();
            let others = members.filter(|peer| !lost.contains(peer));
            hosts.extend(others.filter_map(|peer| host_of(state, (name, project), peer)));
        }
        hosts
    }

    /// First comes the host with the volumes of an interrupted attempt. Then come the one with the fewest peers, the home host, a
    /// server, and the emptiest.
    fn rank(
        &self,
        state: &State,
        host: &str,
        peer_hosts: &[&str],
    ) -> (bool, usize, bool, bool, usize) {
        let projects = || {
            self.loss
                .services
                .iter()
                .filter_map(|lost| Some((lost, state.projects.get(&lost.project)?)))
        };
        let services = projects().filter_map(|(lost, project)| project.services.get(&lost.service));
        let has_volume = services
            .flat_map(|own| own.placement.volumes.iter().cloned().chain(own.volumes_of_copy(1)))
            .any(|volume| state.has_volume(host, &volume));
        let is_home = projects().any(|(_, project)| project.home == host);
        let copies = state
            .assignments
            .values()
            .filter_map(|all| all.get(host))
            .map(|own| own.instances.len());
        (
            !has_volume,
            peer_hosts.iter().filter(|other| **other == host).count(),
            !is_home,
            !self.loss.homes.is_empty() && !state.servers.contains(host),
            copies.sum(),
        )
    }

    /// Makes the records what they are when the data is on this host.
    pub fn apply(&self, state: &mut State, to: &Machine) {
        let returning = self.loss.services.iter().filter(|lost| self.lacking(lost).is_empty());
        for volume in returning.flat_map(|lost| &lost.bound_volumes) {
            state.volumes.remove(volume);
        }
        let former = |volume: &str| {
            let mut all = self.loss.services.iter();
            all.find(|lost| lost.parts.contains(&Part::Volume(volume.to_owned())))
                .map(|lost| &lost.machine.name)
        };
        for volume in self.volumes() {
            let recorded = state.volumes.get(&volume).map(|record| &record.host);
            if let Some(former) = former(&volume).or(recorded).filter(|former| **former != to.name)
            {
                state.transfers.leave(former, [volume.clone()]);
            }
            let record: &mut VolumeHost = state.volumes.entry(volume).or_default();
            (record.host, record.id) = (to.name.clone(), to.id.clone());
            record.stamp = None;
        }
        for (name, number) in self.copies() {
            start_from_copy(state, &name, number);
        }
        let names: BTreeSet<_> =
            self.loss.services.iter().map(|lost| &lost.project).chain(&self.loss.homes).collect();
        for name in names {
            let Some(project) = state.projects.get_mut(name) else { continue };
            project.revision += 1;
            let gets_home = self.loss.homes.contains(name);
            if gets_home {
                (project.home, project.home_id) = (to.name.clone(), Some(to.id.clone()));
                project.home_since = Some(project.revision);
                if let Some(home) = state.data_homes.get_mut(name) {
                    (home.host, home.id) = (to.name.clone(), to.id.clone());
                }
            }
            for lost in self.loss.services.iter().filter(|lost| lost.project == *name) {
                let Some(service) = project.services.get_mut(&lost.service) else { continue };
                let is_whole = self.lacking(lost).is_empty();
                let is_bound = !lost.bound_volumes.is_empty() && !gets_home;
                if is_whole && (is_bound || lost.own_data == Some(OwnData::Named)) {
                    (service.recreated, service.restored_on) =
                        (project.revision, Some(to.name.clone()));
                } else if is_whole && lost.had_anonymous_data && !lost.parts.is_empty() {
                    // It goes on with what was restored.
                    service.recreated = project.revision;
                } else if !is_whole && gets_home {
                    // Nothing else would keep it from starting with empty folders.
                    service.goal = Goal::Stopped;
                }
            }
        }
    }

    /// What becomes of each service and project on this host, or why nothing does.
    pub fn outcome(&self, to: &Result<Option<Machine>, impl std::error::Error>) -> Vec<Recovered> {
        let (host, failure) = match to {
            Ok(machine) => (machine.as_ref().map(|machine| machine.name.clone()), None),
            Err(error) => (None, Some(error.to_string())),
        };

        let mut all = Vec::new();
        for project in
            self.loss.homes.iter().filter(|_| host.is_some() || self.loss.services.is_empty())
        {
            all.push(Recovered {
                project: project.clone(),
                host: host.clone(),
                problem: failure.clone(),
                ..Recovered::default()
            });
        }
        for lost in &self.loss.services {
            let lacking = self.lacking(lost).join(", ");
            let problem = if failure.is_some() {
                failure.clone()
            } else if !lacking.is_empty() {
                let is_stopped = host.is_some() && self.loss.homes.contains(&lost.project);
                let fate = if is_stopped {
                    "is stopped; \"up\" or \"start\" would run it without that"
                } else {
                    "waits"
                };
                Some(format!("no backup has {lacking}, so it {fate}"))
            } else if lost.had_anonymous_data && lost.parts.is_empty() {
                let advice = "\"up --force-recreate\" starts it without them";
                Some(format!("no backup has its anonymous volumes, so it waits; {advice}"))
            } else if host.is_none() && !self.loss.homes.is_empty() {
                Some("it waits for \"portolan compose home\"".to_owned())
            } else {
                None
            };
            let time = lost
                .parts
                .iter()
                .filter_map(|part| self.time_of(part))
                .chain(self.own_time(lost))
                .min();
            all.push(Recovered {
                project: lost.project.clone(),
                service: Some(lost.service.clone()),
                host: host.clone(),
                time,
                problem,
                notes: Vec::new(),
            });
        }
        all
    }
}

/// The host with the data of a service. A restored one has no container there yet.
fn host_of<'s>(
    state: &'s State,
    (name, project): (&str, &'s Project),
    service: &str,
) -> Option<&'s str> {
    let record = project.services.get(service)?;
    if let Some(volume) = record.placement.volumes.iter().find_map(|name| state.volumes.get(name)) {
        return Some(&volume.host);
    }

    let assignments = state.assignments.get(name).into_iter().flatten();
    let mut present = assignments.filter(|(host, _)| state.hosts.contains_key(*host));
    let found = present.find(|(_, assignment)| {
        assignment.instances.values().any(|instance| instance.service == service)
    });
    found.map(|(host, _)| host.as_str()).or(record.restored_on.as_deref())
}

#[cfg(test)]
mod tests {
    use fleet_types::backups::Choice;
    use fleet_types::template::Template;
    use planner::testing::Fleet;
    use serde_json::json;

    use super::*;
    use crate::{losses, select};

    fn saved(time: u64, paths: &[&str]) -> Saved {
        Saved {
            time,
            parts: paths.iter().map(|path| (Part::Path((*path).into()), 1)).collect(),
            ..Saved::default()
        }
    }

    #[test]
    fn a_service_gets_all_its_data_of_one_moment_or_does_not_start() {
        let (mut fleet, at_home) = (Fleet::new(2), json!({"placement": {"home": "mounts a path"}}));
        fleet.up(&json!({"db": at_home, "shipper": at_home, "wiki": at_home}));
        let state = &mut fleet.state;
        state.hosts.remove("h1");
        // Each id of a template lists its paths.
        for (service, paths) in state.projects.get_mut("p").unwrap().services.values_mut().zip([
            "/data /wal",
            "/wal",
            "/pages",
        ]) {
            paths.clone_into(&mut service.template);
        }
        let all = losses(state, |_, paths| {
            let binds: Vec<_> = paths.split(' ').map(|path| format!("{path}:{path}")).collect();
            serde_json::from_value::<Template>(json!({"request": {"HostConfig": {"Binds": binds}}}))
                .ok()
        });
        assert!(all.len() == 1 && !Recovery::new(&all[0], &BTreeMap::new()).is_useful());

        let newest = [
            ("p/db".into(), vec![saved(1, &["/data", "/wal"])]),
            ("p/shipper".into(), vec![saved(2, &["/wal"])]),
        ];
        let recovery = Recovery::new(&all[0], &newest.clone().into());
        assert_eq!(
            recovery.backups.iter().map(|(_, saved)| saved).collect::<Vec<_>>(),
            [&newest[0].1[0]]
        );
        state.data_homes.entry("p".into()).or_default().paths =
            ["/data".into(), "/reports".into()].into();
        assert!(
            matches!(&recovery.paths_left_behind(state)[..], [only] if only.starts_with("/reports "))
        );
        recovery.apply(state, &Machine::named(state, "h2").unwrap());
        let goals: Vec<_> =
            state.projects["p"].services.values().map(|service| service.goal).collect();
        assert_eq!(
            (state.projects["p"].home.as_str(), goals),
            ("h2", vec![Goal::Running, Goal::Running, Goal::Stopped])
        );
    }

    #[test]
    fn a_service_whose_anonymous_data_has_no_backup_is_named_as_waiting() {
        for has_data in [true, false] {
            let mut fleet = Fleet::new(2);
            fleet.up(
                &json!({"cache": {"placement": {"stays": "a volume", "stays_for": "anonymous"}}}),
            );
            let state = &mut fleet.state;
            state.hosts.remove("h1");
            let on_h1 = state.assignments.get_mut("p").unwrap().get_mut("h1").unwrap();
            for instance in on_h1.instances.values_mut().filter(|_| has_data) {
                instance.needed_anonymous.insert("/data".to_owned(), "v".to_owned());
            }

            let all = losses(state, |_, _| Some(Template::default()));
            let host = Ok::<_, std::fmt::Error>(Machine::named(state, "h2"));
            let outcome = Recovery::new(all.last().unwrap(), &BTreeMap::new()).outcome(&host);
            let waits = outcome
                .iter()
                .filter_map(|own| own.problem.as_ref())
                .any(|why| why.contains("--force-recreate"));
            assert_eq!(waits, has_data);
        }
    }

    #[test]
    fn each_volume_comes_from_its_newest_backup_whichever_service_has_made_it() {
        let of_volumes = |service: &str, time, names: &[&str]| Saved {
            service: service.to_owned(),
            time,
            parts: names.iter().map(|name| (Part::Volume((*name).to_owned()), 1)).collect(),
            ..Saved::default()
        };
        let january = of_volumes("p/reports", 1, &["charts", "data"]);
        let december = of_volumes("p/db", 12, &["data"]);
        let expected = [of_volumes("p/reports", 1, &["charts"]), december.clone()];

        let mounted = january.parts.iter().map(|(part, _)| part.clone()).collect();
        let all = [january.clone(), december.clone()];
        let chosen = select(&all, "p/reports", &Machine::default(), &mounted, &Choice::Last);
        assert_eq!(chosen.unwrap(), expected);

        let lost = |service: &str, saved: &Saved| LostService {
            project: "p".to_owned(),
            service: service.to_owned(),
            machine: Machine::default(),
            copy: None,
            parts: saved.parts.iter().map(|(part, _)| part.clone()).collect(),
            own_data: None,
            had_anonymous_data: false,
            read_paths: BTreeSet::new(),
            bound_volumes: BTreeSet::new(),
        };
        let services = vec![lost("db", &december), lost("reports", &january)];
        let loss = Loss { services, ..Loss::default() };
        let newest = [("p/db".into(), vec![december]), ("p/reports".into(), vec![january])].into();
        let mut taken: Vec<_> =
            Recovery::new(&loss, &newest).backups.into_iter().map(|(_, saved)| saved).collect();
        taken.sort_by_key(|saved| saved.time);
        assert_eq!(taken, expected);
    }
}
