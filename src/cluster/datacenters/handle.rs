//! [`Datacenters`]: its start and stop, and its place behind a [`Client`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base::model::{Consistency, Feature, Index, MemberList, Query, Unavailable};
use base::time;
use bytes::Bytes;
use client::{Backend, Client, Datacenter, Forwarded, Links, Request, Response};
use futures::future::{BoxFuture, join_all};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::forward::Ways;
use crate::host::{Host, Options};
use crate::messages::to_json;
use crate::state::{Inner, Target};
use crate::wire::Listener;

/// How long a server that leaves or stops waits for the others.
const HANDOVER_MAX: Duration = Duration::from_secs(2);
/// How long the other servers may still use a connection after this one has seen its replacement.
const HANDOVER_LAG: Duration = Duration::from_millis(400);
const HANDOVER_ROUND: Duration = Duration::from_millis(20);

/// The links of one server to other datacenters. Cheap to clone.
#[derive(Clone)]
pub struct Datacenters {
    pub(crate) inner: Arc<Inner>,
}

impl fmt::Debug for Datacenters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Datacenters").finish_non_exhaustive()
    }
}

impl Datacenters {
    /// Keeps the stored links connected until [`Self::stop`]. `client` uses this server's own replica.
    pub fn start(
        options: Options,
        client: Client,
        members: watch::Receiver<MemberList>,
        host: Arc<dyn Host>,
    ) -> Self {
        let inner = Arc::new(Inner::new(options, client, members, host));
        inner.tasks.spawn_until_shutdown(Arc::clone(&inner).supervise());
        Self { inner }
    }

    /// Accepts the connections of other datacenters on this port.
    pub fn accept(&self, port: TcpListener) {
        let inner = Arc::clone(&self.inner);
        let listener = Listener::new(port, inner.options.shared.clone());
        self.inner.tasks.spawn_until_shutdown(async move {
            listener.run(move |incoming| Box::pin(Arc::clone(&inner).welcome(incoming))).await;
        });
    }

    /// Records why this server has no port for links, or that it has one.
    pub fn set_port_problem(&self, problem: Option<String>) {
        self.inner.state.lock().port_problem = problem;
    }

    /// Why this server has no port for links.
    pub fn port_problem(&self) -> Option<String> {
        self.inner.state.lock().port_problem.clone()
    }

    /// A client for [`Client::in_datacenter`] whose requests never take a relay.
    pub fn direct_client(&self) -> Client {
        Client::local(Direct(self.clone()))
    }

    /// Announces that this server leaves its cluster. For the last server, no other could do that later.
    pub async fn leave(&self) {
        let inner = &self.inner;
        inner.state.lock().is_leaving = true;
        let connections = inner.state.lock().held.clone();
        let announced = connections
            .into_iter()
            .map(|held| async move { held.announce(&inner.announcement(&held.way.link)).await });
        drop(tokio::time::timeout(HANDOVER_MAX, join_all(announced)).await);
    }

    /// Gives the other servers a moment to take over, and closes all connections.
    pub async fn stop(&self) {
        let inner = &self.inner;
        inner.state.lock().is_stopping = true;
        inner.update();
        let (mut free, until) = (time::now(), time::now() + HANDOVER_MAX);
        while time::now() < until {
            if self.awaits_takeover() {
                free = time::now() + HANDOVER_LAG;
            }
            if time::now() >= free && !inner.state.lock().held.iter().any(|held| held.is_busy()) {
                break;
            }
            tokio::time::sleep(HANDOVER_ROUND).await;
        }
        inner.tasks.stop_tasks().await;
        inner.table.send_modify(|table| {
            table.targets.values_mut().for_each(|target| *target = Target::Down);
        });
    }

    fn awaits_takeover(&self) -> bool {
        let state = self.inner.state.lock();
        state.reports.values().any(|(_, report)| !report.is_yielding)
            && state.used.values().any(|offer| offer.way.holder == self.inner.options.node)
    }
}

impl Links for Datacenters {
    fn forward(&self, request: Forwarded) -> BoxFuture<'_, Result<Response, Unavailable>> {
        Box::pin(self.inner.forward(request, Ways::Any))
    }

    fn datacenters(&self) -> Vec<Datacenter> {
        self.links().into_iter().map(|link| link.datacenter).collect()
    }

    fn answer_server(&self, message: Bytes) -> BoxFuture<'_, Result<Response, Unavailable>> {
        Box::pin(self.inner.answer_server(message))
    }
}

/// The backend of [`Datacenters::direct_client`].
struct Direct(Datacenters);

impl Backend for Direct {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, Unavailable>> {
        Box::pin(async move {
            match request {
                Request::Forward(request) => self.0.inner.forward(*request, Ways::Direct).await,
                Request::Datacenters => Ok(Response::Encoded(to_json(&self.0.datacenters()))),
                _ => Err(Unavailable::NoPath),
            }
        })
    }

    fn changed_now(&self, _: &Query, _: Consistency) -> Option<Index> {
        None
    }

    fn last_contact(&self) -> Duration {
        self.0.inner.client.last_contact()
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.0.inner.client.leader_changed())
    }

    fn supports(&self, feature: Feature) -> bool {
        self.0.inner.client.supports(feature)
    }
}
