//! Writes: how a command gets to the leader and into the log.
//!
//! A server that does not lead forwards the encoded command to the leader. The leader adds the
//! cluster time and the session renewals that are due, and proposes the command. A command is sent
//! again only if it was certainly not applied. If it is unknown whether the command was applied,
//! the caller gets [`Unavailable::Unknown`], because only the caller knows whether a second write
//! would do harm.

use base::model::{Command, Envelope, Index, Renewal, Unavailable, Written};
use base::{codec, limits, time};
use bytes::Bytes;
use raft::{CallError, ProposeError};
use tokio::time::Instant;

use super::autopilot;
use super::handle::Inner;
use super::leader_requests::{LeaderRequest, LeaderResponse as Response};
use super::requests::STOPPING;

impl Inner {
    /// Writes through the leader.
    pub(super) async fn write(&self, command: &Command) -> Result<Written, Unavailable> {
        self.write_encoded(codec::to_bytes(command)).await
    }

    /// Writes an encoded command through the leader.
    pub(super) async fn write_encoded(&self, bytes: Bytes) -> Result<Written, Unavailable> {
        let _permit = self
            .writes
            .try_acquire()
            .map_err(|_full| Unavailable::TooMany("writes in flight".to_owned()))?;
        self.admit_length(&bytes)?;
        match self.ask_leader(&LeaderRequest::Write(bytes)).await? {
            Response::Written(written) => Ok(written),
            other => Err(other.unexpected()),
        }
    }

    /// Sends a request to the leader, or carries it out on this server if this server leads. If
    /// there is no leader, this function waits until there is one, for `leader_hold` at most.
    pub(super) async fn ask_leader(
        &self,
        request: &LeaderRequest,
    ) -> Result<Response, Unavailable> {
        let until = time::now() + self.options.leader_hold;
        loop {
            let (seen, leads) = self.raft.leader();
            let response = match seen {
                Some(_) if leads => self.answer_as_leader(request.clone()).await,
                Some(leader) => self.forward(leader, request).await,
                None => Response::NotLeader,
            };
            match response {
                Response::NotLeader => self.await_leader(until, seen).await?,
                Response::Unavailable(unavailable) => return Err(unavailable),
                done => return Ok(done),
            }
        }
    }

    async fn forward(&self, leader: raft::NodeId, request: &LeaderRequest) -> Response {
        let bytes = codec::to_bytes(request);
        failpoint!("write.forward.before");
        let called = self.raft.call(leader, bytes, limits::WRITE_TIMEOUT).await;
        failpoint!("write.forward.after");
        match called {
            Ok(answer) => codec::decode(&answer).unwrap_or_else(|error| {
                Response::Unavailable(Unavailable::Unknown(error.to_string()))
            }),
            Err(CallError::NotSent(_)) => Response::NotLeader,
            Err(error) => Response::Unavailable(Unavailable::Unknown(error.to_string())),
        }
    }

    /// Waits for a leader that is not `seen`, for one heartbeat at most. `Ok` means that the caller
    /// should try again, even if no other leader was found.
    async fn await_leader(
        &self,
        until: Instant,
        seen: Option<raft::NodeId>,
    ) -> Result<(), Unavailable> {
        let now = time::now();
        if now >= until {
            return Err(Unavailable::NoLeader);
        }
        let mut leadership = self.raft.leadership();
        let other = leadership.wait_for(|now| now.leader.is_some() && now.leader != seen);
        // Do not wait for long, because the server `seen` may soon lead again.
        let patience = self.options.heartbeat.min(until - now);
        match tokio::time::timeout(patience, other).await {
            Ok(Err(_stopped)) => Err(Unavailable::NotApplied(STOPPING.to_owned())),
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    }

    /// Proposes an encoded command on this server, with the renewals that are due.
    pub(super) async fn propose(&self, command: Bytes) -> Response {
        let due = self.renewals.drain(self.clock.now(self.view.clock()));
        self.propose_with(due, command).await
    }

    /// Proposes an encoded command on this server, with the cluster time and these renewals.
    pub(super) async fn propose_with(&self, renewals: Vec<Renewal>, command: Bytes) -> Response {
        if let Err(refusal) = self.admit(&command) {
            self.renewals.put_back(&renewals);
            return Response::Unavailable(refusal);
        }
        if self.view.index() == Index(0)
            && let Some(failure) = Box::pin(self.initialize_store()).await
        {
            self.renewals.put_back(&renewals);
            return failure;
        }
        self.append(renewals, command).await
    }

    /// Stores the initial settings, so that they get the index 1. Clients see that index on an
    /// empty store too ([`Index::shown`]), so they would not notice a write that got it. The store
    /// itself can't skip it: servers of all versions must give a command the same index.
    ///
    /// After a failure, returns the response for the command that had to wait.
    async fn initialize_store(&self) -> Option<Response> {
        let settings = codec::to_bytes(&autopilot::initial_settings(self));
        match self.append(Vec::new(), settings).await {
            Response::Written(_) => None,
            Response::Unavailable(Unavailable::Unknown(why)) => {
                Some(Response::Unavailable(Unavailable::NotApplied(why)))
            }
            failure => Some(failure),
        }
    }

    /// Appends a command to the log, and waits until it is applied.
    async fn append(&self, renewals: Vec<Renewal>, command: Bytes) -> Response {
        let at = self.clock.now(self.view.clock());
        let envelope = Envelope { at, renewals, command };
        let payload = codec::to_bytes(&envelope);
        failpoint!("write.propose.before");
        let began = time::now();
        let proposed = tokio::time::timeout(limits::WRITE_TIMEOUT, self.raft.propose(payload));
        let error = match proposed.await {
            Ok(Ok(reply)) => {
                failpoint!("write.propose.after");
                self.options.metrics.committed(time::now().duration_since(began));
                return codec::decode(&reply).map_or_else(
                    |error| Response::Unavailable(Unavailable::Unknown(error.to_string())),
                    Response::Written,
                );
            }
            Ok(Err(error)) => error,
            Err(_elapsed) => {
                ProposeError::Unknown(format!("no majority within {:?}", limits::WRITE_TIMEOUT))
            }
        };
        // The command may be lost, so the next command gets its renewals again. Applying a renewal
        // twice does no harm.
        self.renewals.put_back(&envelope.renewals);
        match error {
            ProposeError::NotLeader { .. } => Response::NotLeader,
            ProposeError::NotApplied(why) => Response::Unavailable(Unavailable::NotApplied(why)),
            ProposeError::Unknown(why) => Response::Unavailable(Unavailable::Unknown(why)),
            ProposeError::Stopped => {
                // The fault is often a full disk, which the caller can't see in any other way.
                let fault = self.raft.fault().borrow().clone();
                let why = fault.map_or(STOPPING.to_owned(), |fault| format!("{STOPPING}: {fault}"));
                Response::Unavailable(Unavailable::Unknown(why))
            }
        }
    }
}
