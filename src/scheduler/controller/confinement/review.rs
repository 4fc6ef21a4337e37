//! Checks a command of a token for single projects, and its entry into a container.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bollard::Docker;
use bollard::models::{ContainerInspectResponse, ImageInspect};
use bollard::query_parameters::InspectImageOptions;
use client::{Raw, Record as _, Stored};
use engines::found;
use fleet_commands::{Given, apply};
use fleet_types::api::{Change, Deployment};
use fleet_types::confinement::{Claims, Forbidden, Why, check_image_settings};
use fleet_types::images::{ImageMemory, Reference};
use fleet_types::template::Template;
use fleet_types::{Image, Project, Service, State, keys, labels};
use tokio::time::timeout;

use crate::admin::{Admin, AdminError, decoded};

/// How long an Engine may take to describe an image or a volume.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// The registry in the tags that Portolan sets for itself.
const OWN_REGISTRY: &str = "portolan.invalid";

type Result<T = ()> = std::result::Result<T, AdminError>;

/// One project in the records of one moment.
pub(crate) struct Review<'a> {
    pub(crate) admin: &'a Admin,
    pub(crate) project: &'a str,
    pub(crate) state: &'a State,
    pub(crate) records: &'a BTreeMap<String, Stored<Raw>>,
}

impl Review<'_> {
    /// Fails unless the token may send this command.
    pub(crate) async fn change(&self, change: &Change, is_dry_run: bool) -> Result {
        match change {
            Change::Up(deployment) => self.deployment(deployment, is_dry_run).await,
            // These create containers from definitions that an administrator may have sent.
            Change::Rollback(_) | Change::Scale(_) => {
                let templates = self.revived(change)?;
                self.resources(&Vec::from_iter(&templates)).await
            }
            Change::Home(_) => Err(Forbidden::new("compose home", Why::Key).into()),
            Change::Failover { .. } => Err(Forbidden::new("compose failover", Why::Key).into()),
            Change::Start(_)
            | Change::Stop(_)
            | Change::Restart(_)
            | Change::Remove { .. }
            | Change::Down { .. } => Ok(()),
        }
    }

    /// Fails unless the token may run commands in this container, and read and write its files.
    pub(super) async fn entry(&self, host: &str, container: &ContainerInspectResponse) -> Result {
        let deployed = || {
            let assignment = self.state.assignments.get(self.project)?.get(host)?;
            let instance = assignment.instances.get(label(container, labels::INSTANCE))?;
            let is_current = instance.incarnation == label(container, labels::INCARNATION);
            Some((
                &instance.service,
                self.template(&instance.spec.template).filter(|_| is_current)?,
            ))
        };
        let outdated =
            || AdminError::Refused("the container is being replaced; try again".to_owned());
        let (service, template) = deployed().ok_or_else(outdated)?;
        self.claims().entry(service, &template)?;
        // `docker network connect` may have added one.
        let joined = container.network_settings.as_ref().and_then(|all| all.networks.as_ref());
        for (name, _) in joined.into_iter().flatten() {
            if name != "none" && template.endpoints.iter().all(|own| own.network != *name) {
                return Err(foreign("networks", name).of(service).into());
            }
        }
        self.resources(&[&template]).await
    }

    fn blob(&self, id: &str) -> Option<&Raw> {
        Some(&self.records.get(&format!("{}{}/{id}", keys::BLOB, self.project))?.value)
    }

    fn template(&self, id: &str) -> Option<Template> {
        Template::decode(&self.blob(id)?.0).ok()
    }

    fn claims(&self) -> Claims<'_> {
        Claims::new(self.state, self.project, |id| self.template(id))
    }

    async fn deployment(&self, deployment: &Deployment, is_dry_run: bool) -> Result {
        self.claims().deployment(deployment)?;
        let templates: Vec<_> = deployment.services.values().map(|own| &own.template).collect();
        self.resources(&templates).await?;
        let images = deployment.services.iter().map(|(name, own)| (name, &own.service.image));
        self.images(images.collect(), is_dry_run).await
    }

    /// Fails unless these services may have these images. One that the project has or has had was checked then.
    pub(crate) async fn images(&self, images: Vec<(&String, &Image)>, is_dry_run: bool) -> Result {
        let memory: ImageMemory =
            decoded(self.records.get(&format!("{}{}", keys::PINNED, self.project)))?;
        let present = memory.present(self.state.projects.get(self.project));
        let mut known: BTreeSet<_> =
            present.values().chain(memory.ordered.values()).map(identity).collect();

        for (name, image) in images {
            let is_foreseen = is_dry_run && image.id.is_empty();
            if !is_foreseen && known.insert(identity(image)) {
                let described = self.describe(image).await?;
                self.check_image(image, &described).map_err(|forbidden| forbidden.of(name))?;
            }
        }
        Ok(())
    }

    /// Checks the services that a command starts from stored definitions, and returns their templates.
    fn revived(&self, change: &Change) -> Result<Vec<Template>> {
        let blob = |id: &str| self.blob(id).cloned();
        let given = Given { first: Project::default(), now: self.state.now, blob: &blob };
        let after = apply(self.state, self.project, change, &given)?;
        let (claims, project) = (self.claims(), &after.project);
        for name in
            self.state.projects.get(self.project).into_iter().flat_map(|old| old.services.keys())
        {
            claims
                .backup(name, project.services.get(name))
                .map_err(|forbidden| forbidden.of(name))?;
        }
        let check = |(name, service): (&String, &Service)| {
            let raw = after.blobs.get(&service.template).or(self.blob(&service.template));
            let template = raw.and_then(|raw| Template::decode(&raw.0).ok()).unwrap_or_default();
            claims.service(name, (service, &template), &project.networks)?;
            Ok(template)
        };
        project
            .services
            .iter()
            .filter(|(_, own)| own.started == project.revision)
            .map(check)
            .collect()
    }

    /// A network or a volume that exists is used as it is, whatever a template says of it.
    async fn resources(&self, templates: &[&Template]) -> Result {
        let (mut networks, mut volumes) = (BTreeSet::new(), BTreeSet::new());
        for template in templates {
            networks.extend(template.endpoints.iter().map(|own| own.network.to_ascii_lowercase()));
            volumes.extend(template.volumes.keys().flat_map(|name| self.state.volumes_named(name)));
        }
        let is_own = |owner: Option<&String>| owner.is_some_and(|owner| owner == self.project);
        if let Some(directory) = &self.admin.networks {
            for network in directory.networks().await? {
                if networks.contains(&network.name.to_ascii_lowercase())
                    && !is_own(network.options().labels.get(labels::COMPOSE_PROJECT))
                {
                    return Err(foreign("networks", &network.name).into());
                }
            }
        }
        for name in &volumes {
            for host in self.hosts_of(name) {
                let inspect =
                    |engine: Docker| async move { found(engine.inspect_volume(name).await) };
                let Some(volume) = self.ask(host, name, inspect).await? else { continue };
                if !is_own(volume.labels.get(labels::COMPOSE_PROJECT)) {
                    return Err(foreign("volumes", name).into());
                } else if volume.driver != "local" || !volume.options.is_empty() {
                    return Err(
                        Forbidden::new("volumes.driver_opts", Why::Value(name.clone())).into()
                    );
                }
            }
        }
        Ok(())
    }

    fn hosts_of(&self, volume: &str) -> Vec<&String> {
        let recorded = self.state.volumes.get(volume).map(|record| &record.host);
        let all = self.state.hosts.iter();
        let having =
            all.filter(|(name, host)| host.volumes.contains_key(volume) || recorded == Some(name));
        having.map(|(name, _)| name).collect()
    }

    /// What the image's source has under its name. The description is empty if it has nothing.
    async fn describe(&self, image: &Image) -> Result<ImageInspect> {
        // The name becomes a part of the request's path.
        Reference::parse(&image.name).map_err(|error| AdminError::Refused(error.to_string()))?;
        let inspect = |engine: Docker| async move {
            found(engine.inspect_image(&image.name, None::<InspectImageOptions>).await)
        };
        Ok(self.ask(&image.source, &image.name, inspect).await?.unwrap_or_default())
    }

    fn check_image(
        &self,
        image: &Image,
        found: &ImageInspect,
    ) -> std::result::Result<(), Forbidden> {
        if !is_named_truly(image, found) {
            return Err(Forbidden::new(
                "image",
                Why::Only("the image that a host has under its name"),
            ));
        } else if builder(self.state, found).is_some_and(|owner| owner != self.project) {
            return Err(foreign("image", &image.name));
        }
        let config = found.config.clone().unwrap_or_default();
        let labels = config.labels.iter().flatten().map(|(name, _)| name.as_str());
        check_image_settings(labels, config.env.iter().flatten().map(String::as_str))
    }

    async fn ask<T, F: Future<Output = std::result::Result<T, bollard::errors::Error>>>(
        &self,
        host: &str,
        about: &str,
        question: impl FnOnce(Docker) -> F,
    ) -> Result<T> {
        let failed =
            |why: &str| AdminError::Refused(format!("can't check {about} on {host:?}: {why}"));
        let engines = self.admin.engines.as_ref().ok_or_else(|| failed("there is no way there"))?;
        let asking = Box::pin(async { question(engines.connect(host).await?).await });
        let answer =
            timeout(ANSWER_MAX, asking).await.map_err(|_late| failed("there is no answer"))?;
        answer.map_err(|error| failed(&error.to_string()))
    }
}

