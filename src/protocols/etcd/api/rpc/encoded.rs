//! An answer in the encoding of Protocol Buffers.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};
use tonic::Status;

/// The messages of one direction of a call. An error ends the call.
pub(crate) type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// One message of a known length, as a stream of pieces. They may be cut anywhere. For the gateway, the
/// elements of a repeated field must follow each other, and no other field may occur twice.
pub(crate) struct Encoded {
    remaining: usize,
    pieces: Pieces,
}

enum Pieces {
    Whole(Option<Bytes>),
    Lazy(Messages<Bytes>),
}

impl Encoded {
    pub(crate) fn whole(message: Bytes) -> Self {
        Self { remaining: message.len(), pieces: Pieces::Whole(Some(message)) }
    }

    /// A message whose pieces are made as fast as the client reads them.
    pub(crate) fn lazy(length: usize, pieces: Messages<Bytes>) -> Self {
        Self { remaining: length, pieces: Pieces::Lazy(pieces) }
    }

    /// The number of bytes that were not taken yet.
    pub(crate) fn remaining(&self) -> usize {
        self.remaining
    }
}

impl<M: prost::Message> From<M> for Encoded {
    fn from(message: M) -> Self {
        Self::whole(message.encode_to_vec().into())
    }
}

impl Stream for Encoded {
    type Item = Result<Bytes, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let piece = match &mut self.pieces {
            Pieces::Whole(message) => message.take(),
            Pieces::Lazy(pieces) => ready!(pieces.poll_next_unpin(context)?),
        };
        Poll::Ready(match piece {
            None if self.remaining == 0 => None,
            Some(piece) if piece.len() <= self.remaining => {
                self.remaining -= piece.len();
                Some(Ok(piece))
            }
            _ => Some(Err(Status::internal("the answer does not have its announced length"))),
        })
    }
}
