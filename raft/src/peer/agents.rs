//! Serves the connections of agents, which are processes that are not nodes of the cluster. An
//! agent can send requests of the application, cancel them, and ping. If it sends a consensus
//! message, the node closes the connection.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{AbortHandle, Aborted, BoxFuture, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::connection::{Connection, Receipts, send};
use super::frame::{self, Frame, Kind, malformed};
use crate::handle::Inbound;
use crate::limits::{
    AGENT_PENDING, AGENTS_MAX, ANSWER_BYTES_MAX, ANSWER_PART, ANSWERS_KIB, LONG_ANSWER,
};
use crate::options::NodeId;

/// The limits that all agents of a node share.
#[derive(Clone)]
pub(crate) struct Agents {
    /// One permit for each connection of an agent.
    connections: Arc<Semaphore>,
    /// Limits the memory of long answers; one permit is 1 KiB.
    long_answers: Arc<Semaphore>,
}

impl Default for Agents {
    fn default() -> Agents {
        let connections = Arc::new(Semaphore::new(AGENTS_MAX));
        Agents { connections, long_answers: Arc::new(Semaphore::new(ANSWERS_KIB)) }
    }
}

impl Agents {
    /// Admits one connection of an agent, which counts until the permit is dropped. The error is
    /// the reason for a refusal.
    pub(super) fn admit(&self) -> Result<OwnedSemaphorePermit, String> {
        let permit = Arc::clone(&self.connections).try_acquire_owned();
        permit.map_err(|_full| format!("this server has {AGENTS_MAX} agents, as many as it may"))
    }

    /// Serves one agent until its connection ends; then drops its pending requests.
    pub(super) async fn serve(
        &self,
        mut connection: Connection,
        from: NodeId,
        inbound: Arc<dyn Inbound>,
    ) -> io::Result<()> {
        let mut requests = Requests {
            from,
            inbound,
            long_answers: Arc::clone(&self.long_answers),
            under_way: FuturesUnordered::new(),
            handles: BTreeMap::new(),
            long: VecDeque::new(),
        };
        let mut receipts = Receipts::new();
        loop {
            requests.send_parts(&mut connection);
            let room = connection.has_room();
            let busy = room && !requests.under_way.is_empty();
            let Connection { reader, writer, out, .. } = &mut connection;
            let unsent = !out.is_empty();
            // Every branch is cancel safe: a frame stays in the reader's buffer, unsent bytes in
            // `out`, and a finished request in `under_way`.
            tokio::select! {
                biased;
                Some((seq, answer)) = requests.under_way.next(), if busy => {
                    requests.answered(&mut connection, seq, answer);
                }
                sent = send(writer, out), if unsent => sent?,
                frame = reader.step(), if room => match frame? {
                    Some(frame) => requests.take(&mut connection, frame)?,
                    None => receipts.put(&mut connection.out),
                },
            }
        }
    }
}

/// The requests of one agent.
struct Requests {
    from: NodeId,
    inbound: Arc<dyn Inbound>,
    long_answers: Arc<Semaphore>,
    /// The pending requests. Each future returns the sequence number and the answer.
    under_way: FuturesUnordered<BoxFuture<'static, (u64, Result<Bytes, Aborted>)>>,
    /// Cancels the pending request with this sequence number.
    handles: BTreeMap<u64, AbortHandle>,
    /// Long answers that are being sent. The answers take turns to send one part each.
    long: VecDeque<LongAnswer>,
}

/// The part of a long answer that is not sent yet.
struct LongAnswer {
    seq: u64,
    left: Bytes,
    /// Reserves memory for the whole answer.
    _room: OwnedSemaphorePermit,
}

impl Requests {
    /// Handles a frame from the agent.
    fn take(&mut self, connection: &mut Connection, frame: Frame) -> io::Result<()> {
        let seq = frame.seq;
        match frame.kind {
            Kind::Call if self.handles.len() >= AGENT_PENDING => {
                frame::put(&mut connection.out, Kind::Busy, seq, b"too many requests");
            }
            // Two requests with the same number would have one entry in `handles`, so the limit
            // would not count both.
            Kind::Call if self.handles.contains_key(&seq) => {
                return Err(malformed(format!("request {seq} is under way already")));
            }
            Kind::Call => {
                let (work, handle) = abortable(self.inbound.agent(self.from, frame.body));
                self.under_way.push(work.map(move |answer| (seq, answer)).boxed());
                self.handles.insert(seq, handle);
            }
            Kind::Cancel => {
                if let Some(handle) = self.handles.remove(&seq) {
                    handle.abort();
                }
                self.long.retain(|long| long.seq != seq);
            }
            Kind::Ping => frame::put(&mut connection.out, Kind::Answer, seq, &[]),
            other => return Err(malformed(format!("{other:?} from an agent"))),
        }
        Ok(())
    }

    /// Queues the answer to a request.
    fn answered(&mut self, connection: &mut Connection, seq: u64, answer: Result<Bytes, Aborted>) {
        // The agent does not wait for the answer to a cancelled request.
        let Ok(body) = answer else { return };
        self.handles.remove(&seq);
        let out = &mut connection.out;
        if body.len() <= LONG_ANSWER {
            frame::put(out, Kind::Answer, seq, &body);
            return;
        }
        match self.room_for(body.len()) {
            Ok(room) => self.long.push_back(LongAnswer { seq, left: body, _room: room }),
            Err(why) => frame::put(out, Kind::Failed, seq, why.as_bytes()),
        }
    }

