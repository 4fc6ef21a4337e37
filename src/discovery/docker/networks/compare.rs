//! Reads the networks of the Engine and of the cluster, and carries out the plan.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use agent::engine_error;
use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{Ipam, IpamConfig, Network, NetworkCreateRequest};
use bollard::query_parameters::ListNetworksOptions;
use futures::StreamExt as _;
use overlay::{DRIVER, DirectoryError, NETWORK_OPTION, NetworkRecord, Overlay, Problem};
use tokio::time::Instant;

use super::daemon::Daemon;
use super::follow::{COMPARE_INTERVAL, RETRY_PAUSE, ask};
use super::plan::{Origin, Present, Step, plan};
use super::stopped::{connect_again, containers_of};

/// The pause while the Engine creates or removes a network.
const BUSY_PAUSE: Duration = Duration::from_millis(30);
/// For how long the pause is so short.
const BUSY_MAX: Duration = Duration::from_secs(5);
/// How long the Engine may take to create a network.
const CREATION_MAX: Duration = Duration::from_mins(1);
/// How many networks are created at once. One may have to wait for a user's request of the same name.
const CREATIONS_MAX: usize = 8;

/// A network that the Engine has begun to create, and does not list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Unlisted {
    /// It has asked for the subnet of the network with this number.
    Subnet(u32),
    /// It has announced the network with this id.
    Network(String),
}

/// What one comparison tells the next.
#[derive(Default)]
pub(super) struct Networks {
    /// When each was first missed.
    unlisted: BTreeMap<Unlisted, Instant>,
    /// What the log has already.
    problems: Vec<Problem>,
    daemon: Daemon,
}

/// Asks the Engine for the networks of our driver.
pub(crate) async fn list_networks(engine: &Docker) -> Result<Vec<Network>, Error> {
    let filters = HashMap::from([("driver".to_owned(), vec![DRIVER.to_owned()])]);
    engine.list_networks(Some(ListNetworksOptions { filters: Some(filters) })).await
}

impl Networks {
    /// Returns the time until the next comparison. `problems` are published with those found here.
    pub(super) async fn compare(
        &mut self,
        engine: &Docker,
        overlay: &Overlay,
        mut problems: Vec<Problem>,
    ) -> Result<Duration, Error> {
        if overlay.networks().is_none() {
            return Ok(COMPARE_INTERVAL);
        }
        let found = ask(engine.list_networks(None)).await?;
        let numbers = overlay.engine_networks();
        let present: Vec<_> = found.iter().map(|it| read(it.clone(), &numbers, overlay)).collect();
        problems.extend(Box::pin(self.daemon.apply(engine, overlay, &found)).await);
        let removals = overlay.removals();
        // The list of the cluster must be the newer one, or a new network would be removed again.
        let Ok(records) = overlay.directory().networks().await else { return Ok(RETRY_PAUSE) };
        let (mut missing, round) = (Vec::new(), Round { engine, overlay });
        // The Engine lists a network a moment after it has announced it.
        let is_coming =
            |number: u32| numbers.iter().any(|(id, of)| *of == number && self.is_recent(id));
        for step in plan(&present, &records, overlay.host()) {
            match step {
                Step::Create(record)
                    if is_coming(record.number) || removals.contains(&record.number) => {}
                Step::Create(record) => missing.push(record.clone()),
                other => problems.extend(round.carry_out(other).await),
            }
        }
        let left = overlay.engine_networks();
        let has_removed = numbers.keys().any(|id| !left.contains_key(id));
        overlay.hold_subnets(&records).await;
        let created = futures::stream::iter(missing).map(|record| round.create(record));
        let created: Vec<_> = created.buffered(CREATIONS_MAX).collect().await;
        problems.extend(created.into_iter().flatten());
        let is_busy = self.forget_unlisted(overlay, &present, &records).await;
        for Problem { problem, cure } in problems.iter().filter(|it| !self.problems.contains(it)) {
            tracing::warn!("{problem} {cure}");
        }
        self.problems.clone_from(&problems);
        if is_busy || has_removed || !overlay.returning().is_empty() {
            return Ok(BUSY_PAUSE);
        }
        let others = present.into_iter().filter(|it| it.origin == Origin::Other).map(|it| it.name);
        let is_published = overlay.publish_surroundings(others.collect(), problems).await;
        Ok(if is_published || records.is_empty() { COMPARE_INTERVAL } else { RETRY_PAUSE })
    }

