//! Makes the plan of a restore whose host is still there, or that writes to a folder (pure).
//!
//! Each named volume comes from its newest backup, whichever service has made that. If the last backup is empty or much smaller
//! than earlier ones, the user has to name a backup. A project gets the last moment of which all its services have a backup.
//! Without such a moment, each service gets its last backup, and the plan says so.
//!
//! A path that another service writes inside a restored directory stays as it is. An earlier path is renamed to `PATH.old-TIME`. If
//! a restore ends between two volumes or paths, their users stay stopped until it is repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};

use fleet_commands::mounts::{MountedPart, mounted_parts, mounted_paths};
use fleet_types::State;
use fleet_types::backups::{
    Choice, Part, RestorePlan, RestoreRequest, RestoreStep, Saved, copy_to_restore, deployed,
    host_of,
};
use fleet_types::template::Template;

use super::copies::consequences;
use super::losses::parts;
use super::selection::{NoRestore, by_id, select};

/// What the plan of a restore follows from.
#[derive(Debug)]
pub struct Restorer<'a> {
    /// The records.
    pub state: &'a State,
    /// The template of each service that is deployed, by its full name.
    pub templates: &'a BTreeMap<String, Template>,
    /// What the user has asked for.
    pub request: &'a RestoreRequest,
}

