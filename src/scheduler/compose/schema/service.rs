//! A service, with all keys that the format has.

use std::collections::BTreeMap;

use super::record::record;
use super::{
    BlkioConfig, Build, Bytes, CredentialSpec, Dependency, Deploy, Develop, Device, DeviceRequest,
    Duration, EnvFile, Extensions, FileReference, Healthcheck, Hook, Logging, Mapping, Mount,
    Place, Places, Port, Provider, ServiceModel, ServiceNetwork, Ulimit, Variables,
};

record! {
    /// A service. `extends` is resolved, and `env_file` and `label_file` are read.
    pub struct Service {
        /// The profiles, of which one must be active. Without any, the service is always active.
        pub profiles: Vec<String>,
        /// The annotations that the runtime receives.
        pub annotations: Mapping = pairs,
        /// Whether `up` shows the service's output.
        pub attach: Option<bool>,
        /// How the image is built.
        pub build: Option<Build>,
        /// What happens when source files change.
        pub develop: Option<Develop> = nullable,
        /// The limits for block devices.
        pub blkio_config: Option<BlkioConfig>,
        /// The capabilities to add.
        pub cap_add: Vec<String>,
        /// The capabilities to drop.
        pub cap_drop: Vec<String>,
        /// The parent control group.
        pub cgroup_parent: String,
        /// The control group namespace: `host` or `private`.
        pub cgroup: String = cgroup,
        /// The number of usable processors, on Windows.
        pub cpu_count: i64,
        /// The usable percentage of the processors, on Windows.
        pub cpu_percent: f64,
        /// The scheduler's period, in microseconds.
        pub cpu_period: i64,
        /// The processor time in each period, in microseconds.
        pub cpu_quota: i64,
        /// The real-time scheduler's period, in microseconds.
        pub cpu_rt_period: i64,
        /// The real-time processor time in each period, in microseconds.
        pub cpu_rt_runtime: i64,
        /// How many processors the container may use.
        pub cpus: f64,
        /// The processors on which the container may run.
        pub cpuset: String,
        /// The container's weight when processors are scarce.
        pub cpu_shares: i64,
        /// The command, in words. An empty one clears the image's.
        pub command: Option<Vec<String>> [always] = nullable,
        /// The configs that the container receives.
        pub configs: Vec<FileReference>,
        /// The name of the only container.
        pub container_name: String = container_name,
        /// The managed service account, on Windows.
        pub credential_spec: Option<CredentialSpec>,
        /// The services that start first, also those of `links`, `volumes_from` and `service:`.
        pub depends_on: BTreeMap<String, Dependency>,
        /// The copies, their placement, their resources and their updates.
        pub deploy: Option<Deploy> = nullable,
        /// The rules for access to devices.
        pub device_cgroup_rules: Vec<String>,
        /// The host's devices that the container receives.
        pub devices: Vec<Device>,
        /// The DNS servers.
        pub dns: Vec<String>,
        /// The resolver's options.
        pub dns_opt: Vec<String>,
        /// The search domains.
        pub dns_search: Vec<String>,
        /// The container's domain.
        pub domainname: String,
        /// The entry point, in words. An empty one clears the image's.
        pub entrypoint: Option<Vec<String>> [always] = nullable,
        /// The program that manages the service in place of an engine.
        pub provider: Option<Provider>,
        /// The container's variables, with those of `env_file`.
        pub environment: Variables = variables,
        /// The files with variables. They are already read into `environment`.
        pub env_file: Vec<EnvFile> [never],
        /// The ports that are declared but not published.
        pub expose: Vec<String> = scalars,
        /// The links to containers outside of the project.
        pub external_links: Vec<String>,
        /// The entries for `/etc/hosts`, sorted, each as `name=address`.
        pub extra_hosts: Vec<String> = sorted,
        /// The user's additional groups.
        pub group_add: Vec<String> = scalars,
        /// The GPUs that the container receives.
        pub gpus: Vec<DeviceRequest>,
        /// The container's host name.
        pub hostname: String,
        /// The health check.
        pub healthcheck: Option<Healthcheck>,
        /// The image. It may be absent if there is `build`.
        pub image: String,
        /// Whether an init process runs as process 1.
        pub init: Option<bool>,
        /// The IPC namespace.
        pub ipc: String,
        /// The isolation technology.
        pub isolation: String,
        /// The container's labels, with those of `label_file`.
        pub labels: Mapping = pairs,
        /// The files with labels.
        pub label_file: Vec<String>,
        /// The linked services, each as `service` or `service:alias`.
        pub links: Vec<String>,
        /// The log driver and its options.
        pub logging: Option<Logging>,
        /// The limit for memory.
        pub mem_limit: Bytes,
        /// The soft limit for memory.
        pub mem_reservation: Bytes,
        /// The limit for memory and swap together.
        pub memswap_limit: Bytes,
        /// How readily memory is swapped, from 0 to 100.
        pub mem_swappiness: Bytes,
        /// The container's MAC address.
        pub mac_address: String,
        /// The AI models that the service uses.
        pub models: BTreeMap<String, Option<ServiceModel>> = nullable_entries,
        /// The network namespace, in place of `networks`.
        pub network_mode: String,
        /// The networks that the container joins, by their keys.
        pub networks: BTreeMap<String, Option<ServiceNetwork>> = nullable_entries,
        /// Whether the kernel spares the container when memory runs out.
        pub oom_kill_disable: bool,
        /// How readily the kernel kills the container, from -1000 to 1000.
        pub oom_score_adj: i64 = oom_score,
        /// The process namespace.
        pub pid: String = text_or_null,
        /// The limit for the number of processes.
        pub pids_limit: i64,
        /// The image's platform, such as `linux/arm64`.
        pub platform: String,
        /// The published ports.
        pub ports: Vec<Port>,
        /// Whether the container has all privileges.
        pub privileged: bool,
        /// When the image is pulled.
        pub pull_policy: String = pull_policy,
        /// The age after which `pull_policy: refresh` pulls again.
        pub pull_refresh_after: String [never],
        /// Whether the root file system is read-only.
        pub read_only: bool,
        /// When the engine restarts the container.
        pub restart: String,
        /// The OCI runtime.
        pub runtime: String,
        /// The number of copies.
        pub scale: Option<i64>,
        /// The secrets that the container receives.
        pub secrets: Vec<FileReference>,
        /// The options for SELinux, AppArmor and seccomp.
        pub security_opt: Vec<String>,
        /// The size of `/dev/shm`.
        pub shm_size: Bytes,
        /// Whether standard input stays open.
        pub stdin_open: bool,
        /// How long the container may take to stop.
        pub stop_grace_period: Option<Duration>,
        /// The signal that stops the container.
        pub stop_signal: String,
        /// The storage driver's options.
        pub storage_opt: Mapping = pairs,
        /// The kernel's parameters.
        pub sysctls: Mapping = pairs,
        /// The file systems in memory, each as `path` or `path:options`.
        pub tmpfs: Vec<String>,
        /// Whether the container has a terminal.
        pub tty: bool,
        /// The limits of the processes.
        pub ulimits: BTreeMap<String, Ulimit>,
        /// Whether the container receives the engine's socket and the user's credentials.
        pub use_api_socket: bool,
        /// The user that runs the command.
        pub user: String,
        /// The user namespace.
        pub userns_mode: String,
        /// The UTS namespace.
        pub uts: String,
        /// The mounts.
        pub volumes: Vec<Mount>,
        /// The services or containers whose mounts are shared.
        pub volumes_from: Vec<String>,
        /// The command's folder.
        pub working_dir: String,
        /// The commands that run in temporary containers before the start.
        pub pre_start: Vec<Hook>,
        /// The commands that run in the container after its start.
        pub post_start: Vec<Hook>,
        /// The commands that run in the container before it is stopped.
        pub pre_stop: Vec<Hook>,
    }
    beside {
        /// The key under `services`.
        pub name: String,
        /// The keys that begin with `x-`.
        pub extensions: Extensions,
        /// Where the service and its keys were written.
        pub places: Places,
    }
}

impl Service {
    /// Returns where a key was written, such as `volumes`, `volumes.0` or `deploy.replicas`.
    ///
    /// For an empty or absent key, it returns the place of the service.
    pub fn place(&self, key: &str) -> Place {
        self.places.get(key)
    }

    /// Returns the image's name, which is `PROJECT-SERVICE` if the service only has `build`.
    pub fn image_name(&self, project: &str) -> String {
        if self.image.is_empty() { format!("{project}-{}", self.name) } else { self.image.clone() }
    }
}
