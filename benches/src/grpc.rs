//! A minimal gRPC client: one HTTP/2 connection, one call at a time for each caller.
//!
//! The caller encodes the messages. The calling task also drives the connection, which saves a
//! switch between tasks for each call. Nothing is read between calls; servers tolerate that for
//! longer than the benchmark ever pauses. Only a connection with several callers has its own task.
//! Source: gRPC, "gRPC over HTTP2".

use std::future::poll_fn;
use std::io::{self, Error, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use h2::RecvStream;
use h2::client::SendRequest;
use http_crate::{HeaderMap, Method, Request, StatusCode, Version, header};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Length of the prefix of a message: a flag for compression, and the length.
pub(crate) const FRAME_BYTES: usize = 5;
/// Longest answer that is read. Those of the benchmark have a few hundred bytes.
const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A connection to one server.
#[derive(Debug)]
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    driver: Driver,
    body: Vec<u8>,
}

/// The future that reads and writes the socket.
type Transport = h2::client::Connection<TcpStream, Bytes>;

/// What polls the transport.
#[derive(Debug)]
enum Driver {
    /// The only caller, during its calls.
    Caller(Box<Transport>),
    /// A task that ends with the last handle of the connection.
    Shared { _task: Arc<JoinSet<Result<(), h2::Error>>> },
}

/// The result of a call.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Answer<'a> {
    /// The status code; zero means success. Source: gRPC, "Status codes".
    pub(crate) status: u16,
    /// The message, without its frame; empty after a failure.
    pub(crate) message: &'a [u8],
}

impl Connection {
    /// Connects to `server` and does the HTTP/2 handshake.
    pub(crate) async fn open(server: SocketAddr) -> io::Result<Self> {
        let (sender, transport) = handshake(server).await?;
        Ok(Self { sender, driver: Driver::Caller(Box::new(transport)), body: Vec::new() })
    }

    /// Opens one connection, and returns any number of handles whose calls run side by side on it.
    pub(crate) async fn open_shared(server: SocketAddr) -> io::Result<impl Iterator<Item = Self>> {
        let (sender, transport) = handshake(server).await?;
        let task = Arc::new(JoinSet::from_iter([drive_shared(transport)]));
        Ok(std::iter::repeat_with(move || Self {
            sender: sender.clone(),
            driver: Driver::Shared { _task: Arc::clone(&task) },
            body: Vec::new(),
        }))
    }

    /// Whether this is one of several handles.
    pub(crate) fn is_shared(&self) -> bool {
        matches!(self.driver, Driver::Shared { .. })
    }

    /// Sends a framed message and waits for the whole answer.
    ///
    /// Unless it is shared, the connection can't be used after an error, or after this future was dropped.
    pub(crate) async fn call(&mut self, head: &Head, framed: &[u8]) -> io::Result<Answer<'_>> {
        let message = Bytes::copy_from_slice(framed);
        let call = unary(&mut self.sender, head, message, &mut self.body);
        let status = match &mut self.driver {
            Driver::Caller(transport) => drive_until(transport, call).await?,
            Driver::Shared { .. } => call.await?,
        };
        let message = self.body.get(FRAME_BYTES..).unwrap_or_default();
        Ok(Answer { status, message })
    }
}

async fn handshake(server: SocketAddr) -> io::Result<(SendRequest<Bytes>, Transport)> {
    let stream = TcpStream::connect(server).await?;
    stream.set_nodelay(true)?;
    h2::client::handshake(stream).await.map_err(io_error)
}

/// Polls the transport until the call has its status.
async fn drive_until(
    transport: &mut Transport,
    call: impl Future<Output = io::Result<u16>>,
) -> io::Result<u16> {
    // Cancelling a branch is safe: the connection is discarded if the call does not finish.
    tokio::select! {
        biased;
        status = call => status,
        ended = transport => {
            ended.map_err(io_error)?;
            Err(Error::new(ErrorKind::UnexpectedEof, "closed before the answer"))
        }
    }
}

