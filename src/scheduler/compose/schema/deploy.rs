//! The key `deploy` of a service.

use super::record::record;
use super::{Bytes, Duration, Extensions, Mapping};

record! {
    /// A service's copies, their placement, their resources and their updates.
    pub struct Deploy {
        /// The mode, such as `replicated` or `global`.
        pub mode: String,
        /// The number of copies.
        pub replicas: Option<i64>,
        /// The labels of the service, as opposed to those of its containers.
        pub labels: Mapping = pairs,
        /// How the copies are updated.
        pub update_config: Option<UpdateConfig>,
        /// How a failed update is undone.
        pub rollback_config: Option<UpdateConfig>,
        /// The limits and the reservations.
        pub resources: Resources [always],
        /// When a container is restarted. It wins over `restart`.
        pub restart_policy: Option<RestartPolicy>,
        /// The hosts on which the copies may run.
        pub placement: Placement [always],
        /// How clients find the copies: `vip` or `dnsrr`.
        pub endpoint_mode: String,
    }
    beside {
        /// The keys that begin with `x-`.
        pub extensions: Extensions,
    }
}

record! {
    /// The keys `update_config` and `rollback_config`.
    pub struct UpdateConfig {
        /// How many copies are replaced at once. Zero means all.
        pub parallelism: Option<u64>,
        /// The pause between two groups of copies.
        pub delay: Duration,
        /// What follows a failure: `continue`, `rollback` or `pause`.
        pub failure_action: String,
        /// How long a new copy is watched for a failure.
        pub monitor: Duration,
        /// The share of the copies that may fail.
        pub max_failure_ratio: f64,
        /// The order: `stop-first` or `start-first`.
        pub order: String = update_order,
    }
}

record! {
    /// The key `deploy.resources`.
    pub struct Resources {
        /// What a container may use at most.
        pub limits: Option<Limits>,
        /// What is set aside for a container.
        pub reservations: Option<Reservations>,
    }
}

record! {
    /// What a container may use at most.
    pub struct Limits {
        /// The number of processors.
        pub cpus: f64,
        /// The memory.
        pub memory: Bytes,
        /// The number of processes.
        pub pids: i64,
    }
}

record! {
    /// What is set aside for a container.
    pub struct Reservations {
        /// The number of processors.
        pub cpus: f64,
        /// The memory.
        pub memory: Bytes,
        /// The devices, such as GPUs.
        pub devices: Vec<DeviceRequest>,
        /// The resources that hosts declare by name.
        pub generic_resources: Vec<GenericResource>,
    }
}

record! {
    /// A request for devices, such as GPUs.
    pub struct DeviceRequest {
        /// What the devices must be able to do.
        pub capabilities: Vec<String>,
        /// The driver, such as `nvidia`.
        pub driver: String,
        /// The number of devices. -1 means all.
        pub count: i64 = device_count,
        /// The devices, in place of a count.
        pub device_ids: Vec<String>,
        /// The driver's options.
        pub options: Mapping = pairs,
    }
}

record! {
    /// An entry of `generic_resources`.
    pub struct GenericResource {
        /// The kind and the amount.
        pub discrete_resource_spec: Option<DiscreteResource>,
    }
}

record! {
    /// An amount of a resource that hosts declare by name.
    pub struct DiscreteResource {
        /// The resource's name.
        pub kind: String [always],
        /// The amount.
        pub value: i64 [always],
    }
}

record! {
    /// The key `deploy.restart_policy`.
    pub struct RestartPolicy {
        /// When to restart: `none`, `on-failure` or `any`.
        pub condition: String,
        /// The pause before a restart.
        pub delay: Option<Duration>,
        /// How often a restart is tried.
        pub max_attempts: Option<u64>,
        /// How long a container must run for its restart to count as a success.
        pub window: Option<Duration>,
    }
}

record! {
    /// The key `deploy.placement`.
    pub struct Placement {
        /// The conditions that a host must meet.
        pub constraints: Vec<String>,
        /// How the copies are spread.
        pub preferences: Vec<Preference>,
        /// The limit for the copies on one host.
        pub max_replicas_per_node: u64,
    }
}

record! {
    /// An entry of `placement.preferences`.
    pub struct Preference {
        /// The label over whose values the copies are spread.
        pub spread: String,
    }
}
