//! Brings home the writable files that have travelled, and that a container has changed on its host.
//!
//! Earlier releases sent such a file to the host of each container. The service stops before the file is read, so that
//! a database is complete. The other host keeps its copy in a folder that no container mounts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use engines::files::{Arrival, ChangedFile, Destination, Place, Request, Source, folder_name};
use fleet_types::api::{Change, ContainerView, Manner};
use fleet_types::outcome::Outcome;
use tokio::time::{sleep, timeout};

use super::work::Files;
use crate::error::DeployError;
use crate::images::Notice;
use crate::pending::{ChangeRequest, Sent};
use crate::translate::DataPath;

/// How long the hosts may take to report that their containers have no changed file any more.
const REPORT_MAX: Duration = Duration::from_secs(30);
const REPORT_PAUSE: Duration = Duration::from_millis(200);

/// A writable file of a service.
struct Wanted<'a> {
    name: &'a str,
    service: &'a str,
    /// The name of its folder on the hosts.
    folder: String,
    /// Its path on the home host.
    path: String,
}

/// The hosts with a changed copy.
type Copies<'a> = Vec<(&'a str, ChangedFile)>;

impl Files<'_> {
    /// `may_replace` says whether the deployment gives the services new containers, which mount the file at home.
    pub(super) async fn bring_home(
        &self,
        (place, paths): (&Place, &BTreeMap<String, DataPath>),
        may_replace: bool,
    ) -> Result<()> {
        let mut changed = Vec::new();
        let mounts = paths
            .iter()
            .flat_map(|(name, data)| data.services.iter().map(move |service| (name, service)));
        for (name, service) in mounts {
            let folder = folder_name([&self.project.name, service, name]);
            let file =
                Wanted { name, service, folder, path: place.path(name).display().to_string() };
            let copies = self.changed_copies(&file).await?;
            let Some((host, _)) = copies.first() else { continue };
            if !may_replace {
                return Err(file.is_elsewhere(host, "\"compose up\" brings it home").into());
            }
            self.destination(&file, &copies).await?;
            let text = format!("{service} has changed it on {host}, and stops to bring it home");
            (self.notify)(Notice::Path { name, text: &text });
            changed.push(file);
        }
        if changed.is_empty() || self.is_dry_run {
            return Ok(());
        }
        self.stop(changed.iter().map(|file| file.service.to_owned()).collect()).await?;
        for file in &changed {
            self.copy_home(file).await?;
        }
        // If this takes too long, the deployment says why the container can't move.
        drop(timeout(REPORT_MAX, self.wait_for_reports(&changed)).await);
        Ok(())
    }

    async fn changed_copies(&self, file: &Wanted<'_>) -> Result<Copies<'_>> {
        let (containers, mut copies) = (self.snapshot.stored.iter(), Copies::new());
        let containers = containers.flat_map(|view| &view.containers);
        let containers = containers.filter(|container| container.instance.service == file.service);
        for (host, view) in &self.snapshot.hosts.hosts {
            let mut own = containers.clone().filter(|container| container.host == *host).peekable();
            let has_containers = own.peek().is_some();
            let is_reported = own.any(|container| file.is_changed_by(container));
            match &view.host.files {
                None if is_reported && host != self.home => {
                    return Err(file.is_elsewhere(host, "upgrade that host first").into());
                }
                Some(files) if files.writable.contains(&file.folder) && view.is_up => {
                    let request = Request::Changed(file.folder.clone());
                    let changed: Option<ChangedFile> = self.on(host).ask(request).await?;
                    copies.extend(changed.map(|changed| (host.as_str(), changed)));
                }
                // A file that outlives its containers has been changed.
                Some(files)
                    if files.writable.contains(&file.folder)
                        && (is_reported || !has_containers) =>
                {
                    let cure =
                        "that host is down; start it, or give it up with \"portolan node rm\"";
                    return Err(file.is_elsewhere(host, cure).into());
                }
                _ => {}
            }
        }
        Ok(copies)
    }

    /// How the file at home may be written. Fails if that would lose a change.
    async fn destination(&self, file: &Wanted<'_>, copies: &Copies<'_>) -> Result<Destination> {
        let path = file.path.clone();
        let at_home: Option<String> = self.on(self.home).ask(Request::Hash(path.clone())).await?;
        let is_safe = |(_, copy): &(&str, ChangedFile)| {
            let is_known = |hash: &String| *hash == copy.hash || copy.delivered.contains(hash);
            copy.hash == copies[0].1.hash && at_home.as_ref().is_none_or(is_known)
        };
        if !copies.iter().all(is_safe) {
            let others = copies.iter().map(|(host, copy)| format!("{host}:{}", copy.path));
            return Err(DeployError::ChangedTwice {
                name: file.name.to_owned(),
                home: format!("{}:{path}", self.home),
                others: others.collect::<Vec<_>>().join(" and "),
            }
            .into());
        }
        Ok(match at_home {
            Some(hash) => Destination::File { path, hash },
            None => Destination::Empty(path),
        })
    }

    async fn stop(&self, mut services: BTreeSet<String>) -> Result<()> {
        let (fleet, stored) = (&self.snapshot.fleet, self.snapshot.stored.as_ref());
        services.retain(|name| stored.is_some_and(|view| view.project.services.contains_key(name)));
        let Some(service) = services.first().cloned() else { return Ok(()) };
        let request =
            ChangeRequest::new(&self.project.name, Change::Stop(services), Manner::default());
        if let Some(Sent::Stored(pending)) = request.send(fleet).await?
            && pending.follow(|_, _| Ok(())).await?.outcome != Outcome::Succeeded
        {
            return Err(DeployError::NotStopped { service }.into());
        }
        Ok(())
    }

    async fn copy_home(&self, file: &Wanted<'_>) -> Result<()> {
        // The containers have written until they stopped.
        let copies = self.changed_copies(file).await?;
        let Some((from, copy)) = copies.first() else { return Ok(()) };
        let (source, to) =
            (Source::Path(copy.path.clone()), self.destination(file, &copies).await?);
        let arrival = self.on(self.home).fetch((from, source), to, async {}).await?;
        if !matches!(arrival, Arrival::Complete { .. }) {
            return Err(file.is_elsewhere(from, "something still writes it").into());
        }
        for (host, _) in &copies {
            self.on(host).ask::<()>(Request::SetAside(file.folder.clone())).await?;
        }
        Ok(())
    }

    /// The planner moves no container that reports a changed file.
    async fn wait_for_reports(&self, files: &[Wanted<'_>]) -> Result<()> {
        while let Some(view) = self.snapshot.fleet.project(&self.project.name).await? {
            let mut away = view.containers.iter().filter(|container| container.host != self.home);
            if !away.any(|container| files.iter().any(|file| file.is_changed_by(container))) {
                break;
            }
            sleep(REPORT_PAUSE).await;
        }
        Ok(())
    }
}

impl Wanted<'_> {
    /// Released agents report this only as a sentence.
    fn is_changed_by(&self, container: &ContainerView) -> bool {
        container.instance.service == self.service
            && container.report.keeps_data == Some(format!("has changed {}", self.name))
    }

    fn is_elsewhere(&self, host: &str, cure: &'static str) -> DeployError {
        DeployError::ChangedElsewhere { name: self.name.to_owned(), host: host.to_owned(), cure }
    }
}
