//! The start and the end of a connection.

use std::future::{pending, poll_fn};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use bytes::Bytes;
use tokio::time::{sleep, timeout};
use zookeeper_proto::{ConnectRequest, ConnectResponse, take_frame};
use zookeeper_tree::Connect;

use super::pipeline::Pipeline;
use super::wire::{Stream, Wire};
use crate::admission::Admitted;
use crate::auth::Identity;
use crate::cluster::Activity;
use crate::ending::Ending;
use crate::limits::{BUFFER_UNIT_BYTES, CLOSE_TIMEOUT, HANDSHAKE_BYTES_MAX, HANDSHAKE_TIMEOUT};
use crate::mailbox::Mailbox;
use crate::secure::TlsClient;
use crate::server::Shared;
use crate::words::{self, Answered};
use crate::{ConnectionStats, Mode, Server};

/// The operation as which statistics count a handshake.
const CREATE_SESSION: i32 = -10;
/// How often a handshake that waits for a leader looks for one.
const ELECTION_POLL: Duration = Duration::from_millis(200);

/// The other end of a connection.
pub(crate) struct Peer<'a> {
    pub(super) address: SocketAddr,
    pub(super) stats: &'a ConnectionStats,
    pub(super) identity: Identity,
    uses_tls: bool,
}

impl<'a> Peer<'a> {
    pub(crate) fn new(server: &Server, admitted: &'a Admitted, tls: Option<TlsClient>) -> Self {
        let uses_tls = tls.is_some();
        let certificate = tls.and_then(|tls| tls.certificate);
        let certificate = certificate.as_deref();
        let identity = Identity::new(&server.options().auth, admitted.client.ip(), certificate);
        Self { address: admitted.client, stats: &admitted.stats, identity, uses_tls }
    }
}

/// A connection's hold on its session. Dropping it removes the watches, and leaves the session to its timeout.
pub(super) struct Attachment<'a> {
    pub(super) shared: &'a Shared,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) activity: Arc<Activity>,
    pub(super) last_zxid_seen: i64,
}

impl Drop for Attachment<'_> {
    fn drop(&mut self) {
        self.mailbox.end(Ending::Left);
        self.shared.hub.leave(self.mailbox.session);
    }
}

/// Serves a connection until it ends.
pub(crate) async fn serve(server: &Server, stream: &mut dyn Stream, peer: Peer<'_>) {
    let (mut wire, client) = (Wire::new(stream), peer.address);
    // The box frees the memory of the handshake when that is over.
    let greeted = Box::pin(timeout(HANDSHAKE_TIMEOUT, greet(server, &mut wire, peer.stats))).await;
    let ending = match greeted.unwrap_or(Err(Ending::Silent)) {
        Ok(attachment) => {
            if peer.uses_tls {
                wire.send_frames_separately();
            }
            let mut pipeline = Pipeline::new(attachment, peer, &mut wire);
            poll_fn(|context| pipeline.poll(context)).await
        }
        Err(ending) => ending,
    };
    server.shared.log.closed(client, &ending);
    if !matches!(ending, Ending::BuffersFull) {
        let _closed = timeout(CLOSE_TIMEOUT, wire.close()).await;
    }
}

/// Answers the first frame, or a four-letter word in its place.
async fn greet<'a>(
    server: &'a Server,
    wire: &mut Wire<'_>,
    stats: &ConnectionStats,
) -> Result<Attachment<'a>, Ending> {
    let request = loop {
        wire.fill().await?;
        if let Some(word) = wire.input.first_chunk().copied().filter(|word| words::is_word(*word)) {
            wire.output.extend_from_slice(words::answer(server, word).await.as_bytes());
            return wire.flush().await.and(Err(Ending::Left));
        }
        if let Some(body) = take_frame(&mut wire.input, HANDSHAKE_BYTES_MAX)? {
            break ConnectRequest::decode(&body)?;
        }
    };
    let arrived = time::now();
    stats.received(server.statistics());
    let attached = tokio::select! {
        biased;
        attached = attach(&server.shared, &request, stats) => attached,
        ending = departure(wire) => Err(ending),
    };
    if matches!(attached, Err(Ending::SessionEnded)) {
        ConnectResponse::expired(&request).encode(&mut wire.output);
    }
    let (attachment, response) = attached?;
    response.encode(&mut wire.output);
    let (zxid, latency) = (request.last_zxid_seen, arrived.elapsed());
    stats.answered(server.statistics(), Answered { opcode: CREATE_SESSION, xid: 0, zxid, latency });
    Ok(attachment)
}

/// Waits until the client gives up. Requests that it sends ahead stay in the input, which the budget doesn't
/// count yet.
async fn departure(wire: &mut Wire<'_>) -> Ending {
    while wire.input.len() < BUFFER_UNIT_BYTES {
        if let Err(ending) = wire.fill().await {
            return ending;
        }
    }
    pending().await
}

async fn attach<'a>(
    shared: &'a Shared,
    request: &ConnectRequest,
    stats: &ConnectionStats,
) -> Result<(Attachment<'a>, ConnectResponse), Ending> {
    while shared.ensemble.mode() == Mode::Looking {
        if shared.is_cut_off() {
            return Err(Ending::NoLeader);
        }
        sleep(ELECTION_POLL).await;
    }
    let (id, last_zxid_seen) = (request.session_id, request.last_zxid_seen);
    let check_claims = || {
        let tree = shared.tree.read();
        if last_zxid_seen > tree.zxid() {
            return Err(Ending::Ahead(last_zxid_seen));
        }
        if id == 0 {
            return Ok(
                (u128::from(time::random()) << 64 | u128::from(time::random())).to_be_bytes()
            );
        }
        let password = <[u8; 16]>::try_from(&*request.password).ok();
        password.filter(|password| tree.accepts(id, password)).ok_or(Ending::SessionEnded)
    };
    // This server may be behind, so a refusal counts only after a barrier.
    if check_claims().is_err() {
        shared.tree.barrier().await?;
    }
    let password = check_claims()?;
    let negotiated = shared.options.negotiate(request.timeout_ms);
    let timeout_ms = negotiated.unsigned_abs();
    let connect = if id == 0 {
        Connect::Open { password, timeout_ms }
    } else {
        Connect::Attach { id, password, timeout_ms }
    };
    let (session, sent) = shared.connects.connect(connect).await?;
    let mailbox = Arc::new(Mailbox::new(session));
    shared.hub.join(&shared.tree.read(), &mailbox)?;
    let timeout = Duration::from_millis(timeout_ms.into());
    stats.set_session(session.id, timeout);
    let activity = shared.renewals.add(&mailbox, timeout, sent);
    let response = ConnectResponse {
        timeout_ms: negotiated,
        session_id: session.id,
        password: Bytes::copy_from_slice(&password),
        read_only: request.read_only.and(Some(false)),
    };
    Ok((Attachment { shared, mailbox, activity, last_zxid_seen }, response))
}
