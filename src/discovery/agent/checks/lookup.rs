//! Looks up the host names of checks.
//!
//! The resolver of the system blocks a thread until it has an answer. If no name server answers, a
//! lookup takes half a minute, and nothing can interrupt it. Lookups run on the threads that also
//! write registrations to disk, so they may only use a part of these threads. Otherwise, a failed
//! name server would prevent the registration of services.

use std::borrow::Cow;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, LazyLock};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::Semaphore;

use super::super::bounds;

/// The host that is meant by an address or a URL that names only a port, such as `:8080`. Source: Go
/// package net, "Dial".
const THIS_HOST: &str = "127.0.0.1";

/// One permit for each lookup that may run. All checks share the permits, because they share the
/// threads.
static PERMITS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| Arc::new(Semaphore::new(bounds::LOOKUPS_MAX)));

/// Adds the host to an address that names only a port.
pub(super) fn with_host(address: &str) -> Cow<'_, str> {
    match address.rsplit_once(':') {
        Some(("" | "[]", port)) => format!("{THIS_HOST}:{port}").into(),
        _ => address.into(),
    }
}

/// The addresses of `host:port`, at least one. An IP address needs no lookup and no thread.
///
/// # Errors
///
/// The errors of the resolver.
pub(super) async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    let address = with_host(address);
    match address.parse() {
        // As in Go, `[::]` means this host with either kind of address.
        Ok(SocketAddr::V6(any)) if any.ip().is_unspecified() => {
            return Ok(vec![any.into(), (Ipv4Addr::LOCALHOST, any.port()).into()]);
        }
        Ok(address) => return Ok(vec![address]),
        Err(_name) => {}
    }
    let address = address.into_owned();
    let found =
        run_lookup(&PERMITS, move || Ok(address.to_socket_addrs()?.collect::<Vec<_>>())).await?;
    if found.is_empty() {
        return Err(io::Error::new(io::ErrorKind::NotFound, "no such host"));
    }
    Ok(found)
}

/// Calls `blocks` on a thread for blocking work, as soon as there is a permit.
async fn run_lookup<T: Send + 'static>(
    permits: &Arc<Semaphore>,
    blocks: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let permit = Arc::clone(permits).acquire_owned().await.map_err(io::Error::other)?;
    let lookup_task = tokio::task::spawn_blocking(move || {
        let found = blocks();
        // Release the permit here, because the caller may stop waiting long before the thread is
        // free.
        drop(permit);
        found
    });
    lookup_task.await.map_err(io::Error::other)?
}

/// The resolver for HTTP clients.
pub(super) struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let found = resolve(&format!("{}:0", name.as_str())).await?;
            Ok(Box::new(found.into_iter()) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::poll;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_dropped_lookup_keeps_its_permit_until_its_thread_is_free() {
        let permits = Arc::new(Semaphore::new(1));
        let (begin, begun) = oneshot::channel();
        let (answer, silence) = mpsc::channel::<()>();
        let mut hangs = Box::pin(run_lookup(&permits, move || {
            begin.send(()).expect("the test waits");
            silence.recv().map_err(io::Error::other)
        }));
        assert!(poll!(&mut hangs).is_pending());
        begun.await.unwrap();
        drop(hangs);
        assert_eq!(permits.available_permits(), 0);
        answer.send(()).unwrap();
        assert_eq!(run_lookup(&permits, || Ok("found")).await.unwrap(), "found");
    }

    #[tokio::test]
    async fn names_and_addresses_are_resolved() {
        let here: SocketAddr = "127.0.0.1:80".parse().unwrap();
        assert!(resolve("[::]:80").await.unwrap().contains(&here));
        assert_eq!(resolve("127.0.0.1:80").await.unwrap(), [here]);
        assert!(resolve("localhost:80").await.unwrap().contains(&here));
        assert!(resolve("nowhere").await.is_err());
        for only_port in [":80", "[]:80"] {
            assert_eq!(resolve(only_port).await.unwrap(), [here]);
        }
    }
}
