//! The labels of containers, volumes and networks.

/// The version of Docker Compose whose behaviour Portolan follows.
pub(crate) const REFERENCE_VERSION: &str = "5.5.1";

pub(crate) const COMPOSE_PROJECT: &str = "com.docker.compose.project";
pub(crate) const COMPOSE_SERVICE: &str = "com.docker.compose.service";
pub(crate) const COMPOSE_NUMBER: &str = "com.docker.compose.container-number";
pub(crate) const COMPOSE_ONE_OFF: &str = "com.docker.compose.oneoff";
pub(crate) const COMPOSE_SLUG: &str = "com.docker.compose.slug";
pub(crate) const COMPOSE_HASH: &str = "com.docker.compose.config-hash";
pub(crate) const COMPOSE_IMAGE: &str = "com.docker.compose.image";
pub(crate) const COMPOSE_DEPENDS_ON: &str = "com.docker.compose.depends_on";
pub(crate) const COMPOSE_VERSION: &str = "com.docker.compose.version";
pub(crate) const COMPOSE_FOLDER: &str = "com.docker.compose.project.working_dir";
pub(crate) const COMPOSE_FILES: &str = "com.docker.compose.project.config_files";
pub(crate) const COMPOSE_REPLACE: &str = "com.docker.compose.replace";
pub(crate) const COMPOSE_NETWORK: &str = "com.docker.compose.network";
pub(crate) const COMPOSE_VOLUME: &str = "com.docker.compose.volume";

/// The id of the node that has created a container. No other agent on this Engine touches it.
pub(crate) const NODE: &str = "portolan.node";
pub(crate) const PROJECT: &str = "portolan.project";
pub(crate) const INSTANCE: &str = "portolan.instance";
pub(crate) const INCARNATION: &str = "portolan.incarnation";
pub(crate) const SINGLETON: &str = "portolan.singleton";
/// What the host must remember of a container's mounts, as JSON.
pub(crate) const MOUNTS: &str = "portolan.mounts";
/// The interval of a health check that Portolan lets begin early, in milliseconds.
pub(crate) const EARLY_CHECK: &str = "portolan.early-check";
