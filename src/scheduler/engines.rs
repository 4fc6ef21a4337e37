//! The way to the Docker Engine of any host.

use futures::future::BoxFuture;

/// Connects to the Engines of the fleet. The command line and the servers each have their own way.
pub trait Engines: Send + Sync {
    /// Returns a client of the Engine on `host`, which uses a version of the API that this Engine has.
    fn connect<'a>(
        &'a self,
        host: &'a str,
    ) -> BoxFuture<'a, Result<bollard::Docker, bollard::errors::Error>>;
}
