//! Metrics and logs, and what Linux reports about this process and its host.
//!
//! - `table` lists all metrics, `metrics` counts them, and `consul` repeats some under the names
//!   that Consul uses. `usage` has those of services and hosts, and `datacenters` those of links.
//!   Start reading at [`Metrics`].
//! - `logs` writes log lines to a file or to standard error, `rotate` starts new files, and
//!   `monitor` sends lines to clients of the HTTP API.
//! - `process`, `resources` and `host` read `/proc`.
//!
//! This module imports no other module of Portolan. Other modules pass their numbers to
//! [`Metrics`].

mod consul;
mod datacenters;
#[cfg(target_os = "linux")]
mod host;
mod last_problem;
mod logs;
mod metrics;
mod module_names;
mod monitor;
#[cfg(target_os = "linux")]
mod process;
mod resources;
mod rotate;
mod table;
mod usage;

pub use datacenters::DatacenterFigures;
#[cfg(target_os = "linux")]
pub use host::{Cpu, Disk, Host, Memory, host};
pub use last_problem::LastProblem;
pub use logs::{LogError, LogHandle, LogOptions, init_logs};
pub use metrics::{Amount, HttpConnection, Metrics, Sample};
pub use monitor::{
    LogFormat, LogMonitor, LogSubscription, MonitorLimits, TooManySubscribers, log_level,
};
pub use resources::{open_files_threshold, resident_bytes};
pub use rotate::LogRotation;
pub use table::{Gauge, MetricDescription, metric_descriptions};
pub use usage::{UseGauge, UseSeries};
