//! Brings the edit of a writable path from the user's machine to the home host.
//!
//! Most Compose files mount their configuration without `:ro`, and no container writes it. The home host remembers the content that
//! it was sent. If the path still has that, an edit replaces it. If a container has changed it too, the command is refused, because
//! either side would lose something. Only names and contents count, because clones differ in their owners and modes.
//!
//! An edit is written last, when the server has agreed to the deployment, so that a refused command changes no file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Result;
use engines::files::{Arrival, Destination, Difference, Kind, Offer, Remote, Request, Tree};
use fleet_types::Feature;
use fleet_types::api::Deployment;
use fleet_types::harms::{Harm, Harms};

use super::trees::scan;
use super::work::Files;
use crate::error::DeployError;
use crate::fleet::Fleet;
use crate::images::Notice;
use crate::translate::{DataPath, UnsentTree};

/// The new content of a writable path that no container has changed.
#[derive(Clone, Debug)]
pub struct Edit {
    /// The path, as the Compose file has it.
    name: String,
    /// The services that mount it.
    services: BTreeSet<String>,
    host: String,
    /// The path on that host.
    path: String,
    offer: Offer,
}

impl Edit {
    /// Writes the content on the home host.
    pub(crate) async fn send(self, fleet: &Fleet, project: &str) -> Result<(), DeployError> {
        let Self { name, host, path, offer, .. } = self;
        let remote = Remote { engines: fleet, project, host: &host };
        let why = match remote.upload(offer, Destination::Edit(path)).await {
            Ok(Arrival::Complete { .. }) => return Ok(()),
            Ok(Arrival::Absent | Arrival::Changed(_)) => UnsentTree::KeepsChanging.to_string(),
            Err(error) => error.to_string(),
        };
        Err(DeployError::FilesNotSent { name, host, why })
    }

    /// Gives the services new containers, as after the edit of a read-only path. Most programs read their files only once.
    pub(crate) fn recreate_users(&self, deployment: &mut Deployment) {
        for service in &self.services {
            // A migration must not begin again while it runs.
            let is_awaited =
                deployment.services.values().any(|other| other.service.awaits_end_of(service));
            if !is_awaited && !deployment.create_only.contains(service) {
                deployment.recreate.insert(service.clone());
            }
        }
    }
}

/// A writable path that has content both on this machine and on the home host.
pub(super) struct FilledPath<'a> {
    pub(super) name: &'a str,
    pub(super) data: &'a DataPath,
    /// Where the home host has it.
    pub(super) path: String,
    /// Whether the project's standby keeps it.
    pub(super) has_standby: bool,
}

impl Files<'_> {
    /// Compares paths with those of the home host, and returns the edits.
    pub(super) async fn find_edits(&self, paths: Vec<FilledPath<'_>>) -> Result<Vec<Edit>> {
        let mut edits = Vec::new();
        let mut harms = Harms::default();
        let mut notes = Vec::new();
        for FilledPath { name, data, path, has_standby } in paths {
            // What this user can't read, or what is too large to travel, is the data of a local run.
            let source = PathBuf::from(&data.source);
            let offer = match tokio::task::spawn_blocking(move || scan(source)).await? {
                Ok(offer) => offer,
                Err(why) => {
                    (self.notify)(Notice::Warning(&format!("no edit of {name} is sent: {why}")));
                    continue;
                }
            };
            let is_empty = is_placeholder(&offer.tree);
            if is_empty && Path::new(&data.source).is_dir() {
                continue;
            }

            let place = format!("{}:{path}", self.home);
            let content = offer.tree.content_id();
            match self.compare((name, &path), &offer.tree, &content).await? {
                Difference::Known => continue,
                Difference::Edited { files, count } => {
                    if is_empty || lacks_files(&offer.tree, &files, count) {
                        harms.add(Harm::DeletedFiles, name, &place);
                    }
                    let (name, host) = (name.to_owned(), self.home.to_owned());
                    edits.push(Edit { name, services: data.services.clone(), host, path, offer });
                    continue;
                }
                _ if is_empty => continue,
                Difference::Unedited => {}
                // A former home host still has the data from before the move. From now on, a change of it is noticed.
                Difference::Unrelated if has_standby || self.is_former_home() => {
                    let text =
                        format!("{name} is not sent, because {place} has content of its own");
                    (self.notify)(Notice::Warning(&text));
                }
                Difference::Unrelated | Difference::BothChanged => {
                    harms.add(Harm::UnsentEdit, name, &place);
                }
            }
            notes.push(Request::NoteKnown { path, content });
        }

        self.snapshot.confirm(&harms, self.notify)?;
        if !self.is_dry_run {
            for note in notes {
                self.ask_home::<()>(note).await?;
            }
        }
        for Edit { name, host, .. } in &edits {
            let text = format!(
                "it was edited here, and no container has changed it, so {host} gets the edit"
            );
            (self.notify)(Notice::Path { name, text: &text });
        }
        Ok(edits)
    }

    /// Whether the last `up` came from this very folder, on a host of the cluster.
    fn is_former_home(&self) -> bool {
        let folder = crate::ownership::folder_of(self.project);
        let last = self.snapshot.images.as_ref().and_then(|memory| memory.origin.as_ref());
        self.snapshot.hosts.hosts.contains_key(&folder.machine)
            && last.is_some_and(|last| last.has_folder_of(&folder))
    }

    async fn compare(
        &self,
        (name, path): (&str, &str),
        tree: &Tree,
        content: &str,
    ) -> Result<Difference> {
        let home = self.snapshot.hosts.hosts.get(self.home);
        if !home.is_some_and(|view| view.host.supports(Feature::SafeDefaults)) {
            let text =
                format!("{name} is not sent again, because {} has an earlier release", self.home);
            (self.notify)(Notice::Warning(&text));
            return Ok(Difference::Known);
        }

        let request = Request::Compare {
            path: path.to_owned(),
            content: content.to_owned(),
            tree: tree.id.clone(),
        };
        Ok(self.ask_home(request).await?)
    }
}

/// Whether a path only holds the place for data, as an empty file or a folder with `.gitkeep` does.
fn is_placeholder(tree: &Tree) -> bool {
    tree.nodes.iter().all(|node| {
        let name = node.path.rsplit('/').next().unwrap_or_default();
        node.bytes() == 0 || name.starts_with(".git")
    })
}

/// Whether the host has a file that `tree` lacks. It has `count` files, and `files` are the first of them.
fn lacks_files(tree: &Tree, files: &[String], count: usize) -> bool {
    let own = tree.nodes.iter().filter(|node| node.kind != Kind::Folder);
    let own: BTreeSet<_> = own.map(|node| &node.path).collect();
    count > own.len() || files.iter().any(|file| !own.contains(file))
}
