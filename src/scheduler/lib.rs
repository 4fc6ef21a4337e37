//! Runs Compose projects on all hosts.

pub mod api;
mod engines;
pub mod images;
mod records;
mod runtime;
mod template;
pub mod tunnel;

pub use engines::Engines;
pub use records::{
    Assignment, Attribute, Condition, Constraint, Dependency, Goal, Health, Host, HostSettings,
    Image, Instance, Network, Phase, Placement, Platform, Port, Progress, Project, Report,
    Resources, Restart, Service, Status, Volume, Wanted,
};
pub use runtime::{Container, Creation, Inventory, Runtime, RuntimeError};
pub use template::{Credentials, Template};
