//! A simulated client. It sends pipelines of requests, moves between servers, and sometimes falls silent.

use std::ops::Range;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use zookeeper_proto::{
    ClientError, ConnectRequest, Create, CreateMode, ErrorCode, Incoming, Op, OpResult, Request,
    Response,
};

use super::oracle::{Known, MEMBERS, PAIR, TIMEOUT_MS};
use super::port::{Connection, connect, in_time};
use super::watches::Watches;
use crate::shared::SharedState;

pub(super) struct Client {
    shared: SharedState,
    rng: StdRng,
    servers: u64,
    watches: Watches,
}

fn set_pair() -> Request {
    Request::Multi(
        PAIR.map(|path| Op::SetData { path: path.to_owned(), data: None, version: -1 }).into(),
    )
}

impl Client {
    pub(super) async fn run(shared: SharedState, rng: StdRng, servers: u64) {
        let mut client = Self { shared, rng, servers, watches: Watches::default() };
        while !client.shared.clients_stopped() {
            client.live_session().await;
        }
    }

    async fn pause(&mut self, millis: Range<u64>) {
        tokio::time::sleep(Duration::from_millis(self.rng.random_range(millis))).await;
    }

    async fn live_session(&mut self) {
        self.watches = Watches::default();
        self.watches.is_recursive = self.rng.random_bool(0.3);
        let (mut request, mut previous) =
            (ConnectRequest::new(TIMEOUT_MS.into()), None::<Connection>);
        while let Some(mut connection) = self.connect(&request).await {
            if let Some(mut previous) = previous.take()
                && self.rng.random_bool(0.3)
            {
                let outcome = in_time(previous.call(&set_pair())).await;
                self.shared
                    .oracle()
                    .require(outcome.is_err(), "a session's earlier connection has written");
            }
            let outcome = self.work(&mut connection).await;
            let is_garbled =
                matches!(outcome, Err(ClientError::Malformed(_) | ClientError::Unexpected));
            self.shared.oracle().require(!is_garbled, "a reply doesn't match its request");
            request = connection.resumption();
            match self.rng.random_range(0..10) {
                0 if outcome.is_ok() => {
                    self.shared.oracle().safe_until.remove(&request.session_id);
                    if in_time(connection.close()).await.is_ok() {
                        self.shared.oracle().ended(self.shared.now(), request.session_id);
                    }
                    return;
                }
                1 => return,
                // The client comes back at about the time of the expiry.
                2 => self.pause(4_000..7_000).await,
                _ => {}
            }
            previous = outcome.is_ok().then_some(connection);
        }
    }

    /// Returns `None` if the session or the run has ended.
    async fn connect(&mut self, request: &ConnectRequest) -> Option<Connection> {
        while !self.shared.clients_stopped() {
            self.pause(1..200).await;
            let (sent, server) = (self.shared.now(), self.rng.random_range(1..=self.servers));
            let had_ended = self.shared.oracle().known.ended.contains(&request.session_id);
            match connect(&self.shared, server, request).await {
                Ok(connection) => {
                    let (mut oracle, session) =
                        (self.shared.oracle(), connection.session().session_id);
                    let kind = if request.session_id == 0 { "sessions" } else { "moves" };
                    oracle.note(self.shared.now(), session, kind, server);
                    oracle.require(!had_ended, "a session is back after its end");
                    oracle.safe_until.insert(session, sent + u64::from(TIMEOUT_MS) * 1_000_000);
                    return Some(connection);
                }
                Err(ClientError::Refused(_)) => {
                    self.shared.oracle().ended(self.shared.now(), request.session_id);
                    break;
                }
                Err(_) => {}
            }
        }
        None
    }

    async fn work(&mut self, connection: &mut Connection) -> Result<(), ClientError> {
        let member = format!("{MEMBERS}/{}", connection.session().session_id);
        let join = Request::Write(Op::Create(Create::new(&member, b"", CreateMode::Ephemeral)));
        let resume = self.watches.resume(connection.last_zxid());
        self.pipeline(connection, &[resume, join]).await?;
        for _ in 0..self.rng.random_range(1..30) {
            if self.shared.clients_stopped() {
                break;
            }
            let requests: Vec<_> =
                (0..self.rng.random_range(1..6)).map(|_| self.request()).collect();
            self.pipeline(connection, &requests).await?;
            self.pause(0..300).await;
        }
        Ok(())
    }

    fn request(&mut self) -> Request {
        let watch = self.rng.random_bool(0.7);
        match self.rng.random_range(0..4) {
            index @ 0..2 => Request::GetData {
                path: PAIR[index].to_owned(),
                watch: watch && !self.watches.is_recursive,
            },
            2 => Request::GetChildren2 { path: MEMBERS.to_owned(), watch },
            _ => set_pair(),
        }
    }

    async fn pipeline(
        &mut self,
        connection: &mut Connection,
        requests: &[Request],
    ) -> Result<(), ClientError> {
        let session = connection.session().session_id;
        let mut before = self.shared.oracle().known.clone();
        for request in requests {
            connection.send(request);
        }
        let mut answered = 0;
        while let Some(request) = requests.get(answered) {
            match in_time(connection.receive()).await? {
                Incoming::Event(event) => {
                    let mut oracle = self.shared.oracle();
                    oracle.note(self.shared.now(), session, "events", &event);
                    self.watches.notified(&event, &mut oracle);
                }
                Incoming::Reply(reply) => {
                    self.shared.oracle().note(
                        self.shared.now(),
                        session,
                        "replies",
                        (request, reply.zxid),
                    );
                    self.check(session, request, reply.result, &mut before)?;
                    answered += 1;
                }
            }
        }
        Ok(())
    }

    fn check(
        &mut self,
        session: i64,
        request: &Request,
        result: Result<Response, ErrorCode>,
        before: &mut Known,
    ) -> Result<(), ClientError> {
        let oracle = &mut *self.shared.oracle();
        match (request, result) {
            (_, Err(code @ (ErrorCode::SessionExpired | ErrorCode::SessionMoved))) => {
                return Err(ClientError::Refused(code));
            }
            (Request::SetWatches(_), Ok(_)) => {}
            (Request::Write(_), result @ (Ok(_) | Err(ErrorCode::NodeExists))) => {
                oracle.require(
                    result.is_err() || !before.joined.contains(&session),
                    "a living session has lost its node",
                );
                oracle.known.joined.insert(session);
            }
            (Request::GetData { path, watch }, Ok(Response::Data(_, stat))) => {
                oracle.read(before, stat.version);
                self.watches.answered(path, stat.version, *watch, oracle);
            }
            (Request::GetChildren2 { path, watch }, Ok(Response::Children2(names, stat))) => {
                self.watches.answered(path, stat.cversion, *watch, oracle);
                oracle.listed(self.shared.now(), before, &names);
            }
            (Request::Multi(_), Ok(Response::Multi(results))) => {
                let [OpResult::DataSet(first), OpResult::DataSet(second)] = results[..] else {
                    return Err(ClientError::Unexpected);
                };
                oracle.require(first.version == second.version, "a multi was applied in part");
                oracle.wrote(before, first.version);
                for path in PAIR {
                    self.watches.answered(path, first.version, false, oracle);
                }
            }
            _ => return Err(ClientError::Unexpected),
        }
        oracle.require(!before.ended.contains(&session), "a session is served after its end");
        Ok(())
    }
}
