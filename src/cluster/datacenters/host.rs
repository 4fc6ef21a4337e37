//! What the links need from the server in which they run.

use std::time::Duration;

use base::model::{Member, Unavailable};
use client::{Credential, LinkCall, Request, Response, SendError};
use futures::future::BoxFuture;

use crate::wire::Shared;

/// The gossip tag with a server's port for links, as in Consul. A server without that port lacks it.
pub const PORT_TAG: &str = "wan_join_port";
/// The gossip tag with a server's IP address for links, if that differs from its address in the cluster.
pub const ADDRESS_TAG: &str = "wan_addr";

/// The options of a server's links.
#[derive(Clone, Debug)]
pub struct Options {
    /// The name of this datacenter.
    pub datacenter: String,
    /// The datacenter from which this one copies tokens, or else its own name.
    pub primary: String,
    /// The name of this server.
    pub node: String,
    /// What another datacenter must share with this one to join it without an invitation.
    pub shared: Shared,
    /// The wait of a blocking read that does not specify one.
    pub wait_default: Duration,
    /// Maximum wait of a blocking read.
    pub wait_max: Duration,
    /// How long a joined datacenter may be down before its link is removed; `None` for no limit.
    pub reconnect_timeout: Option<Duration>,
}

/// The server in which the links run.
pub trait Host: Send + Sync + 'static {
    /// Carries out the request of another datacenter. Both arguments are untrusted.
    fn answer(
        &self,
        credential: Credential,
        call: LinkCall,
    ) -> BoxFuture<'_, Result<Response, Unavailable>>;

    /// Sends a request to another server of this datacenter, and waits at most for `limit`.
    fn ask_server<'a>(
        &'a self,
        server: &'a Member,
        request: &'a Request,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Response, SendError>>;
}
