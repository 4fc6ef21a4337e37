//! Registers containers with the agent, and remembers which container has which service.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use agent::{Agent, AgentError, CheckSpec, ReplaceChecks};
use base::container_naming::ContainerNaming;
use base::lifecycle::Shutdown;
use base::limits::STOPPED_MAINTENANCE_MAX;
use base::model::{CONTAINER_META, CheckStatus, Service};
use parking_lot::Mutex;

use super::container::Container;
use super::problems::Problems;
use super::service::{Definition, Options, check_id, services};

/// The containers' services of one agent.
pub(super) struct Registrar {
    agent: Agent,
    options: Options,
    state: Mutex<State>,
    /// What is wrong with the Engine and its containers.
    pub(super) problems: Problems,
}

#[derive(Default)]
struct State {
    /// By service id. A container keeps its ids until it ends, even if another one asks for them.
    services: BTreeMap<String, Registered>,
    /// The service ids of each container.
    containers: BTreeMap<String, BTreeSet<String>>,
    /// The services that were in maintenance mode when their containers stopped, the oldest first.
    maintained: VecDeque<Maintained>,
    /// The last problem that was logged for each container and port or service.
    logged: BTreeMap<(String, String), String>,
}

struct Registered {
    container: String,
    /// What was registered. `None` if that was before the last start of the agent.
    definition: Option<Definition>,
}

/// A service that returns in maintenance mode if its container starts again.
struct Maintained {
    container: String,
    /// The check that represents the mode. It contains the id of the service.
    check: CheckSpec,
}

impl Maintained {
    fn is_of(&self, service: &str, container: &str) -> bool {
        self.container == container && self.check.check.service_id == service
    }
}

impl Registrar {
    /// Finds the containers that were registered before the last start of the agent by their
    /// metadata.
    pub(super) fn new(agent: Agent, options: Options) -> Self {
        let mut state = State::default();
        for (id, service) in agent.services() {
            if let Some(container) = service.meta.get(CONTAINER_META) {
                state.take(&id, container);
            }
        }
        Self { agent, options, state: Mutex::new(state), problems: Problems::default() }
    }

    /// The short ids of the containers that have services.
    pub(super) fn containers(&self) -> Vec<String> {
        self.state.lock().containers.keys().cloned().collect()
    }

    /// Makes the registrations of a running container equal to its description. Returns false if
    /// another container has one of its ids, so that this must be tried again later.
    pub(super) async fn register(&self, container: &Container) -> bool {
        let id = container.short_id();
        let (mut wanted, mut is_complete) = (BTreeSet::new(), true);
        for (port, service) in services(container, &self.options) {
            match service {
                Ok(definition) if wanted.insert(definition.service.id.clone()) => {
                    is_complete &= self.put(container, definition).await;
                }
                Ok(definition) => {
                    let why = format!("another port has the id {}", definition.service.id);
                    self.log(container, &port.to_string(), why);
                }
                Err(problem) if problem.is_mistake => {
                    self.log(container, &port.to_string(), problem.why);
                }
                Err(_) => {}
            }
        }
        let old = self.state.lock().containers.get(id).cloned().unwrap_or_default();
        self.remove(id, old.difference(&wanted)).await;
        is_complete
    }

    /// Deregisters a container.
    pub(super) async fn withdraw(&self, container: &str) {
        let old = self.state.lock().containers.get(container).cloned().unwrap_or_default();
        self.remove(container, old.iter()).await;
        self.state.lock().logged.retain(|(of, _), _| of != container);
    }

    /// Registers a service, unless it is registered like this already. Returns false if another
    /// container has its id.
    async fn put(&self, container: &Container, mut definition: Definition) -> bool {
        let id = definition.service.id.clone();
        definition.checks.retain(|check| match self.agent.validate_check(check) {
            Ok(()) => true,
            Err(error) => {
                self.log(container, &id, format!("a check is left out: {error}"));
                false
            }
        });
        let is_new = match self.state.lock().services.get(&id) {
            Some(one) if one.container != container.short_id() => None,
            Some(one) => Some(one.definition.as_ref().is_none_or(|old| !old.is_like(&definition))),
            None => Some(true),
        };
        let Some(is_new) = is_new else {
            let why = "another container has a service of this id".to_owned();
            self.log(container, &id, why);
            return false;
        };
        let results = definition.results.clone();
        let mut outcome = Ok(());
        if is_new {
            if !self.may_take(&definition) {
                let why =
                    "somebody else has registered a service or check of this id with the agent";
                self.log(container, &id, why.to_owned());
                return true;
            }
            self.state.lock().take(&id, container.short_id());
            let (service, mut checks) = (definition.service.clone(), definition.checks.clone());
            checks.extend(self.state.lock().maintenance(&id, container.short_id()).cloned());
            outcome = self.register_anew(service, checks).await;
            if outcome.is_ok() {
                self.state.lock().registered(&id, definition);
            }
        }
        for result in results {
            if outcome.is_ok() {
                outcome = self.agent.update_ttl(&result.check, result.status, result.output).await;
            }
        }
        if let Err(error) = outcome {
            self.log(container, &id, format!("cannot register it: {error}"));
        }
        true
    }

