//! The main loop: connects the protocol in [`super::membership`] to the UDP socket and to the
//! clock.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::limits::PACKETS_PER_TURN_MAX;
use base::model::{CLUSTER_TAG, Member, MemberList, MemberStatus};
use base::time;
use tokio::time::Instant;

use super::handle::{ClusterState, Inner, LABEL};
use super::keyring::{self, KeyringRequest, KeyringResponse};
use super::runtime::Output;
use super::{call, join};

/// Size of the receive buffer. Packets of this protocol are shorter.
const DATAGRAM_BYTES: usize = 2048;
/// Minimum time between two updates of the member list. Thousands of members may join at the same
/// time.
const PUBLISH_PERIOD: Duration = Duration::from_millis(50);
/// Time between two housekeeping runs.
const HOUSEKEEPING_PERIOD: Duration = Duration::from_secs(1);
/// The same on a server, whose state other servers wait for while a cluster forms.
const SERVER_HOUSEKEEPING_PERIOD: Duration = Duration::from_millis(250);
/// Time between a response to a keyring request and its repetition.
const REPEAT_RESPONSE: Duration = Duration::from_millis(150);

/// Handles packets and timers until shutdown.
pub(super) async fn run(inner: Arc<Inner>, mut shutdown: Shutdown) {
    let mut buffer = vec![0; DATAGRAM_BYTES];
    let is_server = inner.options.me.is_server();
    let period = if is_server { SERVER_HOUSEKEEPING_PERIOD } else { HOUSEKEEPING_PERIOD };
    let mut housekeeping = time::now() + period;
    loop {
        let due = inner.membership.lock().due();
        let wake = due.into_iter().chain(publication_due(&inner)).fold(housekeeping, Instant::min);
        // Each branch may be cancelled: packets stay in the socket, and timers are still due.
        tokio::select! {
            received = inner.udp.recv_from(&mut buffer) => match received {
                Ok((length, from)) => {
                    handle_packet(&inner, buffer.get(..length).unwrap_or_default(), from);
                }
                // Linux returns this error if the receiver of an earlier packet refused that
                // packet.
                Err(error) => tracing::debug!(%error, "cannot receive a packet"),
            },
            () = tokio::time::sleep_until(wake) => {}
            () = inner.wake.notified() => {}
            () = shutdown.wait() => return,
        }
        // Handle waiting packets before timers: one of them may be the answer whose timeout is due.
        for _ in 0..PACKETS_PER_TURN_MAX {
            let Ok((length, from)) = inner.udp.try_recv_from(&mut buffer) else { break };
            handle_packet(&inner, buffer.get(..length).unwrap_or_default(), from);
        }
        let now = time::now();
        inner.membership.lock().tick(now);
        if now >= housekeeping {
            housekeeping = time::next_tick(period);
            do_housekeeping(&inner, now);
        }
        process_outputs(&inner);
    }
}

/// When the changes of members that had to wait may be published.
fn publication_due(inner: &Inner) -> Option<Instant> {
    let has_changes = inner.membership.lock().shared.lock().changed;
    inner.published_at.lock().filter(|_| has_changes).map(|at| at + PUBLISH_PERIOD)
}

fn handle_packet(inner: &Inner, sealed: &[u8], from: SocketAddr) {
    let now = time::now();
    let bytes = match inner.options.keyring.unseal(sealed, LABEL.as_bytes()) {
        Ok(bytes) => bytes,
        // The keyring logs refused packets and connections of one address together.
        Err(cause) => return inner.options.keyring.log_refusal(from.ip(), cause),
    };
    let handled = inner.membership.lock().handle_packet(&bytes, now);
    match handled {
        Ok(None) => {}
        Ok(Some(response)) => deliver(inner, response),
        Err(why) => inner.log_refusal(from.ip(), &why),
    }
}

/// Passes a response to the task that waits for it. If no task waits any more, drops the response.
fn deliver(inner: &Inner, response: KeyringResponse) {
    let pending = inner.pending_requests.lock();
    if let Some(waiting) = pending.get(&response.request) {
        drop(waiting.try_send(response));
    }
}

/// Updates the profile of this member and removes members that have been gone for long.
fn do_housekeeping(inner: &Inner, now: Instant) {
    publish_cluster_state(inner, now);
    let (failed, left) = inner.options.forget_after;
    let membership = inner.membership.lock();
    let mut shared = membership.shared.lock();
    for id in shared.table.reap(failed, left, now) {
        tracing::info!(%id, "removed a member that had failed or left");
        shared.changed = true;
    }
}

