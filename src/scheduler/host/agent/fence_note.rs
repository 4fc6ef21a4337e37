//! Keeps the names of the fenced instances on the disk.
//!
//! An agent that starts while its host is cut off gets no assignments, but has to stop these containers all the same. A singleton
//! has a label for that. Whether a replica is fenced changes while it runs, and labels can't.

use std::sync::Arc;

use tokio::task::JoinSet;

use crate::runtime::{Fenced, Runtime};

pub(super) struct FenceNote<R> {
    runtime: Arc<R>,
    stored: Fenced,
    /// A disk that stalls must not hold the fence up. The task returns what it has stored.
    storing: JoinSet<Option<Fenced>>,
}

impl<R: Runtime> FenceNote<R> {
    pub(super) fn read(runtime: Arc<R>) -> Self {
        Self { stored: runtime.remembered_fenced(), runtime, storing: JoinSet::new() }
    }

    pub(super) fn stored(&self) -> &Fenced {
        &self.stored
    }

    /// Begins to store these names if they are new. A later call repeats an attempt that has failed.
    pub(super) fn follow(&mut self, fenced: Fenced) {
        if let Some(Ok(Some(stored))) = self.storing.try_join_next() {
            self.stored = stored;
        }
        if fenced == self.stored || !self.storing.is_empty() {
            return;
        }

        let runtime = Arc::clone(&self.runtime);
        self.storing.spawn(async move {
            let result = runtime.remember_fenced(fenced.clone()).await;
            result
                .inspect_err(|error| tracing::info!(%error, "trying again later"))
                .ok()
                .map(|()| fenced)
        });
    }
}
