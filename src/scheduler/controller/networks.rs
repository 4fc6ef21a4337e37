//! Creates and removes the networks of a project.
//!
//! A network without a `subnet` gets the first of these that no other network has, and to which no host has a route: the subnet
//! that it had under Docker Compose; a /16 from 172.27.0.0 down to 172.20.0.0, then 172.29.0.0, 172.30.0.0 and 172.28.0.0; a /16
//! of 10.128.0.0/9. A host can't see addresses behind its default route. `up` warns if a migration from Docker Compose changes
//! the subnet, or if the subnet is outside of 172.16.0.0/12.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use base::time;
use fleet_types::{Host, Network};
use ipnet::{Ipv4Net, Ipv6Net};
use overlay::{
    Directory, DirectoryError, NetworkOptions, NetworkRecord, NewNetwork, free_ipv6_prefix, overlap,
};
use tokio::time::sleep;

/// The label that names the project of a network.
const PROJECT_LABEL: &str = "com.docker.compose.project";
/// How long hosts may need to report that a network is gone or has no containers.
const PATIENCE: Duration = Duration::from_secs(5);
/// The lease of a dead host ends after ten seconds, and later if there is an election meanwhile.
const DEAD_HOST_PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(50);

/// The second bytes of the subnets in 172.16.0.0/12 that networks get, in this order. Many images admit only
/// clients from that range. Docker counts up from 17 for its bridges, Compose files often name 28 and 30, and
/// 31 is the default network of AWS, so those come last or never.
const DOCKERS_RANGE: [u8; 11] = [27, 26, 25, 24, 23, 22, 21, 20, 29, 30, 28];

type Networks = BTreeMap<String, Network>;
/// The subnets that each network would like, by its name, the best first.
pub(crate) type Preferences = BTreeMap<String, Vec<Ipv4Net>>;

/// Each network prefers the subnet that it had under Docker Compose, and then those of [`DOCKERS_RANGE`], as
/// far as all hosts are known to have them free.
///
/// `taken_over` is the host on which Docker Compose has had the networks. An Engine stops listing a network before it
/// removes the route, so that host's report may still have it.
pub(crate) fn preferences(
    networks: &Networks,
    hosts: &BTreeMap<String, Host>,
    taken_over: Option<&str>,
) -> Preferences {
    let former = || networks.values().filter_map(|network| network.former_subnet);
    let is_free = |subnet: &Ipv4Net| {
        hosts.iter().all(|(name, host)| {
            let is_gone =
                |route| taken_over == Some(name.as_str()) && former().any(|own| own == route);
            !host.routes.is_empty()
                && host.routes.iter().all(|route| is_gone(*route) || !overlap(*route, *subnet))
        })
    };
    let usual: Vec<_> = DOCKERS_RANGE
        .into_iter()
        .map(|byte| Ipv4Net::new_assert(Ipv4Addr::new(172, byte, 0, 0), 16))
        .filter(|subnet| is_free(subnet) && !former().any(|other| overlap(other, *subnet)))
        .filter(|subnet| {
            !networks
                .values()
                .any(|other| other.subnet.is_some_and(|named| overlap(named, *subnet)))
        })
        .collect();
    let of = |(name, network): (&String, &Network)| {
        let own = network.former_subnet.filter(is_free);
        (name.clone(), own.into_iter().chain(usual.iter().copied()).collect())
    };
    networks.iter().map(of).collect()
}

pub(crate) fn project_of(network: &NetworkRecord) -> Option<String> {
    network.options().labels.remove(PROJECT_LABEL)
}

/// Why a network that exists is not as the project wants it.
pub(crate) fn difference(project: &str, wanted: &Network, found: &NetworkRecord) -> Option<String> {
    let name = &found.name;
    let is_same = wanted.subnet.is_none_or(|subnet| subnet == found.subnet)
        && wanted.has_ipv6 == found.ipv6.is_some()
        && wanted.options.internal == found.options().internal;
    if is_same {
        return None;
    }
    Some(if project_of(found).as_deref() == Some(project) {
        format!("network {name} exists with other settings; run \"compose down\" first")
    } else {
        format!("network {name} exists with other settings, and is not of this project")
    })
}

