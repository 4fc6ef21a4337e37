//! Decides about a request to an Engine, by the container, volume or image that it names.

use std::collections::BTreeSet;

use bollard::Docker;
use bollard::models::{ContainerInspectResponse, ImageSummary};
use bollard::query_parameters::{InspectImageOptions, ListContainersOptions};
use engines::images::{Mark, list};
use fleet_types::confinement::{Access, Scope};
use fleet_types::images::Reference;
use fleet_types::labels::{COMPOSE_PROJECT, PROJECT};
use fleet_types::mask::Mask;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::readers::Subject;
use super::requests::{Kind, Listed};
use super::review::{Review, builder, label};
use crate::admin::{Admin, AdminError};

/// Why a request doesn't reach its Engine.
#[derive(Debug, thiserror::Error)]
pub(super) enum GateError {
    #[error("Permission denied: a token for one project may not {0}")]
    Denied(&'static str),
    #[error("Permission denied: the token lacks permission 'deploy:{}' on the project of this {what}", if *.access == Access::Read { "read" } else { "write" })]
    Lacks { access: Access, what: &'static str },
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error(transparent)]
    Engine(#[from] bollard::errors::Error),
    #[error(transparent)]
    Connection(#[from] std::io::Error),
}

pub(super) type Result<T = ()> = std::result::Result<T, GateError>;

pub(super) const PRIVILEGED: GateError = GateError::Denied("use exec --privileged");

/// What the gate does with a request that the token may send.
pub(super) enum Handling {
    /// The token gets the Engine's answer.
    Pass,
    /// It gets that answer without secrets, because it only reads the project.
    Rewrite(Subject, Mask),
    /// It gets this in place of the Engine's answer, which would show other projects.
    Answer(Value),
}

/// One Engine, as one connection of a token reaches it.
pub(super) struct Guarded {
    pub(super) admin: Admin,
    pub(super) scope: Scope,
    pub(super) host: String,
    pub(super) engine: Docker,
    /// The ids of the images that the Engine has had before the first pull.
    pub(super) earlier_images: OnceCell<BTreeSet<String>>,
}

impl Guarded {
    /// Says how a request is answered, unless the token may not send it.
    pub(super) async fn decide(&self, request: &mut Listed) -> Result<Handling> {
        let name = &request.name;
        match request.kind {
            Kind::Version => {}
            Kind::Container(subject) => {
                let found = self.container(name, Access::Read).await?;
                return self.read(label(&found, PROJECT), subject).await;
            }
            Kind::ChangeContainer => drop(self.container(name, Access::Write).await?),
            Kind::Download | Kind::Upload | Kind::Attach | Kind::CreateExec => {
                self.enter(name).await?;
            }
            Kind::StartExec => self.enter(&self.container_of_exec(name).await?).await?,
            Kind::Exec => {
                drop(self.container(&self.container_of_exec(name).await?, Access::Write).await?);
            }
            Kind::Filtered(subject) => {
                return self.read(&self.limit_filter(request)?, subject).await;
            }
            Kind::InspectVolume => {
                return self.read(&self.volume(name, Access::Read).await?, Subject::Volume).await;
            }
            Kind::RemoveVolume => drop(self.volume(name, Access::Write).await?),
            Kind::UsersOfVolume => {
                return self.users(request.filter("volume")).await.map(Handling::Answer);
            }
            Kind::Network => {
                let labels = self.engine.inspect_network(name, None).await?.labels;
                let project =
                    labels.and_then(|mut all| all.remove(COMPOSE_PROJECT)).unwrap_or_default();
                self.require(&project, Access::Read, "network")?;
                return self.read(&project, Subject::Network).await;
            }
            Kind::InspectImage => return self.inspect_image(name).await,
            _ if !self.scope.deploys() => {
                return Err(GateError::Denied("work on images with \"read\""));
            }
            Kind::ListImages => {
                let ids = list(&self.engine).await?.into_keys();
                return Ok(Handling::Answer(
                    ids.map(|id| json!(ImageSummary { id, ..Default::default() })).collect(),
                ));
            }
            Kind::AskRegistry => return Ok(Handling::Pass),
            Kind::Pull => {
                self.pull(request.parameter("fromImage"), request.parameter("tag")).await?;
            }
            Kind::Mark => {
                let tag = format!("{}:{}", request.parameter("repo"), request.parameter("tag"));
                self.mark(name, &tag).await?;
            }
            Kind::Unmark => self.unmark(name).await?,
        }
        Ok(Handling::Pass)
    }

    fn require(&self, project: &str, access: Access, what: &'static str) -> Result {
        if self.scope.allows(project, access) {
            Ok(())
        } else {
            Err(GateError::Lacks { access, what })
        }
    }

    async fn container(&self, id: &str, access: Access) -> Result<Box<ContainerInspectResponse>> {
        let found = self.engine.inspect_container(id, None).await?;
        self.require(label(&found, PROJECT), access, "container")?;
        Ok(Box::new(found))
    }

    /// How the token gets an answer about a project that it may read.
    async fn read(&self, project: &str, subject: Subject) -> Result<Handling> {
        if self.scope.allows(project, Access::Write) {
            return Ok(Handling::Pass);
        }
        Ok(Handling::Rewrite(subject, self.admin.mask(&[project]).await?))
    }

    pub(super) async fn enter(&self, id: &str) -> Result {
        let found = self.container(id, Access::Write).await?;
        let (admin, project) = (&self.admin, label(&found, PROJECT));
        let (state, records) = &admin.project_records(project).await?;
        Ok(Review { admin, project, state, records }.entry(&self.host, &found).await?)
    }

    async fn container_of_exec(&self, id: &str) -> Result<String> {
        let exec = self.engine.inspect_exec(id).await?;
        let is_privileged =
            exec.process_config.and_then(|process| process.privileged) == Some(true);
        exec.container_id.filter(|_| !is_privileged).ok_or(PRIVILEGED)
    }

    /// Returns the project to which the request is limited.
    fn limit_filter(&self, request: &mut Listed) -> Result<String> {
        let (label, kinds) = (request.filter("label").concat(), request.filter("type"));
        let project = label.strip_prefix(&format!("{COMPOSE_PROJECT}=")).unwrap_or_default();
        self.require(project, Access::Read, "list")?;
        let mut filters = json!({ "label": [label] });
        if !kinds.is_empty() {
            filters["type"] = kinds.into();
        }
        request.parameters.insert("filters".to_owned(), filters.to_string());
        Ok(project.to_owned())
    }

    /// Returns the project of a volume.
    async fn volume(&self, name: &str, access: Access) -> Result<String> {
        let mut labels = self.engine.inspect_volume(name).await?.labels;
        let project = labels.remove(COMPOSE_PROJECT).unwrap_or_default();
        self.require(&project, access, "volume")?;
        Ok(project)
    }

    /// The ids of the containers that have a volume of the token.
    async fn users(&self, volumes: Vec<String>) -> Result<Value> {
        match volumes.as_slice() {
            [one] if fleet_commands::is_name(one) => {
                drop(self.volume(one, Access::Write).await?);
            }
            _ => return Err(GateError::Denied("list the containers of a host, or remove images")),
        }
        let filters = Some([("volume".to_owned(), volumes)].into());
        let options = ListContainersOptions { all: true, filters, ..Default::default() };
        let all = self.engine.list_containers(Some(options)).await?;
        Ok(all.into_iter().map(|container| json!({ "Id": container.id })).collect())
    }

    async fn inspect_image(&self, name: &str) -> Result<Handling> {
        let found = self.engine.inspect_image(name, None::<InspectImageOptions>).await?;
        let (state, _) = self.admin.project_records("").await?;
        match builder(&state, &found) {
            Some(owner) => {
                self.require(owner, Access::Read, "image")?;
                self.read(owner, Subject::Image).await
            }
            None if self.scope.deploys() => Ok(Handling::Pass),
            // A build may have left secrets in the variables of any image.
            None => Ok(Handling::Rewrite(Subject::Image, Mask::new(&[]))),
        }
    }

    /// A pull moves a tag, and the next `up` of each project with that tag would follow it.
    async fn pull(&self, repository: &str, version: &str) -> Result {
        let separator = if version.contains(':') { '@' } else { ':' };
        let wanted = Reference::parse(&format!("{repository}{separator}{version}")).ok();
        let wanted = wanted.filter(|wanted| wanted.repository() == repository);
        let wanted = wanted.ok_or(GateError::Denied("pull without a tag or a digest"))?;
        let (state, _) = self.admin.project_records("").await?;
        let is_shared = {
            let proxy = state.ingress.settings.clone().unwrap_or_default();
            let others =
                state.projects.iter().filter(|(name, _)| !self.scope.allows(name, Access::Write));
            let services = others.flat_map(|(_, project)| project.services.values());
            let mut names = services.map(|own| &own.image.name).chain([&proxy.image]);
            names.any(|name| Reference::parse(name).is_ok_and(|name| name == wanted))
        };
        if is_shared && wanted.digest.is_none() {
            return Err(GateError::Denied(
                "pull a tag that another project uses; give the key image a digest or another tag",
            ));
        }
        let ids = || async { list(&self.engine).await.map(|all| all.into_keys().collect()) };
        self.earlier_images.get_or_try_init(ids).await?;
        Ok(())
    }

    /// Hosts remove marked images that no project needs, so an image that a user has brought must get no mark.
    async fn mark(&self, image: &str, tag: &str) -> Result {
        let (id, marks) = self.marks(image).await?;
        let is_pulled = self.earlier_images.get().is_some_and(|earlier| !earlier.contains(&id));
        let is_allowed = Mark::parse(tag).is_some() && (marks > 0 || is_pulled);
        if is_allowed { Ok(()) } else { Err(GateError::Denied("tag images")) }
    }

    async fn unmark(&self, tag: &str) -> Result {
        let is_spare = Mark::parse(tag).is_some() && self.marks(tag).await?.1 > 1;
        if is_spare { Ok(()) } else { Err(GateError::Denied("remove images")) }
    }

    /// The id of an image, and the number of its marks.
    async fn marks(&self, image: &str) -> Result<(String, usize)> {
        let found = self.engine.inspect_image(image, None::<InspectImageOptions>).await?;
        let marks = found.repo_tags.iter().flatten().filter_map(|tag| Mark::parse(tag)).count();
        Ok((found.id.unwrap_or_default(), marks))
    }
}
