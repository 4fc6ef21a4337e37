//! What a host needs to create the containers of a service. It has secrets, so only the hosts that run
//! these containers can read it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::records::Image;

/// The description of a service's containers. Any change to it replaces them, so it has nothing of
/// their number, their placement or their dependencies.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Template {
    /// The image.
    pub image: Image,
    /// The body of the Engine's request `POST /containers/create`. The host adds the image, the
    /// networks, the deliveries and the labels that differ between copies.
    pub(crate) request: Map<String, Value>,
    /// The networks, the main one first.
    pub(crate) endpoints: Vec<Endpoint>,
    /// The named volumes, by their full names.
    pub(crate) volumes: BTreeMap<String, NamedVolume>,
    /// The travelling files, the secrets and the configs.
    pub(crate) deliveries: Vec<Delivery>,
    /// The commands that run in the container after its start, as the Engine's requests for an exec.
    pub(crate) post_start: Vec<Map<String, Value>>,
    /// The same before it is stopped.
    pub(crate) pre_stop: Vec<Map<String, Value>>,
    /// Whether the host fills in Swarm's placeholders, such as `{{.Node.ID}}`.
    pub(crate) has_placeholders: bool,
}

impl std::fmt::Debug for Template {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Template").field("image", &self.image).finish_non_exhaustive()
    }
}

/// How a container joins a network.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Endpoint {
    /// The network's full name.
    pub(crate) network: String,
    /// Whether it may be a network that only this Engine has.
    pub(crate) is_external: bool,
    /// The Engine's `EndpointSettings`. The host adds the container's name to the aliases.
    pub(crate) settings: Map<String, Value>,
}

/// How a named volume is created on a host that lacks it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NamedVolume {
    /// Whether it must exist already.
    pub(crate) is_external: bool,
    pub(crate) driver: String,
    pub(crate) options: BTreeMap<String, String>,
    pub(crate) labels: BTreeMap<String, String>,
}

/// A file or a folder that the host writes to its disk and mounts into the container.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Delivery {
    /// What the user calls it, such as `./nginx.conf`. It is never used as a path.
    pub(crate) name: String,
    /// The path in the container.
    pub(crate) target: String,
    pub(crate) kind: DeliveryKind,
    /// The SELinux option of the mount, if it has one.
    pub(crate) selinux: String,
    /// The original, which its host mounts in place of a copy.
    pub(crate) original: Option<Original>,
    /// The file or folder itself, and then all that is in it. A folder comes before its content.
    pub(crate) entries: Vec<Entry>,
}

/// How a host keeps a [`Delivery`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DeliveryKind {
    /// It is on the disk as long as the container exists.
    #[default]
    ReadOnly,
    /// It is one file. Once a container has changed it, it stays.
    Writable,
    /// It is read-only, and only in memory.
    Secret,
}

/// A path on the home host.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Original {
    pub(crate) host: String,
    pub(crate) path: String,
}

/// A file, a folder or a symbolic link of a [`Delivery`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The path below the first entry, whose own path is empty.
    pub(crate) path: String,
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) content: Content,
}

/// What an [`Entry`] is.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Content {
    Folder,
    File(#[serde(with = "in_base64")] Vec<u8>),
    Link(String),
}

mod in_base64 {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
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
