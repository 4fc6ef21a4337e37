//! The peer port: a few pages, and the upgrade of a connection to Raft's protocol.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::Arc;

use base::lifecycle::Tasks;
use etcd_api::VERSION;
use futures::FutureExt as _;
use http_server::Listener;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_TYPE, UPGRADE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use support::tasks::blocking;
use support::transport::Halves;
use tls::Credentials;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;

use super::certificates::names_address;
use super::hashes::Hasher;
use super::local::{GREETING_HEADER, LocalMember};
use super::peer_client::{
    EMPTIED_PATH, HASH_PATH, PeerClient, RAFT_PATH, RAFT_PROTOCOL, ROSTER_PATH, halves,
};
use crate::member::{Stream, accept_all};

/// Maximum size of a request in bytes.
const REQUEST_BYTES_MAX: usize = 16 * 1024;

/// Serves one peer URL.
#[derive(Clone)]
pub(super) struct PeerServer {
    pub(super) local: Arc<LocalMember>,
    pub(super) client: PeerClient,
    pub(super) hasher: Arc<Hasher>,
    pub(super) credentials: Option<Credentials>,
    pub(super) checks_address: bool,
    /// Takes the upgraded connections.
    pub(super) raft: mpsc::Sender<(Halves, String)>,
}

impl PeerServer {
    /// Accepts connections until the future is dropped.
    pub(super) async fn run(self, listener: Listener, tasks: Tasks) {
        accept_all(listener, tasks, move |stream, from| self.clone().serve(stream, from).boxed())
            .await;
    }

    async fn serve(self, mut stream: Box<dyn Stream>, from: Option<IpAddr>) -> io::Result<()> {
        let peer = from.map_or_else(|| "a Unix socket".to_owned(), |address| address.to_string());
        if let Some(credentials) = &self.credentials {
            stream = self.secure(credentials, stream, from).await.inspect_err(|error| {
                let cause =
                    tls::explain(error, tls::Peer::Client).unwrap_or_else(|| error.to_string());
                credentials.log_failure(&peer, &cause);
            })?;
        }
        let upgrade = Arc::new(Mutex::new(None));
        let service = service_fn(|request: Request<Incoming>| {
            let (server, upgrade) = (self.clone(), Arc::clone(&upgrade));
            let respond = async move {
                let response = server.answer(&request).await.expect("the headers are valid");
                if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                    let metrics = server.local.metrics_of(request.headers());
                    *upgrade.lock() = Some((hyper::upgrade::on(request), metrics));
                }
                Ok::<_, Infallible>(response)
            };
            respond.boxed()
        });
        let mut builder = http1::Builder::new();
        builder.header_read_timeout(None).max_buf_size(REQUEST_BYTES_MAX);
        builder
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades()
            .await
            .map_err(io::Error::other)?;
        let Some((upgrade, metrics)) = upgrade.lock().take() else { return Ok(()) };
        let halves = halves(upgrade.await.map_err(io::Error::other)?, metrics)?;
        // The cluster has dialled this process, so it is no copy.
        if self.client.is_muted() {
            self.client.set_muted(false);
            self.local.roster.send_modify(|_| {}); // the file gets the new place
        }
        self.raft.send((halves, peer)).await.map_err(|_stopped| ErrorKind::BrokenPipe.into())
    }

    async fn secure(
        &self,
        credentials: &Credentials,
        stream: Box<dyn Stream>,
        from: Option<IpAddr>,
    ) -> io::Result<Box<dyn Stream>> {
        let renewed = credentials.clone();
        blocking(move || renewed.refresh()).await.map_err(io::Error::other)?;
        let mut config = Arc::unwrap_or_clone(credentials.server().ok_or(ErrorKind::NotFound)?);
        config.alpn_protocols.clear();
        let stream = TlsAcceptor::from(Arc::new(config)).accept(stream).await?;
        if let Some(address) = from.filter(|_| self.checks_address)
            && let Some([certificate, ..]) = stream.get_ref().1.peer_certificates()
            && !names_address(certificate, address, &self.local.roster()).await
        {
            return Err(io::Error::other(
                "its certificate does not name the address from which it connects",
            ));
        }
        Ok(Box::new(stream))
    }

    async fn answer(&self, request: &Request<Incoming>) -> hyper::http::Result<Response<String>> {
        let response = Response::builder();
        let page = match request.uri().path() {
            EMPTIED_PATH if request.method() == Method::POST => {
                let Ok(disk) = request.uri().query().unwrap_or_default().parse() else {
                    return response.status(StatusCode::BAD_REQUEST).body(String::new());
                };
                self.local.note_emptied(disk);
                Value::Null
            }
            _ if request.method() != Method::GET => {
                return response.status(StatusCode::METHOD_NOT_ALLOWED).body(String::new());
            }
            RAFT_PATH => {
                let response = response.header(GREETING_HEADER, self.local.greeting());
                if let Err(refusal) = self.local.check(request.headers()) {
                    return response
                        .status(StatusCode::PRECONDITION_FAILED)
                        .body(refusal.to_string());
                }
                let response =
                    response.header(CONNECTION, "upgrade").header(UPGRADE, RAFT_PROTOCOL);
                return response.status(StatusCode::SWITCHING_PROTOCOLS).body(String::new());
            }
            ROSTER_PATH => json!(self.local.roster()),
            HASH_PATH => {
                let Ok(revision) = request.uri().query().unwrap_or_default().parse::<i64>() else {
                    return response.status(StatusCode::BAD_REQUEST).body(String::new());
                };
                let hash = self.hasher.up_to(revision).await;
                json!(hash)
            }
            "/version" => json!({ "etcdserver": VERSION, "etcdcluster": "3.5.0" }),
            "/members" => self.local.roster().list().iter().map(member_json).collect(),
            _ => {
                return response
                    .status(StatusCode::NOT_FOUND)
                    .body("404 page not found\n".to_owned());
            }
        };
        response.header(CONTENT_TYPE, "application/json").body(page.to_string())
    }
}

fn member_json(member: &etcd_api::Member) -> Value {
    let etcd_api::Member { id, name, peer_urls, client_urls, is_learner } = member;
    json!({ "id": id, "peerURLs": peer_urls, "isLearner": is_learner, "name": name, "clientURLs": client_urls })
}
