//! Explains refused requests. hyper refuses a request whose head is too long before this program
//! sees the request, and its answer has no body. The stream replaces this answer.

use base::limits::{HTTP_HEAD_BYTES_MAX, HTTP_HEADERS_MAX};

/// An answer that is sent instead of hyper's.
#[derive(Debug)]
pub(super) struct Refusal {
    bytes: Vec<u8>,
    /// How many of these bytes were sent.
    sent: usize,
}

impl Refusal {
    /// Returns the answer that replaces `bytes`, if these are hyper's refusal of a request that is
    /// too long. `in_request_line` says whether the end of the request line has not arrived.
    pub(super) fn replacing(bytes: &[u8], in_request_line: bool) -> Option<Self> {
        let is_refusal = [&b"HTTP/1.1 414 "[..], b"HTTP/1.1 431 "]
            .iter()
            .any(|status| bytes.starts_with(status));
        if !is_refusal || !bytes.ends_with(b"\r\n\r\n") {
            return None;
        }
        let (status, what) = if in_request_line || bytes.starts_with(b"HTTP/1.1 414 ") {
            ("414 URI Too Long", "The URL is too long".to_owned())
        } else {
            let what =
                format!("There are more than {HTTP_HEADERS_MAX} headers, or they are too long");
            ("431 Request Header Fields Too Large", what)
        };
        let body = format!(
            "{what}: the request line and the headers may have {HTTP_HEAD_BYTES_MAX} bytes \
             together\n"
        );
        let length = body.len();
        let head = format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\n\
             Content-Length: {length}\r\nConnection: close\r\n\r\n"
        );
        Some(Self { bytes: (head + &body).into_bytes(), sent: 0 })
    }

    /// The bytes that are not sent yet.
    pub(super) fn rest(&self) -> &[u8] {
        self.bytes.get(self.sent..).unwrap_or_default()
    }

    /// Notes that `count` more bytes were sent.
    pub(super) fn note_sent(&mut self, count: usize) {
        self.sent += count;
    }
}
