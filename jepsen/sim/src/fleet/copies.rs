//! A service whose copies have their own volumes, and the rule for their data.

use std::time::Duration;

use controller::{Admin, AdminError};
use fleet_types::VolumePattern;
use fleet_types::volumes::VolumeChange;
use tokio::time::sleep;

use super::oracle::Oracle;
use super::project::{HOME, RING};

/// What the names of its volumes begin with.
pub(super) const STEM: &str = "shop_ring";

pub(super) fn pattern() -> VolumePattern {
    VolumePattern::numbered(STEM)
}

/// Lets the copies of the lost home host start empty.
pub(super) async fn refill(admin: &Admin) {
    for _ in 0..60 {
        let Ok(mut volumes) = admin.volumes().await else { continue };
        volumes.retain(|volume| !volume.is_host_up && volume.name.starts_with(STEM));
        let Some(lost) = volumes.into_iter().find(|volume| volume.host == HOME) else { return };
        let answer = admin.change_volumes(&VolumeChange::Refill(lost.name.clone())).await;
        // All copies may have been there.
        if matches!(answer, Err(AdminError::Refused(_))) {
            drop(admin.change_volumes(&VolumeChange::Forget(lost.name)).await);
        }
        sleep(Duration::from_secs(1)).await;
    }
}

impl Oracle<'_> {
    /// Each run of a copy has the data of the run before it, unless `down -v` or a refill has come between them.
    pub(super) fn copy_without_its_data(&self) -> Option<String> {
        self.of(RING).enumerate().find_map(|(at, run)| {
            let last =
                self.of(RING).take(at).filter(|other| other.instance == run.instance).last()?;
            let is_purged = self.release(last).purges != self.release(run).purges;
            let is_refilled = last.host == HOME
                && self.record.new_home.as_ref().is_some_and(|(at, _)| *at <= run.started);
            (last.data != run.data && !is_purged && !is_refilled).then(|| {
                format!("{} lacked the data of {}", self.describe(run), self.describe(last))
            })
        })
    }
}
