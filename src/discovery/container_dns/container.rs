//! Serves one container, from the creation of its network to its end.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use base::lifecycle::Shutdown;
use base::netns::{Found, Namespace, Visitor};
use base::telemetry::LastProblem;
use dns::LocalNames;
use futures::FutureExt as _;
use futures::future::{BoxFuture, MaybeDone, join_all, maybe_done, pending};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::handover::{Handover, give, namespace_id};
use super::redirect::{ANSWERING_MAX, Redirection, Substitute, stand_by};
use super::relay::{Answers, ContainerNames, Listeners, Relay};
use super::resolv_conf::resolvers;

/// How often the redirection is renewed, and the container's `resolv.conf` read again. One or two
/// renewals may be late.
const RENEW_INTERVAL: Duration = Duration::from_millis(700);
const _: () = assert!(RENEW_INTERVAL.as_millis() * 3 < ANSWERING_MAX.as_millis());
/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// How long a new container is looked at often, until it has a network. Its engine takes some 50 ms
/// to connect it, or seconds on a busy host, and then starts its first process.
const NEW_TIME: Duration = Duration::from_secs(3);
const NEW_PAUSE: Duration = Duration::from_millis(5);
/// How often it is looked at after that. A container may have no network on purpose.
const OLD_PAUSE: Duration = Duration::from_secs(2);
/// What `/proc` shows of the routes of a thread's network namespace.
const ROUTES: [&str; 2] = ["/proc/thread-self/net/route", "/proc/thread-self/net/ipv6_route"];

/// What all containers share. Cheap to clone.
#[derive(Clone)]
pub(super) struct Shared {
    answers: Answers,
    visitor: Visitor,
    /// Most problems are the same for all containers.
    last_problem: Arc<Mutex<LastProblem>>,
    pub(super) handover: Arc<Mutex<Handover>>,
    shutdown: Shutdown,
}

impl Shared {
    pub(super) fn new(
        names: LocalNames,
        containers: Option<Arc<dyn ContainerNames>>,
        handover: Handover,
        shutdown: Shutdown,
    ) -> io::Result<Self> {
        let (answers, visitor) = (Answers::new(names, containers), Visitor::start()?);
        let handover = Arc::new(Mutex::new(handover));
        Ok(Self { answers, visitor, last_problem: Arc::default(), handover, shutdown })
    }

    fn warn(&self, error: &io::Error) {
        let why = error.to_string();
        if self.last_problem.lock().is_new(&why) {
            tracing::warn!(
                why,
                "containers can't resolve the names of services; this needs root with the \
                 capabilities SYS_ADMIN and NET_ADMIN, Linux 5.12, and no other agent on this host \
                 that does the same; docker.dns = false switches it off"
            );
        }
    }
}

/// Answers the questions of the container whose network namespace is, or will be, mounted at
/// `place`. Returns when the container has ended, or after the shutdown. The sockets are closed then
/// and the kernel removes the rules, unless they are handed over to the next process.
pub(super) async fn serve(
    place: &Path,
    mut resolv_conf: watch::Receiver<Option<PathBuf>>,
    shared: Shared,
) {
    let mut shutdown = shared.shutdown.clone();
    let namespace = tokio::select! {
        namespace = wait_for_network(place, &shared) => namespace,
        () = shutdown.wait() => None,
    };
    let Some(namespace) = namespace else { return };
    let mut container = None;
    while !shutdown.is_set() {
        if !matches!(Found::at(place), Ok(Found::Container)) {
            return;
        }
        let file = resolv_conf.borrow_and_update().clone();
        let inside = (Arc::from(place), namespace.clone());
        let updated = update(container, inside, file.as_deref(), &shared).await;
        let pause = if updated.is_ok() { RENEW_INTERVAL } else { RETRY_PAUSE };
        container = updated.inspect_err(|error| shared.warn(error)).ok();
        tokio::select! {
            () = sleep(pause) => {}
            Ok(()) = resolv_conf.changed() => {}
            () = answer(container.as_mut()) => {}
            () = shutdown.wait() => {}
        }
    }
    if let Some(container) = container
        && let Err(error) = container.hand_over(&namespace, &shared).await
    {
        tracing::info!(%error, "names may fail in a container until the agent runs again");
    }
}

/// Waits until the container has a network, and opens its namespace. Returns `None` if it has
/// ended, or uses the network of the host.
async fn wait_for_network(place: &Path, shared: &Shared) -> Option<Namespace> {
    let start = Instant::now();
    loop {
        let is_new = start.elapsed() < NEW_TIME;
        match Found::at(place) {
            Ok(Found::Container) => {
                // The namespace is closed again, so that it ends with its container.
                let namespace = Namespace::open(place, shared.visitor.clone());
                if let Ok(namespace) = namespace {
                    match namespace.run(|| Ok(has_route())).await {
                        Ok(true) => return Some(namespace),
                        Ok(false) => {}
                        Err(error) => {
                            shared.warn(&error);
                            sleep(RETRY_PAUSE).await;
                        }
                    }
                }
            }
            // The engine creates a file before it mounts the namespace there.
            Ok(Found::Nothing) if is_new => {}
            _ => return None,
        }
        sleep(if is_new { NEW_PAUSE } else { OLD_PAUSE }).await;
    }
}

