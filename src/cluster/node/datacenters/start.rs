//! Starts and stops the links of a server.

use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Tasks;
use base::model::{Member, Unavailable, host_port};
use base::telemetry::DatacenterFigures;
use client::{Credential, LinkCall, Request, Response, SendError, ServerClientOptions};
use datacenters::{Datacenters, Host, LinkStatus, Options, Shared};
use futures::future::BoxFuture;
use server::replica::{Replica, ServerClient};
use tokio::sync::mpsc;

use super::join::join;
use super::port::Port;
use crate::link_calls::LinkCalls;
use crate::local::LocalNode;
use crate::start::Core;
use crate::{NodeError, options};

/// See [`ServerClientOptions::patience`].
const PATIENCE: Duration = Duration::from_secs(2);

/// The running links of a server.
pub(crate) struct Wan {
    pub(crate) links: Datacenters,
    replica: Replica,
    server: Arc<Server>,
    join_failure: mpsc::Receiver<NodeError>,
}

impl Wan {
    /// Returns `None` on an agent without a server. `tasks` must stop before the links.
    pub(crate) fn start(local: &LocalNode, core: &Core, port: Port, tasks: &Tasks) -> Option<Self> {
        let (replica, config) = (core.role.replica()?.clone(), &local.config);
        let options = Options {
            datacenter: config.datacenter.clone(),
            primary: config.wan.primary_datacenter.clone(),
            node: config.node_name.clone(),
            shared: Shared {
                identity: Some(local.identity.clone()),
                configured: local.configured.clone(),
                domain: config.domain.clone(),
                allowed_networks: config.wan.allowed_networks.clone(),
            },
            wait_default: config.default_query_time,
            wait_max: config.max_query_time,
            reconnect_timeout: config.wan.reconnect_timeout,
        };
        let server = Arc::new(Server::new(local, core, replica.clone()));
        let host = Arc::<Server>::clone(&server);
        let links = Datacenters::start(options, core.role.client(), core.members.clone(), host);
        replica.set_links(Some(Arc::new(links.clone())));
        let mut primary = links.direct_client();
        if config.wan.names_primary || config.wan.primary_datacenter != config.datacenter {
            primary = primary.in_datacenter(&config.wan.primary_datacenter);
        }
        tasks.spawn_until_shutdown(replica.copy_tokens(
            primary,
            core.acl.clone(),
            config.wan.copies_tokens,
        ));
        port.serve(&links, tasks);

        let measured = links.clone();
        core.metrics
            .report_datacenters(move || measured.links().into_iter().map(figures).collect());
        let (failed, join_failure) = mpsc::channel(1);
        let (joining, wan) = (links.clone(), config.wan.clone());
        tasks.spawn_until_shutdown(async move {
            if let Err(error) = join(&joining, &wan).await {
                drop(failed.try_send(error));
            }
        });
        Some(Self { links, replica, server, join_failure })
    }

    /// Waits until the options have joined their datacenters, or have failed for good. Cancel safe.
    pub(crate) async fn join_failure(&mut self) -> Option<NodeError> {
        self.join_failure.recv().await
    }

    /// Hands the connections to other servers, and drops the references that keep the replica alive.
    pub(crate) async fn stop(self, core: &Core) {
        self.links.stop().await;
        self.replica.set_links(None);
        core.metrics.report_datacenters(Vec::new);
        self.server.others.stop().await;
    }
}

fn figures(link: LinkStatus) -> DatacenterFigures {
    DatacenterFigures {
        name: link.datacenter.name,
        is_up: link.datacenter.is_up,
        round_trip: link.datacenter.round_trip,
        requests: link.requests,
        failures: link.failures,
        waiting: link.waiting as u64,
    }
}

/// This server, as its links use it.
struct Server {
    calls: LinkCalls,
    others: ServerClient,
}

impl Server {
    fn new(local: &LocalNode, core: &Core, replica: Replica) -> Self {
        let (gossip, agent, identity) = (core.gossip.clone(), core.agent.clone(), &local.identity);
        let calls = LinkCalls::new(replica, gossip, agent, identity.clone(), &options::http(local));
        let client::RemoteOptions { number, datacenter, streams, .. } = options::remote(local);
        let options = ServerClientOptions { number, datacenter, patience: PATIENCE, streams };
        Self { calls, others: ServerClient::with_identity(&options, identity) }
    }
}

impl Host for Server {
    fn answer(
        &self,
        credential: Credential,
        call: LinkCall,
    ) -> BoxFuture<'_, Result<Response, Unavailable>> {
        Box::pin(self.calls.answer(credential, call))
    }

    fn ask_server<'a>(
        &'a self,
        server: &'a Member,
        request: &'a Request,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Response, SendError>> {
        let address = host_port(&server.address, server.server_port);
        Box::pin(async move { self.others.send(server.raft, &address, request, limit).await })
    }
}
