//! What `up` does before a server replaces a network whose subnet has changed: it stops the services in that network. As with
//! Docker Compose, they keep their containers.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use bollard::query_parameters::ListContainersOptions;
use cli_base::columns::shown;
use deploy::FleetSnapshot;
use engines::Engines as _;
use fleet_types::api::{Action, Change, Deployment, Manner, ProjectView};
use fleet_types::labels::own_name;
use fleet_types::{Goal, Network, Project};

use super::removal::Steps;

/// Marks the networks that the deployment replaces, and returns the services that have to stop for that. Nothing changes yet.
/// Fails if the server would refuse the deployment, or if a network would stay in use.
pub(super) async fn services_to_stop(
    steps: &Steps<'_>,
    snapshot: &FleetSnapshot,
    deployment: &mut Deployment,
) -> Result<BTreeSet<String>> {
    let stored = snapshot.stored.as_ref().map(|view| &view.project);
    let changed = deployment.networks.iter().filter(|(name, network)| {
        let owner = snapshot.hosts.networks.get(*name).and_then(Option::as_deref);
        let old = stored.and_then(|project| project.networks.get(*name));
        owner == Some(steps.project) && old.is_some_and(|old| may_differ(old, network))
    });
    deployment.renewed_networks = changed.map(|(name, _)| name.clone()).collect();

    let Some(view) = &snapshot.stored else { return Ok(BTreeSet::new()) };
    if deployment.renewed_networks.is_empty() {
        return Ok(BTreeSet::new());
    }

    // Only the server knows the addresses that a network has now, and whether the new ones are free.
    let change = Change::Up(Box::new(deployment.clone()));
    let manner = Manner { is_dry_run: true, timeout: None };
    let decisions =
        steps.fleet.change(steps.project, &change, manner).await?.unwrap_or_default().decisions;
    deployment.renewed_networks.retain(|name| {
        decisions
            .iter()
            .any(|decision| decision.action == Action::CreateNetwork && decision.name == *name)
    });

    let mut services = BTreeSet::new();
    for network in &deployment.renewed_networks {
        let users = users_of(&view.project, network);
        let checked = async {
            check_own_users(view, deployment, &users)?;
            check_other_users(snapshot, view, network).await
        };
        Box::pin(checked).await.with_context(|| {
            format!("The network {network} can't get its new settings, so nothing was changed")
        })?;
        services.extend(users);
    }
    Ok(services)
}

/// Whether the file has changed a setting for which a network is replaced. Without a subnet, it keeps the one that it has.
fn may_differ(old: &Network, new: &Network) -> bool {
    !new.is_external
        && (new.subnet.is_some() && new.subnet != old.subnet
            || new.ipv6.is_some() && new.ipv6 != old.ipv6
            || new.has_ipv6 != old.has_ipv6
            || new.options.internal != old.options.internal)
}

/// The services in a network, and those that use the namespaces of their containers.
fn users_of(project: &Project, network: &str) -> BTreeSet<String> {
    let mut users = BTreeSet::new();
    for name in project.in_order() {
        let service = &project.services[name];
        let mut lenders =
            service.depends_on.iter().filter(|(_, dependency)| dependency.is_attached);
        if service.reach.networks.contains_key(network)
            || lenders.any(|(lender, _)| users.contains(lender))
        {
            users.insert(name.to_owned());
        }
    }
    users
}

/// Fails if one of these services can't stop, or if the deployment wouldn't start it again.
fn check_own_users(
    view: &ProjectView,
    deployment: &Deployment,
    users: &BTreeSet<String>,
) -> Result<()> {
    for (name, service) in view.project.services.iter().filter(|(name, _)| users.contains(*name)) {
        if !service.routes.is_empty() {
            bail!("the ingress uses it to reach {name}. Run \"compose down\" first");
        }

        let mut replicas =
            view.containers.iter().filter(|replica| replica.instance.service == *name);
        if let Some(away) = replicas.clone().find(|replica| !replica.is_host_up) {
            bail!("{name} uses it on {}, which is down", shown(&away.host));
        }

        let has_schedule = service.cron.is_some() && service.goal == Goal::Running;
        let is_active = has_schedule || replicas.any(|replica| replica.report.phase.is_alive());
        if is_active
            && !deployment.services.contains_key(name)
            && !deployment.orphans.contains(name)
        {
            bail!(
                "{name} uses it, and is no part of this command. Select that service too, or stop it"
            );
        }
    }
    Ok(())
}