/// Whether a network of the project has other addresses or another reach than its file, so that `up` replaces it.
pub(crate) fn needs_renewal(project: &str, wanted: &Network, found: &NetworkRecord) -> bool {
    let has_other_prefix = wanted.ipv6.is_some_and(|prefix| found.ipv6 != Some(prefix));
    !wanted.is_external
        && project_of(found).as_deref() == Some(project)
        && (has_other_prefix || difference(project, wanted, found).is_some())
}

/// A warning if a network of the project has other settings than its file, with which containers still work.
pub(crate) fn kept_settings(
    project: &str,
    wanted: &Network,
    found: &NetworkRecord,
) -> Option<String> {
    if project_of(found).as_deref() != Some(project) {
        return None;
    }

    let keys = differing_keys(wanted, &found.options(), found.ipv6);
    if keys.is_empty() {
        return None;
    }
    Some(format!(
        "the network {} keeps its {}, which can't change while it exists; \"compose down\" and \"compose up\" apply the file",
        found.name,
        keys.join(" and ")
    ))
}

/// The keys of a Compose file in which a network differs from these settings.
fn differing_keys(
    wanted: &Network,
    found: &NetworkOptions,
    ipv6: Option<Ipv6Net>,
) -> Vec<&'static str> {
    let own = &wanted.options;
    let has_same_addresses = own.range == found.range
        && own.reserved == found.reserved
        && own.ipam == found.ipam
        && own.gateway.is_none_or(|gateway| found.gateway == Some(gateway))
        && own.ipv6_gateway.is_none_or(|gateway| found.ipv6_gateway == Some(gateway))
        && wanted.ipv6.is_none_or(|prefix| ipv6 == Some(prefix));
    let keys = [
        ("attachable", own.attachable == found.attachable),
        ("driver_opts", own.driver == found.driver),
        ("ipam", has_same_addresses),
        ("labels", labels_of_user(own).eq(labels_of_user(found))),
    ];
    keys.into_iter().filter(|(_, is_same)| !is_same).map(|(key, _)| key).collect()
}

/// The labels of Compose differ between its versions.
fn labels_of_user(options: &NetworkOptions) -> impl Iterator<Item = (&String, &String)> {
    options.labels.iter().filter(|(name, _)| !name.starts_with("com.docker.compose."))
}

/// Creates the networks that are missing.
pub(crate) async fn create(
    directory: &Directory,
    host: &str,
    networks: &Networks,
    preferences: &Preferences,
) -> Result<(), DirectoryError> {
    let exists = async |name: &str| {
        Ok::<_, DirectoryError>(
            directory.networks().await?.iter().any(|network| network.name == name),
        )
    };
    for (name, network) in networks.iter().filter(|(_, network)| !network.is_external) {
        if exists(name).await? {
            continue;
        }
        let ipv6 = network.ipv6.or_else(|| network.has_ipv6.then(free_ipv6_prefix));
        let new =
            NewNetwork { name: name.clone(), subnet: network.subnet, ipv6, host: host.to_owned() };
        let preferred = preferences.get(name).map_or(&[][..], Vec::as_slice);
        if let Err(error) = directory.create_preferring(&new, &network.options, preferred).await {
            // Another `up` may have been faster.
            if !exists(name).await? {
                return Err(error);
            }
        }
    }
    Ok(())
}

