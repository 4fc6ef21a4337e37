//! One worker of the load generator, with its connections over HTTP, gRPC, DNS or ZooKeeper's frames.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::timeout;

use crate::cluster::{Kind, dns_of};
use crate::dns::{Answer, DnsClient};
use crate::generator::{Generator, Prepared};
use crate::grpc;
use crate::http;
use crate::zookeeper;

/// Longest wait for one answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Sends requests to its servers in turn, one at a time.
#[derive(Debug)]
pub(crate) struct Worker {
    generator: Generator,
    endpoints: Vec<Endpoint>,
    next: usize,
}

/// The connection to one server. It is opened before the first request, and reopened after a
/// failure.
#[derive(Debug)]
enum Endpoint {
    Http {
        api: SocketAddr,
        prepared: Prepared,
        open: Option<http::Connection>,
    },
    Grpc {
        api: SocketAddr,
        prepared: Prepared,
        head: Box<grpc::Head>,
        open: Option<grpc::Connection>,
    },
    ZooKeeper {
        api: SocketAddr,
        prepared: Prepared,
        open: Option<zookeeper::Connection>,
    },
    Dns {
        api: SocketAddr,
        open: Option<DnsClient>,
    },
    /// A fake server that answers after this time, for tests of the loops.
    #[cfg(test)]
    Slow(Duration),
}

impl Worker {
    /// A worker that sends the requests of `generator` to the servers at `apis`.
    pub(crate) fn new(kind: Kind, mut generator: Generator, apis: Vec<SocketAddr>) -> Self {
        let endpoints =
            apis.into_iter().map(|api| Endpoint::new(kind, &mut generator, api)).collect();
        Self { generator, endpoints, next: 0 }
    }

    /// A worker that calls `api` over a connection that other workers use too.
    pub(crate) fn sharing(
        mut generator: Generator,
        api: SocketAddr,
        connection: grpc::Connection,
    ) -> Self {
        let prepared = generator.prepare(Kind::Etcd, api);
        let head = Box::new(grpc::Head::new(api, generator.method()));
        let endpoint = Endpoint::Grpc { api, prepared, head, open: Some(connection) };
        Self { generator, endpoints: vec![endpoint], next: 0 }
    }

    /// A worker whose requests each take `time`.
    #[cfg(test)]
    pub(crate) fn slow(time: Duration) -> Self {
        let generator =
            Generator::new(crate::rows::Workload::Srv, crate::steps::Size::default(), 0);
        Self { generator, endpoints: vec![Endpoint::Slow(time)], next: 0 }
    }

    /// Opens all connections. If one fails, its first request retries and reports the error.
    pub(crate) async fn connect(mut self) -> Self {
        for endpoint in &mut self.endpoints {
            let opened = timeout(TIMEOUT, endpoint.open()).await;
            drop(opened);
        }
        self
    }

    /// Sends one request to the next server. The error is a short text for the report.
    pub(crate) async fn send(&mut self) -> Result<Answer, String> {
        let count = self.endpoints.len();
        let endpoint = &mut self.endpoints[self.next];
        self.next = (self.next + 1) % count;
        let answer = timeout(TIMEOUT, endpoint.send(&mut self.generator)).await;
        let answer = answer.unwrap_or_else(|_| Err("no answer within 10 s".to_owned()));
        if answer.is_err() {
            endpoint.close(); // The state of the connection is unknown.
        }
        answer
    }
}

impl Endpoint {
    fn new(kind: Kind, generator: &mut Generator, api: SocketAddr) -> Self {
        if generator.is_dns() {
            return Self::Dns { api: dns_of(api), open: None };
        }
        let prepared = generator.prepare(kind, api);
        match kind {
            Kind::Consul | Kind::Unbound => Self::Http { api, prepared, open: None },
            Kind::ZooKeeper => Self::ZooKeeper { api, prepared, open: None },
            Kind::Etcd => {
                let head = Box::new(grpc::Head::new(api, generator.method()));
                Self::Grpc { api, prepared, head, open: None }
            }
        }
    }

