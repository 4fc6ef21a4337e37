//! Changes of this host's registrations.
//!
//! Every change has the same steps: it is planned with the registry, written to disk, applied to
//! the registry, and then pushed to the catalog. Only one change is made at a time, so that the
//! disk and the registry change in the same order. Each change runs in its own task, so that it is
//! completed even if the caller drops its future.

use base::lifecycle::Shutdown;
use base::model::{CONTAINER_META, CheckStatus, Service};
use base::time;
use tokio::sync::oneshot;

use super::bounds;
use super::disk::{Batch, CheckResult};
use super::error::AgentError;
use super::handle::Agent;
use super::plan::{Plan, maintenance_check, maintenance_id};
use super::results::ResultChange;
use super::spec::CheckSpec;

/// What happens to the existing checks of a service if a new registration of the service does not
/// contain them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplaceChecks {
    /// They stay.
    #[default]
    No,
    /// They are removed.
    Yes,
}

/// Deregisters services that were critical for too long, until the shutdown.
pub(super) async fn reap(agent: Agent, mut shutdown: Shutdown) {
    let mut ticks = tokio::time::interval(bounds::REAP_INTERVAL);
    loop {
        tokio::select! {
            () = shutdown.wait() => return,
            _ = ticks.tick() => agent.reap().await,
        }
    }
}

impl Agent {
    /// Adds or replaces a service with its checks. Without an id, the name is the id.
    ///
    /// An existing check keeps its status, and also its schedule if its definition is the same. The
    /// TTL of a TTL check starts again. If nothing differs from the existing registration, nothing
    /// is written or pushed.
    ///
    /// When the registration is on disk, this method waits for the first attempt to push the
    /// registration to the catalog, for one second at most. If the push fails or takes longer,
    /// anti-entropy pushes the registration later.
    ///
    /// # Errors
    ///
    /// [`AgentError::ScriptsOff`], [`AgentError::TooMany`], [`AgentError::Disk`]. After an error,
    /// the registration is unchanged; after a disk error, some files may already be written.
    ///
    /// Source: Consul HTTP API, "Register Service".
    pub async fn register_service(
        &self,
        service: Service,
        checks: Vec<CheckSpec>,
        replace_checks: ReplaceChecks,
    ) -> Result<(), AgentError> {
        checks.iter().try_for_each(|check| self.validate_check(check))?;
        let agent = self.clone();
        self.finish(async move {
            let _guard = agent.state.lock_changes().await;
            let plan = agent.state.registry().plan_service(service, checks, replace_checks)?;
            agent.carry_out(plan).await
        })
        .await
    }

    /// Adds or replaces the services and checks of the configuration, and removes the checks of an
    /// earlier configuration that are not in the new configuration.
    ///
    /// Checks that were added over HTTP stay. This includes maintenance mode: if an operator has
    /// enabled it for a service, a reload must not send traffic to the service again. Waits for the
    /// push like [`Agent::register_service`].
    ///
    /// # Errors
    ///
    /// The errors of [`Agent::register_service`] and [`Agent::register_check`], for the first
    /// registration that fails. The changes before it stay.
    pub async fn configure(
        &self,
        services: Vec<(Service, Vec<CheckSpec>)>,
        checks: Vec<CheckSpec>,
    ) -> Result<(), AgentError> {
        let all = services.iter().flat_map(|(_, checks)| checks).chain(&checks);
        all.into_iter().try_for_each(|check| self.scripts.validate(check))?;
        let agent = self.clone();
        self.finish(async move {
            let _guard = agent.state.lock_changes().await;
            let unnamed = agent.state.registry().unnamed(&services, &checks);
            agent.remove_checks(unnamed).await?;
            for (service, checks) in services {
                let no = ReplaceChecks::No;
                let plan = agent.state.registry().plan_service(service, checks, no)?;
                agent.carry_out(plan).await?;
            }
            for check in checks {
                agent.put_check(check).await?;
            }
            Ok(())
        })
        .await
    }

    /// Removes a service and its checks. Waits for the push like [`Agent::register_service`].
    ///
    /// # Errors
    ///
    /// [`AgentError::UnknownService`], or [`AgentError::Disk`]; the service is still registered
    /// after a disk error.
    pub async fn deregister_service(&self, id: &str) -> Result<(), AgentError> {
        let id = id.to_owned();
        let agent = self.clone();
        self.finish(async move {
            let _guard = agent.state.lock_changes().await;
            agent.remove_service(&id).await
        })
        .await
    }

    /// Adds or replaces a check of the node, or of the service that the check names. Without an id,
    /// the name is the id. Waits for the push like [`Agent::register_service`].
    ///
    /// # Errors
    ///
    /// [`AgentError::ScriptsOff`], [`AgentError::UnknownService`], [`AgentError::TooMany`],
    /// [`AgentError::Disk`].
    ///
    /// Source: Consul HTTP API, "Register Check".
    pub async fn register_check(&self, check: CheckSpec) -> Result<(), AgentError> {
        self.scripts.validate(&check)?;
        let agent = self.clone();
        self.finish(async move {
            let _guard = agent.state.lock_changes().await;
            agent.put_check(check).await
        })
        .await
    }

    /// Removes a check. Waits for the push like [`Agent::register_service`].
    ///
    /// # Errors
    ///
    /// [`AgentError::UnknownCheck`], or [`AgentError::Disk`]; the check is still registered after a
    /// disk error.
    pub async fn deregister_check(&self, id: &str) -> Result<(), AgentError> {
        let id = id.to_owned();
        let agent = self.clone();
        self.finish(async move {
            let _guard = agent.state.lock_changes().await;
            agent.remove_check(&id).await
        })
        .await
    }

