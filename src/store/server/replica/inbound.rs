//! Receives the requests of other processes, and sends the answers.
//!
//! Two kinds of requests arrive over the peer protocol: servers ask the leader
//! ([`LeaderRequest`]), and agents without a replica ask any server ([`Request`]). This module
//! decodes them, has `access` check the agents' requests, limits how many of these run at once, and
//! encodes the answers.
//!
//! An agent's renewal goes before its other work: it has permits of its own, and doesn't queue on the busy runtime.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use access::Presented;
use base::model::{Command, Query, Unavailable};
use base::{codec, limits};
use bytes::Bytes;
use client::{Action, Credential, Request, Response};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use raft::{Admitted, ConnectionRefusal, Inbound, NodeId, TakeStream};
use tokio::runtime::Handle;
use tokio::sync::{RwLock, Semaphore};
use tokio::task::AbortHandle;

use super::access::{Access, Sender, admit, admit_callback, without_tokens};
use super::handle::{Inner, Replica};
use super::leader_requests::{LeaderRequest, LeaderResponse};
use super::requests::is_stopping;

/// How long a stopping server waits for the requests of agents at most, and for those of servers.
const DRAIN_MAX: std::time::Duration = std::time::Duration::from_secs(3);
/// An encoded [`Request::Renew`] is not longer than this.
const RENEWAL_BYTES_MAX: usize = 64;

/// Answers the requests of other servers and of agents. Until the replica has started, other
/// servers get the answer that this server does not lead. Agents get the answer that they should
/// try another server.
///
/// Each connection gets a copy that knows its caller.
#[derive(Clone)]
pub(super) struct RequestHandler {
    inner: Arc<OnceLock<Arc<Inner>>>,
    access: Arc<Access>,
    presented: Arc<Presented>,
    /// The runtime for the requests of agents. Raft's own tasks have another runtime, so that no
    /// request delays a heartbeat.
    runtime: Handle,
}

impl RequestHandler {
    /// Creates a handler that runs the requests of agents on the current runtime.
    pub(super) fn new(access: Arc<Access>) -> Self {
        let presented = Arc::new(Presented::GossipKey { number: 0 });
        Self { inner: Arc::default(), access, presented, runtime: Handle::current() }
    }

    /// From this call on, `inner` answers the requests.
    pub(super) fn open(&self, inner: &Arc<Inner>) {
        assert!(self.inner.set(Arc::clone(inner)).is_ok(), "a replica starts once");
    }
}

