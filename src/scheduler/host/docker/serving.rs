//! Finds out which containers are ready for requests, and tells the balancer.
//!
//! The Engine has no event for a container that begins to listen, so its sockets are read: often at
//! first, and more rarely the longer it runs without listening. One that has listened once is not read again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use base::sockets::{tcp_clients, tcp_listeners};
use base::time;
use bollard::models::ContainerInspectResponse;
use fleet_types::{Health, Phase, labels};
use overlay::{CopyState, LocalCopy, ProxiedReplica, service_id};
use tokio::time::Instant;

use super::observe::{Observed, label};
use super::proxied::proxied_ports;
use super::runtime::Docker;
use super::watch::Cache;

/// The pause between two looks is this part of the time for which the container has run.
const PAUSE_SHARE: u32 = 50;
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// After this time any port counts, because a program need not use the ports that its image declares.
const DECLARED_WAIT_MAX: Duration = Duration::from_secs(10);
/// What the names of gVisor and Kata Containers have in them.
const OWN_KERNELS: [&str; 2] = ["runsc", "kata"];

/// How a container is connected.
#[derive(Clone, Debug, Default)]
pub(super) struct Wiring {
    /// What the balancer needs, without a state. The container of `run` is no copy.
    pub(super) copy: Option<LocalCopy>,
    bindings: overlay::Bindings,
    /// The folder that describes its network namespace, while it runs.
    pub(super) sockets: PathBuf,
    /// The TCP ports that it publishes, or else those that it exposes.
    declared: BTreeSet<u16>,
    /// Whether it publishes them. No other port counts then.
    is_published: bool,
    /// Whether it is in the network namespace of the host or of another container.
    pub(super) is_guest: bool,
    /// The path of its network namespace, if all of its packets pass there, and no others.
    pub(super) own_sandbox: Option<PathBuf>,
    /// The ids of its networks.
    pub(super) networks: Vec<String>,
    /// Whether its runtime has a kernel of its own, so that this host doesn't see its sockets.
    has_own_kernel: bool,
    /// If its health check begins early: when the first one would have run. Until then it has to listen too,
    /// because a check such as `pgrep` passes too soon.
    early_until: Option<Duration>,
    /// See [`proxied_ports`].
    proxied_ports: Option<BTreeSet<u16>>,
}

impl Wiring {
    pub(super) fn of(found: &ContainerInspectResponse) -> Self {
        let (host, network) = (found.host_config.as_ref(), found.network_settings.as_ref());
        let bindings = host.iter().flat_map(|config| config.port_bindings.iter().flatten());
        let tcp = |port: &String| port.strip_suffix("/tcp")?.parse().ok();
        let mut declared: BTreeSet<_> = bindings.filter_map(|(port, _)| tcp(port)).collect();
        let is_published = !declared.is_empty();
        if !is_published {
            let exposed =
                found.config.iter().flat_map(|config| config.exposed_ports.iter().flatten());
            declared.extend(exposed.filter_map(tcp));
        }
        let mode = host.and_then(|config| config.network_mode.as_deref()).unwrap_or_default();
        let runtime = host.and_then(|config| config.runtime.as_deref()).unwrap_or_default();
        let (ports, bindings) = super::bindings::read(found);
        let endpoints = network.iter().flat_map(|settings| settings.networks.iter().flatten());
        let networks =
            endpoints.clone().filter_map(|(_, endpoint)| endpoint.network_id.clone()).collect();
        let endpoints = endpoints.filter_map(|(_, endpoint)| endpoint.endpoint_id.clone());
        let sandbox = network
            .and_then(|settings| settings.sandbox_key.as_ref())
            .filter(|path| !path.is_empty());
        let text = |name| label(found, name).unwrap_or_default();
        let copy = LocalCopy {
            service: service_id(text(labels::PROJECT), text(labels::COMPOSE_SERVICE)),
            state: None,
            endpoints: endpoints.filter(|id| !id.is_empty()).collect(),
            sandbox: sandbox.map(PathBuf::from),
            ports,
        };
        let process = found.state.as_ref().and_then(|state| state.pid).unwrap_or_default();
        let is_guest = mode == "host" || mode.starts_with("container:");
        let has_own_kernel = OWN_KERNELS.iter().any(|name| runtime.contains(name));
        Self {
            own_sandbox: copy.sandbox.clone().filter(|_| !is_guest && !has_own_kernel),
            copy: (text(labels::COMPOSE_ONE_OFF) != "True").then_some(copy),
            bindings,
            sockets: format!("/proc/{process}/net").into(),
            declared,
            is_published,
            is_guest,
            networks,
            has_own_kernel,
            early_until: text(labels::EARLY_CHECK).parse().ok().map(Duration::from_millis),
            proxied_ports: found.config.as_ref().and_then(proxied_ports),
        }
    }

