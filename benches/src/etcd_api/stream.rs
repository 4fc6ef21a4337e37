//! A call of gRPC with many messages, or with a huge one.

use std::net::SocketAddr;

use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::grpc::{FRAME_BYTES, Head, status};

/// Go's clients widen their windows up to this many bytes.
const WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// A connection that a task drives until this is dropped.
pub(super) struct Channel {
    server: SocketAddr,
    sender: SendRequest<Bytes>,
    _driver: JoinSet<Result<(), h2::Error>>,
}

pub(super) struct Answers {
    stream: RecvStream,
    buffer: BytesMut,
    _requests: SendStream<Bytes>,
}

impl Channel {
    pub(super) async fn open(server: SocketAddr) -> anyhow::Result<Self> {
        let socket = TcpStream::connect(server).await?;
        socket.set_nodelay(true)?;
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
        let (sender, driver) = builder.handshake(socket).await?;
        Ok(Self { server, sender, _driver: JoinSet::from_iter([driver]) })
    }

    /// Sends framed requests. With `is_complete`, the server learns that no more follow.
    pub(super) async fn call(
        &self,
        method: &str,
        framed: Vec<u8>,
        is_complete: bool,
    ) -> anyhow::Result<Answers> {
        let mut sender = self.sender.clone().ready().await?;
        let (answer, mut requests) =
            sender.send_request(Head::new(self.server, method).0, false)?;
        requests.send_data(framed.into(), is_complete)?;
        let answer = answer.await?;
        anyhow::ensure!(status(answer.headers()).is_none(), "{method}: {:?}", answer.headers());
        Ok(Answers { stream: answer.into_body(), buffer: BytesMut::new(), _requests: requests })
    }
}

impl Answers {
    async fn part(&mut self) -> anyhow::Result<Option<Bytes>> {
        let part = self.stream.data().await.transpose()?;
        self.stream.flow_control().release_capacity(part.as_ref().map_or(0, Bytes::len))?;
        Ok(part)
    }

    pub(super) async fn message(&mut self) -> anyhow::Result<BytesMut> {
        loop {
            if let Some([_, length @ ..]) = self.buffer.first_chunk::<FRAME_BYTES>() {
                let end = FRAME_BYTES + u32::from_be_bytes(*length) as usize;
                if self.buffer.len() >= end {
                    return Ok(self.buffer.split_to(end).split_off(FRAME_BYTES));
                }
            }
            let part = self.part().await?.context("the stream has ended")?;
            self.buffer.extend_from_slice(&part);
        }
    }

    /// Reads to the end, which must be a success, and returns the number of bytes.
    pub(super) async fn discard(mut self) -> anyhow::Result<usize> {
        let mut bytes = 0;
        while let Some(part) = self.part().await? {
            bytes += part.len();
        }
        let trailers = self.stream.trailers().await?;
        anyhow::ensure!(trailers.as_ref().and_then(status) == Some(0), "it ends with {trailers:?}");
        Ok(bytes)
    }
}
