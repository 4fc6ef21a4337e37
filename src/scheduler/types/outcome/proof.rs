//! Whether a version has run well, which makes it a good one for `rollback` for ever.
//!
//! An `up` that changes nothing deploys the newest version again, and may meet a host that is down or a database that doesn't
//! answer. That says nothing against a version that has worked. But a success alone is no proof of that, because without `--wait`
//! it only means that the containers have started. So the controller follows a version until it has seen what `--wait` waits
//! for. That also covers a version that has recovered, whose `up` was overtaken, or that an earlier release has deployed.

use super::expectation::Expectation;
use super::tracker::Outcome;
use crate::records::{Goal, Project, Version};

impl Version {
    /// Why its update has failed, unless it had run well before, as with `up --force-recreate`.
    pub fn own_failure(&self) -> Option<&str> {
        if self.ran_well_at.is_some() { None } else { self.failure.as_deref() }
    }

    /// The outcome that the history shows. It leaves out the deployments after the version has run well.
    pub fn own_result(&self) -> Option<&Outcome> {
        let Some(ran_well_at) = self.ran_well_at else { return self.result() };
        match self.counted_outcome() {
            Some(stored) if stored.revision <= ran_well_at => Some(&stored.result),
            _ => Some(&Outcome::Succeeded),
        }
    }

    /// The failure that the history shows, followed by the services that have caused it.
    pub fn own_failure_text(&self) -> Option<String> {
        let why = match (self.own_failure(), self.own_result()) {
            (Some(why), _) => why.to_owned(),
            (None, Some(Outcome::Failed { obstacles, .. })) => obstacles.first()?.to_string(),
            (None, _) => return None,
        };
        Some(match self.failed_services().as_slice() {
            [] => why,
            [only] => format!("{why} (service {only})"),
            several => format!("{why} (services {})", several.join(", ")),
        })
    }
}

impl Project {
    /// What the fleet has to achieve, so that the newest version has run well. `None` if it has, or can't now.
    pub fn missing_proof(&self) -> Option<Expectation> {
        let version = self.history.last()?;
        if version.ran_well_at.is_some() || version.has_failed() || self.is_ending {
            return None;
        }

        let mut proof = Expectation { needs_health: true, ..Expectation::default() };
        for (name, service) in self.services.iter().filter(|(_, one)| one.one_off_of.is_none()) {
            if service.goal == Goal::Running {
                proof.services.insert(name.clone());
            } else if version.changes.contains_key(name) {
                // A service that is stopped proves nothing about its change.
                return None;
            }
        }
        (!proof.services.is_empty()).then_some(proof)
    }

    /// Whether a command that has met this expectation has seen the whole newest version work. A service that it has left
    /// out may be broken since an earlier version.
    pub(super) fn is_proved_by(&self, expectation: &Expectation) -> bool {
        let changes = self.history.last().map(|version| &version.changes);
        let mut needed = self.services.iter().filter(|(name, service)| {
            let runs = service.goal == Goal::Running && service.one_off_of.is_none();
            runs || changes.is_some_and(|all| all.contains_key(*name))
        });
        expectation.needs_health && needed.all(|(name, _)| expectation.starts(self, name))
    }

    /// Notes that the newest version runs well, unless it counts as failed.
    pub fn note_good_run(&mut self) {
        if let Some(version) = self.history.last_mut().filter(|version| !version.has_failed()) {
            version.ran_well_at.get_or_insert(self.revision);
        }
    }
}
