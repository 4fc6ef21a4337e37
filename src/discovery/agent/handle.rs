//! The public API of the local agent: what is registered here, and the events for this host.
//!
//! [`Agent::start`] is in `start`; everything that changes registrations is in `changes`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::lifecycle::Tasks;
use base::limits::META_VALUE_BYTES_MAX;
use base::model::{Check, Event, Node, PORT_PROBLEM, PROBLEM_META, Service};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::checks::Checker;
use super::error::AgentError;
use super::events::{self, EventError, Events};
use super::plan::maintenance_id;
use super::spec::{CheckSpec, Scripts};
use super::state::LocalState;

const IDENTITY_PROBLEM: &str = "identity";

/// The local agent. Cheap to clone.
///
/// A change continues even if the caller drops its future midway. No method needs a leader: without
/// a leader, a change is pushed to the catalog later.
#[derive(Clone)]
pub struct Agent {
    pub(super) state: Arc<LocalState>,
    pub(super) checker: Checker,
    pub(super) events: Arc<Events>,
    pub(super) scripts: Scripts,
    /// Whether containers may ask for checks that run a program in them, whatever `scripts` is.
    pub(super) container_commands: Arc<AtomicBool>,
    pub(super) tasks: Tasks,
    pub(super) unapplied_options: Arc<Mutex<Vec<String>>>,
}

impl fmt::Debug for Agent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Agent").finish_non_exhaustive()
    }
}

fn is_of_etcd(kind: &str) -> bool {
    kind.starts_with("etcd-")
}

fn is_of_zookeeper(kind: &str) -> bool {
    kind.starts_with("zookeeper-")
}

impl Agent {
    /// Sets whether new outputs of checks are discarded. Existing outputs stay.
    pub fn discard_output(&self, discard: bool) {
        self.state.registry().discard_output = discard;
    }

    /// Sets whether the outputs of the programs that check containers stay out of the catalog.
    pub fn hide_container_output(&self, hides: bool) {
        self.state.hide_container_output(hides);
    }

    /// A sentence about each kind of changed option that the last reload could not apply.
    pub fn unapplied_options(&self) -> Vec<String> {
        self.unapplied_options.lock().clone()
    }

    /// Replaces what [`Agent::unapplied_options`] returns.
    pub fn set_unapplied_options(&self, sentences: Vec<String>) {
        *self.unapplied_options.lock() = sentences;
    }

    /// Which checks may run programs. This never changes while the agent runs.
    pub fn scripts(&self) -> Scripts {
        self.scripts
    }

    /// Sets whether a container may ask for a check that runs a program in this container, even if
    /// [`Agent::scripts`] allows no programs.
    pub fn allow_container_commands(&self, is_allowed: bool) {
        self.container_commands.store(is_allowed, Ordering::Relaxed);
    }

    /// Validates that this check may run.
    ///
    /// # Errors
    ///
    /// [`AgentError::ScriptsOff`] if the check runs a program and the agent does not allow that.
    pub fn validate_check(&self, check: &CheckSpec) -> Result<(), AgentError> {
        match self.scripts.validate(check) {
            Err(_) if check.is_container_command() => {
                let why = "SERVICE_CHECK_CMD needs the option docker.command_checks";
                let is_allowed = self.container_commands.load(Ordering::Relaxed);
                if is_allowed { Ok(()) } else { Err(AgentError::ScriptsOff(why)) }
            }
            other => other,
        }
    }

    /// Replaces the metadata of the node, except for its problems, and pushes it to the catalog soon.
    pub fn set_node_meta(&self, mut meta: BTreeMap<String, String>) {
        let mut registry = self.state.registry();
        let problems = registry.node.meta.iter().filter(|(key, _)| key.starts_with(PROBLEM_META));
        meta.extend(problems.map(|(key, what)| (key.clone(), what.clone())));
        registry.describe_node(meta);
    }

    /// Replaces the problems of this host, each of which is a kind and a sentence. They are metadata
    /// of the node, under [`PROBLEM_META`]. If they are new, waits for the push like
    /// [`Agent::register_service`]. The problems of the identity, of open ports, of etcd and of ZooKeeper stay.
    pub async fn set_problems(&self, problems: Vec<(&str, String)>) {
        self.replace_problems(
            |kind| {
                ![IDENTITY_PROBLEM, PORT_PROBLEM].contains(&kind)
                    && !is_of_etcd(kind)
                    && !is_of_zookeeper(kind)
            },
            problems,
        )
        .await;
    }

