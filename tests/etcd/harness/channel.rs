//! One HTTP/2 connection for the generated gRPC clients. It never retries or reconnects, so a test sees
//! every failure.

use std::net::SocketAddr;
use std::task::{Context, Poll};

use etcd_proto::etcdserverpb::auth_client::AuthClient;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::lease_client::LeaseClient;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::{PutRequest, RangeRequest};
use etcd_proto::mvccpb::KeyValue;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::rt::Executor as _;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tonic::body::Body;
use tonic::codegen::Service;

/// Clones share the connection. It closes after the last clone and the last stream.
#[derive(Clone)]
pub(crate) struct Channel {
    address: SocketAddr,
    sender: SendRequest<Body>,
    metadata: HeaderMap,
}

impl Channel {
    pub(super) async fn connect(address: SocketAddr) -> Self {
        Self::try_connect(address).await.expect("the server listens and speaks HTTP/2")
    }

    /// Connects to a server that may be down.
    pub(crate) async fn try_connect(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        TokioExecutor::new().execute(connection);
        Ok(Self { address, sender, metadata: HeaderMap::new() })
    }

    /// The same connection, which sends this metadata with each request.
    pub(crate) fn with_metadata(&self, name: &'static str, value: &str) -> Self {
        let mut channel = self.clone();
        channel.metadata.insert(name, value.parse().expect("the value fits a header"));
        channel
    }

    pub(crate) fn with_token(&self, token: &str) -> Self {
        self.with_metadata("token", token)
    }

    pub(crate) fn kv(&self) -> KvClient<Self> {
        KvClient::new(self.clone()).max_decoding_message_size(usize::MAX)
    }

    pub(crate) fn watch(&self) -> WatchClient<Self> {
        WatchClient::new(self.clone()).max_decoding_message_size(usize::MAX)
    }

    pub(crate) fn lease(&self) -> LeaseClient<Self> {
        LeaseClient::new(self.clone())
    }

    pub(crate) fn auth(&self) -> AuthClient<Self> {
        AuthClient::new(self.clone())
    }

    pub(crate) fn maintenance(&self) -> MaintenanceClient<Self> {
        MaintenanceClient::new(self.clone())
    }

    /// Writes a key, and returns the new revision.
    pub(crate) async fn put(&self, key: &str, value: &str) -> i64 {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        let response = self.kv().put(PutRequest { key, value, ..PutRequest::default() }).await;
        response.expect("the put succeeds").into_inner().header.expect("a header").revision
    }

    /// Reads a key linearizably.
    pub(crate) async fn get(&self, key: &str) -> Option<KeyValue> {
        let request = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
        self.kv().range(request).await.expect("the range succeeds").into_inner().kvs.pop()
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Self::Response>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.sender.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let url = format!("http://{}{}", self.address, request.uri().path());
        *request.uri_mut() = url.parse().expect("the method has a valid path");
        request.headers_mut().extend(self.metadata.clone());
        Box::pin(self.sender.send_request(request))
    }
}