    /// Reserves memory for a long answer. The error is the reason for a refusal.
    fn room_for(&self, bytes: usize) -> Result<OwnedSemaphorePermit, String> {
        if bytes > ANSWER_BYTES_MAX {
            return Err(format!("answer of {bytes} bytes, more than {ANSWER_BYTES_MAX}"));
        }
        let kib = u32::try_from(bytes / 1024).unwrap_or(u32::MAX);
        let room = Arc::clone(&self.long_answers).try_acquire_many_owned(kib);
        room.map_err(|_full| "too many long answers are under way".to_owned())
    }

    /// Queues the next parts of the long answers. It queues only a few, because all other answers wait behind
    /// them, and a full buffer would stop the reading of requests.
    fn send_parts(&mut self, connection: &mut Connection) {
        while connection.out.len() < ANSWER_PART {
            let Some(mut long) = self.long.pop_front() else { return };
            let part = long.left.split_to(long.left.len().min(ANSWER_PART));
            let last = long.left.is_empty();
            let kind = if last { Kind::Answer } else { Kind::Part };
            frame::put(&mut connection.out, kind, long.seq, &part);
            if !last {
                self.long.push_back(long);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use support::tasks::Tasks;
    use tokio::net::{TcpListener, TcpStream};

    use super::super::connection::ConnectLimit;
    use super::super::listener::Incoming;
    use super::super::messages::{Hello, PROTOCOL, Purpose};
    use super::*;

    struct NoAnswer;

    impl Inbound for NoAnswer {
        fn call(&self, _: NodeId, _: Bytes) -> BoxFuture<'static, Bytes> {
            futures::future::ready(Bytes::new()).boxed()
        }

        fn agent(&self, _: NodeId, _: Bytes) -> BoxFuture<'static, Bytes> {
            futures::future::pending().boxed()
        }
    }

    #[tokio::test]
    async fn a_long_answer_leaves_room_for_short_ones() {
        let (mut connection, _agent) = super::super::connection::tests::pair();
        let mut requests = Requests {
            from: 1,
            inbound: Arc::new(NoAnswer),
            long_answers: Agents::default().long_answers,
            under_way: FuturesUnordered::new(),
            handles: BTreeMap::new(),
            long: VecDeque::new(),
        };
        requests.answered(&mut connection, 1, Ok(vec![0; 6_000_000].into()));
        requests.send_parts(&mut connection);
        assert!((1..250_000).contains(&connection.out.len()), "a second at 2 Mbit/s");
    }

    /// An agent's connection, and the future that serves this connection on the node.
    async fn connected() -> (Connection, impl Future<Output = io::Result<()>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let accept = async move {
            let (stream, _): (TcpStream, _) = listener.accept().await.unwrap();
            Connection::accept(None, Incoming::Tcp(stream), |_, _| Ok(())).await.unwrap()
        };
        let cluster = "test".to_owned();
        let hello = Hello { protocol: PROTOCOL, cluster, from: 9, to: 1, purpose: Purpose::Agent };
        let limit = ConnectLimit::default();
        let connect = Connection::connect(None, &address, &hello, &limit);
        let (there, here) = futures::future::join(accept, connect).await;
        let served = async move { Agents::default().serve(there.0, 9, Arc::new(NoAnswer)).await };
        (here.unwrap(), served)
    }

    /// The next frame that is not a receipt.
    async fn next_answer(connection: &mut Connection) -> Frame {
        loop {
            let frame = connection.reader.next().await.unwrap();
            if frame.seq != 0 {
                return frame;
            }
        }
    }

    #[tokio::test]
    async fn consensus_messages_from_an_agent_are_rejected() {
        for kind in [Kind::Append, Kind::Vote, Kind::PreVote, Kind::Transfer, Kind::ReadIndex] {
            let (mut connection, served) = connected().await;
            frame::put(&mut connection.out, kind, 1, &[]);
            connection.flush().await.unwrap();
            let error = served.await.unwrap_err();
            assert!(error.to_string().contains("from an agent"), "{kind:?}: {error}");
        }
    }

    #[tokio::test]
    async fn requests_of_one_agent_are_limited() {
        let (mut connection, served) = connected().await;
        let tasks = Tasks::new();
        tasks.spawn_until_shutdown(async move { drop(served.await) });
        let calls = u64::try_from(AGENT_PENDING).unwrap() + 1;
        for seq in 1..=calls {
            frame::put(&mut connection.out, Kind::Call, seq, &[]);
        }
        connection.flush().await.unwrap();
        let refused = next_answer(&mut connection).await;
        assert_eq!((refused.kind, refused.seq), (Kind::Busy, calls));
        frame::put(&mut connection.out, Kind::Cancel, 1, &[]);
        frame::put(&mut connection.out, Kind::Call, calls + 1, &[]);
        frame::put(&mut connection.out, Kind::Ping, calls + 2, &[]);
        connection.flush().await.unwrap();
        let ponged = next_answer(&mut connection).await;
        assert_eq!(
            (ponged.kind, ponged.seq),
            (Kind::Answer, calls + 2),
            "after a cancellation there is room for another request"
        );
        tasks.stop_tasks().await;
    }

    #[tokio::test]
    async fn two_pending_requests_with_one_sequence_number_are_rejected() {
        let (mut connection, served) = connected().await;
        for _ in 0..2 {
            frame::put(&mut connection.out, Kind::Call, 7, &[]);
        }
        connection.flush().await.unwrap();
        let ended = tokio::time::timeout(std::time::Duration::from_secs(5), served).await;
        let error = ended.expect("the connection ends").unwrap_err();
        assert!(error.to_string().contains("request 7 is under way"), "{error}");
    }

    #[test]
    fn connections_of_agents_are_limited() {
        let agents = Agents::default();
        let mut connections: Vec<_> = (0..AGENTS_MAX).map(|_| agents.admit().unwrap()).collect();
        assert!(agents.admit().unwrap_err().contains("as many as it may"));
        connections.pop();
        assert!(agents.admit().is_ok());
    }
}
