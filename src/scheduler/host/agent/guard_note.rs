//! Keeps the names of the [guarded](Guarded) instances on the disk.
//!
//! After a boot, the Engine must not start these. And an agent that starts while its host is cut off gets no assignments, but has
//! to stop the fenced ones all the same. A label can't say this, because it changes while a container runs.

use std::sync::Arc;

use tokio::task::JoinSet;

use crate::runtime::{Guarded, Runtime};

pub(super) struct GuardNote<R> {
    runtime: Arc<R>,
    stored: Guarded,
    wanted: Guarded,
    /// A disk that stalls must not hold the fence up. The task returns what it has stored.
    storing: JoinSet<Option<Guarded>>,
}

impl<R: Runtime> GuardNote<R> {
    pub(super) fn read(runtime: Arc<R>) -> Self {
        let stored = runtime.remembered_guarded();
        Self { wanted: stored.clone(), stored, runtime, storing: JoinSet::new() }
    }

    pub(super) fn stored(&self) -> &Guarded {
        &self.stored
    }

    pub(super) fn want(&mut self, guarded: Guarded) {
        self.wanted = guarded;
    }

    /// Begins to store what is wanted, unless the disk has that. Returns whether a later call has to look again.
    pub(super) fn store(&mut self) -> bool {
        if let Some(Ok(Some(stored))) = self.storing.try_join_next() {
            self.stored = stored;
        }
        if self.wanted != self.stored && self.storing.is_empty() {
            let (runtime, guarded) = (Arc::clone(&self.runtime), self.wanted.clone());
            self.storing.spawn(async move {
                let result = runtime.remember_guarded(guarded.clone()).await;
                result
                    .inspect_err(|error| tracing::debug!(%error, "trying again"))
                    .ok()
                    .map(|()| guarded)
            });
        }
        !self.storing.is_empty()
    }
}