/// Whether the name, the id and the digest all stand for this image. Each host that gets an image also gives it its
/// name and notes its id, so a false one would put these bytes in the place of another project's.
fn is_named_truly(image: &Image, found: &ImageInspect) -> bool {
    let names = found.repo_tags.iter().chain(&found.repo_digests).flatten();
    let names: Vec<_> = names.filter_map(|name| Reference::parse(name).ok()).collect();
    let has = |name: &String| {
        Reference::parse(name).is_ok_and(|mut name| {
            name.tag = name.tag.filter(|_| name.digest.is_none());
            name.registry != OWN_REGISTRY && names.contains(&name)
        })
    };
    found.id.as_ref() == Some(&image.id)
        && has(&image.name)
        && image.digest.as_ref().is_none_or(has)
}

fn identity(image: &Image) -> (Option<Reference>, &String, &Option<String>) {
    (Reference::parse(&image.name).ok(), &image.id, &image.digest)
}

/// The project of this fleet for which an image was built.
pub(super) fn builder<'a>(state: &State, image: &'a ImageInspect) -> Option<&'a String> {
    let project = image.config.as_ref()?.labels.as_ref()?.get(labels::COMPOSE_PROJECT)?;
    let is_of_compose =
        state.hosts.values().any(|host| host.foreign_projects.contains_key(project));
    (state.projects.contains_key(project) || is_of_compose).then_some(project)
}

