//! Waits for a reason to stop the node (a signal, a request or a fault), and then stops all
//! modules.
//!
//! A server that leaves keeps its vote while it serves its last requests. After these requests, the
//! server asks the leader to remove it from Raft. Consul removes the server first, and then
//! forwards the server's last reads to the leader. In this program, each server confirms its reads
//! itself, which is not possible after the removal.

use std::net::IpAddr;
use std::time::Duration;

use base::limits::LEAVE_GRACE;
use http_api::LeaveRequest;
use server::replica::Replica;

use super::healing::RestartReason;
use super::reload::Reloading;
use super::signals::{Received, Signals};
use super::start::Node;
use super::{NodeError, kubernetes, systemd};

/// How long the HTTP API and the DNS server may take to finish their last requests.
pub(super) const API_STOP_MAX: Duration = Duration::from_secs(3);
/// How long the task that runs containers may take to stop. For projects with a standby, it has ten seconds for the last
/// snapshots, and then time to fence them if the host is cut off. Gossip, the networks and the store still run meanwhile.
const HOST_STOP_MAX: Duration = Duration::from_secs(18);
/// How long all other tasks may take to stop.
const CORE_STOP_MAX: Duration = Duration::from_secs(5);
/// How long a server waits until the leader has taken its vote. A pod of the Helm chart has 60 seconds to stop.
const RETIRE_MAX: Duration = Duration::from_secs(35);

/// What follows after the node has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Afterwards {
    Exit,
    StartAgain(RestartReason),
}

/// Why the node stops.
enum End {
    /// A signal was received.
    Signal(Received),
    /// A caller of the HTTP API wants this node to leave the cluster.
    Leave(LeaveRequest),
    /// An administrator has given the node another role.
    NewRole,
    /// The node cannot continue.
    Failed(NodeError),
}

impl Node {
    /// Waits until there is a reason to stop the node. If a signal or a request asks the node to
    /// leave the cluster, leaves the cluster first. Then stops the node. Returns an error if the
    /// node could not continue, or has to start again because `new_address` has yielded one.
    pub(super) async fn serve(
        mut self,
        mut signals: Signals,
        reloading: &Reloading<'_>,
        new_address: impl Future<Output = IpAddr>,
        new_role: impl Future<Output = ()>,
    ) -> Result<Afterwards, NodeError> {
        // The node stops after either branch, so a reload that is dropped doesn't matter.
        let end = tokio::select! {
            end = self.wait_for_end(&mut signals, reloading) => end,
            () = new_role => End::NewRole,
            address = new_address => {
                let why = format!("this host's address is now {address}, which needs a restart");
                End::Failed(NodeError::Fault(why))
            }
        };
        let is_terminated = matches!(end, End::Signal(Received::Terminate));
        let (leave, request, outcome) = match end {
            End::Signal(Received::Interrupt) => {
                (self.leave_on_interrupt, None, Ok(Afterwards::Exit))
            }
            End::Signal(_) => (self.leave_on_terminate, None, Ok(Afterwards::Exit)),
            End::Leave(request) => (true, Some(request), Ok(Afterwards::Exit)),
            End::NewRole => (false, None, Ok(Afterwards::StartAgain(RestartReason::NewRole))),
            End::Failed(_) if self.core.role.replica().is_some_and(Replica::heals_by_restart) => {
                (false, None, Ok(Afterwards::StartAgain(RestartReason::HealsDamage)))
            }
            End::Failed(_)
                if self.core.role.replica().is_some_and(Replica::recovers_by_restart) =>
            {
                (false, None, Ok(Afterwards::StartAgain(RestartReason::RecoversWithPeersFile)))
            }
            End::Failed(error) => (false, None, Err(error)),
        };
        // A service manager would kill a process that starts again by itself after this report.
        if systemd::is_watched() || !matches!(outcome, Ok(Afterwards::StartAgain(_))) {
            systemd::report_stopping();
        }
        // No reload will be carried out from now on. Dropping the requests answers their callers.
        self.reload_requests.close();
        while self.reload_requests.try_recv().is_ok() {}
        tracing::info!(leave, "stopping");
        if is_terminated && kubernetes::is_scaled_away().await {
            self.retire().await;
        } else if leave {
            self.leave(request, &mut signals).await;
        }
        self.stop().await;
        outcome
    }

