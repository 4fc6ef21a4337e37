//! Checks, before this member joins, that no other living agent has the same node id. Two agents
//! have the same id, for example, after a machine was cloned with its data directory.
//!
//! If two agents have the same node id, all members treat the agent that started last as the owner
//! of the id. The first message of a new member would therefore replace the other agent. To prevent
//! this, the new member first asks existing members which agent has its id. This question does not
//! announce the new member. If there is such an agent, the new member contacts it. If that agent
//! does not answer, because its process was killed, the new member joins immediately. If that agent
//! answers, it keeps the id, and the new member tries again until the other agent has stopped.
//!
//! Duplicate node names need no such question, because a new member never replaces an agent with
//! the same name. The existing members refuse the new member instead ([`refusal`]).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::model::Member;
use base::seal::Streams;
use base::time;
use foca::State;
use futures::StreamExt as _;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::call::{CALLS_MAX, connect};
use super::handle::{Inner, LABEL, Options, identity};
use super::identity::Identity;
use super::join::with_port;
use super::member_table::Profile;
use super::merge::{ExchangeReply, ExchangeRequest, WantedProfiles};
use super::suspicion::CHECK_TIMEOUT;
use super::{exchange, persist};

/// How long a host may take to accept a connection. It may be on another continent, and the first packet may be lost.
const REACH_TIMEOUT: Duration = Duration::from_millis(600);
/// How long another agent with this id must be gone before the id counts as free. An agent that is
/// gone for a shorter time may be restarting.
const GONE_TIME: Duration = Duration::from_secs(10);
/// Maximum pause between two attempts while the id is in use.
const RETRY_MAX: Duration = Duration::from_secs(5);
/// Minimum time between two log messages about refusals.
const LOG_AGAIN: Duration = Duration::from_hours(1);
/// Maximum number of saved addresses that are asked in addition to the configured ones.
const SAVED_ASKED_MAX: usize = 16;

/// What this member has found out about another agent with the same id.
#[derive(Debug, Default)]
pub(super) struct Admission {
    holder: Option<Holder>,
    /// When a refusal was logged last.
    logged_at: Option<Instant>,
    /// Why the last attempt to join the configured addresses has failed.
    pub(super) join_error: Option<String>,
    /// Whether a member has ended that attempt in the way that it treats an unknown key.
    pub(super) is_key_refused: bool,
}

/// The other agent with this member's id.
#[derive(Debug)]
struct Holder {
    address: SocketAddr,
    /// When this member first noticed that the agent is gone; `None` if the agent is alive.
    gone_since: Option<Instant>,
}

impl Admission {
    /// Decides whether this member may join now. `holder` is the address of another living agent
    /// with the same id, if there is one.
    ///
    /// Both `Ok` values allow the member to join: `Ok(true)` if it had to wait for its id before,
    /// and `Ok(false)` if not.
    ///
    /// # Errors
    ///
    /// The reason why this member still has to wait.
    fn may_join(&mut self, holder: Option<SocketAddr>, now: Instant) -> Result<bool, String> {
        if let Some(address) = holder {
            self.set_holder(address);
            return Err(format!(
                "the node id of this agent is in use at {address}, by an agent that answers. If this \
                 machine is a clone, empty its data folder, give it a name of its own, and join again"
            ));
        }
        let Some(known) = &mut self.holder else { return Ok(false) };
        let gone_since = *known.gone_since.get_or_insert(now);
        if now.saturating_duration_since(gone_since) < GONE_TIME {
            let address = known.address;
            return Err(format!("the node id of this agent was in use at {address} a moment ago"));
        }
        self.holder = None;
        Ok(true)
    }

    /// Stores that a living agent at this address has the id of this member.
    pub(super) fn set_holder(&mut self, address: SocketAddr) {
        self.holder = Some(Holder { address, gone_since: None });
    }