pub(super) fn label<'a>(container: &'a ContainerInspectResponse, name: &str) -> &'a str {
    let all = container.config.as_ref().and_then(|config| config.labels.as_ref());
    all.and_then(|all| all.get(name)).map_or("", String::as_str)
}

fn foreign(key: &str, name: &str) -> Forbidden {
    Forbidden::new(key, Why::Foreign(name.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_has_only_the_names_that_its_source_confirms() {
        let [own, other] = ["a", "b"].map(|digit| format!("sha256:{}", digit.repeat(64)));
        let found = ImageInspect {
            id: Some(own.clone()),
            repo_tags: Some(vec!["web:1".to_owned(), "portolan.invalid/copy:1".to_owned()]),
            repo_digests: Some(vec![format!("web@{own}")]),
            ..ImageInspect::default()
        };
        for (name, id, digest, expected) in [
            ("docker.io/library/web:1", &own, None, true),
            (&format!("web:2@{own}"), &own, Some(&own), true),
            ("web:1", &other, None, false),
            ("web:1", &own, Some(&other), false),
            ("aa", &own, None, false),
            ("portolan.invalid/copy:1", &own, None, false),
        ] {
            let digest = digest.map(|digest| format!("web@{digest}"));
            let image = Image { name: name.to_owned(), id: id.clone(), digest, ..Image::default() };
            assert_eq!(is_named_truly(&image, &found), expected, "{image:?}");
        }
    }
}
