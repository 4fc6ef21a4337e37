//! The option `docker.naming`.

use crate::config_error::ConfigError;

/// How the services of containers are named.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ContainerNaming {
    /// After `SERVICE_NAME`, the Compose service or the image.
    #[default]
    Compose,
    /// With exactly the names, ids and tags of Registrator.
    Registrator,
}

impl ContainerNaming {
    /// Parses the value of `docker.naming`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] with the allowed values.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        match text.to_ascii_lowercase().as_str() {
            "compose" => Ok(Self::Compose),
            "registrator" => Ok(Self::Registrator),
            _ => Err(ConfigError::new(format!(
                "docker.naming must be compose or registrator, not {text:?}"
            ))),
        }
    }
}