impl Restorer<'_> {
    /// `all` are the backups that may have the data.
    ///
    /// # Errors
    ///
    /// If the request fits no backup, or several.
    pub fn plan(&self, all: &[Saved]) -> Result<RestorePlan, NoRestore> {
        let RestoreRequest { name, choice, path, to } = self.request;
        let mut plan = RestorePlan::default();
        if to.is_some() && name.contains('/') {
            self.add_export(&mut plan, all)?;
        } else if name.contains('/') {
            self.add_service(&mut plan, name, all, choice)?;
        } else if path.is_none() && to.is_none() {
            self.add_project(&mut plan, all)?;
        } else {
            return Err(NoRestore::NeedsService);
        }
        if plan.is_lost {
            return Ok(RestorePlan { is_lost: true, ..RestorePlan::default() });
        } else if plan.steps.is_empty() {
            return Err(NoRestore::Unknown(name.clone()));
        }
        if let Some(path) = path {
            let step = self.narrow(&plan.steps, Path::new(path));
            plan = RestorePlan {
                steps: vec![step.ok_or_else(|| NoRestore::NoPath(path.clone()))?],
                ..RestorePlan::default()
            };
        }
        for step in
            plan.steps.iter_mut().filter(|step| to.is_none() && !step.saved.has(&Part::Output))
        {
            self.add_users(step);
        }
        Ok(plan)
    }

    /// A folder takes all parts, whatever the service mounts now.
    fn add_export(&self, plan: &mut RestorePlan, all: &[Saved]) -> Result<(), NoRestore> {
        let RestoreRequest { name, choice, .. } = self.request;
        let saved =
            all.iter().filter(|saved| saved.service == *name || matches!(choice, Choice::Id(_)));
        let mut wanted = self.templates.get(name).map_or_default(parts);
        wanted.extend(saved.flat_map(|saved| &saved.parts).map(|(part, _)| part.clone()));
        wanted.remove(&Part::Output);
        let host = host_of(self.state, name).unwrap_or_default();
        for saved in select(all, name, &host, &wanted, choice)? {
            plan.steps.push(RestoreStep { service: name.clone(), saved, ..RestoreStep::default() });
        }
        Ok(())
    }

    fn add_project(&self, plan: &mut RestorePlan, all: &[Saved]) -> Result<(), NoRestore> {
        let RestoreRequest { name, choice, .. } = self.request;
        let has_rule =
            |name: &str| deployed(self.state, name).is_some_and(|own| own.upkeep.backup.is_some());
        let services: Vec<_> = self
            .templates
            .keys()
            .filter(|name| self.request.means(name) && has_rule(name))
            .collect();
        let mut all = all.to_vec();
        all.retain(|saved| !matches!(choice, Choice::At(time) if saved.time > *time));
        let moment = match choice {
            Choice::Id(id) => by_id(&all, id, name)?.rank(),
            Choice::Last | Choice::At(_) => last_moment(&all, &services).unwrap_or(u64::MAX),
        };
        all.retain(|saved| saved.rank() <= moment);
        let choice = if *choice == Choice::Last { Choice::Last } else { Choice::At(u64::MAX) };
        for service in services {
            self.add_service(plan, service, &all, &choice)?;
        }
        if plan.steps.iter().map(|step| step.saved.rank()).collect::<BTreeSet<_>>().len() > 1 {
            plan.notes.push("These backups are not of one moment.".to_owned());
        }
        Ok(())
    }

    fn add_service(
        &self,
        plan: &mut RestorePlan,
        name: &str,
        all: &[Saved],
        choice: &Choice,
    ) -> Result<(), NoRestore> {
        let template =
            self.templates.get(name).ok_or_else(|| NoRestore::NotDeployed(name.to_owned()))?;
        let host = host_of(self.state, name).ok_or_else(|| NoRestore::NoHost(name.to_owned()))?;
        if host.is_gone(self.state) {
            plan.is_lost = true;
            return self
                .request
                .path
                .as_ref()
                .map_or(Ok(()), |_| Err(NoRestore::PathOfLost(name.to_owned())));
        }
        let mounted = parts(template);
        let chosen = select(all, name, &host, &mounted, choice)?;
        for part in mounted.iter().filter(|part| !chosen.iter().any(|saved| saved.has(part))) {
            plan.notes.push(format!("{part} is not in the backup, and stays as it is."));
        }
        for mut saved in chosen {
            for (part, _) in &by_id(all, &saved.id, name)?.parts {
                if !saved.has(part) && !mounted.contains(part) {
                    plan.notes.push(format!("{part} is left out, because {name} doesn't mount it; --to writes it to a folder."));
                }
            }
            // Data that several services share is restored once.
            let here = || plan.steps.iter().filter(|step| step.host == host);
            saved.parts.retain(|(part, _)| {
                !mounted.contains(part) || !here().any(|step| step.saved.has(part))
            });
            if !saved.parts.is_empty() {
                let copy = self.choose_copy(plan, name, &saved)?;
                plan.steps.push(RestoreStep {
                    copy,
                    service: name.to_owned(),
                    host: host.clone(),
                    saved,
                    ..RestoreStep::default()
                });
            }
        }
        Ok(())
    }

    /// The copy that gets a backup, if each has its own volumes.
    fn choose_copy(
        &self,
        plan: &mut RestorePlan,
        name: &str,
        saved: &Saved,
    ) -> Result<Option<u32>, NoRestore> {
        let state = self.state;
        let copy = copy_to_restore(state, name);
        let Some(copy) = copy.filter(|_| saved.parts.iter().any(|(part, _)| part.is_per_copy()))
        else {
            return Ok(None);
        };
        let mut volumes =
            saved.parts.iter().filter_map(|(part, _)| part.volume_of(Some(copy.number)));
        if self.request.path.is_some() {
            return Err(NoRestore::PathOfCopy(name.to_owned()));
        } else if let Some(volume) =
            volumes.find(|volume| state.transfers.is_leftover(&copy.host.name, volume))
        {
            return Err(NoRestore::Leftover(copy.host.name, volume));
        }
        let notes = consequences(state, name, copy.number)?;
        plan.notes.retain(|note| !notes.contains(note));
        plan.notes.extend(notes);
        Ok(Some(copy.number))
    }

    /// The step for one path in the container. A relative path begins at the top of the only part.
    fn narrow(&self, steps: &[RestoreStep], path: &Path) -> Option<RestoreStep> {
        if path.components().any(|name| name == Component::ParentDir) {
            return None;
        }
        let mut mounts = self.templates.get(&self.request.name).map_or_default(mounted_parts);
        let saved: Vec<_> =
            steps.iter().flat_map(|step| &step.saved.parts).map(|(part, _)| part).collect();
        for part in saved.iter().copied().filter(|part| **part != Part::Output) {
            let whole = MountedPart { part: part.clone(), inside: "".into() };
            if path.is_relative() && saved.len() == 1 {
                mounts.insert(String::new(), whole);
            } else if let Part::Anonymous(target) = part {
                mounts.insert(target.clone(), whole);
            }
        }
        // The innermost mount comes last.
        let (target, mut wanted) =
            mounts.into_iter().rfind(|(target, _)| path.starts_with(target))?;
        wanted.inside.extend(path.strip_prefix(target).ok()?.iter().filter(|name| *name != "."));
        steps.iter().find_map(|step| {
            let found = wanted.within(&step.saved)?;
            let mut step = step.clone();
            step.saved.parts.retain(|(part, _)| *part == found.part);
            step.inside =
                Some(found.inside.to_str()?.to_owned()).filter(|inside| !inside.is_empty());
            Some(step)
        })
    }

    fn add_users(&self, step: &mut RestoreStep) {
        step.users.insert(step.service.clone());
        let folders: Vec<_> =
            step.saved.parts.iter().filter_map(|(part, _)| part.path()).map(Path::new).collect();
        let own: Vec<_> =
            self.templates.get(&step.service).into_iter().flat_map(mounted_paths).collect();
        for (name, template) in
            self.templates.iter().filter(|(name, _)| self.is_on(name, &step.host.name))
        {
            if template.volumes.keys().any(|volume| step.saved.has(&Part::Volume(volume.clone()))) {
                step.users.insert(name.clone());
            }
            let pairs = mounted_paths(template)
                .flat_map(|mount| folders.iter().map(move |folder| (mount, folder)));
            for ((path, is_written), folder) in pairs {
                let theirs = Path::new(path);
                if theirs.starts_with(folder) || is_written && folder.starts_with(theirs) {
                    step.users.insert(name.clone());
                }
                let replaced = folder.join(step.inside.as_deref().unwrap_or_default());
                if is_written
                    && theirs.starts_with(&replaced)
                    && theirs != replaced
                    && !own.contains(&(path, true))
                {
                    step.spared.insert(path.to_owned());
                }
            }
        }
    }

    fn is_on(&self, name: &str, host: &str) -> bool {
        let (project, service) = name.split_once('/').unwrap_or_default();
        let assigned = self.state.assignments.get(project).and_then(|all| all.get(host));
        assigned.is_some_and(|all| all.instances.values().any(|copy| copy.service == service))
            || host_of(self.state, name).is_some_and(|own| own.name == host)
    }
}

/// The highest number that all services with backups share.
fn last_moment(all: &[Saved], services: &[&String]) -> Option<u64> {
    let ranks = services.iter().map(|name| {
        all.iter()
            .filter(|saved| saved.service == **name)
            .map(|saved| saved.number)
            .collect::<BTreeSet<_>>()
    });
    ranks
        .filter(|ranks| !ranks.is_empty())
        .reduce(|one, other| &one & &other)?
        .pop_last()
        .filter(|number| *number > 0)
}
