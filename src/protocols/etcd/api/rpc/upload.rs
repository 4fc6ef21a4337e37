//! Collects the bytes of a request until they are a whole message, within one limit for all requests.

use std::sync::Arc;

use axum::body::Body;
use base::limits::BODY_PAUSE_MAX;
use bytes::{Bytes, BytesMut};
use etcd_proto::Error;
use http_body_util::BodyExt as _;
use tokio::sync::Semaphore;
use tonic::Status;

/// Maximum size of all messages that have arrived only in part, in bytes.
const INCOMPLETE_BYTES_MAX: usize = 512 * 1024 * 1024;

/// The room for incomplete messages, in bytes. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Uploads(Arc<Semaphore>);

impl Default for Uploads {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(INCOMPLETE_BYTES_MAX)))
    }
}

impl Uploads {
    pub(crate) fn begin(&self, body: Body) -> Upload {
        Upload { body: Some(body), buffer: BytesMut::new(), room: self.clone() }
    }
}

/// The body of a request.
pub(crate) struct Upload {
    /// `None` after its end.
    body: Option<Body>,
    buffer: BytesMut,
    room: Uploads,
}

impl Upload {
    /// The bytes that have arrived and were not taken.
    pub(crate) fn arrived(&self) -> &[u8] {
        &self.buffer
    }

    /// Takes bytes that have arrived. A stream that is quiet afterwards keeps no buffer.
    pub(crate) fn take(&mut self, count: usize) -> Bytes {
        if count < self.buffer.len() {
            return self.buffer.split_to(count).freeze();
        }
        std::mem::take(&mut self.buffer).freeze()
    }

    /// Waits for more bytes, and returns `false` at the end. Between messages, a client may pause for ever.
    pub(crate) async fn receive(&mut self) -> Result<bool, Status> {
        let Some(body) = &mut self.body else { return Ok(false) };
        let frame = if self.buffer.is_empty() {
            body.frame().await
        } else {
            let held = u32::try_from(self.buffer.len()).unwrap_or(u32::MAX);
            let _room = self.room.0.try_acquire_many(held).or(Err(Error::TooManyRequests))?;
            tokio::time::timeout(BODY_PAUSE_MAX, body.frame()).await.or(Err(Error::Timeout))?
        };
        match frame.transpose().map_err(|_gone| Status::cancelled("context canceled"))? {
            Some(frame) => self.buffer.extend_from_slice(&frame.into_data().unwrap_or_default()),
            None => self.body = None,
        }
        Ok(self.body.is_some())
    }
}

/// The refusal of a message that is too long. Source: grpc-go.
pub(crate) fn too_large(length: usize, most: usize) -> Status {
    Status::resource_exhausted(format!(
        "grpc: received message larger than max ({length} vs. {most})"
    ))
}
