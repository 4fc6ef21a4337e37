//! Translates a project, service by service.

use std::collections::{BTreeMap, BTreeSet};

use compose::Place;
use fleet_types::api::{Definition, Deployment};
use fleet_types::limits::TEMPLATE_BYTES_MAX;
use fleet_types::template::Credentials;
use fleet_types::{Condition, Dependency, Image, Platform};

use super::deploy::architecture_in_go;
use super::draft::Draft;
use super::placement::Ties;

/// Why a path can't travel to a host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsentTree {
    /// It can't be scanned. The text has the scanner's reason.
    #[error("{0}")]
    Unreadable(String),
    /// It no longer exists.
    #[error("it has vanished")]
    Vanished,
    /// It has changed during each attempt.
    #[error("it keeps changing")]
    KeepsChanging,
    /// This file in it has changed during an attempt, and no attempt has succeeded.
    #[error("{0:?} in it keeps changing")]
    FileKeepsChanging(String),
}

/// What the translation needs besides the project.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Context {
    /// Whether a server or a host is too old for `x-per-copy`, `x-primary` and `x-store`.
    pub is_fleet_old: bool,
    /// Whether one is too old for `pre_start`.
    pub lacks_pre_start: bool,
    /// Whether a server or a host would ignore `x-publish: balanced`.
    pub lacks_balanced_ports: bool,
    /// Whether the packets of containers are encrypted between hosts.
    pub is_traffic_encrypted: bool,
    /// Whether the project's folder is on the home host, because the command runs there.
    pub is_folder_on_home: bool,
    /// The name of the home host.
    pub home: String,
    /// Where the home host has the paths that containers write. `None` means the project's folder if that is on the
    /// home host, and else that there is no such place.
    pub place: Option<engines::files::Place>,
    /// For each path that is too large for a template: the id of its tree, or why it can't travel. `None` if the
    /// fleet can't send trees.
    pub trees: Option<BTreeMap<String, Result<String, UnsentTree>>>,
    /// For each of those trees, by its id: a hash of what all clones of a commit have in common.
    pub tree_contents: BTreeMap<String, String>,
    /// The same for only their certificates and lists of passwords.
    pub tree_credentials: BTreeMap<String, String>,
    /// The read-only paths, by their names, that containers have written at that place. They stay data.
    pub written: BTreeSet<String>,
    /// The absolute paths that the project's standby keeps. They stay data too.
    pub standby_paths: BTreeSet<String>,
    /// The services that the fleet keeps on the home host already, so that the user has been told why.
    pub kept_home: BTreeSet<String>,
    /// Whether the deployment replaces the containers of services that have changed.
    pub may_replace: bool,
    /// The image of each service. A dry run may lack some.
    pub images: BTreeMap<String, Image>,
    /// The credentials for the registry of each service's image.
    pub credentials: BTreeMap<String, Credentials>,
    /// The variables for HTTP proxies, which each container gets unless its service sets them.
    pub proxies: BTreeMap<String, String>,
    /// The service of the project that is the container of `run`. It has a `container_name`.
    pub one_off: Option<String>,
    /// The service that `one_off` was made from. Its image and its credentials count if `one_off` has
    /// none.
    pub one_off_of: Option<String>,
    /// Whether `one_off` answers to the names of that service (`run --use-aliases`).
    pub one_off_has_aliases: bool,
}

/// The result of [`translate`].
#[derive(Clone, Debug, Default)]
pub struct Translated {
    /// The services, networks and volumes. The caller sets the fields that come from flags.
    pub deployment: Deployment,
    /// What the user should read, each with its file and line.
    pub warnings: Vec<String>,
    /// The paths that need an entry in [`Context::trees`], each with its name for the user.
    pub large: BTreeMap<String, String>,
    /// The names of the read-only paths that travel.
    pub travelling: BTreeSet<String>,
    /// The paths that containers write, by their names for the user.
    pub data: BTreeMap<String, DataPath>,
}

/// A path of the project that containers write.
#[derive(Clone, Debug, Default)]
pub struct DataPath {
    /// Where it is on this machine.
    pub source: String,
    /// The services that mount it.
    pub services: BTreeSet<String>,
}

/// Something in the files that the fleet can't carry out. The user must act.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {message}")]
pub struct TranslateError {
    /// The file and the line.
    pub place: Place,
    /// What is wrong, and how to correct it.
    pub message: String,
}

/// Translates the active services of a project, and reads the files that travel with them.
///
/// # Errors
///
/// The first key that the fleet can't carry out, or a file that is needed and can't be read.
pub fn translate(
    project: &compose::Project,
    context: &Context,
) -> Result<Translated, TranslateError> {
    super::request::check_exposed(project)?;
    let mut translated = Translated::default();
    let files = project.config_files.iter().map(|file| file.display().to_string());
    translated.deployment.config_files = files.collect();
    translated.deployment.checkout = super::sender::checkout(project);
    let ties = Ties::of(project);
    for (name, service) in &project.services {
        let definition =
            Draft::new((project, &ties), context, name, service, &mut translated).finish()?;
        translated.deployment.services.insert(name.clone(), definition);
    }
    Ok(translated)
}

impl Draft<'_> {
    fn finish(mut self) -> Result<Definition, TranslateError> {
        self.check_support()?;
        self.add_image();
        self.add_variables();
        self.add_dependencies();
        self.add_deploy()?;
        self.add_request()?;
        self.add_namespaces()?;
        self.add_networks()?;
        self.add_ingress()?;
        self.add_store()?;
        self.add_secrets_and_configs()?;
        self.add_mounts()?;
        self.add_writers();
        self.add_placement();
        self.add_policies()?;
        self.add_upkeep()?;
        self.add_primary()?;
        self.add_pre_start()?;
        self.add_used_secrets();
        self.template.request.insert("HostConfig".to_owned(), self.host.clone().into());
        self.add_copy_names()?;
        self.find_placeholders();
        let size = serde_json::to_vec(&self.template).map_or(usize::MAX, |json| json.len());
        if size >= TEMPLATE_BYTES_MAX {
            let why =
                "its settings, secrets and files exceed 3 MiB; put large files into the image";
            return Err(self.refuse("", why));
        }
        let all = &self.context.credentials;
        let credentials = all.get(self.key).or_else(|| all.get(self.name)).cloned();
        Ok(Definition { service: self.record, template: self.template, credentials })
    }

    fn add_image(&mut self) {
        let all = &self.context.images;
        let mut image =
            all.get(self.key).or_else(|| all.get(self.name)).cloned().unwrap_or_default();
        if image.name.is_empty() {
            image.name = self.service.image_name(&self.project.name);
        }
        let mut platform = self.service.platform.split('/');
        if let (Some(os), Some(architecture), true) =
            (platform.next(), platform.next(), image.platforms.is_empty())
        {
            let architecture = architecture_in_go(architecture);
            image.platforms.insert(Platform { os: os.to_owned(), architecture });
        }
        self.template.image = image.pinned();
        self.record.image = image;
    }

    fn add_dependencies(&mut self) {
        for (name, compose::Dependency { condition, restart, required }) in &self.service.depends_on
        {
            let condition = match condition {
                compose::Condition::ServiceStarted => Condition::Started,
                compose::Condition::ServiceHealthy => Condition::Healthy,
                compose::Condition::ServiceCompletedSuccessfully => Condition::Completed,
            };
            let (is_optional, restarts) = (!required, *restart);
            let dependency = Dependency { condition, is_optional, restarts, is_attached: false };
            self.record.depends_on.insert(name.clone(), dependency);
        }
    }
}
