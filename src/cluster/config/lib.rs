//! The configuration of an agent, from files, flags and defaults.
//!
//! One table ([`options`]) has all keys and flags with their types, defaults and help. Each source becomes a
//! [`layer`] of checked values; [`load`] merges them in their order, and [`build`] makes a [`Config`].
//! The keys and flags are Consul's; [`unsupported`] handles those without support. Only `node` and `cli`
//! may use this module. All others define their own options, and don't know where a value came from.

mod acl;
mod address_functions;
mod address_template;
mod addresses;
mod autopilot;
mod build;
mod changes;
mod definitions;
mod dns;
mod docker;
mod duration;
mod encrypt;
mod etcd;
mod flag_help;
mod flags;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod http;
mod integer;
mod interfaces;
mod layer;
mod listen;
mod load;
mod new_address;
mod option_table;
mod options;
mod own_address;
mod reference;
mod released;
mod secure;
mod site;
mod template_syntax;
mod tls;
mod unsupported;
mod values;
mod wan;
mod watch_view;
mod watches;
mod zookeeper;

pub use base::environment::{CniEnvironment, Environment, cni_environment, environment, host_name};
pub use changes::OptionValues;
pub use definitions::{Definition, api_name, read_services};
pub use dns::{DnsOptions, RecursorStrategy, Soa};
pub use docker::{ContainerNaming, DockerOptions};
pub use duration::{DurationError, format as format_duration, parse as read_duration};
pub use etcd::EtcdOptions;
pub use integer::{InvalidInteger, read_integer};
pub use interfaces::default_route_address;
pub use listen::{AddressList, ListenAddress, ListenAddresses, UnixSockets};
pub use load::{Format, os_error_text, validate_files};
pub use new_address::{CLUSTER_FILE_HEADER, found_address_line, has_address, outward_addresses};
pub use options::{Kind, OPTIONS, Setting, Support};
pub use own_address::{AddressError, find_address_towards, find_own_address, own_ipv6_address};
pub use released::{Rules, decode_text};
#[expect(deprecated, reason = "they are a part of a release")]
pub use released::{address_towards, own_address, parse_duration, parse_integer, validate};
pub use secure::SecureOptions;
pub use site::SiteOptions;
pub use values::{Config, LimitOptions, LogRotationOptions};
pub use values::{PerformanceOptions, Ports, TelemetryOptions};
pub use wan::WanOptions;
pub use watch_view::{WatchCursor, WatchError, WatchTarget, WatchView};
pub use watches::{WatchHandler, WatchOptions, WatchRequest};
pub use zookeeper::ZooKeeperOptions;

pub use self::tls::TlsOptions;
pub use self::{addresses::Advertise, autopilot::AutopilotOptions, http::HttpOptions};
pub use self::{encrypt::EncryptOptions, layer::ConfigError};
pub use self::{flag_help::flag_help, reference::reference};
