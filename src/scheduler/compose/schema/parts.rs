//! The smaller structures in a service.

use std::collections::BTreeMap;

use serde::Serialize;

use super::record::{choice, record};
use super::{Bytes, Duration, Mapping, Variables};

record! {
    /// A published port.
    pub struct Port {
        /// A name for people.
        pub name: String,
        /// The mode: `ingress`, which is the default, or `host`.
        pub mode: String,
        /// The host's address. Without it, all addresses are used.
        pub host_ip: String = address,
        /// The container's port.
        pub target: u16,
        /// The host's port, or a range such as `9000-9005`. Without it, the engine chooses.
        pub published: String = scalar,
        /// The protocol: `tcp`, which is the default, `udp` or `sctp`.
        pub protocol: String,
        /// The application's protocol, such as `http`.
        pub app_protocol: String,
    }
}

choice! {
    /// What a service waits for.
    pub enum Condition {
        /// The dependency has started.
        #[default]
        ServiceStarted = "service_started",
        /// The dependency is healthy.
        ServiceHealthy = "service_healthy",
        /// The dependency has exited with 0.
        ServiceCompletedSuccessfully = "service_completed_successfully",
    }
}

record! {
    /// An entry of `depends_on`.
    pub struct Dependency {
        /// What the service waits for.
        pub condition: Condition [always],
        /// Whether the service is restarted when the dependency is updated.
        pub restart: bool,
        /// Whether a missing or failed dependency is an error. A file's default is true.
        pub required: bool [always],
    }
}

record! {
    /// How a service joins a network.
    pub struct ServiceNetwork {
        /// Further names of the service in this network.
        pub aliases: Vec<String>,
        /// The driver's options.
        pub driver_opts: Mapping = pairs,
        /// The network with the highest value provides the default route.
        pub gw_priority: i64,
        /// The interface's name in the container.
        pub interface_name: String,
        /// The fixed IPv4 address.
        pub ipv4_address: String,
        /// The fixed IPv6 address.
        pub ipv6_address: String,
        /// The link-local addresses.
        pub link_local_ips: Vec<String>,
        /// The interface's MAC address.
        pub mac_address: String,
        /// The network with the highest value is joined first.
        pub priority: i64,
    }
}

record! {
    /// The key `healthcheck` of a service.
    pub struct Healthcheck {
        /// The check. Its first word is `CMD`, `CMD-SHELL` or `NONE`.
        pub test: Vec<String>,
        /// How long one check may take.
        pub timeout: Option<Duration>,
        /// The pause between two checks.
        pub interval: Option<Duration>,
        /// How many failures in a row make the container unhealthy.
        pub retries: Option<u64>,
        /// How long after the start failures don't count.
        pub start_period: Option<Duration>,
        /// The pause between two checks in the start period.
        pub start_interval: Option<Duration>,
        /// Whether the image's check is turned off.
        pub disable: bool,
    }
}

record! {
    /// A command that runs at some point of a container's life.
    pub struct Hook {
        /// The command, in words.
        pub command: Option<Vec<String>> [always] = nullable,
        /// The image of the temporary container, in `pre_start` only.
        pub image: String,
        /// The user that runs the command.
        pub user: String,
        /// Whether the command has all privileges.
        pub privileged: bool,
        /// The command's folder.
        pub working_dir: String,
        /// The command's variables.
        pub environment: Variables = variables,
        /// Whether the command runs for each copy, in `pre_start` only.
        pub per_replica: bool,
    }
}

record! {
    /// The key `logging` of a service.
    pub struct Logging {
        /// The log driver.
        pub driver: String,
        /// The driver's options.
        pub options: Mapping = pairs,
    }
}

/// A limit of the processes in a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Ulimit {
    /// One value for both limits.
    Single(i64),
    /// Two values.
    Pair {
        /// The limit in force.
        #[serde(skip_serializing_if = "super::record::is_default")]
        soft: i64,
        /// The value up to which a process may raise its limit.
        #[serde(skip_serializing_if = "super::record::is_default")]
        hard: i64,
    },
}

impl Default for Ulimit {
    fn default() -> Self {
        Self::Pair { soft: 0, hard: 0 }
    }
}

impl Ulimit {
    /// Returns the limit in force.
    pub fn soft(self) -> i64 {
        let (Self::Single(soft) | Self::Pair { soft, .. }) = self;
        soft
    }

    /// Returns the value up to which a process may raise its limit.
    pub fn hard(self) -> i64 {
        let (Self::Single(hard) | Self::Pair { hard, .. }) = self;
        hard
    }
}

record! {
    /// The limits for block devices.
    pub struct BlkioConfig {
        /// The container's weight, from 10 to 1000.
        pub weight: u16,
        /// The weights for single devices.
        pub weight_device: Vec<WeightDevice>,
        /// The limits for bytes read in a second.
        pub device_read_bps: Vec<ThrottleDevice>,
        /// The limits for reads in a second.
        pub device_read_iops: Vec<ThrottleDevice>,
        /// The limits for bytes written in a second.
        pub device_write_bps: Vec<ThrottleDevice>,
        /// The limits for writes in a second.
        pub device_write_iops: Vec<ThrottleDevice>,
    }
}

record! {
    /// The container's weight on one block device.
    pub struct WeightDevice {
        /// The device.
        pub path: String [capitalized],
        /// The weight.
        pub weight: u16 [capitalized],
    }
}

record! {
    /// A limit on one block device.
    pub struct ThrottleDevice {
        /// The device.
        pub path: String [capitalized],
        /// The bytes or operations in a second.
        pub rate: Bytes [capitalized],
    }
}

record! {
    /// A managed service account, on Windows.
    pub struct CredentialSpec {
        /// The config that describes the account.
        pub config: String,
        /// The file that describes the account.
        pub file: String,
        /// The value in the registry that describes the account.
        pub registry: String,
    }
}

record! {
    /// A program that manages a service in place of an engine.
    pub struct Provider {
        /// The program.
        pub r#type: String,
        /// The program's options.
        pub options: BTreeMap<String, Vec<String>> = multiple_options,
    }
}

record! {
    /// How a service finds an AI model.
    pub struct ServiceModel {
        /// The variable that receives the model's URL.
        pub endpoint_var: String,
        /// The variable that receives the model's name.
        pub model_var: String,
    }
}

record! {
    /// An entry of `env_file`.
    pub struct EnvFile {
        /// The file, as an absolute path.
        pub path: String,
        /// Whether a missing file is an error. A file's default is true.
        pub required: bool [unless_true],
        /// With `raw`, quotes and variables in the values have no meaning.
        pub format: String = env_file_format,
    }
}