    /// The number of connections that it has accepted. In a shared namespace, only its declared ports count.
    pub(super) fn clients(&self) -> Option<u32> {
        if self.is_guest && self.declared.is_empty() {
            return None;
        }
        let counts = |port| !self.is_guest || self.declared.contains(&port);
        tcp_clients(&self.sockets, counts).map(|count| u32::try_from(count).unwrap_or(u32::MAX))
    }

    /// Whether a container that has run for `age` and has these listeners accepts requests.
    fn accepts(&self, listeners: &BTreeSet<u16>, age: Duration) -> bool {
        self.early_until.is_some_and(|until| age >= until) || self.listens(listeners, age)
    }

    /// Whether it listens on a port at which requests would arrive.
    fn listens(&self, listeners: &BTreeSet<u16>, age: Duration) -> bool {
        let any_counts = !self.is_guest
            && (self.declared.is_empty() || age >= DECLARED_WAIT_MAX && !self.is_published);
        listeners.iter().any(|port| any_counts || self.declared.contains(port))
    }
}

/// One run of a container.
#[derive(Debug)]
struct Run {
    started_at: String,
    seen: Instant,
    /// For how long it had run when it was first `seen`.
    age: Duration,
    /// When to look again; `None` if it listens.
    next: Option<Instant>,
    /// Whether it [accepts](Wiring::accepts) requests.
    accepts: bool,
}

/// What is known of the containers besides their descriptions. All are named by their ids.
#[derive(Debug, Default)]
pub(super) struct Serving {
    runs: BTreeMap<String, Run>,
    /// The containers that are being stopped.
    pub(super) leaving: BTreeSet<String>,
    /// Those whose stop is over, and that were not inspected since. The cache may still say that they run.
    pub(super) left: BTreeSet<String>,
    /// The containers that are ready, which the store didn't know at the last report.
    pub(super) unstored: Vec<String>,
}

impl Serving {
    /// When the sockets of a container are to be read next.
    pub(super) fn next_look(&self) -> Option<Instant> {
        self.runs.values().filter_map(|run| run.next).min()
    }

    /// Notes the runs that have begun or ended.
    pub(super) fn follow(&mut self, containers: &BTreeMap<String, Observed>) {
        let mut known = std::mem::take(&mut self.runs);
        for (id, observed) in containers {
            let report = &observed.container.report;
            if report.phase != Phase::Running {
                continue;
            }
            let run = known.remove(id).filter(|run| run.started_at == report.started_at);
            let run = run.unwrap_or_else(|| Run {
                started_at: report.started_at.clone(),
                seen: time::now(),
                age: Duration::from_secs(time::wall_seconds().saturating_sub(observed.started + 1)),
                next: Some(time::now()),
                accepts: false,
            });
            self.runs.insert(id.clone(), run);
        }
    }

    /// See [`Report::has_no_port`](fleet_types::Report::has_no_port).
    pub(super) fn lacks_port(&self, observed: &Observed) -> bool {
        let report = &observed.container.report;
        let is_silent = self.runs.get(&report.id).is_some_and(|run| run.next.is_some());
        is_silent && report.health.is_some() && !observed.wiring.has_own_kernel
    }

    /// `None` if the container doesn't run.
    pub(super) fn state(&self, observed: &Observed) -> Option<CopyState> {
        let report = &observed.container.report;
        let listens = |run: &Run| run.accepts && run.started_at == report.started_at;
        let is_ready = match report.health {
            Some(health) if health != Health::Healthy => false,
            Some(_) if observed.wiring.early_until.is_none() => true,
            _ => self.runs.get(&report.id).is_some_and(listens),
        };
        Some(match report.phase {
            Phase::Running | Phase::Paused
                if self.leaving.contains(&report.id) || self.left.contains(&report.id) =>
            {
                CopyState::Leaving
            }
            Phase::Running if is_ready => CopyState::Ready,
            Phase::Running | Phase::Paused => CopyState::Running,
            _ => return None,
        })
    }

