//! How a service's image is built, and what happens when its sources change.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer};

use super::record::record;
use super::{Bytes, FileReference, Hook, Mapping, Ulimit, Variables};

record! {
    /// The key `build` of a service.
    pub struct Build {
        /// The folder with the sources, as an absolute path, or a URL.
        pub context: String,
        /// The Dockerfile, relative to the context. It is empty with `dockerfile_inline`.
        pub dockerfile: String,
        /// The text of the Dockerfile.
        pub dockerfile_inline: String,
        /// The privileges that the build may use.
        pub entitlements: Vec<String>,
        /// The build arguments.
        pub args: Variables = variables,
        /// The provenance attestation.
        pub provenance: String = scalar,
        /// The attestation of the bill of materials.
        pub sbom: String = scalar,
        /// The SSH agents and keys that the build may use.
        pub ssh: Vec<SshKey> = ssh_keys,
        /// The image's labels.
        pub labels: Mapping = pairs,
        /// The sources of cached layers.
        pub cache_from: Vec<String>,
        /// The destinations of cached layers.
        pub cache_to: Vec<String>,
        /// Whether the cache is ignored.
        pub no_cache: bool,
        /// The stages for which the cache is ignored.
        pub no_cache_filter: Vec<String>,
        /// Further contexts, by name.
        pub additional_contexts: Mapping = pairs,
        /// Whether base images are always pulled.
        pub pull: bool,
        /// The entries for `/etc/hosts`, sorted, each as `name=address`.
        pub extra_hosts: Vec<String> = sorted,
        /// The isolation technology.
        pub isolation: String,
        /// The network of `RUN` instructions.
        pub network: String,
        /// The stage to build.
        pub target: String,
        /// The secrets that the build may use.
        pub secrets: Vec<FileReference>,
        /// The size of `/dev/shm`.
        pub shm_size: Bytes,
        /// Further names of the image.
        pub tags: Vec<String>,
        /// The limits of the processes.
        pub ulimits: BTreeMap<String, Ulimit>,
        /// The platforms to build for.
        pub platforms: Vec<String>,
        /// Whether the build has all privileges.
        pub privileged: bool,
    }
}

/// An entry of `build.ssh`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SshKey {
    /// The name by which the Dockerfile asks for the key.
    pub id: String,
    /// The key's file. It is empty for the user's agent.
    pub path: String,
}

impl Serialize for SshKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.path.is_empty() {
            serializer.serialize_str(&self.id)
        } else {
            serializer.collect_str(&format_args!("{}={}", self.id, self.path))
        }
    }
}

record! {
    /// The key `develop` of a service.
    pub struct Develop {
        /// The watched paths.
        pub watch: Vec<Watch>,
    }
}

record! {
    /// An entry of `develop.watch`.
    pub struct Watch {
        /// The watched path.
        pub path: String [always],
        /// What a change causes.
        pub action: String [always] = watch_action,
        /// The path in the container.
        pub target: String,
        /// The command of `sync+exec`.
        pub exec: Hook [always],
        /// The patterns of the files that count.
        pub include: Vec<String>,
        /// The patterns of the files that don't count.
        pub ignore: Vec<String>,
        /// Whether the files are copied at the start.
        pub initial_sync: bool,
    }
}