    /// The pause until the next attempt. This is `retry`, but at most [`RETRY_MAX`] while the id is
    /// in use.
    pub(super) fn pause(&self, retry: Duration) -> Duration {
        if self.holder.is_some() { retry.min(RETRY_MAX) } else { retry }
    }

    /// Whether a refusal was logged.
    pub(super) fn was_refused(&self) -> bool {
        self.logged_at.is_some()
    }

    /// Logs a refusal, unless this member logged one less than [`LOG_AGAIN`] ago.
    pub(super) fn log_refusal(&mut self, why: &str, now: Instant) {
        if self.logged_at.is_none_or(|at| now.saturating_duration_since(at) >= LOG_AGAIN) {
            self.logged_at = Some(now);
            tracing::warn!(why, "this agent may not join the cluster; trying again");
        }
    }
}

/// What the members at some addresses answered.
#[derive(Default)]
struct Findings {
    /// The address of another living agent with the id of this member.
    holder: Option<SocketAddr>,
    /// A server that announces the id of the cluster that this member joins.
    server: Option<Arc<Profile>>,
}

/// Asks other members which agent has the id of this member, without announcing this member.
struct IdQuery {
    me: Identity,
    name: String,
    datacenter: String,
    streams: Streams,
}

impl IdQuery {
    fn new(me: Identity, member: &Member, streams: Streams) -> Self {
        let (name, datacenter) = (member.name.clone(), member.datacenter.clone());
        Self { me, name, datacenter, streams }
    }

    fn of(inner: &Inner) -> Self {
        let me = inner.membership.lock().identity();
        Self::new(me, &inner.options.me, inner.streams.clone())
    }

    /// Asks the members at `targets` whether another living agent has the id of this member, and to
    /// which cluster they belong.
    async fn ask_all(&self, targets: &[String]) -> Findings {
        let mut findings = Findings::default();
        let asked = futures::stream::iter(targets.to_vec()).map(|target| async move {
            let stream = connect(&target, self.streams.detours());
            timeout(CHECK_TIMEOUT, async { self.ask(stream.await?).await }).await
        });
        let mut replies = asked.buffer_unordered(CALLS_MAX);
        while let Some(reply) = replies.next().await {
            let Ok(Ok(ExchangeReply::Accepted(answer))) = reply else { continue };
            if answer.from().address == self.me.address {
                continue; // the targets include this member itself
            }
            let server = answer.server_with_cluster().map(Arc::clone);
            let Some(seen) = answer.view_of(self.me.id) else {
                findings.server = findings.server.or(server);
                continue;
            };
            let other = *seen.id();
            // The first answer from a member that knows the id decides. A member that doesn't know
            // the id may be new itself, or belong to another cluster.
            let elsewhere = other.address != self.me.address && seen.state() != State::Down;
            let is_alive = elsewhere && (answer.from() == other || self.is_alive(other).await);
            let holder = is_alive.then_some(other.address);
            return Findings { holder, server: server.or(findings.server) };
        }
        findings
    }

    /// Contacts a member and returns whether it is alive. A member that accepts the connection but
    /// doesn't answer counts as alive: its process may only be suspended. If the process stays
    /// suspended, the failure detector declares the member dead later.
    async fn is_alive(&self, member: Identity) -> bool {
        let address = member.address.to_string();
        let reached = timeout(REACH_TIMEOUT, connect(&address, self.streams.detours())).await;
        let Ok(Ok(stream)) = reached else { return false };
        match timeout(CHECK_TIMEOUT, self.ask(stream)).await {
            Ok(Ok(ExchangeReply::Accepted(answer))) => answer.from().id == member.id,
            Ok(Ok(ExchangeReply::Refused(_))) => false,
            Ok(Err(_)) | Err(_) => true,
        }
    }