    /// Sets or ends the problem that this host has no identity in its secure cluster.
    pub async fn set_identity_problem(&self, what: Option<String>) {
        let problems = what.map(|what| (IDENTITY_PROBLEM, what)).into_iter().collect();
        self.replace_problems(|kind| kind == IDENTITY_PROBLEM, problems).await;
    }

    /// Sets or ends the warning that other machines need no token at a port of this host.
    pub async fn set_port_problem(&self, what: Option<String>) {
        let problems = what.map(|what| (PORT_PROBLEM, what)).into_iter().collect();
        self.replace_problems(|kind| kind == PORT_PROBLEM, problems).await;
    }

    /// Replaces the problems of etcd's API. Their kinds begin with `etcd-`.
    pub async fn set_etcd_problems(&self, problems: Vec<(&str, String)>) {
        self.replace_problems(is_of_etcd, problems).await;
    }

    /// Replaces the problems of ZooKeeper's API. Their kinds begin with `zookeeper-`.
    pub async fn set_zookeeper_problems(&self, problems: Vec<(&str, String)>) {
        self.replace_problems(is_of_zookeeper, problems).await;
    }

    async fn replace_problems(&self, is_replaced: fn(&str) -> bool, problems: Vec<(&str, String)>) {
        let node = self.node();
        let is_new = {
            let mut registry = self.state.registry();
            let mut meta = registry.node.meta.clone();
            meta.retain(|key, _| !key.strip_prefix(PROBLEM_META).is_some_and(is_replaced));
            for (kind, mut what) in problems {
                what.truncate(what.floor_char_boundary(META_VALUE_BYTES_MAX));
                meta.insert(format!("{PROBLEM_META}{kind}"), what);
            }
            registry.describe_node(meta);
            registry.node.meta != node.meta
        };
        if is_new {
            self.state.push_and_wait().await;
        }
    }

    /// This node as it is registered.
    pub fn node(&self) -> Arc<Node> {
        Arc::clone(&self.state.registry().node)
    }

    /// The local services by id.
    pub fn services(&self) -> BTreeMap<String, Arc<Service>> {
        self.state.registry().shown_services()
    }

    /// The local service with this id; `None` if there is none.
    pub fn service(&self, id: &str) -> Option<Arc<Service>> {
        self.state.registry().services.get(id).map(|entry| Arc::clone(&entry.shown))
    }

    /// A receiver that is notified of each change of a local service after this call. The
    /// notification does not say which service has changed.
    pub fn service_changes(&self) -> watch::Receiver<()> {
        self.state.registry().subscribe()
    }

    /// The check that represents maintenance mode of a service; `None` if the mode is off.
    /// [`Agent::register_service`] accepts it, so that a service can return in maintenance mode.
    pub fn maintenance_of(&self, service: &str) -> Option<CheckSpec> {
        self.check_spec(&maintenance_id(Some(service)))
    }

    /// The definition of the local check with this id; `None` if there is none.
    pub fn check_spec(&self, id: &str) -> Option<CheckSpec> {
        self.state.registry().checks.get(id).map(|entry| entry.spec.clone())
    }

    /// The local checks by id, as the catalog shows them: their definitions contain only the
    /// interval and the timeout.
    pub fn checks(&self) -> BTreeMap<String, Arc<Check>> {
        self.state.registry().shown_checks()
    }

    /// Validates the filters of an event before it is fired.
    ///
    /// # Errors
    ///
    /// [`EventError`]: a filter is not a valid pattern, or there is a tag filter without a service
    /// filter.
    pub fn check_event(&self, event: &Event) -> Result<(), EventError> {
        events::check(event)
    }

    /// Receives an event from gossip, and keeps it if its filters match this agent. A
    /// [`super::restore_event`] is not kept: it starts a comparison with the catalog soon.
    pub fn receive_event(&self, event: Event) {
        if events::is_of_restore(&event) {
            self.state.catalog_replaced();
            return;
        }
        let (node, services) = (self.node(), self.services());
        self.events.receive(event, &node.name, services.values());
    }

    /// The last [`base::limits::EVENTS_KEPT_MAX`] events for this agent, the oldest first.
    pub fn events(&self) -> Vec<Arc<Event>> {
        self.events.all()
    }

    /// A counter that changes with each event that this agent keeps.
    pub fn event_count(&self) -> watch::Receiver<u64> {
        self.events.count()
    }
}
