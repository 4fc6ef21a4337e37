//! What a host needs to create the containers of a service. It has secrets, so only the hosts that run
//! these containers can read it.

use std::collections::BTreeMap;

use record::{Raw, Record as _};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::keys;
use crate::placeholders::Placeholders;
use crate::records::{Image, SLOT};

/// The description of a service's containers. Any change to it replaces them, so it has nothing of
/// their number, their placement or their dependencies.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Template {
    /// The image.
    pub image: Image,
    /// The body of the Engine's request `POST /containers/create`. The host adds the image, the
    /// networks, the deliveries and the labels that differ between copies.
    pub request: Map<String, Value>,
    /// The networks, the main one first.
    pub endpoints: Vec<Endpoint>,
    /// The named volumes, by their full names.
    pub volumes: BTreeMap<String, NamedVolume>,
    /// The travelling files, the secrets and the configs.
    pub deliveries: Vec<Delivery>,
    /// The steps that run in containers of their own before the service starts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pre_start: Vec<PreStart>,
    /// The commands that run in the container after its start, as the Engine's requests for an exec.
    pub post_start: Vec<Map<String, Value>>,
    /// The same before it is stopped.
    pub pre_stop: Vec<Map<String, Value>>,
    /// Whether the host fills in Swarm's placeholders, such as `{{.Node.ID}}`.
    pub has_placeholders: bool,
    /// Whether the host gives each container the address and a token of `x-store`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uses_store: bool,
    /// `x-primary`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<RoleCommands>,
}

impl Template {
    /// The first named volume that is no plain folder of one host, so that a backup can't save its files.
    #[must_use]
    pub fn volume_without_folder(&self) -> Option<&str> {
        let found = self.volumes.iter().find(|(name, volume)| {
            let is_bound = volume.options.get("o").is_some_and(|flags| flags.contains("bind"));
            !matches!(volume.driver.as_str(), "" | "local")
                || !volume.options.is_empty() && !is_bound
                || Placeholders::are_in(&name.replace(SLOT, ""))
                || name.contains(SLOT) && is_bound
        });
        found.map(|(name, _)| name.as_str())
    }
}

impl std::fmt::Debug for Template {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Template").field("image", &self.image).finish_non_exhaustive()
    }
}

/// The blobs of all projects, which a [`State`](crate::State) lacks. The templates are among them.
#[derive(Clone, Default)]
pub struct Blobs(BTreeMap<String, Raw>);

impl Blobs {
    /// Takes the blobs from the scheduler's records, whose keys are without `sched/`.
    #[must_use]
    pub fn among(records: impl Iterator<Item = (String, Raw)>) -> Self {
        Self(records.filter(|(key, _)| key.starts_with(keys::BLOB)).collect())
    }

    /// The blob of a project with this id.
    #[must_use]
    pub fn get(&self, project: &str, id: &str) -> Option<Raw> {
        self.0.get(&format!("{}{project}/{id}", keys::BLOB)).cloned()
    }

    /// The template of a project with this id.
    #[must_use]
    pub fn template(&self, project: &str, id: &str) -> Option<Template> {
        Template::decode(&self.get(project, id)?.0).ok()
    }
}

impl std::fmt::Debug for Blobs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Blobs").finish_non_exhaustive()
    }
}

/// A step of `pre_start`. Its container has the volumes, the networks and the variables of a copy.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PreStart {
    /// Its image, unless that is the service's.
    pub image: Option<Image>,
    /// Its command, user, folder, variables and privileges, with the names that they have in an exec.
    pub settings: Map<String, Value>,
}

/// The commands of `x-primary`, each a program with its arguments. They run in the container, as its user.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RoleCommands {
    /// Exits with 0 in the primary.
    pub test: Vec<String>,
    /// The time from the start of one test to that of the next.
    pub interval_ms: u64,
    /// How long a test may take.
    pub timeout_ms: u64,
    /// Makes the primary give up its role. It is empty if there is no such command.
    pub handover: Vec<String>,
    /// How long all attempts at that may take.
    pub handover_timeout_ms: u64,
}

impl RoleCommands {
    /// The times that the file may choose. A host applies these bounds too.
    pub const MILLIS: std::ops::RangeInclusive<u64> = 100..=3_600_000;

    /// One of the times, within [`Self::MILLIS`].
    pub fn time(millis: u64) -> std::time::Duration {
        std::time::Duration::from_millis(millis.clamp(*Self::MILLIS.start(), *Self::MILLIS.end()))
    }
}

/// How a container joins a network.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    /// The network's full name.
    pub network: String,
    /// Whether it may be a network that only this Engine has.
    pub is_external: bool,
    /// The Engine's `EndpointSettings`. The host adds the container's name to the aliases.
    pub settings: Map<String, Value>,
}

/// How a named volume is created on a host that lacks it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedVolume {
    /// Whether it must exist already.
    pub is_external: bool,
    /// The volume driver.
    pub driver: String,
    /// The driver's options.
    pub options: BTreeMap<String, String>,
    /// The volume's labels.
    pub labels: BTreeMap<String, String>,
}

/// A file or a folder that the host writes to its disk and mounts into the container.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Delivery {
    /// What the user calls it, such as `./nginx.conf`. It is never used as a path.
    pub name: String,
    /// The path in the container.
    pub target: String,
    /// How the host keeps it.
    pub kind: DeliveryKind,
    /// The SELinux option of the mount, if it has one.
    pub selinux: String,
    /// The original, which its host mounts in place of a copy. The read-only copies on other hosts follow it.
    pub original: Option<Original>,
    /// The file or folder itself, and then all that is in it. A folder comes before its content.
    pub entries: Vec<Entry>,
    /// For a path that is too large for `entries`: the id under which the hosts send it to each other.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tree: Option<String>,
}

/// How a host keeps a [`Delivery`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryKind {
    /// It is on the disk as long as the container exists.
    #[default]
    ReadOnly,
    /// It is one file. Once a container has changed it, it stays. Only a global service gets such a file for each
    /// host, but the templates of earlier releases have it for any service.
    Writable,
    /// It is read-only, and only in memory.
    Secret,
}

/// A path on the home host.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Original {
    /// The home host.
    pub host: String,
    /// The absolute path there.
    pub path: String,
}

/// A file, a folder or a symbolic link of a [`Delivery`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The path below the first entry, whose own path is empty.
    pub path: String,
    /// The permissions.
    pub mode: u32,
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// Its kind, with its bytes or its target.
    pub content: Content,
}

/// What an [`Entry`] is.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    /// A folder.
    Folder,
    /// A file with these bytes.
    File(#[serde(with = "in_base64")] Vec<u8>),
    /// A symbolic link to this path.
    Link(String),
}

pub(crate) mod in_base64 {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode(bytes))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        STANDARD.decode(String::deserialize(from)?).map_err(serde::de::Error::custom)
    }
}

/// What `docker login` has stored for a registry.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Credentials {
    /// The registry's address.
    pub server: String,
    /// The user's name.
    pub username: String,
    /// The password.
    pub password: String,
    /// A token that takes the place of name and password.
    pub identity_token: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("server", &self.server).finish_non_exhaustive()
    }
}