    async fn ask(&self, stream: TcpStream) -> io::Result<ExchangeReply> {
        stream.set_nodelay(true)?;
        let mut halves = self.streams.connect(stream).await?;
        let query = ExchangeRequest::id_query(self.me, self.name.clone(), self.datacenter.clone());
        let reply = exchange::request(&mut halves, &query).await?;
        if matches!(reply, ExchangeReply::Accepted(_)) {
            exchange::finish(&mut halves, &WantedProfiles(Vec::new())).await?;
        }
        Ok(reply)
    }
}

/// Checks that no other living agent has the id of this member. This check is needed only while
/// this member knows no other member.
///
/// # Errors
///
/// The reason why this member must not join yet. The reason is also logged.
pub(super) async fn check_own_id(inner: &Inner, targets: &[String]) -> Result<(), String> {
    let Findings { holder, server } = IdQuery::of(inner).ask_all(targets).await;
    let now = time::now();
    let mut admission = inner.admission.lock();
    let waited =
        admission.may_join(holder, now).inspect_err(|why| admission.log_refusal(why, now))?;
    drop(admission);
    let mut membership = inner.membership.lock();
    membership.chosen_server = server;
    if waited || membership.yielded {
        membership.join_with_new_generation(time::wall_millis(), now);
    }
    Ok(())
}

/// Checks whether the caller belongs to another cluster, or whether another living member has the
/// name or the id of the caller. In these cases the caller must not join, and the result is the
/// reason. Otherwise the result is `None`.
pub(super) async fn refusal(inner: &Inner, request: &ExchangeRequest) -> Option<String> {
    if let Some(why) = inner.membership.lock().other_cluster(request) {
        return Some(why);
    }
    if request.cluster().is_some() && inner.is_forming() {
        return Some("this agent has just begun a cluster of its own; try again".to_owned());
    }
    let duplicates = inner.membership.lock().possible_duplicates(request);
    let query = IdQuery::of(inner);
    for duplicate in duplicates {
        if duplicate.identity.id == query.me.id {
            // The caller has the name of this member. The leader's log message about duplicate
            // names starts with the same words, so that a search finds both.
            return Some(format!("a member is refused: {}", duplicate.why));
        }
        if query.is_alive(duplicate.identity).await {
            return Some(duplicate.why);
        }
    }
    None
}

/// Waits until no other living agent has the id of `options.me`. This function asks the members at
/// the configured and the saved addresses. A server must not take part in Raft before this function
/// returns.
pub async fn wait_for_node_id(options: &Options) {
    let Ok(me) = identity(&options.me) else { return }; // `Gossip::launch` reports the error
    let query = IdQuery::new(me, &options.me, Streams::new(options.keyring.clone(), LABEL));
    let saved =
        persist::load_addresses(options.members_file.as_deref()).into_iter().take(SAVED_ASKED_MAX);
    let configured = options.join_once.iter().chain(&options.join).cloned();
    let targets: Vec<String> =
        configured.chain(saved).map(|target| with_port(&target, options.port)).collect();
    let mut admission = Admission::default();
    while let Err(why) = admission.may_join(query.ask_all(&targets).await.holder, time::now()) {
        admission.log_refusal(&why, time::now());
        tokio::time::sleep(admission.pause(options.retry)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_free_once_its_holder_has_been_gone_for_a_while() {
        let (now, address) = (time::now(), SocketAddr::from(([10, 0, 0, 1], 8301)));
        let second = Duration::from_secs(1);
        let mut admission = Admission::default();
        assert_eq!(admission.may_join(None, now), Ok(false), "no agent had it");
        assert!(admission.may_join(Some(address), now).is_err());
        assert_eq!(admission.pause(second * 30), RETRY_MAX);
        assert!(admission.may_join(None, now + second).is_err(), "it may be restarting");
        assert!(admission.may_join(Some(address), now + second * 2).is_err(), "it was restarting");
        assert!(admission.may_join(None, now + second * 20).is_err());
        assert_eq!(admission.may_join(None, now + second * 20 + GONE_TIME), Ok(true));
        assert_eq!(admission.pause(second * 30), second * 30);
    }
}
