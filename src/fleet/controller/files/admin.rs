//! Brings the copies of a project up to date at once, for a command that counts on an edit of a moment ago.

use std::time::Duration;

use client::Raw;
use engines::files::Remote;
use futures::future::try_join_all;
use model::api::Change;
use model::keys;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::needs::{Followed, Templates, needs};
use super::supply::Supplier;
use crate::admin::{Admin, AdminError};

/// How long a command waits for the files.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// Maximum number of transfers of one command at the same time.
const TRANSFERS_MAX: usize = 16;

impl Admin {
    /// Calls [`Self::refresh_files`] if a command starts containers that exist, or more of them.
    ///
    /// # Errors
    ///
    /// Those of that method.
    pub async fn refresh_files_for(
        &self,
        project: &str,
        change: &Change,
    ) -> Result<(), AdminError> {
        match change {
            Change::Start(_) | Change::Restart(_) | Change::Scale(_) => {
                self.refresh_files(project, None).await
            }
            _ => Ok(()),
        }
    }

    /// Makes the copies of a project's files equal to their originals, on one host or on all that are up.
    ///
    /// # Errors
    ///
    /// If the store can't be reached, or a copy stays behind.
    pub async fn refresh_files(&self, project: &str, host: Option<&str>) -> Result<(), AdminError> {
        let Some(engines) = self.engines.as_deref() else { return Ok(()) };
        let (state, records) = self.project_records(project).await?;
        let blob = |id: &str| -> Option<&Raw> {
            Some(&records.get(&format!("{}{project}/{id}", keys::BLOB))?.value)
        };
        let all = needs(&state, project, &mut Templates::default(), blob);
        let is_mounted = |followed: &Followed| followed.is_reachable && !followed.copies.is_empty();
        let (turns, mut work) = (&Semaphore::new(TRANSFERS_MAX), Vec::new());
        for (name, needs) in all.iter().filter(|(name, _)| host.is_none_or(|host| host == *name)) {
            work.push(async move {
                let to = Remote { engines, project, host: name };
                let supplier = Supplier { to, sources: &needs.sources, turns };
                for (key, followed) in
                    needs.followed.iter().filter(|(_, followed)| is_mounted(followed))
                {
                    supplier.latest(key, followed).await.map_err(|error| error.to_string())?;
                }
                Ok(())
            });
        }
        let late = || format!("edited files of {project} are still being sent; try again later");
        let done = timeout(WAIT_MAX, try_join_all(work)).await.unwrap_or_else(|_late| Err(late()));
        done.map(drop).map_err(AdminError::Refused)
    }
}
