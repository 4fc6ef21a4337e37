//! Measures the connections to other members for the metrics `etcd_network_peer_*`.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use etcd_api::{Member, PeerMetrics};
use futures::future::join_all;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;

use super::local::LocalMember;
use super::peer_client::PeerClient;
use crate::member::Stream;

/// The pause between two probes of a member. etcd's alert needs more than one failure in 100 seconds.
const PROBE_PAUSE: Duration = Duration::from_secs(5);

/// Measures the round trip to each other member, and drops the metrics of removed members.
pub(super) async fn probe_peers(local: Arc<LocalMember>, client: PeerClient) {
    let (mut rosters, mut roster) = (local.roster.subscribe(), local.roster());
    loop {
        let mut others = roster.list();
        others.retain(|member| member.id != local.id);
        join_all(others.into_iter().map(|member| probe(&client, member))).await;
        drop(timeout(PROBE_PAUSE, rosters.changed()).await);
        let previous = std::mem::replace(&mut roster, local.roster());
        for id in previous.members.keys().filter(|id| !roster.members.contains_key(id)) {
            PeerMetrics::remove(*id);
        }
    }
}

async fn probe(client: &PeerClient, member: Member) {
    let metrics = PeerMetrics::of(member.id);
    match client.round_trip_to(&member).await {
        Some(took) => metrics.record_round_trip(took),
        None => metrics.record_failure(),
    }
}

/// A connection that counts its bytes and its failed writes.
pub(super) struct Metered {
    pub(super) stream: Box<dyn Stream>,
    pub(super) metrics: PeerMetrics,
}

impl Metered {
    fn count(&self, written: io::Result<usize>) -> io::Result<usize> {
        written
            .inspect(|bytes| self.metrics.record_sent(*bytes))
            .inspect_err(|_| self.metrics.record_failure())
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
        self.metrics.record_received(buffer.filled().len() - before);
        Poll::Ready(read)
    }
}

impl AsyncWrite for Metered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes));
        Poll::Ready(self.count(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices));
        Poll::Ready(self.count(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
