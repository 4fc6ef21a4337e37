//! Serves one container, from the creation of its network to its end.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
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
use support::failpoint;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::handover::{Handover, give, namespace_id};
use super::redirect::{ANSWERING_MAX, DNS_PORT, Redirection, Substitute, stand_by};
use super::relay::{Answers, ContainerNames, Listeners, Relay};
use super::resolv_conf::resolvers;

/// How often the redirection is renewed, and the container's `resolv.conf` read again. One or two
/// renewals may be late.
const RENEW_INTERVAL: Duration = Duration::from_millis(700);
const _: () = assert!(RENEW_INTERVAL.as_millis() * 3 < ANSWERING_MAX.as_millis());
/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// How long a new container is expected to get a network. Its engine takes some 50 ms to connect it,
/// or seconds on a busy host, and then starts its first process.
const NEW_TIME: Duration = Duration::from_secs(10);
/// How often a new container is looked at until its namespace is mounted and has `lo`, and then until it has a route.
const MOUNT_PAUSE: Duration = Duration::from_millis(2);
const ROUTE_PAUSE: Duration = Duration::from_millis(10);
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

/// How the task of a container and the task that finds containers inform each other.
pub(super) struct Channels {
    /// Where the container's `resolv.conf` is.
    pub(super) resolv_conf: watch::Receiver<Option<PathBuf>>,
    /// Is set when the questions are redirected, or that has failed.
    pub(super) is_prepared: watch::Sender<bool>,
    /// Is notified when a network is about to be connected.
    pub(super) connecting: Arc<Notify>,
}

/// Answers the questions of the container whose network namespace is, or will be, mounted at
/// `place`. Returns when the container has ended, or after the shutdown. The sockets are closed then
/// and the kernel removes the rules, unless they are handed over to the next process.
pub(super) async fn serve(place: &Path, mut channels: Channels, shared: Shared) {
    let mut shutdown = shared.shutdown.clone();
    let mut found = tokio::select! {
        namespace = wait_for_mount(place, &shared) => namespace,
        () = shutdown.wait() => None,
    };
    failpoint!("container_dns.redirect.before");
    while let Some(namespace) = found {
        if redirect((place, namespace), &mut channels, &shared).await == End::Ended {
            return;
        }
        found = tokio::select! {
            namespace = wait_for_network(place, &shared) => namespace,
            () = channels.connecting.notified() => open(place, &shared),
            () = shutdown.wait() => None,
        };
    }
}

/// Why the questions of a container are no longer redirected.
#[derive(PartialEq, Eq)]
enum End {
    /// The container or this program ends.
    Ended,
    NoNetwork,
}

/// The redirection begins before the container has a network, because that is the last thing which its engine does
/// before the start. But no question is answered without one, so that `--network none` stays closed.
async fn redirect(
    (place, namespace): (&Path, Namespace),
    channels: &mut Channels,
    shared: &Shared,
) -> End {
    let mut shutdown = shared.shutdown.clone();
    let start = Instant::now();
    let mut has_network = false;
    let mut container = None;
    while !shutdown.is_set() {
        if !matches!(Found::at(place), Ok(Found::Container)) {
            close(container).await;
            return End::Ended;
        }
        if !has_network && start.elapsed() > NEW_TIME {
            channels.is_prepared.send_replace(false);
            close(container).await;
            return End::NoNetwork;
        }
        // The file may name a resolver that a container without a network runs itself.
        let file = channels.resolv_conf.borrow_and_update().clone().filter(|_| has_network);
        let inside = (Arc::from(place), namespace.clone());
        let updated = update(container, inside, file.as_deref(), shared).await;
        channels.is_prepared.send_replace(true);
        let pause = if updated.is_ok() { RENEW_INTERVAL } else { RETRY_PAUSE };
        container = updated.inspect_err(|error| shared.warn(error)).ok();
        let answering = async {
            if has_network || container.is_none() {
                return answer(container.as_mut()).await;
            }
            while !namespace.run(|| Ok(has_route())).await.unwrap_or(false) {
                sleep(ROUTE_PAUSE).await;
            }
            has_network = true; // the next round adds the resolvers that need a network
        };
        tokio::select! {
            () = sleep(pause) => {}
            Ok(()) = channels.resolv_conf.changed() => {}
            () = answering => {}
            () = shutdown.wait() => {}
        }
    }
    if let Some(container) = container.filter(|_| has_network)
        && let Err(error) = container.hand_over(&namespace, shared).await
    {
        tracing::info!(%error, "names may fail in a container until the agent runs again");
    }
    End::Ended
}

/// The kernel takes tens of milliseconds to remove a table. That must not delay a container that starts.
async fn close(container: Option<Container>) {
    let Some(Container { redirection, .. }) = container else { return };
    drop(spawn_blocking(move || drop(redirection)).await); // at the shutdown, it is dropped unrun
}

/// Opens the namespace as soon as it is there. Returns `None` if the container has ended, or uses the network of the host.
async fn wait_for_mount(place: &Path, shared: &Shared) -> Option<Namespace> {
    let start = Instant::now();
    // The engine creates a file before it mounts the namespace there.
    while matches!(Found::at(place), Ok(Found::Nothing))
        && place.exists()
        && start.elapsed() < NEW_TIME
    {
        sleep(MOUNT_PAUSE).await;
    }
    let namespace = open(place, shared)?;
    // A listener that is bound while `lo` is down would answer from a wrong address for good.
    while matches!(namespace.run(|| Ok(has_loopback())).await, Ok(false)) {
        if start.elapsed() > NEW_TIME {
            drop(namespace);
            return wait_for_network(place, shared).await;
        }
        sleep(MOUNT_PAUSE).await;
    }
    Some(namespace)
}

/// Waits until a container without a network gets one. Returns `None` if it has ended.
async fn wait_for_network(place: &Path, shared: &Shared) -> Option<Namespace> {
    loop {
        sleep(OLD_PAUSE).await;
        // The namespace is closed again, so that it ends with its container.
        let namespace = open(place, shared)?;
        if namespace.run(|| Ok(has_route())).await.unwrap_or(false) {
            return Some(namespace);
        }
    }
}

fn open(place: &Path, shared: &Shared) -> Option<Namespace> {
    let is_container = matches!(Found::at(place), Ok(Found::Container));
    is_container.then(|| Namespace::open(place, shared.visitor.clone()).ok())?
}

/// Whether `lo` is up in the network namespace of this thread. This sends no packet.
fn has_loopback() -> bool {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0));
    socket.and_then(|socket| socket.connect((Ipv4Addr::LOCALHOST, DNS_PORT))).is_ok()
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
