//! Leases in the kernel for the traffic of containers that must not run twice.
//!
//! The agent stops such a container before another host may start its successor. But an agent can be frozen or dead. So the
//! container's packets pass only while a lease lasts, which the agent renews, and which ends before that start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fleet_types::Instance;
use fleet_types::limits::SINGLETON_PATIENCE;
use tokio::time::Instant;

/// How long the packets of a container pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lease {
    /// Until then.
    Until(Instant),
    /// For ever.
    Lifted,
}

/// By the names of instances: how long after the agent's own deadline their leases end. `None` for those that need none.
pub(crate) type Margins = BTreeMap<String, Option<Duration>>;

/// The leases that a host's containers should have.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    /// Those of the containers with data in a standby, by project.
    pub(crate) of_data: BTreeMap<String, Lease>,
    pub(crate) margins: Arc<Margins>,
    /// When the agent stops singletons. `None` if it has recorded its own stop, so that the leader replaces none.
    pub(crate) singletons_until: Option<Instant>,
}

impl Leases {
    /// `None` leaves the lease as it is, because the container may have a successor already.
    pub fn of(&self, project: &str, instance: &str, uses_standby: bool) -> Option<Lease> {
        if uses_standby {
            return self.of_data.get(project).copied();
        }
        let Some(until) = self.singletons_until else { return Some(Lease::Lifted) };
        let margin = self.margins.get(instance)?;
        Some(margin.map_or(Lease::Lifted, |margin| Lease::Until(until + margin)))
    }
}

/// The margin leaves time for a restart of the agent, and for the container's grace period. An instance with local data can't start
/// elsewhere.
pub(crate) fn margin(instance: &Instance) -> Option<Duration> {
    let is_guarded = instance.spec.is_singleton || instance.is_fenced;
    let may_move = instance.volumes_with_data().next().is_none();
    (is_guarded && may_move)
        .then(|| SINGLETON_PATIENCE + Duration::from_secs(instance.spec.stop_seconds.into()))
}

#[cfg(test)]
mod tests {
    use fleet_types::limits::{LEASE_TTL, SINGLETON_DELAY};

    use super::*;

    #[test]
    fn the_lease_of_a_singleton_ends_before_its_successor_may_start() {
        let renewed = base::time::now();
        let mut singleton = Instance::default();
        (singleton.spec.is_singleton, singleton.spec.stop_seconds) = (true, 7);
        let margins = [("mailer", &singleton), ("web", &Instance::default())];
        let margins = Arc::new(margins.map(|(name, own)| (name.to_owned(), margin(own))).into());
        let leases = Leases {
            margins,
            singletons_until: Some(renewed + SINGLETON_PATIENCE),
            ..Leases::default()
        };
        let of = |name| leases.of("p", name, false);

        let successor = renewed + LEASE_TTL * 2 + SINGLETON_DELAY + Duration::from_secs(7);
        assert!(matches!(of("mailer"), Some(Lease::Until(end)) if end < successor));
        assert_eq!([of("web"), of("replaced")], [Some(Lease::Lifted), None]);
    }
}
