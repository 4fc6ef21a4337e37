//! What a container receives in its file system: mounts, devices, secrets and configs.

use super::record::{choice, record};
use super::{Bytes, FileMode, Mapping};

choice! {
    /// The kind of a mount.
    pub enum MountType {
        /// A named volume, or an anonymous one if the source is empty.
        #[default]
        Volume = "volume",
        /// A path of the host.
        Bind = "bind",
        /// A file system in memory.
        Tmpfs = "tmpfs",
        /// The files of an image.
        Image = "image",
        /// A named pipe, on Windows.
        Npipe = "npipe",
        /// A cluster volume of Swarm.
        Cluster = "cluster",
    }
}

record! {
    /// An entry of a service's `volumes`.
    pub struct Mount {
        /// The kind of the mount.
        pub r#type: MountType [always],
        /// The volume's key, the absolute path on the host, or the image.
        pub source: String,
        /// The path in the container.
        pub target: String,
        /// Whether the container may only read.
        pub read_only: bool,
        /// The consistency, which matters on macOS only.
        pub consistency: String,
        /// The options of a bind mount. The short form always has them.
        pub bind: Option<BindOptions>,
        /// The options of a volume.
        pub volume: Option<VolumeOptions>,
        /// The options of a file system in memory.
        pub tmpfs: Option<TmpfsOptions>,
        /// The options of an image.
        pub image: Option<ImageOptions>,
    }
    beside {
        /// Whether the source of a bind mount was written as a relative path.
        pub relative: bool,
    }
}

record! {
    /// The options of a bind mount.
    pub struct BindOptions {
        /// The SELinux label: `z` for shared or `Z` for private.
        pub selinux: String = selinux,
        /// The propagation, such as `rshared`.
        pub propagation: String,
        /// Whether a missing source is created as a folder. A file's default is true.
        pub create_host_path: bool [unless_true],
        /// How mounts below the source are treated.
        pub recursive: String = recursive,
    }
}

record! {
    /// The options of a mounted volume.
    pub struct VolumeOptions {
        /// The volume's labels.
        pub labels: Mapping = pairs,
        /// Whether a new volume stays empty, in place of receiving the image's files.
        pub nocopy: bool,
        /// The path in the volume that is mounted.
        pub subpath: String,
    }
}

record! {
    /// The options of a file system in memory.
    pub struct TmpfsOptions {
        /// The size.
        pub size: Bytes,
        /// The permission bits.
        pub mode: u32,
    }
}

record! {
    /// The options of a mounted image.
    pub struct ImageOptions {
        /// The path in the image that is mounted.
        pub subpath: String,
    }
}

record! {
    /// An entry of a service's `devices`.
    pub struct Device {
        /// The device on the host, or a CDI name.
        pub source: String,
        /// The path in the container.
        pub target: String,
        /// The permissions, of the letters `rwm`.
        pub permissions: String,
    }
}

record! {
    /// An entry of a service's `secrets` or `configs`.
    pub struct FileReference {
        /// The key of the secret or config.
        pub source: String,
        /// The path in the container. It may be relative, and for a config empty.
        pub target: String,
        /// The file's owner.
        pub uid: String,
        /// The file's group.
        pub gid: String,
        /// The file's permission bits.
        pub mode: Option<FileMode>,
    }
}
