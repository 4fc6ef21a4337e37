//! DNS over TLS (RFC 7858) and over HTTPS (RFC 8484), served by `hickory-server`.
//!
//! `hickory-server` does the handshake, HTTP/2 and the framing, and passes each question to the resolver.
//! It takes only a listening socket, from which it accepts without any limit. So each connection that
//! `server` has admitted gets a hickory server of its own, at a loopback port that only its relay can
//! connect to. That costs three more file descriptors and a copy of the encrypted bytes. In return these
//! connections have the limits of all others, get the newest certificate, and end with their task.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::sync::Arc;

use base::lifecycle::Shutdown;
use base::limits::DNS_TCP_IDLE;
use hickory_proto::op::{Header, HeaderCounts, Message, Metadata, ResponseCode};
use hickory_server::net::runtime::Time;
use hickory_server::server::{Request, RequestHandler, ResponseHandler, ResponseInfo};
use hickory_server::zone_handler::MessageResponseBuilder;
use parking_lot::Mutex;
use rustls::ServerConfig;
use socket2::{SockFilter, SockRef};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use super::catalog::Catalog;
use super::connections::Slot;
use super::response::Transport;
use super::server::{REQUEST_BYTES_MAX, Server};

/// The path of DNS over HTTPS, which clients use by default.
const PATH: &str = "/dns-query";
/// Maximum number of questions of one connection that wait for the resolver.
const QUESTIONS_MAX: usize = 128;
/// How many bytes a client may send that lead to no answer. This limits the unfinished requests of
/// HTTP/2, for each of which hickory starts a task.
const CREDIT_BYTES: usize = 64 * 1024;
/// What the headers and records around a question may need. Each answer gives this credit back.
const OVERHEAD_BYTES: usize = 384;
/// How many bytes of answers may wait for a client of HTTP/2 that opens no window. Further questions get
/// `SERVFAIL`.
const OWED_BYTES_MAX: usize = 1024 * 1024;
/// After so many questions a connection with HTTP/2 ends, because hickory keeps each unread answer.
const HTTPS_QUESTIONS_MAX: usize = 10_000;

/// How a port is encrypted.
#[derive(Clone)]
pub struct Encryption {
    /// Whether it serves DNS over HTTPS, and not over TLS.
    pub is_https: bool,
    /// Returns the settings for a new connection; `None` while there is no certificate.
    pub settings: Arc<dyn Fn() -> Option<Arc<ServerConfig>> + Send + Sync>,
}

/// What the relay and the questions of one connection share.
struct Connection<C> {
    server: Arc<Server<C>>,
    from: SocketAddr,
    slot: Slot,
    load: Mutex<Load>,
}

#[derive(Default)]
struct Load {
    questions: usize,
    unanswered_bytes: usize,
    /// Whether the connection has HTTP/2, which alone needs the next two.
    is_https: bool,
    /// The length of the answers that have not left, at least.
    owed_bytes: usize,
    all_questions: usize,
}

/// Has the address of the relay, because another process may have connected before the port was closed.
struct Handler<C>(Arc<Connection<C>>, SocketAddr);

/// Serves a connection until it ends, is idle, has to make room, or the shutdown signal comes.
pub(super) async fn serve_connection<C: Catalog>(
    server: Arc<Server<C>>,
    (stream, from): (TcpStream, SocketAddr),
    mut shutdown: Shutdown,
    slot: Slot,
    encryption: Encryption,
) {
    let load = Mutex::new(Load { is_https: encryption.is_https, ..Load::default() });
    let connection = Arc::new(Connection { server, from, slot, load });
    tokio::select! {
        ended = connection.relay(stream, &encryption) => {
            if let Err(error) = ended {
                tracing::trace!(%from, %error, "an encrypted DNS connection has ended");
            }
        }
        () = connection.slot.closed() => {}
        () = shutdown.wait() => {}
    }
}

/// A listener, and the only connection that it will ever accept.
async fn private_pair() -> io::Result<(TcpListener, TcpStream)> {
    /// Where a filter finds the source address. Source: Linux, `SKF_NET_OFF`.
    const SOURCE_ADDRESS: u32 = 0xfff0_0000 + 12;
    const NO_INTERFACE: Option<NonZeroU32> = NonZeroU32::new(i32::MAX.unsigned_abs());
    let (listener, caller) = (TcpSocket::new_v4()?, TcpSocket::new_v4()?);
    for socket in [&listener, &caller] {
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        socket.set_nodelay(true)?;
    }
    // No port lingers after the connection.
    SockRef::from(&caller).set_linger(Some(std::time::Duration::ZERO))?;
    let filtered = SockRef::from(&listener).attach_filter(&[
        SockFilter::new(0x28, 0, 0, 0), // loads the source port
        SockFilter::new(0x15, 0, 3, caller.local_addr()?.port().into()), // or drops the packet
        SockFilter::new(0x20, 0, 0, SOURCE_ADDRESS),
        SockFilter::new(0x15, 0, 1, Ipv4Addr::LOCALHOST.to_bits()),
        SockFilter::new(0x06, 0, 0, u32::MAX), // accepts it
        SockFilter::new(0x06, 0, 0, 0),
    ]);
    let listener = listener.listen(1)?;
    let stream = caller.connect(listener.local_addr()?).await?;
    match filtered {
        // Recent kernels let only administrators filter TCP. Anybody may bind the listener to an interface that
        // doesn't exist, which closes it from now on.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            SockRef::from(&listener).bind_device_by_index_v4(NO_INTERFACE)?;
        }
        other => other?,
    }
    Ok((listener, stream))
}

