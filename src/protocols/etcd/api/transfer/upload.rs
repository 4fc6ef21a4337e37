//! The client's side of an import.

use std::task::{Context, Poll};

use etcd_proto::etcdserverpb::AuthenticateRequest;
use etcd_proto::etcdserverpb::auth_client::AuthClient;
use futures::future::BoxFuture;
use futures::stream;
use hyper::Uri;
use hyper::client::conn::http2::SendRequest;
use hyper::http::uri::PathAndQuery;
use prost::Message as _;
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::Service;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use super::wire::{IMPORT_PATH, ImportRequest, Summary};
use super::{BoltError, ImportError, SnapshotFile};

/// The size of a message, in bytes. With one more record, it still fits the server's limit.
const BATCH_BYTES: usize = 256 << 10;

/// A connection to the port for etcd's clients.
#[derive(Clone)]
pub struct Channel {
    /// Sends the requests.
    pub sender: SendRequest<Body>,
    /// The scheme and the address of the server.
    pub origin: Uri,
}

impl Service<hyper::Request<Body>> for Channel {
    type Response = hyper::Response<hyper::body::Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Self::Response>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.sender.poll_ready(context)
    }

    fn call(&mut self, request: hyper::Request<Body>) -> Self::Future {
        Box::pin(self.sender.send_request(request))
    }
}

/// An import over one connection.
pub struct Upload {
    /// The connection.
    pub channel: Channel,
    /// The name and the password of a user.
    pub login: Option<(String, String)>,
    /// Whether the keyspace may have data.
    pub overwrite: bool,
}

impl Upload {
    /// Sends the records of the file, and waits until they have replaced the keyspace.
    ///
    /// # Errors
    ///
    /// If the file is damaged, the server refuses, or the connection fails.
    pub async fn send(self, file: SnapshotFile) -> Result<Summary, ImportError> {
        let ((sender, receiver), overwrite) = (mpsc::channel(2), self.overwrite);
        // The stream ends only when the result is taken, so that the file's error comes before the server's.
        let reading =
            tokio::task::spawn_blocking(move || (read_batches(file, overwrite, &sender), sender));
        tokio::select! {
            Ok((Err(error), _)) = reading => Err(error.into()),
            answer = self.call(receiver) => answer.map_err(ImportError::Server),
        }
    }

    async fn call(self, mut batches: mpsc::Receiver<ImportRequest>) -> Result<Summary, Status> {
        let mut request = Request::new(stream::poll_fn(move |context| batches.poll_recv(context)));
        if let Some((name, password)) = self.login {
            let mut auth =
                AuthClient::with_origin(self.channel.clone(), self.channel.origin.clone());
            match auth.authenticate(AuthenticateRequest { name, password }).await {
                Ok(answer) => {
                    let token = answer
                        .get_ref()
                        .token
                        .parse()
                        .map_err(|_invalid| etcd_proto::Error::InvalidAuthToken)?;
                    request.metadata_mut().insert("token", token);
                }
                // Authentication is off. Like etcdctl, the command goes on without it.
                Err(status) if status.code() == tonic::Code::FailedPrecondition => {}
                Err(status) => return Err(status),
            }
        }
        let mut grpc = Grpc::with_origin(self.channel.clone(), self.channel.origin);
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let answer = grpc.client_streaming(
            request,
            PathAndQuery::from_static(IMPORT_PATH),
            ProstCodec::default(),
        );
        Ok(answer.await?.into_inner())
    }
}

fn read_batches(
    mut file: SnapshotFile,
    overwrite: bool,
    sender: &mpsc::Sender<ImportRequest>,
) -> Result<(), BoltError> {
    loop {
        let (mut records, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(record) = file.0.next_record()?
        {
            bytes += record.encoded_len();
            records.push(record);
        }
        let is_last = bytes < BATCH_BYTES;
        if sender.blocking_send(ImportRequest { records, overwrite, is_last }).is_err() || is_last {
            return Ok(());
        }
    }
}
