//! The way to the Docker Engine of any host.

use std::io;

use futures::future::BoxFuture;

use crate::tunnel::Socket;

/// Connects to the Engines of the fleet. The command line and the servers each have their own way.
pub trait Engines: Send + Sync {
    /// Returns a client of the Engine on `host`, which uses a version of the API that this Engine has.
    fn connect<'a>(
        &'a self,
        host: &'a str,
    ) -> BoxFuture<'a, Result<bollard::Docker, bollard::errors::Error>>;

    /// Opens a stream to the `host::volumes::Keeper` of `host`.
    fn volumes<'a>(&'a self, host: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        let why = format!("there is no way to the volumes of {host}");
        Box::pin(std::future::ready(Err(io::Error::new(io::ErrorKind::Unsupported, why))))
    }
}
