//! What all parts of Portolan share. This crate knows neither the store nor any protocol.
//!
//! Start reading at [`model`], which has the commands, queries and answers.

pub mod admin_socket;
pub mod atomic_file;
pub mod capacity;
pub mod config_error;
pub mod container_naming;
pub mod crypto;
pub mod docker_engine;
pub mod docker_log;
pub mod encoding;
pub mod environment;
pub mod filter;
pub mod full_disk;
pub mod go_flag;
pub mod go_format;
pub mod go_json;
pub mod hcl;
pub mod http_client;
pub mod internet;
pub mod lifecycle;
pub mod limits;
pub mod model;
#[cfg(target_os = "linux")]
pub mod netlink;
pub mod netns;
#[cfg(target_os = "linux")]
pub mod nftables;
pub mod pauses;
pub mod proxy;
pub mod reach;
pub mod rfc3339;
pub mod seal;
#[cfg(target_os = "linux")]
pub mod sockets;
pub mod space;
pub mod spare;
pub mod telemetry;
pub mod terminal;
pub mod time;

pub use support::codec;
#[cfg(feature = "fuzz")]
pub use support::fuzz;
