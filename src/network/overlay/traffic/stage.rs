//! Follows the stage of the cluster's encryption.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base::model::Feature;
use tokio::time::{sleep, timeout};

use super::records::Stage;
use crate::host::Overlay;
use crate::records::ONLY;

/// How often this host looks whether the servers have been upgraded.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_secs(2);

impl Overlay {
    pub(crate) fn stage(&self) -> Stage {
        self.inner.state.lock().traffic
    }

    /// Whether the store has said that the encryption is off. A new host only assumes that.
    pub(super) fn is_surely_plain(&self) -> bool {
        self.inner.has_read_stage.load(Ordering::Acquire) && self.stage() == Stage::Off
    }

    pub(crate) async fn follow_stage(self) {
        let mut watcher = self.directory().traffic_setting().watch();
        loop {
            if self.stage() == Stage::Off && !self.directory().client().supports(Feature::Hardening)
            {
                self.inner.knows_stage.send_replace(true);
                sleep(LOOK_INTERVAL).await;
                continue;
            }
            if *self.inner.knows_stage.borrow()
                && self.directory().client().supports(Feature::Hardening)
            {
                watcher.next().await;
            } else if timeout(LOOK_INTERVAL * 2, watcher.next()).await.is_err() {
                continue; // the servers may have turned out to be older
            }
            if !watcher.is_unreadable(ONLY) {
                let stage = watcher.records().get(ONLY).map(|stored| stored.value.stage);
                self.note(|state| state.traffic = stage.unwrap_or_default());
                self.admit();
                self.inner.has_read_stage.store(true, Ordering::Release);
            }
            self.inner.knows_stage.send_replace(true);
        }
    }

    /// Returns when the store has told the stage, so that a new host sends no plain packet by mistake.
    pub(crate) async fn await_stage(&self) {
        drop(self.inner.knows_stage.subscribe().wait_for(|is_known| *is_known).await);
    }
}
