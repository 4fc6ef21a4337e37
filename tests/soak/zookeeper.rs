//! The load's requests in ZooKeeper's protocol. A watcher keeps one session, and reads only after an event. On a
//! new connection it restores its watch, so the server has to report what has changed in between.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Result;
use tokio::time::timeout;
use zookeeper_proto::{
    Client, ClientError, ConnectRequest, Create, CreateKind, CreateMode, ErrorCode, Op, Request,
    Response, SetWatches,
};

use super::counter::{Observation, Promise, State};
use super::protocol::{Protocol, TTL_SECONDS, count_of, value_of};

const PORT: u16 = 2181;
const PING_PERIOD: Duration = Duration::from_secs(10);

pub(super) struct ZooKeeper(Client);

#[derive(Default)]
pub(super) struct Session {
    /// The last connection, which has the session's password and the last zxid.
    client: Option<Client>,
    /// The count at which the watch was set; `None` after its event.
    watched: Option<u64>,
}

impl Session {
    /// Opens the session at a server, or moves it there with its watch.
    async fn connect(&mut self, server: Ipv4Addr, key: &str) -> Result<()> {
        let Some(client) = &mut self.client else {
            self.client = Some(Client::connect((server, PORT)).await?);
            return Ok(());
        };
        if !client.take_events().is_empty() {
            self.watched = None;
        }
        let resumed = Client::connect_with((server, PORT), &client.resumption()).await;
        let refusal = resumed.as_ref().err().and_then(ClientError::code);
        assert_eq!(refusal, None, "the watcher of {key} has lost its session");
        *client = resumed?;
        if let Some(count) = self.watched {
            let mut watches =
                SetWatches { relative_zxid: client.last_zxid(), ..SetWatches::default() };
            let paths = if count == 0 { &mut watches.exist } else { &mut watches.data };
            paths.push(key.to_owned());
            client.call(&Request::SetWatches(Box::new(watches))).await?;
        }
        Ok(())
    }
}

/// Sets a watch, and returns the present count.
async fn set_watch(client: &mut Client, key: &str) -> Result<u64> {
    match client.call(&Request::Exists { path: key.to_owned(), watch: true }).await {
        Ok(Response::Stat(stat)) => Ok(u64::try_from(stat.version + 1)?),
        Ok(other) => panic!("exists {key}: {other:?}"),
        Err(ClientError::Refused(ErrorCode::NoNode)) => Ok(0),
        Err(error) => Err(error.into()),
    }
}

impl Protocol for ZooKeeper {
    const NAME: &str = "ZooKeeper";
    const PROMISE: Promise = Promise::LatestState;
    type Position = Session;

    async fn connect(server: Ipv4Addr) -> Result<Self> {
        let request = ConnectRequest::new(i32::from(TTL_SECONDS) * 1000);
        Ok(Self(Client::connect_with((server, PORT), &request).await?))
    }

    async fn read(&mut self, key: &str) -> Result<State> {
        self.0.call(&Request::Sync { path: "/".to_owned() }).await?;
        match self.0.get(key).await {
            Ok((value, stat)) => {
                Ok(State { count: count_of(&value), version: stat.mzxid.cast_unsigned() })
            }
            Err(ClientError::Refused(ErrorCode::NoNode)) => Ok(State::default()),
            Err(error) => Err(error.into()),
        }
    }

    async fn raise(&mut self, key: &str, from: State) -> Result<Observation> {
        let value = value_of(from.count + 1);
        let write = if from.count == 0 {
            let create = Create::new(key, value.as_bytes(), CreateMode::Persistent);
            Op::Create(Create { kind: CreateKind::WithStat, ..create })
        } else {
            let version = i32::try_from(from.count - 1)?;
            Op::SetData { path: key.to_owned(), data: Some(value.into()), version }
        };
        match self.0.call(&Request::Write(write)).await {
            Ok(Response::Created(_, stat) | Response::Stat(stat)) => {
                Ok(Observation::Acknowledged(stat.mzxid.cast_unsigned()))
            }
            Ok(other) => panic!("a write of {key}: {other:?}"),
            Err(ClientError::Refused(
                ErrorCode::BadVersion | ErrorCode::NodeExists | ErrorCode::NoNode,
            )) => Ok(Observation::Conflict),
            Err(error) => Err(error.into()),
        }
    }

    async fn hold(&mut self, key: &str) -> Result<()> {
        self.0.create(key, value_of(1).as_bytes(), CreateMode::Ephemeral).await?;
        Ok(())
    }

    async fn release(self) -> Result<()> {
        Ok(self.0.close().await?)
    }

    async fn delete(&mut self, key: &str) -> Result<()> {
        Ok(self.0.delete(key).await?)
    }

    async fn watch(
        server: Ipv4Addr,
        key: &str,
        session: &mut Session,
        receive: impl Fn(u64),
    ) -> Result<Infallible> {
        session.connect(server, key).await?;
        let client = session.client.as_mut().expect("the session is connected");
        loop {
            if session.watched.is_none() {
                let count = set_watch(client, key).await?;
                session.watched = Some(count);
                receive(count);
            }
            if let Ok(event) = timeout(PING_PERIOD, client.event()).await {
                assert_eq!(event?.path, key);
                session.watched = None;
            } else {
                client.call(&Request::Ping).await?;
            }
        }
    }
}
