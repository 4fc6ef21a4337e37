//! The healthy containers that this process has paused for a backup.
//!
//! The Engine doesn't know of such a pause, so their health checks fail. The scheduler and the catalog each ask the Engine
//! themselves, and neither may treat that as a fault. Both inspect all containers once a minute, and so notice one that stays
//! unhealthy.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::time;

/// Until when each container counts as healthy, by its id.
static EXCUSED: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());

/// Lets a container count as healthy for this time from now on, and no longer.
pub fn excuse(container: &str, duration: Duration) {
    let mut all = EXCUSED.lock();
    all.retain(|_, until| *until > time::now());
    all.insert(container.to_owned(), time::now() + duration);
}

/// Whether a pause explains the failed health checks of a container.
pub fn is_excused(container: &str) -> bool {
    EXCUSED.lock().get(container).is_some_and(|until| *until > time::now())
}
