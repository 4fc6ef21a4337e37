//! Connections that a host opens because this server has asked it to.
//!
//! A server never connects to an agent. It asks through the store, and notes here which host it expects.
//! Only that host's certificate is accepted, and only once.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use access::{Caller, Presented};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raft::{Halves, ReadHalf, TakeStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use super::callers::admit;
use super::records::Access;
use crate::replica::handle::Replica;

/// The tasks that wait for a connection, by the name of the host.
#[derive(Default)]
pub(super) struct Expected(Mutex<BTreeMap<String, oneshot::Sender<(Revocable, raft::WriteHalf)>>>);

/// Fails when the host has lost its rights.
struct Revocable {
    reader: ReadHalf,
    /// `None` after it has returned.
    revoked: Option<BoxFuture<'static, ()>>,
}

impl AsyncRead for Revocable {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.revoked.as_mut().is_none_or(|revoked| revoked.poll_unpin(context).is_ready()) {
            self.revoked = None;
            return Poll::Ready(Err(io::ErrorKind::PermissionDenied.into()));
        }
        Pin::new(&mut self.reader).poll_read(context, buffer)
    }
}

impl Replica {
    /// Accepts one connection of `host` from this call on, until the future is dropped. The connection fails
    /// when the host is removed. The result is `None` if a later call has taken the place of this one.
    pub fn expect_callback(
        &self,
        host: &str,
    ) -> impl Future<Output = Option<impl AsyncRead + AsyncWrite + Send + Unpin + use<>>> + use<>
    {
        let (sender, connection) = oneshot::channel();
        let mut expected = self.inner.access.expected.0.lock();
        expected.retain(|_, waiting| !waiting.is_closed());
        expected.insert(host.to_owned(), sender);
        connection.map(|halves| halves.ok().map(|(reader, writer)| tokio::io::join(reader, writer)))
    }
}

/// Decides about a connection for a callback.
///
/// # Errors
///
/// The reason for a refusal.
pub(in crate::replica) fn admit_callback(
    access: &Arc<Access>,
    presented: &Presented,
) -> Result<TakeStream, &'static str> {
    let revoked = Some(admit(access, presented.clone(), false)?);
    let waiting = match access.caller(&access.registry.borrow(), presented) {
        Caller::Host(host) => access.expected.0.lock().remove(&host.name),
        _ => None,
    };
    let waiting = waiting.filter(|it| !it.is_closed()).ok_or("this server has not called you")?;
    Ok(Box::new(move |Halves { reader, writer }| {
        drop(waiting.send((Revocable { reader, revoked }, writer))); // the caller may have given up
    }))
}