    /// Whether the Engine has announced this network just now, if it does not list it.
    fn is_recent(&self, id: &str) -> bool {
        let since = self.unlisted.get(&Unlisted::Network(id.to_owned()));
        since.is_none_or(|since| since.elapsed() < BUSY_MAX)
    }

    /// Forgets what the Engine has failed to create, or has removed unannounced. Returns whether it is
    /// probably creating a network just now.
    async fn forget_unlisted(
        &mut self,
        overlay: &Overlay,
        present: &[Present],
        records: &[NetworkRecord],
    ) -> bool {
        let unnamed = records.iter().filter(|it| it.name.is_empty() && it.host == overlay.host());
        let unnamed = unnamed.filter(|record| !present.iter().any(|it| it.belongs_to(record)));
        let ids = overlay.engine_networks().into_keys();
        let ids = ids.filter(|id| !present.iter().any(|network| network.id == *id));
        let unlisted =
            unnamed.map(|it| Unlisted::Subnet(it.number)).chain(ids.map(Unlisted::Network));
        let since = |it: &Unlisted| self.unlisted.get(it).copied().unwrap_or_else(Instant::now);
        self.unlisted = unlisted.map(|it| (it.clone(), since(&it))).collect();
        for (unlisted, _) in self.unlisted.iter().filter(|(_, at)| at.elapsed() > CREATION_MAX) {
            match unlisted {
                // The next round tries again.
                Unlisted::Subnet(number) => drop(overlay.directory().forget_unnamed(*number).await),
                Unlisted::Network(id) => overlay.forget_engine_network(id),
            }
        }
        self.unlisted.values().any(|since| since.elapsed() < BUSY_MAX)
    }
}

/// `numbers` are those of the cluster's networks, by the Engine's ids.
fn read(network: Network, numbers: &BTreeMap<String, u32>, overlay: &Overlay) -> Present {
    let id = network.id.unwrap_or_default();
    let named = network.options.and_then(|options| options.get(NETWORK_OPTION)?.parse().ok());
    let origin = match (network.driver.as_deref(), named) {
        (Some(DRIVER), Some(_)) => Origin::Copy,
        (Some(DRIVER), None) if overlay.is_unconfirmed(&id) => Origin::Unconfirmed,
        (Some(DRIVER), None) => Origin::Confirmed,
        _ => Origin::Other,
    };
    let config = network.ipam.and_then(|ipam| ipam.config).unwrap_or_default();
    Present {
        name: network.name.unwrap_or_default(),
        origin,
        subnet: config.into_iter().find_map(|config| config.subnet?.parse().ok()),
        number: numbers.get(&id).copied().or(named),
        internal: network.internal.unwrap_or_default(),
        attachable: network.attachable.unwrap_or_default(),
        labels: network.labels.into_iter().flatten().collect(),
        id,
    }
}

/// Carries out steps. Each returns what is still wrong afterwards.
#[derive(Clone, Copy)]
struct Round<'a> {
    engine: &'a Docker,
    overlay: &'a Overlay,
}