    /// Registers a service. Checks that others have added stay, but not one that the container has
    /// asked for earlier and that is left out now.
    async fn register_anew(
        &self,
        service: Service,
        checks: Vec<CheckSpec>,
    ) -> Result<(), AgentError> {
        let asked = check_id(&service.id);
        let is_own = |old: CheckSpec| old.how.is_direct && old.check.service_id == service.id;
        if checks.iter().all(|check| check.check.id != asked)
            && self.agent.check_spec(&asked).is_some_and(is_own)
        {
            self.agent.deregister_check(&asked).await?;
        }
        self.agent.register_service(service, checks, ReplaceChecks::No).await
    }

    /// Whether the agent has no service of this id, or one that Registrator has left behind. A
    /// container chooses the id, so its checks must not replace those of other services either.
    fn may_take(&self, definition: &Definition) -> bool {
        let id = definition.service.id.as_str();
        let present = definition.checks.iter().filter_map(|it| self.agent.check_spec(&it.check.id));
        if present.map(|present| present.check.service_id).any(|service| service != id) {
            return false;
        }
        let Some(present) = self.agent.service(id) else { return true };
        let of_registrator = self.options.naming == ContainerNaming::Registrator
            && id.strip_prefix(&self.options.host_name).is_some_and(|rest| rest.starts_with(':'));
        present.meta.contains_key(CONTAINER_META) || of_registrator
    }

    async fn remove(&self, container: &str, ids: impl Iterator<Item = &String>) {
        for id in ids {
            let maintenance = self.agent.maintenance_of(id);
            match self.agent.deregister_service(id).await {
                Ok(()) | Err(AgentError::UnknownService(_)) => {
                    let mut state = self.state.lock();
                    state.free(id, container);
                    if let Some(check) = maintenance {
                        state.keep_maintenance(container, check);
                    }
                }
                Err(error) => {
                    tracing::warn!(container, service = id, %error, "cannot deregister a container");
                }
            }
        }
    }

    /// Logs a problem with a container, but not again each time that it is looked at.
    pub(super) fn log(&self, container: &Container, what: &str, why: String) {
        let key = (container.short_id().to_owned(), what.to_owned());
        let mut state = self.state.lock();
        if state.logged.get(&key) != Some(&why) {
            tracing::warn!(
                container = container.name,
                of = what,
                why,
                "a container is not registered as it asks"
            );
            state.logged.insert(key, why);
        }
    }
}

impl State {
    /// Stores the definition of a service that is registered. Its present maintenance mode is then
    /// the agent's.
    fn registered(&mut self, id: &str, definition: Definition) {
        if let Some(one) = self.services.get_mut(id) {
            one.definition = Some(definition);
            let container = one.container.clone();
            self.maintained.retain(|one| !one.is_of(id, &container));
        }
    }

    /// Remembers that a service of a container that stops is in maintenance mode.
    fn keep_maintenance(&mut self, container: &str, check: CheckSpec) {
        let container = container.to_owned();
        self.maintained.retain(|one| !one.is_of(&check.check.service_id, &container));
        if self.maintained.len() >= STOPPED_MAINTENANCE_MAX {
            self.maintained.pop_front();
        }
        self.maintained.push_back(Maintained { container, check });
    }

    /// The check with which a service of a container returns in maintenance mode.
    fn maintenance(&self, service: &str, container: &str) -> Option<&CheckSpec> {
        self.maintained.iter().find(|one| one.is_of(service, container)).map(|one| &one.check)
    }

    fn take(&mut self, id: &str, container: &str) {
        let registered = Registered { container: container.to_owned(), definition: None };
        self.services.insert(id.to_owned(), registered);
        self.containers.entry(container.to_owned()).or_default().insert(id.to_owned());
    }

    fn free(&mut self, id: &str, container: &str) {
        self.services.remove(id);
        if let Some(ids) = self.containers.get_mut(container) {
            ids.remove(id);
            if ids.is_empty() {
                self.containers.remove(container);
            }
        }
    }
}

impl Definition {
    /// Whether both describe the same service and checks, whatever their present status.
    fn is_like(&self, other: &Self) -> bool {
        let checks = |one: &Self| {
            let mut checks = one.checks.clone();
            for check in &mut checks {
                check.check.status = CheckStatus::Critical;
            }
            checks
        };
        self.service == other.service && checks(self) == checks(other)
    }
}

/// Deregisters all containers, unless the shutdown comes first. A node calls this when it no longer
/// follows the Engine.
pub async fn forget_containers(agent: Agent, mut shutdown: Shutdown) {
    let registrar = Registrar::new(agent, Options::default());
    for container in registrar.containers() {
        // Dropping this is safe: the agent completes each change that it has begun.
        tokio::select! {
            () = registrar.withdraw(&container) => {}
            () = shutdown.wait() => return,
        }
    }
}