/// Publishes whether this member has a Raft log, and the id of its cluster, unless the published
/// profile is already correct.
pub(super) fn publish_cluster_state(inner: &Inner, now: Instant) {
    let ClusterState { bootstrapped, id, .. } = (inner.options.cluster)();
    let mut membership = inner.membership.lock();
    let published = {
        let shared = membership.shared.lock();
        let me = &shared.table.own_profile().member;
        (me.bootstrapped, me.cluster())
    };
    if published != (bootstrapped, id) && !membership.has_left() {
        let change = |me: &mut Member| {
            me.bootstrapped = bootstrapped;
            me.tags.remove(CLUSTER_TAG);
            me.tags.extend(id.map(|id| (CLUSTER_TAG.to_owned(), id.to_string())));
        };
        membership.change_profile(change, now);
    }
}

/// Processes the outputs of the protocol after a call from outside the main loop, and wakes the
/// loop, because the next timer may have changed.
pub(super) fn flush_outputs(inner: &Arc<Inner>) {
    process_outputs(inner);
    inner.wake.notify_one();
}

/// Sends packets, starts TCP checks, and passes on the events and requests that arrived since the
/// last call.
fn process_outputs(inner: &Arc<Inner>) {
    let now = time::now();
    let (outputs, (events, requests)) = {
        let mut membership = inner.membership.lock();
        (membership.take_outputs(), membership.take_received())
    };
    for output in outputs {
        match output {
            Output::Packet(to, bytes) => send(inner, to, &bytes),
            Output::Check(target) => inner.tasks.spawn(call::check(Arc::clone(inner), target)),
            // This server may be a copy of the other one, including its Raft log. If both ran, the
            // same voter could vote twice.
            Output::JoinAfter(_) if inner.options.me.server_port != 0 => {
                let why = "another server with this node id joined before, and lives";
                inner.join_failure.send_replace(Some(why.to_owned()));
            }
            Output::JoinAfter(other) => {
                inner.admission.lock().set_holder(other.address);
                let join = join::join_until_found(Arc::clone(inner), inner.tasks.shutdown());
                inner.tasks.spawn(join);
            }
        }
    }
    for event in events {
        if let Err(error) = inner.options.events.try_send(event) {
            tracing::warn!(%error, "dropped a user event, because too many are waiting");
        }
    }
    for request in requests {
        inner.tasks.spawn(answer(Arc::clone(inner), request));
    }
    let mut published_at = inner.published_at.lock();
    if published_at.is_none_or(|at| now.duration_since(at) >= PUBLISH_PERIOD)
        && let Some(members) = inner.membership.lock().take_changes()
    {
        *published_at = Some(now);
        publish(inner, members);
    }
}

/// Publishes a new member list to the rest of the program.
fn publish(inner: &Inner, members: MemberList) {
    let before = inner.members.borrow().clone();
    if before == members {
        return;
    }
    for member in members.iter().filter(|member| member.status == MemberStatus::Failed) {
        let status = before.iter().find(|other| other.id == member.id).map(|other| other.status);
        if status == Some(MemberStatus::Alive) {
            tracing::warn!(member = member.name, address = member.address, "member failed");
        }
    }
    inner.members.send_replace(members);
}

/// Sends one packet. The packet is dropped if the socket can't accept it immediately. The protocol
/// tolerates lost packets.
fn send(inner: &Inner, to: SocketAddr, bytes: &[u8]) {
    let sealed = inner.options.keyring.seal(bytes, LABEL.as_bytes());
    if let Err(error) = inner.udp.try_send_to(&sealed, inner.streams.detours().apply(to)) {
        tracing::debug!(%to, %error, "cannot send a packet");
    }
}

/// Applies a keyring request and sends the response twice, because a packet may be lost.
async fn answer(inner: Arc<Inner>, request: KeyringRequest) {
    let operation = request.operation.clone();
    let keyring = inner.options.keyring.clone();
    if !request.is_signed(&keyring) {
        let why = "its keyring request is not signed with a key of this cluster";
        return inner.log_refusal(request.from.address.ip(), why);
    }
    // The operation may write the keyring to a file, which blocks the thread.
    let applied = tokio::task::spawn_blocking(move || keyring::apply(&operation, &keyring)).await;
    let result = applied.unwrap_or_else(|error| Err(error.to_string()));
    if let Err(why) = &result {
        tracing::warn!(why, "a keyring operation failed on this member");
    }
    let member = inner.options.me.id.clone();
    let response = KeyringResponse { request: request.id, member, result };
    let packet = {
        let membership = inner.membership.lock();
        (request.from.id != membership.identity().id)
            .then(|| membership.keyring_response(&response))
    };
    let Some(packet) = packet else { return deliver(&inner, response) };
    send(&inner, request.from.address, &packet);
    tokio::time::sleep(REPEAT_RESPONSE).await;
    send(&inner, request.from.address, &packet);
}
