//! Adds the steps that `up` takes by itself to the plan of a dry run (pure). The server plans without them, and may find
//! nothing to do although data would be deleted.

use std::collections::{BTreeMap, BTreeSet};

use fleet_types::api::{Action, ContainerView, Decision, Deployment, FleetView, ProjectView};

use super::followers::Tie;
use crate::removal::hosts_of_volume;
use crate::volume_changes::Fate;

/// What `up` would do before it sends the deployment.
#[derive(Default)]
pub(crate) struct Preview(Vec<Decision>);

impl Preview {
    /// Adds the containers that are removed first. Those of the `keepers` go only for a named volume.
    pub(super) fn add_removed(
        &mut self,
        view: &ProjectView,
        deployment: &Deployment,
        keepers: &BTreeSet<String>,
    ) {
        for replica in &view.containers {
            let service = &replica.instance.service;
            if !deployment.removed_first.contains(service) {
                continue;
            }

            let comes_back = deployment.services.contains_key(service);
            let action = if comes_back { Action::Replace } else { Action::Remove };
            let reason = if comes_back && !keepers.contains(service) {
                "--renew-anon-volumes discards the data of its anonymous volumes"
            } else {
                "it uses a volume that is created anew"
            };
            self.add(action, replica, reason.to_owned());
        }
    }

    /// Adds the containers that stop for another service, or for their network.
    pub(super) fn add_stopped(
        &mut self,
        view: &ProjectView,
        followers: &BTreeMap<String, Tie>,
        in_networks: &BTreeSet<String>,
    ) {
        for replica in &view.containers {
            let service = &replica.instance.service;
            if let Some(Tie { to, is_attached }) = followers.get(service) {
                let action = if *is_attached { Action::Replace } else { Action::Restart };
                self.add(action, replica, format!("it depends on {to}, which is replaced"));
            } else if in_networks.contains(service) && replica.report.phase.is_alive() {
                self.add(Action::Restart, replica, "its network is created anew".to_owned());
            }
        }
    }

    /// Adds the named volumes that are created anew.
    pub(super) fn add_volumes(
        &mut self,
        hosts: &FleetView,
        project: &str,
        volumes: &BTreeMap<String, Fate>,
    ) {
        for (name, fate) in volumes {
            let reason = if *fate == Fate::OldData {
                "its definition has changed, so it is created anew, and its data becomes old data"
            } else {
                "its definition has changed, so it is created anew without its data"
            };
            for host in hosts_of_volume(hosts, project, name) {
                self.0.push(Decision {
                    action: Action::DeleteVolume,
                    name: name.clone(),
                    host: host.to_owned(),
                    reason: reason.into(),
                });
            }
        }
    }

    fn add(&mut self, action: Action, replica: &ContainerView, reason: String) {
        self.0.push(Decision {
            action,
            name: replica.name.clone(),
            host: replica.host.clone(),
            reason: reason.into(),
        });
    }

    /// Returns one plan with these steps and the server's. Where both concern a container, the larger step stays.
    pub(crate) fn merge(self, mut planned: Vec<Decision>) -> Vec<Decision> {
        let mut all = Vec::new();
        for step in self.0 {
            let Some(size) = size_of_step(step.action) else {
                all.push(step);
                continue;
            };

            let mut rivals = planned.iter().filter(|other| other.name == step.name);
            if !rivals.any(|other| size_of_step(other.action) > Some(size)) {
                planned.retain(|other| {
                    other.name != step.name || size_of_step(other.action).is_none()
                });
                all.push(step);
            }
        }
        all.extend(planned);
        all
    }
}

/// Orders the steps for an existing container, each of which includes the smaller ones.
fn size_of_step(action: Action) -> Option<usize> {
    [Action::Start, Action::Restart, Action::Replace, Action::Remove]
        .iter()
        .position(|known| *known == action)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decisions(actions: &[Action], reason: &str) -> Vec<Decision> {
        let all = actions.iter().map(|action| Decision {
            action: *action,
            name: "db".to_owned(),
            host: String::new(),
            reason: reason.into(),
        });
        all.collect()
    }

    #[test]
    fn a_plan_has_the_steps_of_both_sides_and_one_for_each_container() {
        use Action::{DeleteVolume, Remove, Replace, Restart, Unplaced};

        for (own, planned, expected_own, expected_planned) in [
            (&[Replace, DeleteVolume][..], &[][..], &[Replace, DeleteVolume][..], &[][..]),
            (&[Replace], &[Replace], &[Replace], &[]),
            (&[Restart], &[Replace], &[], &[Replace]),
            (&[Replace, DeleteVolume], &[Remove], &[DeleteVolume], &[Remove]),
            (&[Replace], &[Unplaced], &[Replace], &[Unplaced]),
        ] {
            let merged = Preview(decisions(own, "own")).merge(decisions(planned, "planned"));
            let expected = [decisions(expected_own, "own"), decisions(expected_planned, "planned")];
            assert_eq!(merged, expected.concat());
        }
    }
}