    /// `None` unless the container runs behind a proxy that reads Docker's socket.
    fn proxied(&self, observed: &Observed) -> Option<ProxiedReplica> {
        let ports = observed.wiring.proxied_ports.clone()?;
        let copy = observed.wiring.copy.as_ref()?;
        let is_unavailable = match self.state(observed)? {
            CopyState::Ready => false,
            // A monitor or a user must be able to see what is wrong with an unhealthy one.
            CopyState::Running => observed.container.report.health != Some(Health::Unhealthy),
            CopyState::Leaving => true,
        };
        let service = copy.service.clone();
        Some(ProxiedReplica { service, endpoints: copy.endpoints.clone(), ports, is_unavailable })
    }
}

impl Docker {
    /// Reads the sockets of the containers whose turn it is. Returns whether one has begun to listen.
    /// Cancel safe.
    pub(super) async fn look_for_listeners(&self) -> bool {
        let due: Vec<_> = {
            let (cache, now) = (self.cache.lock(), time::now());
            let due =
                cache.serving.runs.iter().filter(|(_, run)| run.next.is_some_and(|at| at <= now));
            due.map(|(id, run)| {
                let wiring =
                    cache.containers.get(id).map_or_default(|cached| cached.wiring.clone());
                (id.clone(), run.seen, run.age + run.seen.elapsed(), wiring)
            })
            .collect()
        };
        if due.is_empty() {
            return false;
        }
        let looked = tokio::task::spawn_blocking(move || {
            let all = due.into_iter().map(|(id, seen, age, wiring)| {
                let listeners = tcp_listeners(&wiring.sockets);
                (id, seen, age, wiring.listens(&listeners, age), wiring.accepts(&listeners, age))
            });
            all.collect::<Vec<_>>()
        });
        let looked = looked.await.unwrap_or_default();
        let (mut cache, mut has_news) = (self.cache.lock(), false);
        for (id, seen, age, listens, accepts) in looked {
            let run = cache.serving.runs.get_mut(&id);
            if let Some(run) = run.filter(|run| run.seen == seen && run.next.is_some()) {
                let pause = (age / PAUSE_SHARE).clamp(PAUSE_MIN, PAUSE_MAX);
                run.next = (!listens).then(|| time::now() + pause);
                has_news |= listens || accepts && !run.accepts;
                run.accepts |= accepts;
            }
        }
        has_news
    }

    /// See [`Runtime::listeners`](crate::runtime::Runtime::listeners).
    pub(super) async fn read_listeners(&self, id: &str) -> Option<BTreeSet<u16>> {
        let wiring = self.cache.lock().containers.get(id)?.wiring.clone();
        let read = move || {
            let listeners = tcp_listeners(&wiring.sockets);
            // A container that has just ended has no folder.
            (!wiring.has_own_kernel && wiring.sockets.join("tcp").exists()).then_some(listeners)
        };
        tokio::task::spawn_blocking(read).await.ok()?
    }

    /// Tells the balancer the state of all copies. The cache must have all containers.
    pub(super) fn announce(&self, cache: &Cache) {
        let Some(overlay) = &self.options.overlay else { return };
        let proxied =
            cache.containers.values().filter_map(|observed| cache.serving.proxied(observed));
        overlay.set_proxied(&proxied.collect::<Vec<_>>());
        overlay.set_roles(cache.roles.all());
        overlay.set_bindings(
            cache.containers.iter().map(|(id, observed)| (id.as_str(), &observed.wiring.bindings)),
        );
        overlay.set_copies(cache.containers.iter().filter_map(|(id, observed)| {
            let state = cache.serving.state(observed);
            Some((id.as_str(), LocalCopy { state, ..observed.wiring.copy.clone()? }))
        }));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn declared_ports_count_first() {
        let (young, old) = (Duration::ZERO, DECLARED_WAIT_MAX);
        for (mode, published, exposed, listener, age, expected) in [
            ("shop", json!({}), json!({}), 9000, young, true),
            ("shop", json!({}), json!({"80/tcp": {}}), 80, young, true),
            ("shop", json!({}), json!({"80/tcp": {}}), 9000, young, false),
            ("shop", json!({}), json!({"80/tcp": {}}), 9000, old, true),
            ("shop", json!({"81/tcp": []}), json!({"80/tcp": {}, "81/tcp": {}}), 80, old, false),
            ("host", json!({}), json!({}), 22, old, false),
        ] {
            let found = json!({"Config": {"ExposedPorts": exposed},
                "HostConfig": {"NetworkMode": mode, "PortBindings": published}});
            let wiring = Wiring::of(&serde_json::from_value(found.clone()).unwrap());
            assert_eq!(wiring.accepts(&[listener].into(), age), expected, "{found}, {listener}");
            assert!(!wiring.accepts(&BTreeSet::new(), age));
        }
    }
}
