//! What the cluster remembers of a project's images (pure).
//!
//! A tag belongs to an Engine, where other projects and other work move it. So this record says which bytes a service
//! has, and which ones a build or a pull has ordered for it. It outlasts `down`, and no rollback takes it back.
//!
//! For the same reason it has what the next `up` is compared with: the project's origin, and what its removed services have had.

use std::collections::{BTreeMap, BTreeSet};

use record::Raw;
use serde::{Deserialize, Serialize};

use super::kept::name_hash;
use crate::api::{Change, Deployment};
use crate::origin::Origin;
use crate::records::{DataHosts, Image, Project, Service};

/// Maximum number of Engines whose tags are remembered for a service.
const ENGINES_MAX: usize = 24;
/// Maximum number of remembered services that the project doesn't have at the moment.
const ABSENT_MAX: usize = 2000;
/// Maximum number of removed services whose variables and keys are remembered.
const REMOVED_MAX: usize = 200;
/// Maximum size of an origin, in bytes.
const ORIGIN_BYTES_MAX: usize = 256 << 10;

/// The images of one project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImageMemory {
    /// The image that each service has had last. Its `tags_seen` are those of all commands, and its `resolved_at` is
    /// the last time at which the service has got other bytes.
    pub deployed: BTreeMap<String, Image>,
    /// What was built or pulled for a service, until an `up` deploys it.
    pub ordered: BTreeMap<String, Image>,
    /// Who has given each of these orders.
    pub askers: BTreeMap<String, Asker>,
    /// Where the files of the last `up` have come from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// The same for each service, with only the place and the files of secrets. An `up` may leave services out.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub senders: BTreeMap<String, Origin>,
    /// The services that have left the project, with only what they could lose when they return.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub removed: BTreeMap<String, Service>,
    /// [`Project::data_hosts`], for the next `up` after `down`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub data_hosts: DataHosts,
}

/// Who has built or pulled an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Asker {
    /// The id of the image.
    pub id: String,
    /// The caller of the command.
    pub author: String,
    /// The git commit of the caller's folder.
    pub commit: Option<String>,
}

/// A command for an [`ImageMemory`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImageOrder {
    /// The next `up` gives these services these images.
    Use {
        /// The image of each service.
        images: BTreeMap<String, Image>,
        /// The git commit of the sender's folder.
        commit: Option<String>,
    },
    /// The images with these names were removed, so the next `up` gets them anew.
    Forget(BTreeSet<String>),
}

impl ImageMemory {
    /// The image that each service has, or has had before its removal.
    pub fn present(&self, project: Option<&Project>) -> BTreeMap<String, Image> {
        let mut all = self.deployed.clone();
        for (name, service) in project.iter().flat_map(|project| &project.services) {
            let mut image = service.image.clone();

            // A rollback has brought back the notes of an earlier time too.
            if let Some(known) = all.get(name).filter(|known| is_named_alike(known, &image)) {
                image.tags_seen.extend(known.tags_seen.clone());
                image.resolved_at = image.resolved_at.max(known.resolved_at);
            }
            all.insert(name.clone(), image);
        }
        all
    }

    /// Applies the result of `compose build`, `compose pull` or `down --rmi`.
    pub fn order(&mut self, order: ImageOrder, author: &str) {
        match order {
            ImageOrder::Use { images, commit } => {
                self.askers.retain(|service, _| self.ordered.contains_key(service));
                for (service, image) in &images {
                    self.drop_other_orders(image);
                    let asker = Asker {
                        id: image.id.clone(),
                        author: author.to_owned(),
                        commit: commit.clone(),
                    };
                    self.askers.insert(service.clone(), asker);
                }
                self.ordered.extend(images);
            }
            ImageOrder::Forget(names) => {
                let hashes: BTreeSet<_> = names.iter().map(|name| name_hash(name)).collect();
                for images in [&mut self.deployed, &mut self.ordered] {
                    images.retain(|_, image| !hashes.contains(&name_hash(&image.name)));
                }
            }
        }
    }

    /// Follows a command that has turned the project `before` into the one `after`.
    pub fn follow(&mut self, before: Option<&Project>, after: &Project, change: &Change, now: u64) {
        // The leader may have rolled an update back since the last command.
        for project in before.into_iter().chain([after]) {
            for (name, service) in &project.services {
                if service.one_off_of.is_none() {
                    self.note_bytes(name, &service.image, now);
                }
            }
        }

        if let Change::Up(deployment) = change {
            self.follow_deployment(deployment, after);
        }
        self.follow_origin(before, change);
        self.senders
            .retain(|name, _| after.services.get(name).is_some_and(|own| own.one_off_of.is_none()));
        self.follow_removals(before, after);
        self.data_hosts.clone_from(&after.data_hosts);
        self.bound(after);
    }