/// The same, just after a host has removed networks with these names.
pub(crate) async fn create_patiently(
    directory: &Directory,
    host: &str,
    networks: &Networks,
    preferences: &Preferences,
) -> Result<(), String> {
    // If that host is this one, a route that is still there would cost a network its former subnet.
    let is_former = |route| networks.values().any(|network| network.former_subnet == Some(route));
    let until = time::now() + PATIENCE;
    while overlay::routes().into_keys().any(is_former) && time::now() < until {
        sleep(PAUSE).await;
    }
    let until = time::now() + PATIENCE * 3;
    loop {
        match create(directory, host, networks, preferences).await {
            Err(_) if time::now() < until => sleep(PAUSE).await,
            result => return result.map_err(|error| error.to_string()),
        }
    }
}

/// Removes the networks that the project has created. One that other containers use stays. A host that has just
/// died still counts as a user, so this waits longer for a silent one.
pub(crate) async fn remove(
    directory: &Directory,
    project: &str,
    networks: &Networks,
) -> Result<(), DirectoryError> {
    let began = time::now();
    // An entry host has to take its proxy out of the network first.
    let mut patience = PATIENCE * 2;
    loop {
        let mut is_in_use = false;
        for found in directory.networks().await? {
            let is_wanted = networks.get(&found.name).is_some_and(|network| !network.is_external);
            if !is_wanted || project_of(&found).as_deref() != Some(project) {
                continue;
            }
            if directory.has_silent_user(&found).await? {
                patience = DEAD_HOST_PATIENCE;
            }
            match directory.remove(&found.name).await {
                Err(DirectoryError::Refused(_)) => is_in_use = true,
                result => result?,
            }
        }
        if !is_in_use || began.elapsed() > patience {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_that_a_network_keeps_is_named() {
        for (options, expected) in [
            (r#"{"labels": {"com.docker.compose.version": "9"}}"#, ""),
            (r#"{"labels": {"size": "9"}, "driver": {"mtu": "1300"}}"#, "driver_opts labels"),
            (r#"{"attachable": true}"#, "attachable"),
            (r#"{"gateway": "10.0.0.9"}"#, "ipam"),
            (r#"{"range": "10.0.0.0/25"}"#, "ipam"),
        ] {
            let wanted =
                Network { options: serde_json::from_str(options).unwrap(), ..Network::default() };
            assert_eq!(
                differing_keys(&wanted, &NetworkOptions::default(), None).join(" "),
                expected
            );
        }
    }

    #[test]
    fn the_route_of_the_network_that_is_taken_over_does_not_count() {
        let subnet: Ipv4Net = "172.20.0.0/16".parse().unwrap();
        let old = Network { former_subnet: Some(subnet), ..Network::default() };
        let networks = [("old".to_owned(), old)].into();
        let hosts = [("h1".to_owned(), Host { routes: [subnet].into(), ..Host::default() })].into();
        let first = |taken_over| preferences(&networks, &hosts, Some(taken_over))["old"][0];
        assert_eq!(first("h1"), subnet);
        assert_ne!(first("h2"), subnet);
    }

    #[test]
    fn a_network_prefers_its_former_subnet_and_then_dockers_range() {
        let network =
            |former: &str| Network { former_subnet: former.parse().ok(), ..Network::default() };
        let networks =
            [("new".to_owned(), network("")), ("old".to_owned(), network("172.27.0.0/16"))].into();
        for (route, expected) in [
            ("172.17.0.0/16", [Some("172.26.0.0/16"), Some("172.27.0.0/16")]),
            ("172.27.3.0/24", [Some("172.26.0.0/16"); 2]),
            ("172.24.0.0/14", [Some("172.23.0.0/16"); 2]),
            ("172.16.0.0/12", [None; 2]),
            ("of an older agent", [None; 2]),
        ] {
            let host = |route: &str| Host {
                routes: route.parse().into_iter().collect(),
                ..Host::default()
            };
            let hosts =
                [("h1".to_owned(), host("10.0.0.0/24")), ("h2".to_owned(), host(route))].into();
            let all = preferences(&networks, &hosts, None);
            let first = ["new", "old"].map(|name| all[name].first().map(ToString::to_string));
            assert_eq!(first.each_ref().map(Option::as_deref), expected, "{route}");
        }
    }
}
