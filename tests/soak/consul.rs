//! The load's requests in Consul's HTTP API. A watcher repeats a blocking read.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::counter::{Observation, Promise, State};
use super::protocol::{Protocol, TTL_SECONDS, count_of, value_of};
use crate::harness::{Http, Reply};

/// The end of a blocking read would hide a missed notification, so the load gives up long before.
const WAIT: Duration = Duration::from_mins(10);

pub(super) struct Consul {
    http: Http,
    session: String,
}

impl Consul {
    async fn send(&self, method: &str, path: &str, body: &str) -> Result<Reply> {
        let reply = self.http.send(method, path, &[], body).await?;
        ensure!(reply.status < 500, "{method} {path}: {}", reply.text());
        let is_missing = method == "GET" && reply.status == 404;
        assert!(reply.status == 200 || is_missing, "{method} {path}: {}", reply.text());
        Ok(reply)
    }
}

fn state_of(reply: &Reply) -> State {
    if reply.status == 404 {
        return State::default();
    }
    State { count: count_of(&reply.body), version: reply.index() }
}

impl Protocol for Consul {
    const NAME: &str = "Consul";
    const PROMISE: Promise = Promise::LatestState;
    /// The index of the last answer.
    type Position = u64;

    fn connect(server: Ipv4Addr) -> impl Future<Output = Result<Self>> {
        let http = Http::with_limit((server, 8500).into(), WAIT);
        std::future::ready(Ok(Self { http, session: String::new() }))
    }

    async fn read(&mut self, key: &str) -> Result<State> {
        Ok(state_of(&self.send("GET", &format!("/v1/kv{key}?raw"), "").await?))
    }

    async fn raise(&mut self, key: &str, from: State) -> Result<Observation> {
        let path = format!("/v1/kv{key}?cas={}", from.version);
        let reply = self.send("PUT", &path, &value_of(from.count + 1)).await?;
        let is_done = reply.text() == "true";
        Ok(if is_done { Observation::Acknowledged(reply.index()) } else { Observation::Conflict })
    }

    async fn hold(&mut self, key: &str) -> Result<()> {
        // Without checks, the session outlives a server that is killed.
        let body = format!(r#"{{"TTL":"{TTL_SECONDS}s","Behavior":"delete","Checks":[]}}"#);
        let created = self.send("PUT", "/v1/session/create", &body).await?.json();
        created["ID"].as_str().expect("a session has an id").clone_into(&mut self.session);
        let path = format!("/v1/kv{key}?acquire={}", self.session);
        assert_eq!(self.send("PUT", &path, &value_of(1)).await?.text(), "true", "{path}");
        Ok(())
    }

    async fn release(self) -> Result<()> {
        self.send("PUT", &format!("/v1/session/destroy/{}", self.session), "").await.map(drop)
    }

    async fn delete(&mut self, key: &str) -> Result<()> {
        self.send("DELETE", &format!("/v1/kv{key}"), "").await.map(drop)
    }

    async fn watch(
        server: Ipv4Addr,
        key: &str,
        index: &mut u64,
        receive: impl Fn(u64),
    ) -> Result<Infallible> {
        let client = Self::connect(server).await?;
        loop {
            let path = format!("/v1/kv{key}?raw&index={index}&wait={}s", WAIT.as_secs());
            let reply = client.send("GET", &path, "").await?;
            assert!(reply.index() >= *index, "{path} has returned the index {}", reply.index());
            *index = reply.index();
            receive(state_of(&reply).count);
        }
    }
}