/// Fails if a container of another project or of `docker run` is in the network. The server has the last word, so an Engine that
/// doesn't answer is skipped.
async fn check_other_users(
    snapshot: &FleetSnapshot,
    view: &ProjectView,
    network: &str,
) -> Result<()> {
    for (host, _) in snapshot.hosts.hosts.iter().filter(|(_, host)| host.is_up) {
        let filters = Some([("network".to_owned(), vec![network.to_owned()])].into());
        let options = Some(ListContainersOptions { filters, ..Default::default() });
        let listed = async { snapshot.fleet.connect(host).await?.list_containers(options).await };
        for found in listed.await.unwrap_or_default() {
            let names = found.names.unwrap_or_default();
            let name = own_name(&names);
            let id = found.id.unwrap_or_default();
            if !view
                .containers
                .iter()
                .any(|replica| replica.report.id == id || replica.name == name)
            {
                bail!("the container {} on {} uses it", shown(name), shown(host));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use fleet_types::api::{ContainerView, Definition};
    use fleet_types::ingress::Route;
    use fleet_types::{Cron, Phase, Service};
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_a_change_of_addresses_or_of_reach_replaces_a_network() {
        let old: Network = from_value(json!({"subnet": "10.1.0.0/16"})).unwrap();
        for (new, expected) in [
            (json!({"subnet": "10.1.0.0/16", "options": {"labels": {"a": "b"}}}), false),
            (json!({}), false),
            (json!({"subnet": "10.2.0.0/16"}), true),
            (json!({"has_ipv6": true}), true),
            (json!({"options": {"internal": true}}), true),
        ] {
            assert_eq!(may_differ(&old, &from_value(new.clone()).unwrap()), expected, "{new}");
        }
    }

    #[test]
    fn a_service_stops_with_the_one_whose_namespace_it_uses() {
        let project = json!({"services": {
            "vpn": {"reach": {"networks": {"front": {}}}},
            "app": {"depends_on": {"vpn": {"is_attached": true}}},
            "db": {"reach": {"networks": {"back": {}}}, "depends_on": {"vpn": {}}},
        }});
        assert_eq!(
            Vec::from_iter(users_of(&from_value(project).unwrap(), "front")),
            ["app", "vpn"]
        );
    }

    /// The refusal to stop `web`, after `change` has altered a project that the command deploys in full.
    fn refusal(change: fn(&mut ProjectView, &mut Deployment)) -> Option<String> {
        let mut view = ProjectView::default();
        let mut deployment = Deployment::default();
        for name in ["db", "web"] {
            let mut replica =
                ContainerView { host: "h2".into(), is_host_up: true, ..Default::default() };
            replica.instance.service = name.into();
            replica.report.phase = Phase::Running;
            view.containers.push(replica);
            view.project.services.insert(name.into(), Service::default());
            deployment.services.insert(name.into(), Definition::default());
        }

        change(&mut view, &mut deployment);
        let checked = check_own_users(&view, &deployment, &["web".to_owned()].into());
        checked.err().map(|error| error.to_string())
    }

    fn web(view: &mut ProjectView) -> &mut Service {
        view.project.services.get_mut("web").unwrap()
    }

    #[test]
    fn a_network_stays_while_the_ingress_or_a_host_that_is_down_uses_it() {
        assert_eq!(refusal(|_, _| {}), None);
        assert_eq!(refusal(|view, _| view.containers[0].is_host_up = false), None);

        let away = refusal(|view, _| view.containers[1].is_host_up = false);
        assert_eq!(away.unwrap(), "web uses it on h2, which is down");
        let routed = refusal(|view, _| web(view).routes.push(Route::default()));
        assert!(routed.unwrap().starts_with("the ingress uses it to reach web"));
    }

    #[test]
    fn a_network_stays_if_the_command_would_not_start_its_services_again() {
        let running = refusal(|_, deployment| deployment.services.clear());
        assert!(running.unwrap().starts_with("web uses it, and is no part of this command"));

        let scheduled = refusal(|view, deployment| {
            deployment.services.clear();
            view.containers.clear();
            web(view).cron = Some(Cron::default());
        });
        assert!(scheduled.is_some());

        let stopped = refusal(|view, deployment| {
            deployment.services.clear();
            view.containers[1].report.phase = Phase::Exited;
        });
        assert_eq!(stopped, None);

        let removed = refusal(|_, deployment| {
            deployment.services.clear();
            deployment.orphans.insert("web".into());
        });
        assert_eq!(removed, None);
    }
}