/// Polls the transport of several callers. Like Go's client, it first lets the ready callers add
/// their requests. Tokio would otherwise run it after each of them, with a system call for each.
fn drive_shared(mut transport: Transport) -> impl Future<Output = Result<(), h2::Error>> {
    let mut has_yielded = false;
    poll_fn(move |context| {
        if std::mem::take(&mut has_yielded) {
            return Pin::new(&mut transport).poll(context);
        }
        has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

/// The request headers for all calls of one method, built once.
#[derive(Clone, Debug)]
pub(crate) struct Head(pub(crate) Request<()>);

impl Head {
    /// The headers for calls of `method` on `server`. A method looks like
    /// `/package.Service/Method`.
    ///
    /// # Panics
    /// If `method` is not a valid path. All methods come from this program.
    pub(crate) fn new(server: SocketAddr, method: &str) -> Self {
        let request = Request::builder()
            .method(Method::POST)
            .version(Version::HTTP_2)
            .uri(format!("http://{server}{method}"))
            .header(header::CONTENT_TYPE, "application/grpc")
            .header(header::TE, "trailers")
            .body(());
        Self(request.expect("a method is a path"))
    }
}

/// Puts the gRPC prefix before an uncompressed message.
///
/// # Panics
/// If the message is longer than 4 GiB. All messages come from this program.
pub(crate) fn framed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("a message is shorter than 4 GiB");
    let mut out = Vec::with_capacity(FRAME_BYTES + message.len());
    out.push(0);
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(message);
    out
}

/// Makes one call and returns its status. Leaves the answer, with its prefix, in `body`.
async fn unary(
    sender: &mut SendRequest<Bytes>,
    head: &Head,
    message: Bytes,
    body: &mut Vec<u8>,
) -> io::Result<u16> {
    body.clear();
    poll_fn(|context| sender.poll_ready(context)).await.map_err(io_error)?;
    let (answer, mut sending) = sender.send_request(head.0.clone(), false).map_err(io_error)?;
    sending.send_data(message, true).map_err(io_error)?;
    let answer = answer.await.map_err(io_error)?;
    if answer.status() != StatusCode::OK {
        return Err(invalid(&format!("HTTP status {}", answer.status().as_u16())));
    }
    if let Some(status) = status(answer.headers()) {
        return Ok(status); // A status in the headers means that there is no body.
    }
    let mut receiving = answer.into_body();
    read(&mut receiving, body).await?;
    let trailers = receiving.trailers().await.map_err(io_error)?;
    trailers.as_ref().and_then(status).ok_or_else(|| invalid("an answer without a status"))
}

async fn read(receiving: &mut RecvStream, body: &mut Vec<u8>) -> io::Result<()> {
    while let Some(part) = receiving.data().await {
        let part = part.map_err(io_error)?;
        receiving.flow_control().release_capacity(part.len()).map_err(io_error)?;
        body.extend_from_slice(&part);
        if body.len() > ANSWER_BYTES_MAX {
            return Err(invalid("answer longer than 4 MiB"));
        }
    }
    Ok(())
}

pub(crate) fn status(headers: &HeaderMap) -> Option<u16> {
    headers.get("grpc-status")?.to_str().ok()?.parse().ok()
}

fn io_error(error: h2::Error) -> Error {
    if error.is_io() {
        error.into_io().expect("an error of the socket")
    } else {
        Error::other(error)
    }
}

fn invalid(what: &str) -> Error {
    Error::new(ErrorKind::InvalidData, what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_crate::Response;
    use tokio::net::TcpListener;

    #[test]
    fn frame_starts_with_the_length() {
        assert_eq!(framed(b"abc"), *b"\0\0\0\0\x03abc");
        assert_eq!(framed(b""), [0; 5]);
    }

    /// Answers each call with a message and a status, or only with a status if the message is
    /// empty.
    async fn serve(listener: TcpListener, answers: [(&'static [u8], &'static str); 3]) {
        let (stream, _) = listener.accept().await.unwrap();
        let mut server = h2::server::handshake(stream).await.unwrap();
        for (message, code) in answers {
            let (request, mut respond) = server.accept().await.unwrap().unwrap();
            assert_eq!(request.uri().path(), "/p.S/M");
            assert_eq!(request.headers()["te"], "trailers");
            if message.is_empty() {
                let answer = Response::builder().header("grpc-status", code).body(()).unwrap();
                respond.send_response(answer, true).unwrap();
                continue;
            }
            let mut sending = respond.send_response(Response::new(()), false).unwrap();
            sending.send_data(Bytes::from(framed(message)), false).unwrap();
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", code.parse().unwrap());
            sending.send_trailers(trailers).unwrap();
        }
        drop(server.accept().await);
    }

    #[tokio::test]
    async fn one_connection_carries_many_calls() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = serve(listener, [(b"one", "0"), (b"", "14"), (b"three", "0")]);
        let client = async {
            let mut connection = Connection::open(address).await.unwrap();
            let head = Head::new(address, "/p.S/M");
            let mut seen = Vec::new();
            for _ in 0..3 {
                let answer = connection.call(&head, &framed(b"question")).await.unwrap();
                seen.push((answer.status, answer.message.to_vec()));
            }
            seen
        };
        let ((), seen) = tokio::join!(server, client);
        assert_eq!(seen, [(0, b"one".to_vec()), (14, Vec::new()), (0, b"three".to_vec())]);
    }

    #[tokio::test]
    async fn several_callers_share_one_connection() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let call = |mut handle: Connection| async move {
            handle.call(&Head::new(address, "/p.S/M"), &framed(b"")).await.unwrap().status
        };
        let calls: JoinSet<_> =
            Connection::open_shared(address).await.unwrap().take(3).map(call).collect();
        let server = serve(listener, [(b"one", "0"), (b"", "14"), (b"three", "0")]);
        let ((), mut statuses) = tokio::join!(server, calls.join_all());
        statuses.sort_unstable();
        assert_eq!(statuses, [0, 0, 14]);
    }

    #[tokio::test]
    async fn a_server_that_goes_away_is_an_error() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = async { drop(listener.accept().await.unwrap()) };
        let client = async {
            let mut connection = Connection::open(address).await.unwrap();
            connection.call(&Head::new(address, "/p.S/M"), &framed(b"")).await.map(|_| ())
        };
        let ((), answer) = tokio::join!(server, client);
        assert!(answer.is_err());
    }
}
