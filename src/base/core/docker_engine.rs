//! Clients of this host's Docker Engine, whose requests name a version of its API.
//!
//! An Engine answers a request without a version in its newest format, which a later Engine may change. A client may
//! outlive an upgrade of the Engine, so each request gets the version from here: the Engine's own version, or the newest
//! that bollard knows. No fixed one would do, because Engine 20.10 ends at 1.41 and Engine 29.0 begins at 1.44.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bollard::errors::Error;
use bollard::{BollardRequest, Docker};

/// Where the Engine listens, unless `DOCKER_HOST` says otherwise.
pub const DEFAULT_ADDRESS: &str = "unix:///var/run/docker.sock";
/// How long an Engine may take to say its version.
const VERSION_WAIT_MAX: Duration = Duration::from_secs(10);

/// The second number of the version that this host's Engine has last agreed to; 0 before it was asked.
static LOCAL_VERSION: AtomicUsize = AtomicUsize::new(0);

/// Returns a client of the Engine at `DOCKER_HOST` or at the default socket, without sending a request. Its requests
/// have the version that [`connect`] has last found.
///
/// # Errors
///
/// If the address is invalid, or the socket is missing.
#[expect(clippy::disallowed_methods, reason = "Docker's own variable")]
pub fn client() -> Result<Docker, Error> {
    // The current Docker context doesn't count, because it may lead to the Engine of another host.
    let address = std::env::var("DOCKER_HOST");
    let docker = Docker::connect_with_host(address.as_deref().unwrap_or(DEFAULT_ADDRESS))?;
    let pin = |request| with_version(request, LOCAL_VERSION.load(Ordering::Relaxed));
    Ok(docker.with_request_modifier(pin))
}

/// Like [`client`], but first asks the Engine for its version, which an upgrade may have changed. If there is no answer,
/// the caller's own request will report that.
///
/// # Errors
///
/// Those of [`client`].
pub async fn connect() -> Result<Docker, Error> {
    let docker = client()?;
    if let Ok(Ok(negotiated)) =
        tokio::time::timeout(VERSION_WAIT_MAX, Box::pin(docker.clone().negotiate_version())).await
    {
        LOCAL_VERSION.store(negotiated.client_version().minor_version, Ordering::Relaxed);
    }
    Ok(docker)
}

/// Like [`connect`] for a frequent caller. It asks for the version only if nobody has so far.
///
/// # Errors
///
/// Those of [`client`].
pub async fn connect_once() -> Result<Docker, Error> {
    if LOCAL_VERSION.load(Ordering::Relaxed) == 0 { connect().await } else { client() }
}

/// Puts the version `1.minor` before a request's path. With 0, and for the question for the version, the path stays.
fn with_version(mut request: BollardRequest, minor: usize) -> BollardRequest {
    let mut parts = request.uri().clone().into_parts();
    let path = parts.path_and_query.as_ref().map_or("/", |path| path.as_str());
    if minor == 0 || path.starts_with("/version") || path.starts_with("/v1.") {
        return request;
    }

    parts.path_and_query = format!("/v1.{minor}{path}").parse().ok();
    if let Ok(uri) = parts.try_into() {
        *request.uri_mut() = uri;
    }
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_but_that_for_the_version_gets_it_once() {
        for (uri, minor, expected) in [
            (
                "unix://2f61/containers/json?all=true",
                41,
                "unix://2f61/v1.41/containers/json?all=true",
            ),
            ("http://docker/v1.44/info", 41, "http://docker/v1.44/info"),
            ("http://docker/version", 41, "http://docker/version"),
            ("http://docker/info", 0, "http://docker/info"),
        ] {
            let mut request = BollardRequest::new(bollard::body_full(bytes::Bytes::new()));
            *request.uri_mut() = uri.parse().unwrap();
            assert_eq!(with_version(request, minor).uri(), expected);
        }
    }
}
