//! The state that all tasks of the agent share: the registry behind its lock, the disk, and the
//! notifications. The tasks that change registrations notify the task that pushes the changes to
//! the catalog.

use base::time;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::bounds;
use super::disk::{Batch, CheckResult, Disk};
use super::error::AgentError;
use super::registry::Registry;
use super::results::{ResultChange, When};

/// The local registrations, in memory and on disk.
#[derive(Debug)]
pub(super) struct LocalState {
    registry: Mutex<Registry>,
    disk: Option<Disk>,
    /// Held during a change, so that the registry and the files change in the same order.
    changing: tokio::sync::Mutex<()>,
    /// Notified when there is something to push.
    wake: Notify,
    /// Notified when an operator has restored a backup, which replaces the catalog.
    replaced: Notify,
    /// The `generation` that the registry had at the last attempt to push its changes.
    pushed: watch::Sender<u64>,
}

impl LocalState {
    /// Combines a registry with the disk that it was loaded from, if there is one.
    pub(super) fn new(registry: Registry, disk: Option<Disk>) -> Self {
        Self {
            registry: Mutex::new(registry),
            disk,
            changing: tokio::sync::Mutex::new(()),
            wake: Notify::new(),
            replaced: Notify::new(),
            pushed: watch::Sender::new(0),
        }
    }

    /// Locks the registry. The guard must not be held across an `await`.
    pub(super) fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock()
    }

    /// Waits until no other change is under way, and blocks other changes while the guard is held.
    pub(super) async fn lock_changes(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.changing.lock().await
    }

    /// Writes a batch to disk. The caller holds the lock for changes.
    ///
    /// # Errors
    ///
    /// [`AgentError::Disk`].
    pub(super) async fn store(&self, batch: Batch) -> Result<(), AgentError> {
        let Some(disk) = self.disk.clone().filter(|_| !batch.is_empty()) else { return Ok(()) };
        match tokio::task::spawn_blocking(move || disk.write(&batch)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(AgentError::Disk(error.to_string())),
            Err(stopped) => Err(AgentError::Disk(stopped.to_string())),
        }
    }

    /// Writes the result of a TTL check to disk, and does nothing for other checks. A failure is
    /// only logged, because the result in memory stays valid.
    pub(super) async fn store_result(&self, id: &str) {
        let _guard = self.lock_changes().await;
        let result = self.registry().result_to_store(id);
        let Some(result) = result.map(|result| (id.to_owned(), result)) else { return };
        if let Err(error) = self.store(Batch { result: Some(result), ..Batch::default() }).await {
            tracing::warn!(check = id, %error, "cannot write the result of a check to disk");
        }
    }

    /// Updates the time stamp of a stored result, or writes the result if none is stored yet. A
    /// failure is only logged.
    pub(super) async fn renew_result(&self, id: &str) {
        let Some(disk) = self.disk.clone() else { return };
        let check = id.to_owned();
        match tokio::task::spawn_blocking(move || disk.renew(&check)).await {
            Ok(Ok(true)) | Err(_) => {} // an error means that the runtime stops
            Ok(Ok(false)) => self.store_result(id).await,
            Ok(Err(error)) => {
                tracing::warn!(check = id, %error, "cannot renew the stored result of a check");
            }
        }
    }

    /// Records the result of a check run. See [`Registry::report`].
    pub(super) fn report(&self, who: (&str, u64), result: CheckResult) {
        let change = self.registry().report(who, result, When::now());
        self.wake_if_changed(change);
    }

    /// Evaluates an alias check again. See [`Registry::evaluate_alias`].
    pub(super) fn evaluate_alias(&self, who: (&str, u64)) {
        let change = self.registry().evaluate_alias(who, When::now());
        self.wake_if_changed(change);
    }

    /// Expires a TTL check. See [`Registry::expire`].
    pub(super) fn expire(&self, who: (&str, u64)) -> ResultChange {
        let change = self.registry().expire(who, When::now());
        self.wake_if_changed(change);
        change
    }

    /// Records the status that a client has sent for a TTL check. See [`Registry::set_ttl_status`].
    ///
    /// # Errors
    ///
    /// [`AgentError::NoTtl`].
    pub(super) fn set_ttl_status(
        &self,
        id: &str,
        result: CheckResult,
    ) -> Result<ResultChange, AgentError> {
        let change = self.registry().set_ttl_status(id, result, When::now())?;
        self.wake_if_changed(change);
        Ok(change)
    }

    /// See [`Registry::hide_container_output`].
    pub(super) fn hide_container_output(&self, hides: bool) {
        let change = self.registry().hide_container_output(hides, When::now());
        self.wake_if_changed(change);
    }

    fn wake_if_changed(&self, change: ResultChange) {
        match change {
            ResultChange::Same => {}
            ResultChange::Output | ResultChange::Status => self.wake.notify_one(),
        }
    }

    /// Waits until a push is requested.
    pub(super) async fn push_requested(&self) {
        self.wake.notified().await;
    }

    /// Reports that a backup has replaced the catalog, which may now lack registrations of this
    /// host.
    pub(super) fn catalog_replaced(&self) {
        self.replaced.notify_one();
    }

    /// Waits until a backup has replaced the catalog. Returns at once if that has happened since
    /// the last call. The future may be dropped.
    pub(super) async fn until_catalog_replaced(&self) {
        self.replaced.notified().await;
    }

    /// Records that a push of everything up to `generation` was attempted.
    pub(super) fn push_attempted(&self, generation: u64) {
        self.pushed.send_if_modified(|pushed| {
            let newer = *pushed < generation;
            *pushed = generation.max(*pushed);
            newer
        });
    }

    /// Requests a push, and waits until the push was attempted, for [`bounds::PUSH_WAIT`] at most.
    pub(super) async fn push_and_wait(&self) {
        self.wake.notify_one();
        let generation = self.registry().generation;
        let mut pushed = self.pushed.subscribe();
        let tried = pushed.wait_for(|pushed| *pushed >= generation);
        if timeout(bounds::PUSH_WAIT, tried).await.is_err() {
            tracing::debug!(
                generation,
                "a registration returns before its push, which takes too long"
            );
        }
    }
}

impl When {
    fn now() -> Self {
        Self { now: time::now(), chance: time::random() }
    }
}