impl Inbound for RequestHandler {
    fn call(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Bytes> {
        let inner = self.inner.get().map(Arc::clone);
        async move {
            let response = match (inner, codec::decode_entry::<LeaderRequest>(&request)) {
                (Some(inner), Ok(request)) => {
                    // This fails only when the server no longer leads, and so answers at once.
                    let _under_way = inner.agents.forwarded.try_read();
                    inner.answer_as_leader(request).await
                }
                (None, _) => LeaderResponse::NotLeader,
                (_, Err(error)) => {
                    tracing::warn!(from, %error, "cannot decode a request of another server");
                    LeaderResponse::Unavailable(Unavailable::NotApplied(error.to_string()))
                }
            };
            codec::to_bytes(&response)
        }
        .boxed()
    }

    fn agent(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Bytes> {
        let inner = self.inner.get().map(Arc::clone);
        let presented = Arc::clone(&self.presented);
        // While the tables are being written, Raft's thread would have to wait for them.
        let is_readable = |inner: &Arc<Inner>| !inner.view.is_being_written();
        if is_renewal(&request) && inner.as_ref().is_some_and(is_readable) {
            return answer_agent(inner, from, presented, request).boxed();
        }

        let runtime = self.runtime.clone();
        async move {
            let work = runtime.spawn(answer_agent(inner, from, presented, request));
            let _abort = AbortOnDrop(work.abort_handle());
            work.await.unwrap_or_else(|error| {
                tracing::error!(from, %error, "a request of an agent failed");
                let why = Unavailable::Unknown("the server failed at it".to_owned());
                codec::to_bytes(&Response::Unavailable(why))
            })
        }
        .boxed()
    }

    fn admit(
        &self,
        credentials: &[u8],
        as_node: bool,
    ) -> Result<Option<Admitted>, ConnectionRefusal> {
        // An encryption without identities reports no credentials.
        let presented = codec::decode(credentials).unwrap_or(Presented::GossipKey { number: 0 });
        let revoked = admit(&self.access, presented.clone(), as_node).map_err(ConnectionRefusal)?;
        let inbound = Arc::new(Self { presented: Arc::new(presented), ..self.clone() });
        Ok(Some(Admitted { inbound, revoked }))
    }

    fn admit_stream(&self, credentials: &[u8]) -> Result<TakeStream, ConnectionRefusal> {
        let presented = codec::decode(credentials).unwrap_or(Presented::GossipKey { number: 0 });
        admit_callback(&self.access, &presented).map_err(ConnectionRefusal)
    }
}

/// Decodes only short requests, because this runs on Raft's runtime.
fn is_renewal(request: &[u8]) -> bool {
    request.len() <= RENEWAL_BYTES_MAX && matches!(codec::decode(request), Ok(Request::Renew(_)))
}

/// Aborts a task when it is dropped.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Limits how many requests of agents this server handles at once.
pub(super) struct AgentBounds {
    requests: Semaphore,
    renewals: Semaphore,
    backups: Semaphore,
    /// Each request that another server has forwarded holds this for reading.
    forwarded: RwLock<()>,
    is_draining: AtomicBool,
}

impl Default for AgentBounds {
    fn default() -> Self {
        Self {
            requests: Semaphore::new(limits::AGENT_REQUESTS_MAX),
            renewals: Semaphore::new(limits::AGENT_REQUESTS_MAX),
            backups: Semaphore::new(limits::ARCHIVES_MAX),
            forwarded: RwLock::new(()),
            is_draining: AtomicBool::new(false),
        }
    }
}

/// Decodes an agent's request, carries it out, and encodes the answer.
async fn answer_agent(
    inner: Option<Arc<Inner>>,
    from: NodeId,
    presented: Arc<Presented>,
    request: Bytes,
) -> Bytes {
    let inner = inner.filter(|inner| !inner.agents.is_draining.load(Ordering::Relaxed));
    let response = match (inner, codec::decode::<Request>(&request)) {
        (Some(inner), Ok(request)) => match inner.answer_within_bounds(&presented, request).await {
            Ok(response) => response,
            Err(Unavailable::NotApplied(why)) if is_stopping(&why) => Response::Stopping,
            Err(unavailable) => Response::Unavailable(unavailable),
        },
        // The replica has not started, or is about to stop. The agent should try another server.
        (None, _) => Response::Stopping,
        (_, Err(error)) => {
            tracing::warn!(from, %error, "cannot decode a request of an agent");
            Response::Unavailable(Unavailable::NotApplied(error.to_string()))
        }
    };
    codec::to_bytes(&response)
}

impl Inner {
    /// Sends the new requests of agents to other servers, and finishes those under way. A closed connection
    /// would leave the outcome of their writes unknown.
    pub(super) async fn drain_agents(&self) {
        if self.raft.now().voters.len() < 2 {
            return;
        }
        self.agents.is_draining.store(true, Ordering::Relaxed);
        let timeouts = self.raft.timeouts();
        let finished = async {
            while self.agents.requests.available_permits() < limits::AGENT_REQUESTS_MAX {
                tokio::time::sleep(timeouts.heartbeat / 10).await;
            }
            // The last answers leave, and requests that are on their way get their refusal.
            tokio::time::sleep(timeouts.heartbeat + timeouts.round_trip).await;
        };
        drop(tokio::time::timeout(timeouts.handover().min(DRAIN_MAX), finished).await);
    }

    /// Finishes the requests that other servers have forwarded, after this one has handed its leadership over. Their
    /// entries are committed by the next leader, and the others go on forwarding until they know of that one.
    pub(super) async fn drain_servers(&self) {
        let timeouts = self.raft.timeouts();
        let finished = async {
            drop(self.agents.forwarded.write().await);
            tokio::time::sleep(timeouts.heartbeat + timeouts.round_trip).await;
        };
        drop(tokio::time::timeout(timeouts.handover().min(DRAIN_MAX), finished).await);
    }

    /// Carries out an agent's request if the caller's rights and the limits in [`AgentBounds`] allow it.
    async fn answer_within_bounds(
        self: &Arc<Self>,
        presented: &Presented,
        request: Request,
    ) -> Result<Response, Unavailable> {
        self.authorize(presented, &request).await?;
        // An operation names its own user, so no agent may send one, also in a cluster without identities.
        if let Request::Write(command) | Request::As(_, Action::Write(command)) = &request
            && Command::space_of(command).is_some()
        {
            return Err(Unavailable::NotApplied("only a server may change a keyspace".to_owned()));
        }
        if let Request::Enrol(enrolment) = &request {
            let enrolled = Box::pin(self.enrol(presented, enrolment)).await?;
            return Ok(Response::Enrolled(Box::new(enrolled)));
        }
        let replica = Replica { inner: Arc::clone(self) };
        if matches!(request, Request::Forward(_) | Request::Datacenters | Request::Holder(_)) {
            return Box::pin(replica.answer_about_links(request)).await;
        }
        let too_many = |what: &str| Unavailable::TooMany(what.to_owned());
        // Blocking reads need no permit, because the hub limits them. The links limit failovers.
        let permits = match request {
            Request::Renew(_) => &self.agents.renewals,
            _ => &self.agents.requests,
        };
        let permit = || permits.try_acquire().map_err(|_full| too_many("requests of agents"));
        let may_wait = request.blocks() || matches!(request, Request::As(_, Action::Execute(_)));
        let _request = (!may_wait).then(permit).transpose()?;
        // A backup holds the whole state in memory, so only a few may run at once.
        let _backup = if matches!(
            request,
            Request::Read(Query::Backup, _) | Request::As(_, Action::Read(Query::Backup, _))
        ) {
            let permit = self.agents.backups.acquire();
            let permit = tokio::time::timeout(limits::ARCHIVE_WAIT_MAX, permit).await;
            let full = || too_many("snapshots");
            Some(permit.map_err(|_elapsed| full())?.map_err(|_closed| full())?)
        } else {
            None
        };
        let has_credential = matches!(request, Request::As(..));
        let request = if self.access.tokens.is_on() {
            request.on_behalf_of(&Credential::Host)
        } else {
            request
        };
        let answer = match request {
            Request::As(credential, action) => {
                Box::pin(replica.act(Sender::new(self.origin(presented), credential), action)).await
            }
            request => replica.answer(request).await,
        };
        // An agent that sends no credential may be too old to read the answers to one.
        match answer {
            answer if has_credential => answer,
            Ok(Response::Read(read) | Response::Filtered(read)) => {
                Ok(Response::Read(without_tokens(read)))
            }
            Err(Unavailable::Denied(why)) => Err(Unavailable::NotApplied(why)),
            answer => answer,
        }
    }
}

#[cfg(test)]
mod tests {
    use base::model::SessionId;

    use super::super::tests::{Alone, LIMIT};
    use super::*;

    #[tokio::test]
    async fn a_renewal_needs_neither_the_main_runtime_nor_the_permits_of_other_requests() {
        let server = Alone::start().await;
        let inner = &server.replica.inner;
        let stuck = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let runtime = stuck.handle().clone();
        let handler = RequestHandler { runtime, ..RequestHandler::new(Arc::clone(&inner.access)) };
        handler.open(inner);
        let all = u32::try_from(limits::AGENT_REQUESTS_MAX).unwrap();
        let taken = inner.agents.requests.try_acquire_many(all).unwrap();

        let renewal = codec::to_bytes(&Request::Renew(SessionId(uuid::Uuid::max())));
        let answer = tokio::time::timeout(LIMIT, handler.agent(7, renewal)).await;
        stuck.shutdown_background();
        let answer = codec::decode(&answer.expect("the renewal waits for the runtime")).unwrap();
        assert!(matches!(answer, Response::Renewed(None)), "{answer:?}");
        drop(taken);
        server.end().await;
    }
}