impl Round<'_> {
    async fn carry_out(self, step: Step<'_>) -> Option<Problem> {
        let host = self.overlay.host();
        match step {
            Step::Create(record) => return self.create(record.clone()).await,
            Step::Remove(network, why) => self.remove(network, &why).await,
            Step::Confirm(network, record) => self.overlay.confirm(&network.id, record),
            Step::Name(network, record) => return self.name(network, record).await,
            Step::Renew(network, record) => return self.renew(network, record).await,
            Step::NameTaken(NetworkRecord { name, .. }) => {
                return Some(Problem {
                    problem: format!(
                        "Docker on {host} has a network {name} of its own, so its containers are not in \
                         the cluster's network {name}."
                    ),
                    cure: format!(
                        "On {host}, remove its containers, and then: docker network rm {name}"
                    ),
                });
            }
        }
        None
    }

    /// The Engine refuses this while containers use the network.
    async fn remove(self, network: &Present, why: &str) {
        if network.origin != Origin::Other {
            self.overlay.dismiss(&network.id, why);
        }
        match ask(self.engine.remove_network(&network.id)).await {
            Ok(()) => {
                tracing::info!(network = network.name, why, "removed a network from the Engine");
            }
            Err(error) => {
                let why = engine_error(&error);
                tracing::debug!(network = network.name, why, "the Engine keeps a network");
            }
        }
    }

    /// Adds to the record what the Engine's calls have not said.
    async fn name(self, network: &Present, record: &NetworkRecord) -> Option<Problem> {
        let amended = self.overlay.directory().amend(record.number, |record| {
            let mut options = record.options();
            (options.internal, options.attachable) = (network.internal, network.attachable);
            options.labels.clone_from(&network.labels);
            record.name.clone_from(&network.name);
            record.set_options(&options);
        });
        match amended.await {
            Ok(record) => self.overlay.confirm(&network.id, &record),
            Err(DirectoryError::Refused(why)) if record.name.is_empty() => {
                self.remove(network, &why).await;
            }
            Err(DirectoryError::Refused(why)) => {
                let (name, host) = (&network.name, self.overlay.host());
                let problem = format!("Only {host} has the options of the network {name}: {why}.");
                return Some(Problem {
                    problem,
                    cure: "The others get them after that.".to_owned(),
                });
            }
            Err(error) => tracing::debug!(%error, "a network has no name in the cluster yet"),
        }
        None
    }

    /// Waits until the network has no containers, so that none has to start while it is replaced.
    async fn renew(self, network: &Present, record: &NetworkRecord) -> Option<Problem> {
        if containers_of(self.engine, &network.name).await.ok()?.is_empty() {
            self.remove(network, "it lacks options that the cluster has").await;
            return None;
        }
        let (name, host) = (&network.name, self.overlay.host());
        (record.options().internal && !network.internal).then(|| Problem {
            problem: format!(
                "The network {name} is internal, but Docker on {host} has it from before."
            ),
            cure: format!("On {host}, remove its containers, wait 15 s, and create them again."),
        })
    }

    async fn create(self, record: NetworkRecord) -> Option<Problem> {
        let (name, host) = (&record.name, self.overlay.host());
        let why = match ask(self.engine.create_network(request(&record))).await {
            Ok(created) => {
                let why = engine_error(&connect_again(self.engine, name, &created.id).await.err()?);
                tracing::warn!(network = name, why, "a stopped container has lost its network");
                return None;
            }
            Err(error) => engine_error(&error),
        };
        Some(Problem {
            problem: format!("Docker on {host} refuses the network {name}: {why}."),
            cure: "The agent tries again every ten seconds.".to_owned(),
        })
    }
}

fn request(network: &NetworkRecord) -> NetworkCreateRequest {
    let options = network.options();
    let number = (NETWORK_OPTION.to_owned(), network.number.to_string());
    let reserved = options.reserved.into_iter().map(|(name, address)| (name, address.to_string()));
    let ipv4 = IpamConfig {
        subnet: Some(network.subnet.to_string()),
        ip_range: options.range.map(|range| range.to_string()),
        gateway: options.gateway.map(|address| address.to_string()),
        auxiliary_addresses: Some(reserved.collect()),
    };
    let ipv6 = network.ipv6.map(|prefix| IpamConfig {
        subnet: Some(prefix.to_string()),
        gateway: options.ipv6_gateway.map(|address| address.to_string()),
        ..IpamConfig::default()
    });
    let ipam = Ipam {
        driver: Some(DRIVER.to_owned()),
        config: Some(std::iter::once(ipv4).chain(ipv6).collect()),
        options: Some(options.ipam.into_iter().chain([number.clone()]).collect()),
    };
    NetworkCreateRequest {
        name: network.name.clone(),
        driver: Some(DRIVER.to_owned()),
        internal: Some(options.internal),
        attachable: Some(options.attachable),
        ipam: Some(ipam),
        enable_ipv6: Some(network.ipv6.is_some()),
        options: Some(options.driver.into_iter().chain([number]).collect()),
        labels: Some(options.labels.into_iter().collect()),
        ..NetworkCreateRequest::default()
    }
}
