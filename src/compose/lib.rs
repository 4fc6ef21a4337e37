//! Reads Compose files as Docker Compose does.

mod error;
mod load;
mod model;
mod options;

pub use error::Error;
pub use load::{load, project_name};
pub use model::*;
pub use options::Options;
