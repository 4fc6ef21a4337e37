//! Reads all of a host's copy, so that damage shows while the other host still has a good one.
//!
//! Sending a snapshot to nobody checks each of its blocks. A damaged standby gets all the data again (`receiver`). A damaged active
//! host reports that, and the leader moves the project, so that it becomes the standby host.

use std::convert::Infallible;
use std::time::Duration;

use base::time;
use engines::standby::StorageError;
use tokio::time::{sleep, timeout};

use super::state::{Role, State};
use super::worker::Worker;

/// The time between two scrubs, in seconds.
const INTERVAL: u64 = 7 * 24 * 3600;
/// The pause between two looks at the clock, and between two scrubs of a damaged active host, whose user may delete the file.
const PAUSE: Duration = Duration::from_hours(1);
/// The pause after another failure, as when the snapshot was just deleted.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The scrub for which a planned move waits. A damaged copy is replaced first.
fn demand(state: &State) -> Option<u64> {
    let id = state.record.as_ref()?.scrub?;
    let is_due =
        state.role() == Some(Role::Receiver) && !state.is_damaged && state.scrubbed != Some(id);
    (is_due && !state.snapshots().is_empty()).then_some(id)
}

impl Worker {
    pub(super) async fn keep_scrubbing(&self) -> Infallible {
        loop {
            let asked = timeout(PAUSE, self.until_some(demand)).await.ok();
            let now = time::wall_seconds();
            let is_due = self.read(|state| state.is_damaged || now >= state.scrubbed_at + INTERVAL);
            let newest = self.read(|state| state.snapshots().last().copied());
            let Some(newest) = newest.filter(|_| asked.is_some() || is_due) else { continue };

            let version =
                self.read(|state| state.contents.as_ref().map_or(0, |own| own.stream_version));
            match self
                .storage
                .send(&self.dataset, (newest, None), version, &mut tokio::io::sink())
                .await
            {
                Ok(()) => self.change(|state| {
                    (state.is_damaged, state.scrubbed_at) = (false, now);
                    state.scrubbed = asked.or(state.scrubbed);
                }),
                Err(StorageError::Damaged(why)) => {
                    tracing::warn!(
                        project = self.dataset.project,
                        why,
                        "this host's copy of the data is damaged"
                    );
                    self.change(|state| state.is_damaged = true);
                }
                Err(error) => {
                    tracing::debug!(project = self.dataset.project, %error, "cannot scrub the data");
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}
