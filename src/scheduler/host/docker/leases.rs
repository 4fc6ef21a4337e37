//! Gives containers their [leases](crate::leases), each in its own network namespace.
//!
//! That covers all of a container's networks and published ports. The Engine can restart a container in a new namespace, but in an
//! overlay network only with the agent's help.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use base::netns::{Namespace, Visitor};
use base::nftables::TrafficLease;
use base::time;

use super::runtime::Docker;
use crate::leases::{Lease, Leases};

/// What the kernel has, by the path of each namespace.
#[derive(Default)]
pub(super) struct Leased {
    visitor: Option<Visitor>,
    applied: BTreeMap<PathBuf, Applied>,
}

#[derive(Default)]
struct Applied {
    /// `None` if that is unknown.
    lease: Option<Lease>,
    kernel: Option<TrafficLease>,
    has_failed: bool,
}

/// A container's namespace if it can have a lease, the lease that it should have, and its project if it has data in a standby.
type Running = (Option<PathBuf>, Option<Lease>, Option<String>);

/// A lease is prolonged only after a quarter of its time, because each change costs a transaction.
fn is_due(applied: Option<Lease>, wanted: Lease) -> bool {
    match (applied, wanted) {
        (Some(Lease::Until(old)), Lease::Until(new)) => {
            new < old || new - old > new.saturating_duration_since(time::now()) / 4
        }
        _ => applied != Some(wanted),
    }
}

impl Leased {
    async fn apply(&mut self, sandbox: &Path, lease: Lease) -> io::Result<()> {
        let applied = self.applied.entry(sandbox.to_owned()).or_default();
        let kernel = applied.kernel.take();
        applied.lease = None;

        let visitor = self.visitor.take().map_or_else(Visitor::start, Ok)?;
        let namespace = Namespace::open(sandbox, self.visitor.insert(visitor).clone())?;
        applied.kernel = namespace
            .run(move || match lease {
                Lease::Until(end) => {
                    TrafficLease::renew(kernel, || end.saturating_duration_since(time::now()))
                        .map(Some)
                }
                Lease::Lifted => TrafficLease::lift().map(|()| None),
            })
            .await?;
        applied.lease = Some(lease);
        Ok(())
    }
}

impl Docker {
    /// See [`Runtime::lease_traffic`](crate::Runtime::lease_traffic).
    pub(super) async fn apply_leases(&self, leases: &Leases) -> Option<BTreeSet<String>> {
        let (running, is_complete) = self.running(leases);
        let mut leased = self.leased.lock().await;
        let sandboxes: BTreeSet<_> =
            running.iter().filter_map(|(sandbox, ..)| sandbox.clone()).collect();
        leased.applied.retain(|sandbox, _| sandboxes.contains(sandbox));

        let mut unleased = BTreeSet::new();
        for (sandbox, wanted, project) in running {
            let Some(sandbox) = sandbox else {
                unleased.extend(project);
                continue;
            };

            let applied = leased.applied.entry(sandbox.clone()).or_default().lease;
            if let Some(wanted) = wanted.filter(|wanted| is_due(applied, *wanted))
                && let Err(error) = leased.apply(&sandbox, wanted).await
                && let Some(applied) = leased.applied.get_mut(&sandbox)
                && error.kind() != io::ErrorKind::NotFound
                && wanted != Lease::Lifted
                && !std::mem::replace(&mut applied.has_failed, true)
            {
                tracing::warn!(%error, ?sandbox, "the kernel can't fence a container, so only this agent does");
            }
            if !matches!(leased.applied[&sandbox].lease, Some(Lease::Until(_))) {
                unleased.extend(project);
            }
        }
        is_complete.then_some(unleased)
    }

    /// The containers that run, and whether all are known.
    fn running(&self, leases: &Leases) -> (Vec<Running>, bool) {
        let cache = self.cache.lock();
        let (mut running, mut is_complete) = (Vec::new(), cache.is_complete);
        for observed in
            cache.containers.values().filter(|own| own.container.report.phase.is_alive())
        {
            let (container, uses_standby) = (&observed.container, observed.notes.uses_standby);
            is_complete &= !container.is_unknown || observed.started > 0;

            // Elsewhere, the Engine would restart a container without a lease, while its standby host counts on one.
            let networks = &observed.wiring.networks;
            let is_in_overlay = || {
                self.options
                    .overlay
                    .as_ref()
                    .is_some_and(|overlay| networks.iter().any(|id| overlay.has_engine_network(id)))
            };
            let lease = if uses_standby && !is_in_overlay() {
                Some(Lease::Lifted)
            } else {
                leases.of(&container.project, &container.instance, uses_standby)
            };
            running.push((
                observed.wiring.own_sandbox.clone(),
                lease,
                uses_standby.then(|| container.project.clone()),
            ));
        }
        (running, is_complete)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_shortened_at_once_and_prolonged_in_steps() {
        let until = |seconds| Lease::Until(time::now() + Duration::from_secs(seconds));
        for (applied, wanted, expected) in [
            (None, Lease::Lifted, true),
            (Some(Lease::Lifted), Lease::Lifted, false),
            (Some(Lease::Lifted), until(20), true),
            (Some(until(20)), until(19), true),
            (Some(until(16)), until(20), false),
            (Some(until(14)), until(20), true),
        ] {
            assert_eq!(is_due(applied, wanted), expected, "{applied:?}, {wanted:?}");
        }
    }
}
