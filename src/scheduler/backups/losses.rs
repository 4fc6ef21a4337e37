//! Finds the data that has left the fleet with its hosts (pure).

use std::collections::BTreeSet;

use fleet_commands::mounts::{folder_of, mounted_paths};
use fleet_types::backups::{Machine, Part, copy_to_restore};
use fleet_types::template::Template;
use fleet_types::{OwnData, Project, State};

/// The named volumes and the writable paths of a service. None is inside another. Only its host knows its anonymous volumes.
pub fn parts(template: &Template) -> BTreeSet<Part> {
    let volumes = template.volumes.iter().filter(|(_, volume)| volume.options.is_empty());
    let paths = mounted_paths(template).filter(|(_, is_written)| *is_written);
    let paths = paths.map(|(path, _)| Part::Path(path.to_owned()));
    let mut parts = BTreeSet::<Part>::new();
    for part in
        volumes.map(|(name, _)| Part::Volume(name.clone())).chain(paths).collect::<BTreeSet<_>>()
    {
        if !parts.iter().any(|outer| outer.covers(&part)) {
            parts.insert(part);
        }
    }
    parts
}

/// A service that waits for a machine which is gone.
#[derive(Clone, Debug)]
pub struct LostService {
    /// Its project.
    pub project: String,
    /// Its name.
    pub service: String,
    /// That machine.
    pub machine: Machine,
    /// The number of the copy that comes back first, if each had its own volumes and all of them are lost.
    pub copy: Option<u32>,
    /// The volumes and paths that it lacks.
    pub parts: BTreeSet<Part>,
    /// The kind of data that its lost copy had for itself.
    pub own_data: Option<OwnData>,
    /// Whether a lost replica had content in anonymous volumes that no backup covers.
    pub had_anonymous_data: bool,
    /// The paths of that machine which it only reads.
    pub read_paths: BTreeSet<String>,
    /// Its volumes that are bound to a folder, and so have no data of their own.
    pub bound_volumes: BTreeSet<String>,
}

impl LostService {
    /// `PROJECT/SERVICE`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.project, self.service)
    }
}

/// Services that have to come back on one host, because they share data or a home host.
#[derive(Clone, Debug, Default)]
pub struct Loss {
    /// The services.
    pub services: Vec<LostService>,
    /// The projects that get this host as their home host.
    pub homes: BTreeSet<String>,
}

impl Loss {
    fn is_tied_to(&self, other: &Self) -> bool {
        let mut own = self.services.iter().flat_map(|service| &service.parts);
        let theirs = || other.services.iter().flat_map(|service| &service.parts);
        !self.homes.is_disjoint(&other.homes)
            || own.any(|part| theirs().any(|other| part.covers(other) || other.covers(part)))
    }
}

/// All that is lost, the home hosts first. `template` returns a template of a project.
pub fn losses(state: &State, template: impl Fn(&str, &str) -> Option<Template>) -> Vec<Loss> {
    let mut all = Vec::<Loss>::new();
    let mut add = |mut loss: Loss| {
        for tied in all.extract_if(.., |other| other.is_tied_to(&loss)).collect::<Vec<_>>() {
            loss.services.extend(tied.services);
            loss.homes.extend(tied.homes);
        }
        all.push(loss);
    };
    for (name, project) in state.projects.iter().filter(|(_, project)| !project.is_ending) {
        let homes = BTreeSet::from_iter(state.has_lost_home(project).then(|| name.clone()));
        if !homes.is_empty() {
            add(Loss { homes: homes.clone(), ..Loss::default() });
        }
        for (service, record) in
            project.services.iter().filter(|(_, own)| !own.is_global && own.one_off_of.is_none())
        {
            let template = template(name, &record.template).unwrap_or_default();
            let Some(lost) = lost_service(state, (name, project), service, &template) else {
                continue;
            };
            add(Loss {
                services: vec![lost],
                homes: if record.needs_home() { homes.clone() } else { BTreeSet::new() },
            });
        }
    }
    all.sort_by_key(|loss| loss.homes.is_empty());
    all
}

fn lost_service(
    state: &State,
    (project, record): (&str, &Project),
    name: &str,
    template: &Template,
) -> Option<LostService> {
    let service = record.services.get(name)?;
    let gone = |name: &String, id: Option<&String>| {
        let machine = Machine { name: name.clone(), id: id.cloned().unwrap_or_default() };
        Some(machine).filter(|machine| {
            machine.is_gone(state) && (id.is_some() || !state.hosts.contains_key(name))
        })
    };
    let of_volume =
        |name: &String| state.volumes.get(name).and_then(|own| gone(&own.host, Some(&own.id)));
    let of_home = gone(&record.home, record.home_id.as_ref()).filter(|_| service.needs_home());
    let of_copy = state.assignments.get(project).into_iter().flatten().find_map(|(host, all)| {
        let mut own =
            all.instances.values().filter(|copy| copy.service == name && !copy.wanted.is_leaving());
        let copy = own.find(|copy| {
            service.placement.stays.is_some() && service.recreated <= copy.basis.revision
        })?;
        gone(host, copy.host_id.as_ref())
    });
    let of_copy = of_copy.filter(|_| !service.has_copy_volumes() || service.replicas <= 1);
    let own_data =
        of_copy.as_ref().map(|_| service.placement.stays_for.unwrap_or(OwnData::Anonymous));
    let had_anonymous_data = own_data == Some(OwnData::Anonymous)
        && !state.backups.settings.is_drill
        && state.containers(project).any(|placed| {
            let copy = placed.instance;
            copy.service == name
                && !copy.needed_anonymous.is_empty()
                && of_copy.as_ref().is_some_and(|machine| machine.name == placed.host)
        });
    let bound = template
        .volumes
        .iter()
        .filter(|(name, own)| folder_of(&own.options).is_some() && of_volume(name).is_some());
    let lacks_paths =
        of_home.is_some() || bound.clone().next().is_some() || own_data == Some(OwnData::Named);
    // A backup must not take the place of the data that another copy still has, even on a host that is down.
    let of_all_copies = copy_to_restore(state, &format!("{project}/{name}"))
        .map(|copy| copy.host)
        .filter(|host| host.is_gone(state));
    let copy = of_all_copies.is_some().then_some(1);
    let machine = service.placement.volumes.iter().find_map(of_volume);
    let machine = machine.or(of_all_copies).or(of_home).or(of_copy)?;
    let mut parts = parts(template);
    parts.retain(|part| match part {
        _ if part.is_per_copy() => copy.is_some(),
        Part::Volume(name) => of_volume(name).is_some(),
        _ => lacks_paths,
    });
    let read = mounted_paths(template).filter(|(_, is_written)| lacks_paths && !is_written);
    Some(LostService {
        project: project.to_owned(),
        service: name.to_owned(),
        machine,
        copy,
        parts,
        own_data,
        had_anonymous_data,
        read_paths: read.map(|(path, _)| path.to_owned()).collect(),
        bound_volumes: bound.map(|(name, _)| name.clone()).collect(),
    })
}
