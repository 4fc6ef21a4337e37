//! Files that were written for Swarm. `x-swarm: true` gives them Swarm's defaults. Without the key, a guess only warns,
//! because files for Docker Compose may have the same keys.
//!
//! A file looks like a stack if it has `deploy.mode`, `deploy.placement`, `deploy.labels`, or a network with `driver: overlay`.

use compose::{Deploy, Project};

use super::deploy::text;
use super::draft::{Draft, Result};
use super::placement::texts;

const KEY: &str = "x-swarm";

/// Whether a project has keys that hardly any file for Docker Compose has.
pub(super) fn looks_like_stack(project: &Project) -> bool {
    let all = project.services.values().chain(project.disabled_services.values());
    let mut deploys = all.filter_map(|service| service.deploy.as_ref());
    deploys.any(|deploy| has_swarms_placement(deploy) || !deploy.labels.is_empty())
        || project.networks.values().any(|network| network.driver == "overlay")
}

pub(super) fn has_swarms_placement(deploy: &Deploy) -> bool {
    !deploy.mode.is_empty() || deploy.placement != compose::Placement::default()
}

impl Draft<'_> {
    /// Reads `x-swarm` of the service, or else of the project.
    pub(super) fn read_swarm_key(&mut self) -> Result {
        let declared = match self.project.extensions.get(KEY).map(text).as_deref() {
            _ if self.extension(KEY).is_some() => Some(self.choose(KEY, "false", "true")?),
            None => None,
            Some("true") => Some(true),
            Some("false") => Some(false),
            Some(other) => {
                return Err(
                    self.refuse_top(KEY, &format!("it must be true or false, not {other:?}"))
                );
            }
        };
        self.has_swarms_defaults = declared == Some(true);

        if declared.is_none() && self.ties.looks_like_stack && self.swarm_would_restart() {
            self.warn_top(
                "services",
                "this looks like a stack for Swarm, which restarts a container that exits. Here a service without \
                 `restart` stays down. At the top of the file, `x-swarm: true` gives Swarm's defaults, and \
                 `x-swarm: false` ends this warning",
            );
        }
        if self.asks_swarm_for_routes() {
            self.warn(
                "command",
                "Traefik's provider for Swarm finds no service here. Use --providers.consulcatalog, which reads the \
                 same labels, or x-ingress; see \"Coming from Swarm\" in the manual",
            );
        }
        Ok(())
    }

    /// Whether the file leaves its restarts open, and it is meant to keep running.
    pub(super) fn swarm_would_restart(&self) -> bool {
        let has_policy =
            self.service.deploy.as_ref().is_some_and(|deploy| deploy.restart_policy.is_some());
        self.service.restart.is_empty()
            && !has_policy
            && !self.is_one_off()
            && self.extension("x-cron").is_none()
            && !self.ties.jobs.contains(self.name)
    }

    fn asks_swarm_for_routes(&self) -> bool {
        let settings = texts(self.service).chain(self.service.environment.keys());
        let mut settings = settings.map(|text| text.to_lowercase().replace('_', "."));
        settings.any(|text| {
            (text.contains("providers.swarm") || text.contains("docker.swarmmode"))
                && !text.ends_with("mode=false")
        })
    }
}
