//! The small languages in a project: YAML, env files, variables, and the short forms of values.
//!
//! Each follows Docker Compose, also where that differs from a shell or from YAML 1.2, because
//! existing files depend on it.

mod dialect;
pub(crate) mod env_file;
pub(crate) mod interpolate;
pub(crate) mod mount;
pub(crate) mod port;
pub(crate) mod quantity;
pub(crate) mod scalar;
pub(crate) mod words;
pub(crate) mod yaml;
