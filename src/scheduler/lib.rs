//! Runs Compose projects on all hosts.

pub mod api;
mod docker;
mod engines;
pub mod images;
mod labels;
mod placeholders;
mod records;
mod runtime;
mod template;
mod translate;
pub mod tunnel;

pub use docker::{Docker, DockerOptions};
pub use engines::Engines;
pub use records::{
    Assignment, Attribute, Condition, Constraint, Dependency, Goal, Health, Host, HostSettings,
    Image, Instance, Network, Phase, Placement, Platform, Port, Progress, Project, Report,
    Resources, Restart, Service, Status, Volume, Wanted,
};
pub use runtime::{Container, Creation, Inventory, Runtime, RuntimeError};
pub use template::{Credentials, Template};
pub use translate::{Context, KEYS, TranslateError, Translated, translate};
