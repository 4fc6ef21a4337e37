//! What a host needs to create the containers of a service. It has secrets, so only the hosts that run
//! these containers can read it.

use serde::{Deserialize, Serialize};

use super::records::Image;

/// The description of a service's containers. Any change to it replaces them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Template {
    /// The image.
    pub image: Image,
}

/// What `docker login` has stored for a registry.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Credentials {
    /// The registry's address.
    pub server: String,
    /// The user's name.
    pub username: String,
    /// The password.
    pub password: String,
    /// A token that takes the place of name and password.
    pub identity_token: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("server", &self.server).finish_non_exhaustive()
    }
}
