//! Brings the copies of a project up to date at once, for a command that counts on an edit of a moment ago.
//!
//! If the files can't be sent, `exec` warns and continues, and the other commands fail.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Raw;
use engines::files::Remote;
use fleet_types::api::Change;
use fleet_types::{Service, keys};
use futures::future::try_join_all;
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
    /// Does what [`Self::refresh_files`] does for the services of a command that starts their containers, or more.
    ///
    /// # Errors
    ///
    /// Those of that method.
    pub async fn refresh_files_for(
        &self,
        project: &str,
        change: &Change,
    ) -> Result<(), AdminError> {
        let services = match change {
            // `start` also starts dependencies, so it means all services, as an empty list does.
            Change::Start(_) => BTreeSet::new(),
            Change::Restart(services) => services.clone(),
            Change::Scale(counts) => counts.keys().cloned().collect(),
            _ => return Ok(()),
        };
        let is_meant = |_: &str, name: &str, service: &Service| {
            let may_follow = service.depends_on.values().any(|dependency| dependency.restarts);
            services.is_empty() || services.contains(name) || may_follow
        };
        self.refresh(project, is_meant).await
    }

    /// Makes the copies of a project's files equal to their originals, on one host or on all that are up.
    ///
    /// # Errors
    ///
    /// If the store can't be reached, or a copy stays behind.
    pub async fn refresh_files(&self, project: &str, host: Option<&str>) -> Result<(), AdminError> {
        self.refresh(project, |own, _, _| host.is_none_or(|host| host == own)).await
    }

    /// `is_meant` chooses the containers, by their host, and by their service with its name.
    async fn refresh(
        &self,
        project: &str,
        is_meant: impl Fn(&str, &str, &Service) -> bool,
    ) -> Result<(), AdminError> {
        let Some(engines) = self.engines.as_deref() else { return Ok(()) };
        let (state, records) = self.project_records(project).await?;
        let blob = |id: &str| -> Option<&Raw> {
            Some(&records.get(&format!("{}{project}/{id}", keys::BLOB))?.value)
        };
        let all = needs(&state, project, &mut Templates::default(), blob);
        let services = state.projects.get(project).map(|record| &record.services);
        let mut meant = BTreeSet::new();
        for (host, assignment) in state.assignments.get(project).into_iter().flatten() {
            let own = assignment.instances.iter().filter(|(_, copy)| {
                let service = services.and_then(|all| all.get(&copy.service));
                service.is_some_and(|service| is_meant(host, &copy.service, service))
            });
            meant.extend(own.map(|(name, _)| (host, name)));
        }
        let is_mounted = &|host: &String, followed: &Followed| {
            let mut copies = followed.copies.iter();
            followed.is_reachable && copies.any(|copy| meant.contains(&(host, &copy.instance)))
        };
        let (turns, mut work) = (&Semaphore::new(TRANSFERS_MAX), Vec::new());
        for (name, needs) in &all {
            work.push(async move {
                let to = Remote { engines, project, host: name };
                let supplier = Supplier { to, sources: &needs.sources, turns };
                for (key, followed) in
                    needs.followed.iter().filter(|(_, followed)| is_mounted(name, followed))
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
