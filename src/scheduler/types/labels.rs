//! The labels of containers, volumes and networks.

use std::collections::HashMap;
use std::hash::BuildHasher;

/// The version of Docker Compose whose behaviour Portolan follows.
pub const REFERENCE_VERSION: &str = "5.5.1";

/// The project's name.
pub const COMPOSE_PROJECT: &str = "com.docker.compose.project";
/// The service's name.
pub const COMPOSE_SERVICE: &str = "com.docker.compose.service";
/// The copy's number.
pub const COMPOSE_NUMBER: &str = "com.docker.compose.container-number";
/// Whether `run` has created the container.
pub const COMPOSE_ONE_OFF: &str = "com.docker.compose.oneoff";
/// The random part of the name of such a container.
pub const COMPOSE_SLUG: &str = "com.docker.compose.slug";
/// A hash of the service's settings.
pub const COMPOSE_HASH: &str = "com.docker.compose.config-hash";
/// The image's id.
pub const COMPOSE_IMAGE: &str = "com.docker.compose.image";
/// The dependencies with their conditions.
pub const COMPOSE_DEPENDS_ON: &str = "com.docker.compose.depends_on";
/// The version of Docker Compose.
pub const COMPOSE_VERSION: &str = "com.docker.compose.version";
/// The project's folder.
pub const COMPOSE_FOLDER: &str = "com.docker.compose.project.working_dir";
/// The Compose files.
pub const COMPOSE_FILES: &str = "com.docker.compose.project.config_files";
/// The container that this one replaces.
pub const COMPOSE_REPLACE: &str = "com.docker.compose.replace";
/// A network's name in the Compose file.
pub const COMPOSE_NETWORK: &str = "com.docker.compose.network";
/// A volume's name in the Compose file.
pub const COMPOSE_VOLUME: &str = "com.docker.compose.volume";

/// The id of the node that has created a container. No other agent on this Engine touches it while that node is a member.
pub const NODE: &str = "portolan.node";
/// The project of a container that the scheduler has created.
pub const PROJECT: &str = "portolan.project";
/// The name of its instance.
pub const INSTANCE: &str = "portolan.instance";
/// The incarnation of its instance.
pub const INCARNATION: &str = "portolan.incarnation";
/// The [`log_id`](crate::Project::log_id) of its project.
pub const LOG_ID: &str = "portolan.log-id";
/// Whether it is a singleton.
pub const SINGLETON: &str = "portolan.singleton";
/// What the host must remember of a container's mounts, as JSON.
pub const MOUNTS: &str = "portolan.mounts";
/// The interval of a health check that Portolan lets begin early, in milliseconds.
pub const EARLY_CHECK: &str = "portolan.early-check";
/// Marks a volume that was created from its definition in a Compose file.
pub const DECLARED: &str = "portolan.declared";
/// Marks such a volume if the release that created it notices a change of its labels.
pub const LABELS_DECLARED: &str = "portolan.labels-declared";
/// Marks a container whose health check has a start period only in order to begin early.
pub const ADDED_START_PERIOD: &str = "portolan.added-start-period";
/// Marks a container whose service has `pre_start`.
pub const PRE_START: &str = "portolan.pre-start";
/// The ids of the images that a container mounts, so that another id replaces it.
pub const MOUNTED_IMAGES: &str = "com.docker.compose.image-volume-digest";
/// Marks a container with `x-store`. The value is its incarnation, so that an image can't pass the label on.
pub const STORE: &str = "portolan.store";

/// The label of a host that makes it an entry host, or with `no` keeps it from being one.
pub const HOST_INGRESS: &str = "ingress";
/// The label with the addresses at which visitors reach a host, if they differ from its address in the cluster.
pub const HOST_INGRESS_ADDRESS: &str = "ingress.address";
/// The label with the login at which ssh has reached a host.
pub const HOST_LOGIN: &str = "portolan.ssh";
/// The label of a host that `cluster reboot` has drained, and has yet to activate.
pub const HOST_REBOOT: &str = "portolan.reboot";

/// The project and the service of a container with these labels, unless it is a one-off or no part of a project.
pub fn compose_service<S: BuildHasher>(
    labels: &HashMap<String, String, S>,
) -> Option<(&str, &str)> {
    if labels.get(COMPOSE_ONE_OFF)? != "False" {
        return None;
    }
    Some((labels.get(COMPOSE_PROJECT)?, labels.get(COMPOSE_SERVICE)?))
}

/// Whether a container with these labels and variables is meant for a reverse proxy that finds it through the Engine's
/// socket: Traefik, caddy-docker-proxy, caddy-gen or nginx-proxy. Each variable has the form `NAME=VALUE`.
pub fn is_for_proxy<'a>(
    labels: impl Iterator<Item = (&'a str, &'a str)>,
    mut variables: impl Iterator<Item = &'a str>,
) -> bool {
    let mut for_traefik = false;
    let mut is_traefik_off = false;
    for (name, value) in labels {
        if name.starts_with("caddy") || name.starts_with("virtual.") {
            return true;
        }
        for_traefik |= name.starts_with("traefik.");
        is_traefik_off |= name == "traefik.enable" && value == "false";
    }
    for_traefik && !is_traefik_off || variables.any(|variable| variable.starts_with("VIRTUAL_HOST"))
}

/// A container's name among those that the Engine lists. The others are those of links, such as `/web/db`.
pub fn own_name(names: &[String]) -> &str {
    let mut names = names.iter().map(|name| name.trim_start_matches('/'));
    names.find(|name| !name.contains('/')).unwrap_or_default()
}
