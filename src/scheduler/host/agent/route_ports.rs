//! Adds to the reports whether containers listen on the ports of their routes.
//!
//! The sockets are read, and no connection is made, so the program sees nothing of it.
//!
//! The host looks at least every 10 s. `ingress ls` and `status` report a replica that doesn't listen on the port of its route.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::time;
use fleet_types::{Assignment, Phase, Status};
use tokio::time::Instant;

use crate::runtime::Runtime;

/// The pause between two looks at a closed port is this part of the time since the first look.
const PAUSE_SHARE: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest pause, which is also that for open ports.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The last look at one run of a container.
struct Look {
    started_at: String,
    wanted: BTreeSet<u16>,
    listeners: Option<BTreeSet<u16>>,
    first: Instant,
    next: Instant,
}

/// The last looks in one project, by the ids of the containers.
#[derive(Default)]
pub(super) struct RoutePorts(BTreeMap<String, Look>);

impl RoutePorts {
    /// Sets [`fleet_types::Report::route_ports`], and returns when the next look is due.
    pub(super) async fn add(
        &mut self,
        runtime: &impl Runtime,
        assignment: &Assignment,
        status: &mut Status,
    ) -> Option<Instant> {
        let mut known = std::mem::take(&mut self.0);
        for (name, report) in &mut status.reports {
            let instance = assignment.instances.get(name);
            let Some(instance) = instance.filter(|_| report.phase == Phase::Running) else {
                continue;
            };
            let wanted = &instance.spec.route_ports;
            if wanted.is_empty() {
                // This tells the leader that an answer will follow if the service gets a route.
                report.route_ports = Some(BTreeMap::new());
                continue;
            }
            let (started_at, now) = (report.started_at.clone(), time::now());
            let last = known.remove(&report.id);
            let last = last.filter(|look| look.started_at == started_at && look.wanted == *wanted);
            let (wanted, listeners) = (wanted.clone(), None);
            let mut look =
                last.unwrap_or(Look { started_at, wanted, listeners, first: now, next: now });
            if look.next <= now {
                look.note(runtime.listeners(&report.id).await, now);
            }
            report.route_ports = look.result();
            self.0.insert(report.id.clone(), look);
        }
        self.0.values().map(|look| look.next).min()
    }
}

impl Look {
    fn note(&mut self, listeners: Option<BTreeSet<u16>>, now: Instant) {
        let is_open = listeners.as_ref().is_some_and(|all| all.is_superset(&self.wanted));
        let pause = if is_open { PAUSE_MAX } else { (now - self.first) / PAUSE_SHARE };
        (self.listeners, self.next) = (listeners, now + pause.clamp(PAUSE_MIN, PAUSE_MAX));
    }

    fn result(&self) -> Option<BTreeMap<u16, bool>> {
        let listeners = self.listeners.as_ref()?;
        Some(self.wanted.iter().map(|port| (*port, listeners.contains(port))).collect())
    }
}
