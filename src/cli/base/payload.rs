//! The body of a request.

use std::fs::File;
use std::io::{self, Cursor};

use bytes::Bytes;
use http_body_util::StreamBody;
use hyper::body::Frame;
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Body, RequestBuilder};
use tokio::io::AsyncReadExt as _;

/// A file is sent in pieces of this many bytes.
const PIECE_BYTES: usize = 256 * 1024;

/// Bytes, and possibly a file after them that is read while it is sent.
#[derive(Debug, Default)]
pub struct Payload {
    pub(super) start: Vec<u8>,
    file: Option<File>,
    /// The length of the file. A pipe has none.
    length: Option<u64>,
}

impl From<Vec<u8>> for Payload {
    fn from(start: Vec<u8>) -> Self {
        Self { start, ..Self::default() }
    }
}

impl Payload {
    /// The content of a file or a pipe, from which the caller has read `start` already.
    pub fn file(start: Vec<u8>, file: File) -> io::Result<Self> {
        let metadata = file.metadata()?;
        Ok(Self { start, file: Some(file), length: metadata.is_file().then_some(metadata.len()) })
    }

    pub(super) fn add_to(self, mut request: RequestBuilder) -> RequestBuilder {
        let Some(file) = self.file else { return request.body(self.start) };
        if let Some(length) = self.length {
            request = request.header(CONTENT_LENGTH, length);
        }
        let content = Cursor::new(self.start).chain(tokio::fs::File::from_std(file));
        let pieces = futures::stream::try_unfold(content, |mut content| async {
            let mut piece = Vec::with_capacity(PIECE_BYTES);
            let bytes = content.read_buf(&mut piece).await?;
            io::Result::Ok((bytes > 0).then(|| (Frame::data(Bytes::from(piece)), content)))
        });
        request.body(Body::wrap(StreamBody::new(pieces)))
    }
}
