//! Mounts the pool after a reboot, makes it grow, and deletes what is no longer needed.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;

use super::fault::Result;
use super::handle::Pool;
use super::job::{Job, clear_staging, on_thread};
use super::layout::{Home, names, parse_dataset};

/// The time between two checks of the pool's room. The headroom has to last that long.
const GROWTH_PAUSE: Duration = Duration::from_millis(250);
/// The time between two searches for what can be deleted.
const TIDY_PAUSE: Duration = Duration::from_secs(5);

impl Pool {
    pub(super) async fn run_upkeep(&self) -> Infallible {
        let mut last_error = None;
        loop {
            let pool = self.clone();
            match on_thread(async move || pool.keep_datasets().await).await {
                Ok(()) => self.0.used.notified().await,
                Err(error) => {
                    if last_error.as_ref() != Some(&error) {
                        tracing::warn!(%error, "can't look after the pool for standbys");
                    }
                    last_error = Some(error);
                    sleep(Duration::from_secs(1)).await;
                }
            }
        }
    }

    /// Returns when the host has no dataset.
    async fn keep_datasets(&self) -> Result {
        if !self.location_file().exists() {
            return Ok(());
        }
        let growing = async {
            while let Some(room) = self.room().await? {
                room.grow(0).await?;
                sleep(GROWTH_PAUSE).await;
            }
            Ok(())
        };
        // Deleting can take long, so it has another thread.
        let tidying = async {
            loop {
                let pool = self.clone();
                match on_thread(async move || pool.tidy().await).await {
                    Ok(false) => return Ok(()),
                    Ok(true) => {}
                    Err(error) => tracing::debug!(%error, "can't tidy the pool for standbys"),
                }
                sleep(TIDY_PAUSE).await;
            }
        };
        tokio::select! {
            result = growing => result,
            result = tidying => result,
        }
    }

    /// Returns whether the host has any dataset.
    async fn tidy(&self) -> Result<bool> {
        let Some(room) = self.room().await? else { return Ok(false) };
        let datasets: Vec<_> =
            names(&room.root)?.iter().filter_map(|name| parse_dataset(name)).collect();
        let mut result = Ok(());
        for dataset in &datasets {
            let job = Job::new(self, dataset)?;
            let home = Home(room.root.join(&job.name));
            result = result.and(job.tidy(&home).await);
        }
        result.map(|()| !datasets.is_empty())
    }
}

impl Job {
    async fn tidy(&self, home: &Home) -> Result {
        let Some(changing) = self.activity.try_lock() else { return Ok(()) };
        let cleared = clear_staging(home).await;

        // Only a folder whose snapshot an administrator has deleted is empty, and all others refuse this.
        let snapshots = home.0.join("snapshots");
        for name in names(&snapshots)? {
            drop(std::fs::remove_dir(snapshots.join(name)));
        }

        // An Engine that hangs must not delay snapshots for long.
        let tidied = tokio::time::timeout(Duration::from_secs(1), self.tidy_old_data(home)).await;
        drop(changing);
        cleared.and(tidied.unwrap_or(Ok(())))
    }
}
