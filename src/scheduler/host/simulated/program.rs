//! How a simulated container behaves.

use std::collections::BTreeSet;
use std::time::Duration;

use fleet_types::api::Definition;
use fleet_types::standby::Part;
use fleet_types::template::{NamedVolume, RoleCommands, Template};
use fleet_types::{Image, PrimaryRule, Restart, SLOT, Service, Volume, VolumePattern};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::runtime::RuntimeError;

/// What the containers of a simulated service do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Program {
    /// The name of the service and of its image.
    pub name: String,
    /// Another version is another image.
    pub version: u32,
    /// When its health check passes after a start; `None` if it has none.
    pub healthy_after: Option<Duration>,
    /// Whether its health check fails at that time instead.
    pub is_broken: bool,
    /// When a job exits with 0 after a start; `None` if it never exits by itself.
    pub exits_after: Option<Duration>,
    /// How long it takes to stop.
    pub stops_after: Duration,
    /// Whether it is a copy of a database with `x-primary`. A test plays its election, and sets its health.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub elects: bool,
    /// Whether it listens on no port.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_port: bool,
    /// Whether it is in a network of the cluster, whose driver can refuse its start after a boot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_on_overlay: bool,
    /// Whether its `pre_stop` fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failing_hook: bool,
    /// Its restart policy.
    pub restart: Restart,
    /// Its named volumes.
    pub volumes: BTreeSet<String>,
    /// The paths of its anonymous volumes.
    pub anonymous: BTreeSet<String>,
    /// The paths on the host of its writable bind mounts.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub paths: BTreeSet<String>,
}

impl Program {
    /// A service with one copy of this program. Its grace period is just long enough.
    pub fn definition(&self) -> Definition {
        let id = format!("{}:{}", self.name, self.version);
        let image = Image { name: self.name.clone(), id, ..Image::default() };
        let seconds = self.stops_after.as_millis().div_ceil(1000);
        let mut service = Service {
            replicas: 1,
            image: image.clone(),
            restart: self.restart,
            stop_seconds: u32::try_from(seconds).unwrap_or(u32::MAX),
            ..Service::default()
        };
        for name in &self.volumes {
            if name.contains(SLOT) {
                service
                    .placement
                    .copy_volumes
                    .insert(VolumePattern(name.clone()), Volume::default());
            } else {
                service.placement.volumes.insert(name.clone());
            }
        }
        service.placement.stays = self.keeps_data();
        service.placement.stays_for =
            self.anonymous.first().map(|_| fleet_types::OwnData::Anonymous);
        let mut template = Template { image, ..Template::default() };
        if self.elects {
            service.primary = Some(PrimaryRule { has_handover: true });
            let handover = vec!["hand-over".to_owned()];
            template.primary = Some(RoleCommands {
                handover,
                handover_timeout_ms: 20_000,
                ..RoleCommands::default()
            });
        }
        if let Ok(Value::Object(request)) = serde_json::to_value(self) {
            template.request = request;
        }
        Definition { service, template, credentials: None }
    }

    /// The same with the mounts in its template, from which the server derives the data of `x-standby`.
    pub fn definition_with_mounts(&self) -> Definition {
        let mut definition = self.definition();
        let template = &mut definition.template;
        template.volumes =
            self.volumes.iter().map(|name| (name.clone(), NamedVolume::default())).collect();

        let sources = self.volumes.iter().chain(&self.paths).enumerate();
        let binds: Vec<_> = sources.map(|(at, source)| format!("{source}:/data{at}:rw")).collect();
        template.request.insert("HostConfig".to_owned(), json!({ "Binds": binds }));
        if let Some(path) = self.paths.first() {
            definition.service.placement.keep_home_for_mount(path);
        }
        definition
    }

    /// Its named volumes and bind mounts.
    pub(super) fn parts(&self) -> impl Iterator<Item = Part> {
        let volumes = self.volumes.iter().cloned().map(Part::Volume);
        volumes.chain(self.paths.iter().cloned().map(Part::Path))
    }

    /// The program with the names that its volumes have for one copy.
    #[must_use]
    pub fn of_copy(&self, number: u32) -> Self {
        let volumes = self.volumes.iter().map(|name| VolumePattern(name.clone()).name(number));
        Self { volumes: volumes.collect(), ..self.clone() }
    }

    pub(super) fn of(template: &Template) -> Result<Self, RuntimeError> {
        serde_json::from_value(Value::Object(template.request.clone()))
            .map_err(|error| RuntimeError::Failed(format!("this is no simulated program: {error}")))
    }

    pub(super) fn keeps_data(&self) -> Option<String> {
        self.anonymous.first().map(|path| format!("has an anonymous volume at {path}"))
    }
}
