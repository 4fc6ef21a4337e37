//! The containers of a global service: one on each host that fits.

use std::collections::BTreeSet;

use fleet_types::Standing;

use super::removal::remove;
use super::service::{Missing, ServicePlanner};
use super::updater::Updater;
use super::view::Placed;
use crate::reasons::{Cause, Unfit, WhyHere, WhyLeave, WhyStuck, WhyUnplaced};

impl<'a> ServicePlanner<'_, '_, 'a> {
    /// A container of a global service never moves, and waits for its host.
    pub(super) fn review_global(&mut self, placed: &Placed<'a>) {
        let Updater { view, name, service, .. } = self.updater;
        let unfit = match view.rules(service).suits(placed.host) {
            Ok(()) if view.state.is_drained(placed.host) => Err(Unfit::Drained),
            other => other,
        };
        // The service may have had several copies on a host before it was global.
        let of_host = view.state.assignments.get(view.name).and_then(|all| all.get(placed.host));
        let is_second =
            of_host.iter().flat_map(|assignment| assignment.instances.values()).any(|other| {
                other.service == name
                    && other.number < placed.instance.number
                    && !other.wanted.is_leaving()
            });
        // A global service never waits for a host that has left.
        let data = view.own_data(service, placed).filter(|_| placed.standing != Standing::Removed);
        match (unfit.map_err(|unfit| unfit.of(placed.host)), data) {
            (Ok(()), _) if is_second => remove(view, placed, &Cause::SecondOnHost, self.draft),
            (Ok(()), _) => self.updater.advance(placed, self.draft),
            (Err(host), None) => {
                remove(view, placed, &Cause::Leaves(WhyLeave::Unfit(host)), self.draft);
            }
            (Err(host), Some(why)) => {
                self.draft.stuck(placed, &WhyStuck::GlobalWithData { host, why });
                self.updater.advance(placed, self.draft);
            }
        }
    }

    pub(super) fn add_global(&mut self, mut free: impl Iterator<Item = Missing<'a>>) {
        let Updater { view, name, service, .. } = self.updater;
        let leaving = view.leaving.iter().filter(|placed| placed.instance.service == name);
        let served: BTreeSet<_> =
            view.copies(name).iter().chain(leaving).map(|copy| copy.host).collect();
        let mut refusals = Vec::new();
        for host in view.state.hosts.keys().filter(|host| !served.contains(host.as_str())) {
            let admitted = view.rules(service).admits(host);
            // A host that is cut off should have a copy, so the lack of it is reported.
            if let Some(unfit) = admitted.err().filter(|unfit| *unfit != Unfit::CutOff) {
                refusals.push(unfit.of(host));
                continue;
            }
            let Some(container) = free.next() else { return };
            if let Err(unfit) =
                admitted.and_then(|()| view.rules(service).has_room(host, self.loads.of(host)))
            {
                self.draft.unplaced(
                    name,
                    [&*container.name].into_iter(),
                    &WhyUnplaced::Global(unfit.of(host)),
                );
                continue;
            }
            self.loads.of(host).add(name, service);
            let container = Missing { instead_of: None, ..container };
            self.create(&container, host, WhyHere::Global);
        }
        if refusals.len() == view.state.hosts.len() && served.is_empty() {
            let first = service.container(view.name, name, 1);
            self.draft.unplaced(
                name,
                [&*first].into_iter(),
                &WhyUnplaced::NoHostFits(refusals.into_iter().collect()),
            );
        }
    }
}
