//! Finds the volumes whose owners are translated for an Engine with `userns-remap` (pure).

use fleet_types::State;
use fleet_types::template::Template;
use fleet_types::volumes::Transfer;
use record::{Raw, Record as _};

use crate::users;

/// Whether no user of a volume has `userns_mode: host`. `blob` returns a blob of any project.
pub fn is_remappable<'a>(
    state: &State,
    volume: &str,
    blob: impl Fn(&str, &str) -> Option<&'a Raw>,
) -> bool {
    let transfer = Transfer { volumes: [volume.to_owned()].into(), ..Transfer::default() };
    let template = |project: &str, service: &str| {
        let id = &state.projects.get(project)?.services.get(service)?.template;
        Template::decode(&blob(project, id)?.0).ok()
    };
    users(state, &transfer).iter().all(|user| {
        template(user.project, user.service).is_some_and(|template| !has_host_ids(&template))
    })
}

/// Whether the containers see the owners as they are on the disk.
pub(super) fn has_host_ids(template: &Template) -> bool {
    template.request.get("HostConfig").is_some_and(|host| host["UsernsMode"] == "host")
}