impl<C: Catalog> Connection<C> {
    async fn relay(self: &Arc<Self>, mut client: TcpStream, how: &Encryption) -> io::Result<()> {
        let settings = (how.settings)().ok_or_else(|| io::Error::other("no certificate"))?;
        let mut settings = Arc::unwrap_or_clone(settings);
        settings.alpn_protocols = vec![if how.is_https { b"h2".to_vec() } else { b"dot".to_vec() }];
        let (settings, (listener, mut inner)) = (Arc::new(settings), private_pair().await?);
        client.set_nodelay(true)?;
        // Dropping it ends its tasks.
        let mut hickory =
            hickory_server::Server::new(Handler(Arc::clone(self), inner.local_addr()?));
        if how.is_https {
            let path = PATH.to_owned();
            hickory.register_https_listener_with_tls_config(
                listener,
                DNS_TCP_IDLE,
                settings,
                None,
                path,
            )?;
        } else {
            hickory.register_tls_listener_with_tls_config(listener, DNS_TCP_IDLE, settings)?;
        }
        let ((from_client, to_client), (from_inner, to_inner)) = (client.split(), inner.split());
        tokio::select! {
            ended = self.pass_questions(from_client, to_inner) => ended,
            ended = pass_answers(from_inner, to_client, &self.load) => ended,
        }
    }

    /// Returns only with an error. After the end of the questions, their answers are still passed on.
    async fn pass_questions(
        &self,
        mut from: ReadHalf<'_>,
        mut to: WriteHalf<'_>,
    ) -> io::Result<()> {
        let mut buffer = vec![0; REQUEST_BYTES_MAX];
        loop {
            // hickory has no time limit between the handshakes of TLS and of HTTP/2.
            let count = timeout(DNS_TCP_IDLE * 2, from.read(&mut buffer)).await??;
            if count == 0 {
                to.shutdown().await?;
                tokio::time::sleep(DNS_TCP_IDLE).await;
                return Err(io::ErrorKind::TimedOut.into());
            }
            if self.spend(count) > CREDIT_BYTES {
                return Err(io::Error::other("too many bytes without a question"));
            }
            if self.load.lock().all_questions >= HTTPS_QUESTIONS_MAX {
                return Err(io::Error::other("too many questions on one connection"));
            }
            to.write_all(&buffer[..count]).await?;
            // A client that sends many questions at once must not outrun their answers.
            tokio::task::yield_now().await;
        }
    }

    fn spend(&self, bytes: usize) -> usize {
        let mut load = self.load.lock();
        load.unanswered_bytes += bytes;
        load.unanswered_bytes
    }

    async fn resolve(&self, request: &[u8]) -> Option<Message> {
        let _question = Question::begin(self, request.len())?;
        let response = self.server.respond(request, Transport::Tcp, self.from).await?;
        let mut load = self.load.lock();
        if load.is_https && load.owed_bytes > OWED_BYTES_MAX {
            return None;
        }
        load.owed_bytes += response.len();
        drop(load);
        Message::from_vec(&response).ok()
    }
}

async fn pass_answers(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    load: &Mutex<Load>,
) -> io::Result<()> {
    let mut buffer = vec![0; REQUEST_BYTES_MAX];
    loop {
        match from.read(&mut buffer).await? {
            0 => return Ok(()),
            count => {
                timeout(DNS_TCP_IDLE, to.write_all(&buffer[..count])).await??;
                let mut load = load.lock();
                load.owed_bytes = load.owed_bytes.saturating_sub(count);
            }
        }
    }
}

/// Exists while the resolver works on a question.
struct Question<'a, C>(&'a Connection<C>);

impl<'a, C> Question<'a, C> {
    fn begin(connection: &'a Connection<C>, bytes: usize) -> Option<Self> {
        let mut load = connection.load.lock();
        if load.questions >= QUESTIONS_MAX || bytes > REQUEST_BYTES_MAX {
            return None;
        }
        load.all_questions += usize::from(load.is_https);
        load.questions += 1;
        load.unanswered_bytes = load.unanswered_bytes.saturating_sub(OVERHEAD_BYTES + 2 * bytes);
        connection.slot.client_waits();
        Some(Self(connection))
    }
}

impl<C> Drop for Question<'_, C> {
    fn drop(&mut self) {
        let mut load = self.0.load.lock();
        load.questions -= 1;
        if load.questions == 0 {
            self.0.slot.server_waits();
        }
    }
}

#[async_trait::async_trait]
impl<C: Catalog> RequestHandler for Handler<C> {
    async fn handle_request<R: ResponseHandler, T: Time>(
        &self,
        request: &Request,
        mut responder: R,
    ) -> ResponseInfo {
        let is_of_relay = request.src() == self.1;
        let message = if is_of_relay { self.0.resolve(request.as_slice()).await } else { None };
        let mut builder = MessageResponseBuilder::from_message_request(request);
        let sent = if let Some(it) = &message {
            if let Some(edns) = &it.edns {
                builder.edns(edns);
            }
            let response =
                builder.build(it.metadata, &it.answers, &it.authorities, [], &it.additionals);
            responder.send_response(response).await
        } else {
            responder
                .send_response(builder.error_msg(&request.metadata, ResponseCode::ServFail))
                .await
        };
        // The client has gone, and nobody reads the result.
        sent.unwrap_or_else(|_gone| {
            let metadata = Metadata::response_from_request(&request.metadata);
            Header { metadata, counts: HeaderCounts::default() }.into()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn only_the_relay_reaches_the_inner_port() {
        let (listener, own) = private_pair().await.unwrap();
        assert_eq!(listener.accept().await.unwrap().1, own.local_addr().unwrap());
        let other = TcpStream::connect(listener.local_addr().unwrap());
        assert!(!matches!(timeout(Duration::from_millis(50), other).await, Ok(Ok(_))));
    }
}
