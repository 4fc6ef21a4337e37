//! What the ingress needs of the server that it runs on.

use std::fmt;
use std::sync::Arc;

use client::Client;

/// The server that carries out a command, or leads. Cheap to clone.
#[derive(Clone)]
pub struct Server {
    /// The store.
    pub client: Client,
    /// This server's name.
    pub name: String,
    /// Returns whether this release has founded the cluster. An upgraded one keeps its earlier defaults.
    pub is_new_cluster: Arc<dyn Fn() -> bool + Send + Sync>,
    /// Returns the cluster's id, once it has one. A restore doesn't change it.
    pub cluster_id: Arc<dyn Fn() -> Option<String> + Send + Sync>,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}
