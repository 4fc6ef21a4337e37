//! Sends a replica back to the host on which it has written to a path.
//!
//! Any other host that its constraints allow would give it an empty folder. It is free again if its host has left the fleet, or if
//! the file no longer allows that host.

use fleet_types::{Service, Standing};

use super::service::{Missing, ServicePlanner};
use super::updater::Updater;
use super::view::{Placed, PlanningView};
use crate::reasons::{PinReason, WhyHere, WhyUnplaced};

/// The host on which a replica has written to a path, unless it is free again.
pub(super) fn allowed_host<'a>(
    view: &PlanningView<'a>,
    (name, service): (&str, &'a Service),
    number: u32,
) -> Option<&'a str> {
    let host = view.project.data_host(name, number)?;
    let is_allowed =
        view.state.hosts.contains_key(host) && view.rules(service).meets_constraints(host).is_ok();
    is_allowed.then_some(host)
}

impl<'a> ServicePlanner<'_, '_, 'a> {
    /// Creates the replicas that return, or lets them wait for their hosts. Returns those that need a host in this plan.
    pub(super) fn return_to_data(&mut self, missing: Vec<Missing<'a>>) -> Vec<Missing<'a>> {
        let Updater { view, name, service, .. } = self.updater;
        let (mut free, mut taken) = (Vec::new(), Vec::new());
        for container in missing {
            let Some(host) = self.data_host(&container) else {
                free.push(container);
                continue;
            };

            let reason = PinReason::WrittenPath { service: name, host };
            let hosts = view.copies(name).iter().map(|copy| copy.host).chain(taken.iter().copied());
            let present = hosts.filter(|other| *other == host).count();
            let is_allowed = view.rules(service).allows_replicas(present, 1);
            if let Err(unfit) = is_allowed.and_then(|()| self.check_pinned_host(host)) {
                let why =
                    WhyUnplaced::OnlyHostUnfit(WhyHere::Pinned(reason.clone()), unfit.of(host));
                self.draft.unplaced(name, std::iter::once(container.name.as_str()), &why);
            } else {
                self.loads.of(host).add(name, service);
                self.create(&container, host, WhyHere::Pinned(reason));
                taken.push(host);
            }
        }

        // The choice of a host counts only the replicas that are stored.
        if !taken.is_empty() && !free.is_empty() {
            self.draft.mark_busy();
            free.clear();
        }
        free
    }

    fn data_host(&self, container: &Missing<'a>) -> Option<&'a str> {
        let Updater { view, name, service, .. } = self.updater;
        let host = allowed_host(view, (name, service), container.number)?;
        let is_same = |old: Placed<'_>| old.host == host && old.standing == Standing::Up;
        let returns =
            container.instead_of.is_none_or(is_same) && self.pins.of(container.number).is_none();
        returns.then_some(host)
    }
}