    /// Opens the connection unless it is open.
    async fn open(&mut self) -> std::io::Result<()> {
        match self {
            Self::Http { api, open: open @ None, .. } => {
                *open = Some(http::Connection::open(*api).await?);
            }
            Self::Grpc { api, open: open @ None, .. } => {
                *open = Some(grpc::Connection::open(*api).await?);
            }
            Self::Dns { api, open: open @ None } => *open = Some(DnsClient::open(*api).await?),
            Self::ZooKeeper { api, open: open @ None, .. } => {
                *open = Some(zookeeper::Connection::open(*api).await?);
            }
            Self::Http { .. } | Self::ZooKeeper { .. } | Self::Grpc { .. } | Self::Dns { .. } => {}
            #[cfg(test)]
            Self::Slow(_) => {}
        }
        Ok(())
    }

    async fn send(&mut self, generator: &mut Generator) -> Result<Answer, String> {
        let to_text = |error: std::io::Error| error.to_string();
        self.open().await.map_err(to_text)?;
        match self {
            Self::Http { prepared, open, .. } => {
                generator.vary(prepared);
                let connection = open.as_mut().expect("just opened");
                let response = connection.exchange(&prepared.bytes).await.map_err(to_text)?;
                generator.validate_http(&response).map(Answer::without_records)
            }
            Self::Grpc { prepared, head, open, .. } => {
                generator.vary(prepared);
                let connection = open.as_mut().expect("just opened");
                let answer = connection.call(head, &prepared.bytes).await.map_err(to_text)?;
                generator.validate_grpc(&answer).map(Answer::without_records)
            }
            Self::ZooKeeper { prepared, open, .. } => {
                generator.vary(prepared);
                let connection = open.as_mut().expect("just opened");
                let bytes = connection.call(&prepared.bytes).await.map_err(to_text)?;
                generator.validate_zookeeper(bytes).map(Answer::without_records)
            }
            Self::Dns { open, .. } => {
                open.as_mut().expect("just opened").send(generator.service()).await
            }
            #[cfg(test)]
            Self::Slow(time) => {
                tokio::time::sleep(*time).await;
                Ok(Answer::without_records(4))
            }
        }
    }

    fn close(&mut self) {
        match self {
            Self::Http { open, .. } => *open = None,
            // Replacing a shared connection would give the row more connections than it names.
            Self::Grpc { open, .. } => *open = open.take().filter(grpc::Connection::is_shared),
            Self::ZooKeeper { open, .. } => *open = None,
            Self::Dns { open, .. } => *open = None,
            #[cfg(test)]
            Self::Slow(_) => {}
        }
    }
}

/// The servers that one worker uses, usually one. With fewer workers than servers, each worker uses
/// all of them in turn; otherwise the result would depend on whether it gets the leader.
pub(crate) fn servers_of(
    apis: &[SocketAddr],
    number: usize,
    connections: usize,
) -> Vec<SocketAddr> {
    if connections < apis.len() { apis.to_vec() } else { vec![apis[number % apis.len()]] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_is_opened_once_and_again_after_a_failure() {
        use crate::rows::{Consistency, Workload};
        use crate::steps::Size;
        let listener = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let api = listener.local_addr().unwrap();
        let size = Size { keys: 1, instances: 10 };
        let generator = Generator::new(Workload::Get(Consistency::Default), size, 0);
        let mut worker = Worker::new(Kind::Consul, generator, vec![api]).connect().await;
        let server = async {
            drop(listener.accept().await.unwrap());
            drop(listener.accept().await.unwrap());
        };
        let client = async {
            assert!(worker.send().await.is_err(), "the server hangs up");
            assert!(worker.send().await.is_err(), "and again");
        };
        tokio::join!(server, client);
    }

    #[test]
    fn single_worker_uses_all_servers() {
        let apis = [1, 2, 3].map(|last| SocketAddr::from(([127, 0, 0, last], 1)));
        assert_eq!(servers_of(&apis, 0, 1), apis);
        assert_eq!(servers_of(&apis, 4, 64), [apis[1]]);
    }
}
