//! What a project declares beside its services: networks, volumes, secrets, configs and models.

use super::record::record;
use super::{Extensions, Mapping};

record! {
    /// An entry of the top-level `networks`.
    pub struct Network {
        /// The network's name, by default `PROJECT_KEY`.
        pub name: String,
        /// The driver.
        pub driver: String,
        /// The driver's options.
        pub driver_opts: Mapping = pairs,
        /// The addresses.
        pub ipam: Ipam [always],
        /// Whether the network exists outside of the project.
        pub external: bool,
        /// Whether the network has no route to the outside.
        pub internal: bool,
        /// Whether other containers may join.
        pub attachable: bool,
        /// The labels.
        pub labels: Mapping = pairs,
        /// Whether containers get IPv4 addresses.
        pub enable_ipv4: Option<bool>,
        /// Whether containers get IPv6 addresses.
        pub enable_ipv6: Option<bool>,
    }
    beside {
        /// The keys that begin with `x-`.
        pub extensions: Extensions,
    }
}

record! {
    /// The addresses of a network.
    pub struct Ipam {
        /// The driver that assigns addresses.
        pub driver: String,
        /// The subnets.
        pub config: Vec<IpamPool>,
        /// The driver's options.
        pub options: Mapping,
    }
}

record! {
    /// A subnet of a network.
    pub struct IpamPool {
        /// The subnet, such as `10.5.0.0/24`.
        pub subnet: String,
        /// The gateway's address.
        pub gateway: String,
        /// The part of the subnet from which addresses are assigned.
        pub ip_range: String,
        /// The addresses that are not assigned, by name.
        pub aux_addresses: Mapping,
    }
}

record! {
    /// An entry of the top-level `volumes`.
    pub struct Volume {
        /// The volume's name, by default `PROJECT_KEY`.
        pub name: String,
        /// The driver.
        pub driver: String,
        /// The driver's options.
        pub driver_opts: Mapping = pairs,
        /// Whether the volume exists outside of the project.
        pub external: bool,
        /// The labels.
        pub labels: Mapping = pairs,
    }
    beside {
        /// The keys that begin with `x-`.
        pub extensions: Extensions,
    }
}

record! {
    /// An entry of the top-level `secrets`.
    pub struct Secret {
        /// The secret's name, by default `PROJECT_KEY`.
        pub name: String,
        /// The file with the value, as an absolute path.
        pub file: String,
        /// The variable of the project's environment that has the value.
        pub environment: String,
        /// Whether the secret exists outside of the project.
        pub external: bool,
        /// The labels.
        pub labels: Mapping = pairs,
        /// The driver.
        pub driver: String,
        /// The driver's options.
        pub driver_opts: Mapping = pairs,
        /// The driver that expands templates in the value.
        pub template_driver: String,
    }
}

record! {
    /// An entry of the top-level `configs`.
    pub struct Config {
        /// The config's name, by default `PROJECT_KEY`.
        pub name: String,
        /// The file with the value, as an absolute path.
        pub file: String,
        /// The variable of the project's environment that has the value.
        pub environment: String,
        /// The value itself.
        pub content: String,
        /// Whether the config exists outside of the project.
        pub external: bool,
        /// The labels.
        pub labels: Mapping = pairs,
        /// The driver that expands templates in the value.
        pub template_driver: String,
    }
}

record! {
    /// An entry of the top-level `models`.
    pub struct Model {
        /// The model's name in the project.
        pub name: String,
        /// The model's reference.
        pub model: String,
        /// The size of the context, in tokens.
        pub context_size: i64,
        /// The options for the inference engine.
        pub runtime_flags: Vec<String>,
    }
}