    async fn wait_for_end(&mut self, signals: &mut Signals, reloading: &Reloading<'_>) -> End {
        loop {
            // Every branch is safe to cancel: signals and channels keep what was not received.
            tokio::select! {
                signal = signals.next() => {
                    let stop = match signal {
                        // Nobody waits for the outcome of this reload, which is also logged.
                        Received::Reload => self.reload_until_stop(signals, reloading).await.err(),
                        signal => Some(signal),
                    };
                    if let Some(signal) = stop {
                        return End::Signal(signal);
                    }
                }
                Some(request) = self.reload_requests.recv() => {
                    match self.reload_until_stop(signals, reloading).await {
                        Ok(outcome) => drop(request.send(outcome)), // the caller may have hung up
                        Err(signal) => return End::Signal(signal),
                    }
                }
                Some(request) = self.leave_requests.recv() => return End::Leave(request),
                why = self.core.role.fault() => return End::Failed(NodeError::Fault(why)),
                why = self.core.gossip.join_failed() => return End::Failed(NodeError::Alone(why)),
                Some(error) = async { self.wan.as_mut()?.join_failure().await } => {
                    return End::Failed(error);
                }
                // Without the task that panicked, the node would look healthy but not work. So the
                // node stops.
                () = self.core.tasks.failed() => {
                    let why = "a task panicked; standard error shows where".to_owned();
                    return End::Failed(NodeError::Fault(why));
                }
            }
        }
    }

    /// Leaves the cluster: announces this in gossip, continues to serve requests until other nodes
    /// no longer send any, and asks the leader to remove this server from Raft. A second signal
    /// that stops the node ends the wait.
    ///
    /// A leader first transfers its leadership, because only another leader can remove this server.
    /// `request` and all other waiting requests to leave are answered as soon as the members have
    /// been notified.
    async fn leave(&mut self, request: Option<LeaveRequest>, signals: &mut Signals) {
        if let Some(wan) = &self.wan {
            wan.links.leave().await;
        }
        self.core.role.step_down().await;
        self.core.gossip.leave().await;
        self.leave_requests.close();
        let others = std::iter::from_fn(|| self.leave_requests.try_recv().ok());
        for request in request.into_iter().chain(others) {
            if request.send(()).is_err() {
                tracing::debug!("the caller that asked this node to leave has hung up");
            }
        }
        tracing::info!(drain = ?self.drain, "left the cluster; serving the last requests");
        let drained = async {
            tokio::time::sleep(self.drain).await;
            let removed = tokio::time::timeout(LEAVE_GRACE, self.core.role.leave()).await;
            if removed.is_err() {
                tracing::warn!(
                    after = ?LEAVE_GRACE,
                    "stopping before the leader has removed this server from Raft; it will do so \
                     once this server no longer answers"
                );
            }
        };
        // Both branches are safe to cancel: the leader also removes a server that does not answer.
        tokio::select! {
            () = drained => {}
            () = async { while signals.next().await == Received::Reload {} } => {}
        }
    }

    /// Leaves the cluster for good, because it shrinks. Unlike [`Self::leave`], this waits as long as it can: if
    /// several servers go, those that stay have no quorum until the others have given up their votes.
    async fn retire(&self) {
        let Some(replica) = self.core.role.replica() else { return };
        if !replica.is_bootstrapped() {
            return;
        }

        tracing::info!("the StatefulSet has become smaller, so this server gives up its vote");
        if let Some(wan) = &self.wan {
            wan.links.leave().await;
        }
        self.core.gossip.leave().await;

        if tokio::time::timeout(RETIRE_MAX, replica.retire()).await.is_err() {
            tracing::warn!(
                after = ?RETIRE_MAX,
                "stopping before the leader has taken this server's vote; if the other servers \
                 have no quorum, raise the number of replicas again"
            );
        }
    }

    async fn stop(self) {
        let (aborted, aborted_of_host) =
            tokio::join!(self.api_tasks.stop(API_STOP_MAX), self.host_tasks.stop(HOST_STOP_MAX));
        if aborted_of_host > 0 {
            tracing::warn!("aborted the work on containers, which did not stop in time");
        }
        if aborted > 0 {
            tracing::info!(aborted, "aborted requests that took too long to finish");
        }
        if let Some(wan) = self.wan {
            wan.stop(&self.core).await;
        }
        self.core.role.stop().await;
        let aborted = self.core.tasks.stop(CORE_STOP_MAX).await;
        if aborted > 0 {
            tracing::warn!(aborted, "aborted tasks that did not stop in time");
        }
        tracing::info!("stopped");
    }
}
