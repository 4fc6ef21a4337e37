//! A small client on one connection, for imports, tests and the benchmark.
//!
//! It has no task and no clock: the caller sets timeouts, and pings if it is idle for long.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::{TcpStream, ToSocketAddrs};

use crate::{
    Acl, ConnectRequest, ConnectResponse, Create, CreateMode, DecodeError, ErrorCode, Event, Op,
    OpCode, Reply, Request, Response, Stat, take_frame, xid,
};

/// The longest reply, which is enough for millions of children.
const REPLY_BYTES_MAX: usize = 256 << 20;
const SESSION_TIMEOUT_MS: i32 = 40_000;

/// Why a call of the [`Client`] has failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection has failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The server has closed the connection.
    #[error("the server has closed the connection")]
    Closed,
    /// The server has sent a malformed frame.
    #[error("the server doesn't speak ZooKeeper's protocol: {0}")]
    Malformed(DecodeError),
    /// A reply doesn't belong to the oldest open request.
    #[error("the server's reply doesn't match the request")]
    Unexpected,
    /// The server has refused the request or the session.
    #[error("the server has answered with the error {0:?}")]
    Refused(ErrorCode),
}

impl ClientError {
    /// The server's error, if it has sent one.
    pub fn code(&self) -> Option<ErrorCode> {
        if let Self::Refused(code) = self { Some(*code) } else { None }
    }
}

/// A frame from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Incoming {
    /// The reply to a request.
    Reply(Reply),
    /// The event of a watch.
    Event(Event),
}

/// A connection with a session. Dropping it closes the connection, and leaves the session open.
pub struct Client<S = TcpStream> {
    reader: ReadHalf<S>,
    writer: WriteHalf<S>,
    input: BytesMut,
    output: BytesMut,
    session: ConnectResponse,
    last_xid: i32,
    last_zxid: i64,
    pending: VecDeque<(i32, Option<OpCode>)>,
    events: VecDeque<Event>,
}

impl<S> std::fmt::Debug for Client<S> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Client({:#x})", self.session.session_id)
    }
}

#[expect(
    clippy::missing_errors_doc,
    reason = "every call fails in the ways that ClientError lists"
)]
impl Client {
    /// Opens a session with a timeout of 40 seconds.
    pub async fn connect(address: impl ToSocketAddrs) -> Result<Self, ClientError> {
        Self::connect_with(address, &ConnectRequest::new(SESSION_TIMEOUT_MS)).await
    }

    /// Opens or resumes a session.
    pub async fn connect_with(
        address: impl ToSocketAddrs,
        request: &ConnectRequest,
    ) -> Result<Self, ClientError> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Self::handshake(stream, request).await
    }
}

#[expect(
    clippy::missing_errors_doc,
    reason = "every call fails in the ways that ClientError lists"
)]
impl<S: AsyncRead + AsyncWrite> Client<S> {
    /// Opens or resumes a session on any stream. An ended session is refused with [`ErrorCode::SessionExpired`].
    pub async fn handshake(stream: S, request: &ConnectRequest) -> Result<Self, ClientError> {
        let (reader, writer) = tokio::io::split(stream);
        let mut client = Self {
            reader,
            writer,
            input: BytesMut::new(),
            output: BytesMut::new(),
            session: ConnectResponse::default(),
            last_xid: 0,
            last_zxid: request.last_zxid_seen,
            pending: VecDeque::new(),
            events: VecDeque::new(),
        };
        request.encode(&mut client.output);
        client.session = ConnectResponse::decode(&client.receive_raw().await?)
            .map_err(ClientError::Malformed)?;
        if client.session.timeout_ms <= 0 {
            return Err(ClientError::Refused(ErrorCode::SessionExpired));
        }
        Ok(client)
    }

    /// The session, as the server has granted it.
    pub fn session(&self) -> &ConnectResponse {
        &self.session
    }

    /// The newest write that a reply has shown.
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// The request that resumes this session on another connection.
    pub fn resumption(&self) -> ConnectRequest {
        let ConnectResponse { timeout_ms, session_id, password, read_only } = self.session.clone();
        ConnectRequest {
            last_zxid_seen: self.last_zxid,
            timeout_ms,
            session_id,
            password,
            read_only,
        }
    }

    /// Queues a request and returns its xid. The queue is written while the client waits for a frame.
    pub fn send(&mut self, request: &Request) -> i32 {
        self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
        let xid = match request {
            Request::Ping => xid::PING,
            Request::Auth { .. } => xid::AUTH,
            Request::SetWatches(_) => xid::SET_WATCHES,
            _ => self.last_xid,
        };
        request.encode(xid, &mut self.output);
        self.pending.push_back((xid, request.opcode()));
        xid
    }

    /// Queues bytes as they are.
    pub fn send_raw(&mut self, bytes: &[u8]) {
        self.output.extend_from_slice(bytes);
    }

