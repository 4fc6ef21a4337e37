//! Tests of encrypted connections: the cluster works with them, and sends nothing without
//! encryption.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use portolan_raft::{CallError, Encryption, Halves, ReadHalf, WriteHalf};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use crate::harness::{Cluster, TIMEOUT};

/// A stand-in for encryption: it combines every byte with the key. Both sides send their key first
/// and refuse a different one.
#[derive(Clone, Copy, Debug)]
struct Mask(u8);

impl Mask {
    async fn begin(self, mut stream: TcpStream) -> io::Result<Halves> {
        stream.write_all(&[self.0]).await?;
        let theirs = stream.read_u8().await?;
        if theirs != self.0 {
            return Err(io::Error::other("another key"));
        }
        let (reader, writer) = stream.into_split();
        Ok(Halves {
            reader: ReadHalf::Wrapped(Box::new(Unmasking { io: reader, key: self.0 })),
            writer: WriteHalf::Wrapped(Box::new(Masking { io: writer, key: self.0, record: None })),
        })
    }
}

impl Encryption for Mask {
    fn connect(&self, stream: TcpStream) -> BoxFuture<'static, io::Result<Halves>> {
        self.begin(stream).boxed()
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'static, io::Result<Halves>> {
        self.begin(stream).boxed()
    }
}

struct Unmasking {
    io: OwnedReadHalf,
    key: u8,
}

impl AsyncRead for Unmasking {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.io).poll_read(cx, buffer);
        buffer.filled_mut()[before..].iter_mut().for_each(|byte| *byte ^= self.key);
        read
    }
}

/// Like real encryption, this makes a record from some bytes and sends it in pieces, during which
/// the caller has to wait. If the caller drops a write, its next write must start with the same
/// bytes.
struct Masking {
    io: OwnedWriteHalf,
    key: u8,
    /// The bytes of the current record, and how many of them were sent.
    record: Option<(Vec<u8>, usize)>,
}

impl AsyncWrite for Masking {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Some((taken, mut sent)) = self.record.take() else {
            self.record = Some((bytes[..bytes.len().min(5_000)].to_vec(), 0));
            cx.waker().wake_by_ref();
            return Poll::Pending;
        };
        assert!(bytes.starts_with(&taken), "after a dropped write, the same bytes come again");
        let masked: Vec<u8> = taken.iter().map(|byte| byte ^ self.key).collect();
        while sent < masked.len() {
            let end = masked.len().min(sent + 3_000);
            match Pin::new(&mut self.io).poll_write(cx, &masked[sent..end]) {
                Poll::Ready(count) => sent += count?,
                Poll::Pending => {
                    self.record = Some((taken, sent));
                    return Poll::Pending;
                }
            }
        }
        Poll::Ready(Ok(taken.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_works_over_encrypted_connections() {
    let mut cluster = Cluster::new(3, |options| {
        options.wire = Some(Arc::new(Mask(77)));
        options.keep_behind = 5;
    })
    .await;
    let leader = cluster.leader().await;
    let late = (1..=3).find(|id| *id != leader).unwrap();
    cluster.stop(late).await;
    let puts = (0..300).map(|at| {
        let cluster = &cluster;
        async move { cluster.put(&format!("k{at}"), &"v".repeat(3_000)).await }
    });
    futures::future::join_all(puts).await;
    let leader = cluster.leader().await;
    let taken = cluster.node(leader).snapshot().await.unwrap();
    cluster.until(leader, |status| status.purged + 5 >= taken).await;
    cluster.start(late).await;
    for id in 1..=3 {
        cluster.node(id).read_barrier(TIMEOUT).await.unwrap();
        assert_eq!(cluster.values(id).len(), 300, "node {id} has all values");
    }
    assert_eq!(cluster.nodes[&late].state.lock().restores, 1);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_another_key_is_refused_and_the_others_go_on() {
    let cluster = Cluster::new(3, |options| {
        let key = if options.node == 3 { 78 } else { 77 };
        options.wire = Some(Arc::new(Mask(key)));
    })
    .await;
    cluster.put("a", "1").await;
    for (from, to) in [(3, 1), (1, 3)] {
        let refused = cluster.node(from).call(to, Bytes::new(), TIMEOUT).await;
        let Err(CallError::NotSent(reason)) = refused else { panic!("{refused:?}") };
        assert!(reason.contains("another key"), "{reason}");
    }
    for id in 1..=2 {
        cluster.node(id).read_barrier(TIMEOUT).await.unwrap();
        assert_eq!(cluster.values(id).len(), 1);
    }
    assert!(cluster.values(3).is_empty());
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_of_the_cluster_is_encrypted() {
    let received = async |encrypted: bool| {
        let tune = if encrypted {
            |options: &mut portolan_raft::Options| options.wire = Some(Arc::new(Mask(77)))
        } else {
            |_: &mut portolan_raft::Options| {}
        };
        let cluster = Cluster::new(1, tune).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        cluster.node(1).redirect(9, Some(listener.local_addr().unwrap().to_string()));
        let called = cluster.node(1).call(9, Bytes::new(), TIMEOUT);
        let mut bytes = Vec::new();
        let listens = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            if encrypted {
                stream.write_all(&[77]).await.unwrap();
            }
            // Read until the caller's timeout closes the connection.
            stream.read_to_end(&mut bytes).await.unwrap();
        };
        let (called, ()) = tokio::join!(called, listens);
        assert!(called.is_err());
        cluster.stop_all().await;
        bytes
    };
    let contains_name = |bytes: &[u8]| bytes.windows(4).any(|word| word == b"test");
    assert!(contains_name(&received(false).await), "without encryption, the name is visible");
    let masked = received(true).await;
    assert!(masked.len() > 20 && !contains_name(&masked), "{masked:?}");
}
