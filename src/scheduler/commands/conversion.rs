//! Finds the volumes whose `x-per-copy` a command adds or removes (pure).
//!
//! The key changes the name of a volume, so the data has to follow before the service may start in its new form.

use fleet_types::volumes::Conversion;
use fleet_types::{Service, State, VolumePattern};

use super::refusal::{Refusal, refuse};

/// A volume whose data is not under the name that a service is about to use.
pub(super) struct ChangedVolume {
    /// Its name without `x-per-copy`.
    pub name: String,
    pub is_to_copies: bool,
}

/// A service of a project, before and after a command.
pub struct ServiceChange<'a> {
    /// The records before the command.
    pub state: &'a State,
    /// The name of the project.
    pub project: &'a str,
    /// The name of the service.
    pub name: &'a str,
    /// The service after the command.
    pub new: &'a Service,
    /// All services of the project after the command.
    pub services: Vec<&'a Service>,
}

impl<'a> ServiceChange<'a> {
    pub(super) fn stored(&self) -> Option<&'a Service> {
        self.state.projects.get(self.project)?.services.get(self.name)
    }

    /// Whether a volume exists, or was on a machine that has left.
    pub(super) fn exists(&self, name: &str) -> bool {
        let state = self.state;
        let record = state.volumes.get(name);
        let is_lost = record.is_some_and(|record| {
            state.hosts.get(&record.host).is_none_or(|host| host.id != record.id)
        });
        is_lost || state.hosts.keys().any(|host| state.has_volume(host, name))
    }

    /// Whether a volume exists, and this project has created it.
    pub(super) fn owns(&self, name: &str) -> bool {
        let state = self.state;
        let mut makers = state.hosts.values().filter_map(|host| host.volumes.get(name)?.as_deref());
        let is_own = state.volumes.get(name).is_some_and(|record| record.project == self.project)
            || makers.any(|maker| maker == self.project);
        is_own && self.exists(name)
    }

    /// The volumes whose data would stay behind.
    ///
    /// # Errors
    ///
    /// If a volume has data under both names, and nothing says which is in use.
    pub(super) fn changed_volumes(&self) -> Result<Vec<ChangedVolume>, Refusal> {
        let mut changed = Vec::new();
        for pattern in self.new.placement.copy_volumes.keys() {
            if let Some(name) = pattern.stem().filter(|name| self.leaves_single(name, pattern)) {
                changed.push(ChangedVolume { name: name.to_owned(), is_to_copies: true });
            }
        }
        for name in &self.new.placement.volumes {
            if self.leaves_copies(name)? {
                changed.push(ChangedVolume { name: name.clone(), is_to_copies: false });
            }
        }
        Ok(changed)
    }

    fn leaves_single(&self, name: &str, pattern: &VolumePattern) -> bool {
        if !self.owns(name) {
            return false;
        } else if self.stored().is_some_and(|old| old.placement.volumes.contains(name)) {
            return true;
        }

        // The volume with the similar name may be that of another service.
        let copies = self.state.volumes_named(&pattern.0);
        !copies.iter().any(|copy| self.exists(copy)) && !self.is_volume_used(name)
    }

    fn leaves_copies(&self, name: &str) -> Result<bool, Refusal> {
        let pattern = VolumePattern::numbered(name);
        let mut copies = self.state.volumes_named(&pattern.0);
        copies.retain(|copy| self.owns(copy));
        if copies.is_empty() {
            return Ok(false);
        }
        match self.stored() {
            Some(old) if old.placement.copy_volumes.contains_key(&pattern) => return Ok(true),
            Some(old) if old.placement.volumes.contains(name) => return Ok(false),
            _ => {}
        }

        let newest = self.state.data_in([&pattern], 0).newest().map(|number| pattern.name(number));
        match newest {
            // A volume with a similar name may be an ordinary one, or that of another service.
            _ if copies.iter().any(|copy| self.is_volume_used(copy)) => Ok(false),
            Some(newest) if self.exists(name) => refuse(format!(
                "both {name} and {newest} have data, and either may be newer. Delete the one that {} doesn't \
                 need with \"portolan volume rm\"",
                self.name
            )),
            Some(_) => Ok(true),
            None => Ok(!self.exists(name) && (self.stored().is_none_or(Service::has_copy_volumes))),
        }
    }

    fn is_volume_used(&self, volume: &str) -> bool {
        self.services.iter().any(|service| service.uses_volume(volume))
    }

    /// A volume of the service that no host has, also not for another copy.
    pub fn new_volume(&self) -> Option<String> {
        let placement = &self.new.placement;
        let patterns = placement.copy_volumes.keys().map(|pattern| &pattern.0);
        let mut all =
            placement.volumes.iter().chain(patterns).map(|name| self.state.volumes_named(name));
        all.find(|names| !names.iter().any(|name| self.exists(name)))?.pop_first()
    }

    /// `None` if the service needs no conversion.
    ///
    /// # Errors
    ///
    /// If its volumes have changed in a way that no conversion covers.
    pub fn conversion(&self) -> Result<Option<Conversion>, Refusal> {
        let changed = self.changed_volumes()?;
        let Some(is_to_copies) = changed.first().map(|volume| volume.is_to_copies) else {
            return Ok(None);
        };
        let name = self.name;
        if changed.iter().any(|volume| volume.is_to_copies != is_to_copies) {
            return refuse(format!(
                "{name} both gains and loses x-per-replica; convert one at a time"
            ));
        } else if self.new.replicas > 1 && !is_to_copies {
            return refuse(format!(
                "the replicas of {name} would share one volume; give it one replica"
            ));
        } else if self.new.replicas > 1 && self.new.primary.is_none() {
            return refuse(format!(
                "without x-primary, the empty replicas of {name} could outvote the one with the data; convert it \
                 with one replica, and add the others as the application says"
            ));
        }

        let volumes = changed.into_iter().map(|volume| volume.name).collect();
        let project = self.project.to_owned();
        Ok(Some(Conversion { project, volumes, is_to_copies, keys: self.outdated_keys()? }))
    }

    /// Keys of earlier copies could name another one than that with the data.
    fn outdated_keys(&self) -> Result<Option<String>, Refusal> {
        if !self.new.uses_store {
            return Ok(None);
        }
        let users = self.services.iter().filter(|own| own.uses_store && own.one_off_of.is_none());
        match self.new.upkeep.backup.as_ref().and_then(|rule| rule.keys.clone()) {
            None if users.count() > 1 => refuse(format!(
                "other services have x-store too, so the x-backup of {} needs \"keys\" with the prefix of its own keys",
                self.name
            )),
            prefix => Ok(Some(prefix.unwrap_or_default())),
        }
    }
}
