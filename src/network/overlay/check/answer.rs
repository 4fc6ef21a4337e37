//! Takes part in the checks that other hosts ask for.

use std::time::Duration;

use base::lifecycle::Shutdown;
use futures::FutureExt as _;
use futures::future::{BoxFuture, pending};
use tokio::net::UdpSocket;
use tokio::time::sleep;

use super::exchange::{self, EXCHANGE_MAX};
use super::names;
use super::records::{Finding, Request};
use crate::directory::Directory;
use crate::host::Overlay;
use crate::kernel::{CHECK_NUMBER, Network};
use crate::records::ONLY;

/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How often this host tries to create the network. The one of the last check may still be there.
const ATTEMPTS: usize = 5;

/// This host, as it answers checks.
#[derive(Clone)]
pub struct CheckedHost {
    /// Its name in the cluster.
    pub name: String,
    /// The networks of the cluster.
    pub directory: Directory,
    /// The networks on this host, or why it has none.
    pub overlay: Result<Overlay, String>,
}

/// Takes part in all checks until the shutdown.
pub fn answer_checks(host: CheckedHost, mut shutdown: Shutdown) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (mut watcher, mut current) = (host.directory.check_request().watch(), None);
        let mut work: BoxFuture<'_, ()> = pending().boxed();
        loop {
            // Dropping the work ends the network of the check.
            tokio::select! {
                _ = watcher.next() => {
                    let request = watcher.records().get(ONLY).map(|stored| stored.value.clone());
                    if request != current {
                        work = match &request {
                            Some(request) => host.take_part(request.clone()).boxed(),
                            None => pending().boxed(),
                        };
                        current = request;
                    }
                }
                () = &mut work => work = pending().boxed(),
                () = shutdown.wait() => return,
            }
        }
    })
}

impl CheckedHost {
    async fn take_part(&self, request: Request) {
        let (socket, own, overlay) = match self.join(&request).await {
            Ok(joined) => joined,
            Err(problem) => {
                let finding = Finding { problem: Some(problem), ..Finding::default() };
                return self.publish(&request, &finding).await;
            }
        };
        let answer = async {
            let received = exchange::receive(&socket, &request, own);
            let mut finding = match tokio::join!(received, names::check(overlay)) {
                (Ok(received), Ok((containers, unresolved))) => {
                    Finding { received, containers, unresolved, ..Finding::default() }
                }
                (Err(error), _) | (_, Err(error)) => {
                    Finding { problem: Some(error.to_string()), ..Finding::default() }
                }
            };
            let filtered = overlay.inner.kernel.keep_filter().await;
            finding.unfiltered = filtered.err().map(|error| error.kind().to_string());
            self.publish(&request, &finding).await;
            // Other hosts may have started later, and still wait for packets.
            sleep(EXCHANGE_MAX).await;
        };
        tokio::select! {
            never = exchange::send(&socket, &request, own) => match never {},
            () = answer => {}
        }
    }

    /// Joins the network of a check. Returns a socket there, and the index of this host.
    async fn join(&self, request: &Request) -> Result<(UdpSocket, usize, &Overlay), String> {
        let overlay = self.overlay.as_ref().map_err(Clone::clone)?;
        let kernel = &overlay.inner.kernel;
        let Some(own) = request.hosts.iter().position(|host| host.name == self.name) else {
            let mtu = kernel.mtu().await;
            let why =
                mtu.map_or_else(|error| error.to_string(), |_| "it is just joining".to_owned());
            return Err(why);
        };
        let hosts = request.hosts.iter().map(|host| host.address);
        let network = Network::of_hosts(CHECK_NUMBER, request.mtu, hosts);
        let mut last = None;
        for _ in 0..ATTEMPTS {
            let opened = async {
                let namespace = kernel.temporary(&network).await?;
                exchange::open(&namespace, overlay.inner.options.address).await
            };
            match opened.await {
                Ok(socket) => return Ok((socket, own, overlay)),
                Err(error) => last = Some(error.to_string()),
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(last.unwrap_or_default())
    }

    /// Writes what this host has found. The store refuses it if the check is over.
    async fn publish(&self, request: &Request, finding: &Finding) {
        let hold = self.directory.findings().hold(&self.name, finding, request.lease);
        match self.directory.transact(vec![hold]).await {
            Ok(true) => {}
            Ok(false) => tracing::debug!("a check ended too early"),
            Err(error) => tracing::info!(%error, "cannot answer a check of the networks"),
        }
    }
}