    fn follow_origin(&mut self, before: Option<&Project>, change: &Change) {
        if let Change::Up(deployment) = change
            && let Some(origin) = &deployment.origin
            && Raw::of(origin).0.len() <= ORIGIN_BYTES_MAX
        {
            self.origin = Some(origin.clone());
            let is_kept = |name: &&String| {
                deployment.keep.contains(*name)
                    && before.is_some_and(|own| own.services.contains_key(*name))
            };
            let sender = Origin {
                repository: None,
                digest: None,
                services: BTreeMap::new(),
                ..origin.clone()
            };
            let sent = deployment.services.keys().filter(|name| !is_kept(name));
            self.senders.extend(sent.map(|name| (name.clone(), sender.clone())));
        } else if self.origin.is_none() && matches!(change, Change::Down { .. }) {
            self.origin = before.and_then(Origin::of_record);
        }
    }

    fn follow_removals(&mut self, before: Option<&Project>, after: &Project) {
        let stays = |name: &String| !after.is_ending && after.services.contains_key(name);
        self.removed.retain(|name, _| !stays(name));
        for (name, service) in before.iter().flat_map(|project| &project.services) {
            if stays(name) || service.one_off_of.is_some() {
                continue;
            }

            let mut kept = Service::default();
            kept.variables.clone_from(&service.variables);
            kept.routes.clone_from(&service.routes);
            kept.upkeep.backup.clone_from(&service.upkeep.backup);
            kept.placement.volumes.clone_from(&service.placement.volumes);
            kept.is_singleton = service.is_declared_singleton();
            self.removed.insert(name.clone(), kept);
        }

        // After `down -v` there is no data to protect, but an empty or default password would still do harm.
        if after.is_ending && after.deletes_volumes {
            for service in self.removed.values_mut() {
                *service = Service { variables: service.variables.take(), ..Service::default() };
            }
        }
        while self.removed.len() > REMOVED_MAX {
            self.removed.pop_last();
        }
    }

    fn note_bytes(&mut self, service: &str, image: &Image, now: u64) {
        let mut noted = Image { resolved_at: now, ..image.clone() };
        match self.deployed.remove(service) {
            Some(known) if is_named_alike(&known, image) => {
                noted.tags_seen = known.tags_seen;
                if known.id == image.id {
                    noted.resolved_at = known.resolved_at;
                }
            }
            Some(_) => {}
            None => noted.resolved_at = image.resolved_at,
        }
        self.deployed.insert(service.to_owned(), noted);
    }

    fn follow_deployment(&mut self, deployment: &Deployment, after: &Project) {
        for (key, definition) in &deployment.services {
            let sent = &definition.service.image;
            let name = definition.service.one_off_of.as_ref().unwrap_or(key);
            let is_obtained = deployment.origins.contains_key(name);
            if is_obtained {
                self.drop_other_orders(sent);
            }

            // `run` and `--no-recreate` get an image, but leave the service as it is.
            let has_it = after.services.get(name).is_some_and(|own| own.image.id == sent.id);
            if !has_it && is_obtained {
                self.ordered.insert(name.clone(), sent.clone());
            }
            let is_done = |order: &Image| order.id == sent.id || !is_named_alike(order, sent);
            if has_it && self.ordered.get(name).is_some_and(is_done) {
                self.ordered.remove(name);
            }

            if let Some(known) = self.deployed.get_mut(name)
                && is_named_alike(known, sent)
            {
                if known.tags_seen.len() >= ENGINES_MAX {
                    known.tags_seen.clear();
                }
                known.tags_seen.extend(sent.tags_seen.clone());
            }
        }
    }

    /// Services that share a name share its image, so the latest word for one counts for all.
    fn drop_other_orders(&mut self, image: &Image) {
        self.ordered.retain(|_, order| {
            let is_for_other_hosts =
                order.platforms != image.platforms && order.platforms.is_disjoint(&image.platforms);
            order.id == image.id || is_for_other_hosts || !is_named_alike(order, image)
        });
    }

    fn bound(&mut self, project: &Project) {
        for images in [&mut self.deployed, &mut self.ordered] {
            let absent = images.iter().filter(|(name, _)| !project.services.contains_key(*name));
            let mut absent: Vec<_> =
                absent.map(|(name, image)| (image.resolved_at, name.clone())).collect();
            absent.sort();
            for (_, name) in absent.iter().rev().skip(ABSENT_MAX) {
                images.remove(name);
            }
        }
    }
}

fn is_named_alike(one: &Image, other: &Image) -> bool {
    one.name == other.name || name_hash(&one.name) == name_hash(&other.name)
}
