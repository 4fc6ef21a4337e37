//! What `node drain` and `node rm` do for the projects with `x-standby` of which a host is the active host, and the
//! duties that `node inspect` shows and `cluster reboot` reads.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use cli_base::columns::shown;
use cli_base::console::Console;
use deploy::{Fleet, MoveError, StandbyMove};
use fleet_types::api::{FleetView, HostChange};
use serde::{Deserialize, Serialize};

/// What a host does for the standby of one project.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Duty {
    pub(crate) role: Role,
    pub(crate) has_max_loss: bool,
    /// Whether the project has a standby host or a candidate.
    pub(crate) has_receiver: bool,
    pub(crate) is_recent: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    Active,
    Standby,
    Candidate,
}

/// The duties of the host with this id, by project.
pub(super) fn duties<'a>(hosts: &'a FleetView, id: &str) -> BTreeMap<&'a String, Duty> {
    let mut all = BTreeMap::new();
    for (project, record) in hosts.standbys.iter().filter(|(_, record)| !record.parts.is_empty()) {
        let roles = [
            (Role::Active, Some(&record.active)),
            (Role::Standby, record.standby.as_ref()),
            (Role::Candidate, record.candidate.as_ref()),
        ];
        let own = roles.into_iter().find(|(_, host)| host.is_some_and(|host| host.id == id));
        let Some((role, _)) = own else { continue };

        let duty = Duty {
            role,
            has_max_loss: record.rule.max_loss_ms.is_some(),
            has_receiver: record.standby.is_some() || record.candidate.is_some(),
            is_recent: hosts.recent_standbys.contains(project),
        };
        all.insert(project, duty);
    }
    all
}

/// Waits for the moves that a drain has begun, and returns those that have failed.
pub(super) async fn await_moves(
    fleet: &Fleet,
    moves: &[StandbyMove],
    console: &mut Console<'_>,
) -> Result<Vec<MoveError>> {
    let mut failures = Vec::new();
    for moving in moves {
        match Box::pin(moving.follow(fleet, |text| console.print(shown(text)))).await {
            Ok(host) => {
                console.print(shown(&format!("{} has moved to {host}.", moving.project)))?;
            }
            Err(error) => failures.push(error.downcast()?),
        }
    }
    Ok(failures)
}

/// Moves these projects off a host that is about to be removed.
pub(super) async fn vacate(
    fleet: &Fleet,
    hosts: &FleetView,
    host: &str,
    console: &mut Console<'_>,
) -> Result<()> {
    let Some(view) = hosts.hosts.get(host).filter(|view| view.is_up) else {
        let mut others = hosts.clone();
        others.standbys.retain(|project, _| !hosts.blocked_standbys.contains(project));
        return check_failed_over(&others, host);
    };
    let moves = StandbyMove::all_from(host, hosts);
    if moves.is_empty() {
        return Ok(());
    }

    if !view.settings.is_drained {
        let change = HostChange { is_drained: Some(true), ..HostChange::default() };
        fleet.change_host(host, &change).await?;
    }
    if let Some(failure) = await_moves(fleet, &moves, console).await?.first() {
        bail!(shown(&format!(
            "{failure}. {host} was not removed, and is drained until \"portolan node activate {host}\""
        )));
    }
    Ok(())
}

/// Refuses to remove a lost host while a standby has its data. A backup is older, and the failover names what it loses.
pub(super) fn check_failed_over(hosts: &FleetView, host: &str) -> Result<()> {
    for StandbyMove { project, before, .. } in StandbyMove::all_from(host, hosts) {
        let Some(standby) = before.standby else { continue };
        let name = &standby.name;
        let Some(view) = hosts.hosts.get(name).filter(|view| view.host.id == standby.id) else {
            continue;
        };

        let first = if view.is_up { "First".to_owned() } else { format!("Bring {name} back, and") };
        let rest =
            if view.is_up { "" } else { ". If both are lost, remove the standby host first" };
        bail!(shown(&format!(
            "Nothing has changed: {host} is the active host of {project}, whose standby is on {name}. {first} run \
             \"portolan compose -p {project} failover\"{rest}"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use fleet_types::api::HostView;
    use fleet_types::standby::{Machine, Part, Standby};

    use super::*;

    #[test]
    fn a_lost_active_host_is_removed_only_if_no_standby_has_its_data() {
        let mut hosts = FleetView::default();
        for name in ["a", "s"] {
            let mut view = HostView::default();
            view.host.id = name.into();
            hosts.hosts.insert(name.into(), view);
        }
        let record = Standby {
            active: Machine { name: "a".into(), id: "a".into() },
            standby: Some(Machine { name: "s".into(), id: "s".into() }),
            parts: [Part::Volume("v".into())].into(),
            ..Standby::default()
        };
        hosts.standbys.insert("p".into(), record);

        let error = check_failed_over(&hosts, "a").unwrap_err().to_string();
        assert!(error.contains("compose -p p failover"), "{error}");
        assert!(check_failed_over(&hosts, "s").is_ok());
        hosts.hosts.remove("s");
        assert!(check_failed_over(&hosts, "a").is_ok());
    }
}
