//! Removes the containers that were replaced while this host was away, when they have been kept for long enough.
//!
//! Such a container may have the only copy of files outside of its volumes, and nobody has asked for its removal.

use std::convert::Infallible;
use std::time::Duration;

use base::time;
use client::Raw;
use fleet_types::keys;
use tokio::time::sleep;

use super::link::HostAgent;
use crate::runtime::{ReplacedContainer, Runtime};
use crate::store;

/// How long a replaced container is kept.
const KEPT_FOR: Duration = Duration::from_hours(7 * 24);
/// For how long after its replacement a start counts as an accident.
const LATE_START_SECONDS: u64 = 120;
/// The pause between two looks. The container has the secrets of its project, so it should not outlast `down` by much.
const PAUSE: Duration = Duration::from_secs(10);

impl HostAgent {
    pub(super) async fn remove_replaced_containers(&self, runtime: &impl Runtime) -> Infallible {
        loop {
            sleep(PAUSE).await;
            for container in runtime.replaced_containers() {
                if has_slipped_through(&container, time::wall_seconds())
                    && let Err(error) = runtime.stop(&container.id, None).await
                {
                    tracing::debug!(%error, "cannot stop a replaced container; trying again");
                }
                if (has_expired(&container, time::wall_seconds())
                    || self.has_ended(&container).await)
                    && let Err(error) = runtime.remove(&container.id, false).await
                {
                    tracing::debug!(%error, "cannot remove a replaced container; trying again");
                }
            }
        }
    }

    /// Each project has a record of its images, which all hosts may read.
    async fn has_ended(&self, container: &ReplacedContainer) -> bool {
        let record =
            store::records::<Raw>(&self.client, keys::IMAGES).get(&container.project).await;
        matches!(record, Ok(None))
    }
}

/// After a boot, a refused container may be started just while it is put aside. A later start is a user's.
fn has_slipped_through(container: &ReplacedContainer, now: u64) -> bool {
    container.is_running && now < container.since + LATE_START_SECONDS
}

fn has_expired(container: &ReplacedContainer, now: u64) -> bool {
    container.since + KEPT_FOR.as_secs() <= now
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_container_is_stopped_only_if_it_runs_soon_afterwards() {
        for (is_running, now, expected) in
            [(true, 110, true), (false, 110, false), (true, 3600, false)]
        {
            let container = ReplacedContainer {
                id: "a".to_owned(),
                project: "p".to_owned(),
                since: 100,
                is_running,
            };
            assert_eq!(has_slipped_through(&container, now), expected, "{is_running} {now}");
        }
    }

    #[test]
    fn a_replaced_container_is_kept_for_a_week() {
        let container = ReplacedContainer {
            id: "a".to_owned(),
            project: "p".to_owned(),
            since: 100,
            is_running: false,
        };
        assert!(!has_expired(&container, 100 + 7 * 86_400 - 1));
        assert!(has_expired(&container, 100 + 7 * 86_400));
    }
}