    /// Writes the queue without reading.
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        Ok(write_queue(&mut self.writer, &mut self.output).await?)
    }

    /// Waits for the body of the next frame. Nothing is lost if the future is dropped.
    pub async fn receive_raw(&mut self) -> Result<Bytes, ClientError> {
        let mut written = false;
        loop {
            if let Some(body) =
                take_frame(&mut self.input, REPLY_BYTES_MAX).map_err(ClientError::Malformed)?
            {
                return Ok(body);
            }
            self.input.reserve(4096);
            // A server stops reading when its replies pile up, so a long queue needs both directions at once.
            tokio::select! {
                biased;
                outcome = write_queue(&mut self.writer, &mut self.output), if !written => {
                    outcome?;
                    written = true;
                }
                count = self.reader.read_buf(&mut self.input) => if count? == 0 {
                    return Err(ClientError::Closed);
                },
            }
        }
    }

    /// Waits for the next reply or event. Nothing is lost if the future is dropped.
    pub async fn receive(&mut self) -> Result<Incoming, ClientError> {
        let body = self.receive_raw().await?;
        if let Some(event) = Event::decode(&body).map_err(ClientError::Malformed)? {
            return Ok(Incoming::Event(event));
        }
        // The replies to pings and credentials may overtake the others.
        let position =
            self.pending.iter().position(|(xid, _)| body.starts_with(&xid.to_be_bytes()));
        let request = position.and_then(|position| self.pending.remove(position));
        let (_, opcode) = request
            .filter(|(xid, _)| *xid < 0 || position == Some(0))
            .ok_or(ClientError::Unexpected)?;
        let reply = Reply::decode(&body, opcode).map_err(ClientError::Malformed)?;
        self.last_zxid = self.last_zxid.max(reply.zxid);
        Ok(Incoming::Reply(reply))
    }

    /// Waits for the next reply, and keeps the events that arrive before it.
    pub async fn reply(&mut self) -> Result<Reply, ClientError> {
        loop {
            match self.receive().await? {
                Incoming::Reply(reply) => return Ok(reply),
                Incoming::Event(event) => self.events.push_back(event),
            }
        }
    }

    /// Removes and returns the events that were kept.
    pub fn take_events(&mut self) -> Vec<Event> {
        self.events.drain(..).collect()
    }

    /// Returns the oldest event that was kept, or waits for one. No request may be open.
    pub async fn event(&mut self) -> Result<Event, ClientError> {
        if let Some(event) = self.events.pop_front() {
            return Ok(event);
        }
        let Incoming::Event(event) = self.receive().await? else {
            return Err(ClientError::Unexpected);
        };
        Ok(event)
    }

    /// Sends a request and waits for its result. No other request may be open.
    pub async fn call(&mut self, request: &Request) -> Result<Response, ClientError> {
        let xid = self.send(request);
        let reply = self.reply().await?;
        if reply.xid != xid {
            return Err(ClientError::Unexpected);
        }
        reply.result.map_err(ClientError::Refused)
    }

    /// Creates a node that is open to every client, and returns its path.
    pub async fn create(
        &mut self,
        path: &str,
        data: &[u8],
        mode: CreateMode,
    ) -> Result<String, ClientError> {
        match self.call(&Request::Write(Op::Create(Create::new(path, data, mode)))).await? {
            Response::Path(path) | Response::Created(path, _) => Ok(path),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Replaces the data of a node of any version.
    pub async fn set(&mut self, path: &str, data: &[u8]) -> Result<Stat, ClientError> {
        let op = Op::SetData {
            path: path.to_owned(),
            data: Some(Bytes::copy_from_slice(data)),
            version: -1,
        };
        let Response::Stat(stat) = self.call(&Request::Write(op)).await? else {
            return Err(ClientError::Unexpected);
        };
        Ok(stat)
    }

    /// Replaces the ACL of a node of any version.
    pub async fn set_acl(&mut self, path: &str, acl: Vec<Acl>) -> Result<(), ClientError> {
        self.call(&Request::Write(Op::SetAcl { path: path.to_owned(), acl, version: -1 }))
            .await
            .map(drop)
    }

    /// Deletes a node of any version.
    pub async fn delete(&mut self, path: &str) -> Result<(), ClientError> {
        self.call(&Request::Write(Op::Delete { path: path.to_owned(), version: -1 }))
            .await
            .map(drop)
    }

    /// Reads a node's data. Null is returned as empty.
    pub async fn get(&mut self, path: &str) -> Result<(Bytes, Stat), ClientError> {
        match self.call(&Request::GetData { path: path.to_owned(), watch: false }).await? {
            Response::Data(data, stat) => Ok((data.unwrap_or_default(), stat)),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Reads the `Stat` of a node, if it exists.
    pub async fn exists(&mut self, path: &str) -> Result<Option<Stat>, ClientError> {
        match self.call(&Request::Exists { path: path.to_owned(), watch: false }).await {
            Ok(Response::Stat(stat)) => Ok(Some(stat)),
            Err(ClientError::Refused(ErrorCode::NoNode)) => Ok(None),
            other => other.and(Err(ClientError::Unexpected)),
        }
    }

    /// Lists a node's children in the order of their names.
    pub async fn children(&mut self, path: &str) -> Result<Vec<String>, ClientError> {
        let request = Request::GetChildren { path: path.to_owned(), watch: false };
        let Response::Children(mut names) = self.call(&request).await? else {
            return Err(ClientError::Unexpected);
        };
        names.sort();
        Ok(names)
    }

    /// Adds credentials, such as `user:password` of the scheme `digest`.
    pub async fn add_auth(&mut self, scheme: &str, auth: &[u8]) -> Result<(), ClientError> {
        self.call(&Request::Auth { scheme: scheme.to_owned(), auth: Bytes::copy_from_slice(auth) })
            .await
            .map(drop)
    }

    /// Ends the session.
    pub async fn close(mut self) -> Result<(), ClientError> {
        self.call(&Request::CloseSession).await.map(drop)
    }
}

async fn write_queue(
    writer: &mut (impl AsyncWrite + Unpin),
    queue: &mut BytesMut,
) -> std::io::Result<()> {
    writer.write_all_buf(queue).await?;
    writer.flush().await
}