    /// Sets the status of a TTL check and restarts its TTL.
    ///
    /// If the status is new, this method writes it to disk before returning, because the status
    /// stays valid for the TTL even if the agent restarts. The push to the catalog starts at once,
    /// but this method does not wait for it.
    ///
    /// # Errors
    ///
    /// [`AgentError::NoTtl`].
    ///
    /// Source: Consul HTTP API, "TTL Check Update".
    pub async fn update_ttl(
        &self,
        id: &str,
        status: CheckStatus,
        output: String,
    ) -> Result<(), AgentError> {
        let change = self.state.set_ttl_status(id, CheckResult { status, output })?;
        let id = id.to_owned();
        let agent = self.clone();
        self.in_a_task(async move {
            match change {
                ResultChange::Status => agent.state.store_result(&id).await,
                ResultChange::Same | ResultChange::Output => agent.state.renew_result(&id).await,
            }
            Ok(())
        })
        .await
    }

    /// Enables or disables maintenance mode of a service, or of the node if `service` is `None`. If
    /// `reason` is `None`, the mode is disabled. An empty reason gets a default text. Waits for the
    /// push like [`Agent::register_service`].
    ///
    /// # Errors
    ///
    /// [`AgentError::UnknownService`], [`AgentError::TooMany`], [`AgentError::Disk`].
    ///
    /// Source: Consul HTTP API, "Enable Maintenance Mode".
    pub async fn maintenance(
        &self,
        service: Option<&str>,
        reason: Option<String>,
    ) -> Result<(), AgentError> {
        let service = service.map(str::to_owned);
        let agent = self.clone();
        self.finish(async move {
            let _guard = agent.state.lock_changes().await;
            agent.maintain(service.as_deref(), reason).await
        })
        .await
    }

    /// Deregisters the services that were critical for longer than one of their checks allows.
    pub(super) async fn reap(&self) {
        let overdue = self.state.registry().overdue(time::now());
        for service in overdue {
            tracing::info!(%service, "a service was critical for too long and is deregistered");
            if let Err(error) = self.deregister_service(&service).await {
                tracing::warn!(%service, %error, "cannot deregister a service; will try again");
            }
        }
    }

    /// Runs `work` in a task and then waits for the push.
    async fn finish<F>(&self, work: F) -> Result<(), AgentError>
    where
        F: Future<Output = Result<(), AgentError>> + Send + 'static,
    {
        self.in_a_task(work).await?;
        self.state.push_and_wait().await;
        Ok(())
    }

    /// Runs `work` in a task, so that it continues if the caller drops its future.
    async fn in_a_task<F>(&self, work: F) -> Result<(), AgentError>
    where
        F: Future<Output = Result<(), AgentError>> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        self.tasks.spawn(async move {
            let result = work.await;
            drop(sender.send(result)); // the caller may have gone
        });
        let stopping = |_gone| Err(AgentError::Disk("this agent is stopping".to_owned()));
        receiver.await.unwrap_or_else(stopping)
    }

    /// Writes a plan to disk, applies it to the registry and starts its checks. The caller holds
    /// the lock for changes.
    async fn carry_out(&self, plan: Plan) -> Result<(), AgentError> {
        let service = plan.service.as_ref().filter(|service| service.changed);
        let checks = plan.checks.iter().filter(|check| check.changed);
        let batch = Batch {
            service: service.map(|service| service.item.clone()),
            checks: checks.map(|check| check.item.clone()).collect(),
            removed_checks: plan.dropped.clone(),
            is_of_container: plan
                .service
                .as_ref()
                .is_some_and(|service| is_of_container(&service.item)),
            ..Batch::default()
        };
        self.state.store(batch).await?;
        let starts = self.state.registry().commit(plan, time::now());
        self.checker.start_all(starts);
        Ok(())
    }

    async fn put_check(&self, spec: CheckSpec) -> Result<(), AgentError> {
        let plan = self.state.registry().plan_check(spec)?;
        self.carry_out(plan).await
    }

    async fn remove_service(&self, id: &str) -> Result<(), AgentError> {
        let removed_checks = self.state.registry().plan_removal(id)?;
        let removed_service = Some(id.to_owned());
        let is_of_container = self.service(id).is_some_and(|service| is_of_container(&service));
        let batch = Batch { removed_service, removed_checks, is_of_container, ..Batch::default() };
        self.state.store(batch).await?;
        self.state.registry().remove_service(id);
        Ok(())
    }

    async fn remove_check(&self, id: &str) -> Result<(), AgentError> {
        if !self.state.registry().checks.contains_key(id) {
            return Err(AgentError::UnknownCheck(id.to_owned()));
        }
        self.remove_checks(vec![id.to_owned()]).await
    }

    async fn remove_checks(&self, removed_checks: Vec<String>) -> Result<(), AgentError> {
        self.state
            .store(Batch { removed_checks: removed_checks.clone(), ..Batch::default() })
            .await?;
        let mut registry = self.state.registry();
        for id in &removed_checks {
            registry.drop_check(id);
        }
        Ok(())
    }

    /// Adds or removes the check that represents maintenance mode.
    async fn maintain(
        &self,
        service: Option<&str>,
        reason: Option<String>,
    ) -> Result<(), AgentError> {
        let is_on = {
            let registry = self.state.registry();
            if let Some(id) = service.filter(|id| !registry.services.contains_key(*id)) {
                return Err(AgentError::UnknownService(id.to_owned()));
            }
            registry.checks.contains_key(&maintenance_id(service))
        };
        match reason {
            Some(reason) if !is_on => self.put_check(maintenance_check(service, reason)).await,
            None if is_on => self.remove_check(&maintenance_id(service)).await,
            _ => Ok(()),
        }
    }
}

pub(super) fn is_of_container(service: &Service) -> bool {
    service.meta.contains_key(CONTAINER_META)
}