/// Whether there is a route to another host in the network namespace of this thread. Interfaces
/// would not tell, because the kernel adds some to each namespace.
fn has_route() -> bool {
    let [ipv4, ipv6] = ROUTES.map(|file| fs::read_to_string(file).unwrap_or_default());
    let ipv6 = ipv6.lines().filter_map(|route| route.split_ascii_whitespace().last());
    ipv4.lines().count() > 1 || ipv6.into_iter().any(|interface| interface != "lo")
}

/// What serves a container.
struct Container {
    redirection: Arc<Mutex<Redirection>>,
    /// By resolver. Each future ends after the shutdown.
    relays: BTreeMap<IpAddr, (Substitute, Serving)>,
}

type Serving = MaybeDone<BoxFuture<'static, io::Result<Listeners>>>;

impl Container {
    async fn new(namespace: &Namespace) -> io::Result<Self> {
        let redirection = Arc::new(Mutex::new(namespace.run(Redirection::new).await?));
        Ok(Self { redirection, relays: BTreeMap::new() })
    }

    /// Makes the container's questions wait for the next process.
    async fn hand_over(mut self, namespace: &Namespace, shared: &Shared) -> io::Result<()> {
        let Some(keep) = shared.handover.lock().keep else { return Ok(()) };
        let substitutes: Vec<_> = self.relays.values().map(|(substitute, _)| *substitute).collect();
        let id = namespace_id(namespace)?;
        let earlier = shared.handover.lock().take_rules(id);
        let uses_nat = self.redirection.lock().uses_nat();
        let replace = move || {
            drop(earlier);
            stand_by(&substitutes, uses_nat)
        };
        let rules = namespace.run(replace).await?;
        answer_all(&mut self).await;
        let mut listeners = BTreeMap::new();
        for (resolver, (_, relay)) in &mut self.relays {
            let ended = Pin::new(relay).take_output().transpose()?;
            listeners.extend(ended.map(|ended| (*resolver, ended)));
        }
        give(keep, id, &listeners, &rules)
    }
}

/// Renews the redirection of a container, and changes it if the container has other resolvers.
async fn update(
    container: Option<Container>,
    (place, namespace): (Arc<Path>, Namespace),
    resolv_conf: Option<&Path>,
    shared: &Shared,
) -> io::Result<Container> {
    let mut inherited = BTreeMap::new();
    let mut container = if let Some(container) = container {
        container
    } else {
        inherited = shared.handover.lock().take(namespace_id(&namespace)?);
        Container::new(&namespace).await?
    };
    let has_new_listeners = container.relays.is_empty() && inherited.is_empty();
    let mut wanted = resolvers(resolv_conf);
    if resolv_conf.is_none() {
        // The previous process may have known the file.
        wanted.extend(inherited.keys().chain(container.relays.keys()));
        wanted.sort_unstable();
        wanted.dedup();
    }
    let mut is_changed = false;
    for resolver in &wanted {
        if !container.relays.contains_key(resolver) {
            let listeners = match inherited.remove(resolver) {
                Some(listeners) => Ok(listeners),
                None => Listeners::open(&namespace, *resolver).await,
            };
            // A container without IPv6 can't ask this resolver anyway.
            if listeners.is_err() && resolver.is_ipv6() {
                continue;
            }
            let (answers, inside) =
                (shared.answers.clone(), (Arc::clone(&place), namespace.clone()));
            let (relay, substitute) = Relay::new(answers, inside, *resolver, listeners?)?;
            let serving = maybe_done(relay.serve(shared.shutdown.clone()).boxed());
            container.relays.insert(*resolver, (substitute, serving));
            is_changed = true;
        }
    }
    is_changed |= container.relays.keys().any(|resolver| !wanted.contains(resolver));
    let relays = wanted.iter().filter_map(|resolver| container.relays.get(resolver));
    let substitutes: Vec<_> = relays.map(|(substitute, _)| *substitute).collect();
    let redirection = Arc::clone(&container.redirection);
    namespace
        .run(move || {
            let mut redirection = redirection.lock();
            if is_changed {
                redirection.replace(&substitutes)?;
            }
            redirection.renew()?;
            if has_new_listeners && let Err(error) = redirection.take_over_flows() {
                tracing::debug!(%error, "a DNS client that keeps its port may miss the agent");
            }
            Ok(())
        })
        .await?;
    container.relays.retain(|resolver, _| wanted.contains(resolver));
    Ok(container)
}

/// Answers questions until the shutdown. Safe to cancel.
async fn answer(container: Option<&mut Container>) {
    match container {
        Some(container) if !container.relays.is_empty() => answer_all(container).await,
        _ => pending().await,
    }
}

async fn answer_all(container: &mut Container) {
    join_all(container.relays.values_mut().map(|(_, relay)| relay)).await;
}
