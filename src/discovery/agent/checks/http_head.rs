//! Corrects the head of a response where Go's client accepts a mistake and hyper has no option for
//! it. Health endpoints are often a few lines of shell or Python, and make such mistakes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, ReadBuf};

use super::super::bounds::CORRECTED_HEAD_BYTES_MAX;
use super::tls::Stream;

const PROTOCOL: &[u8] = b"HTTP/";

/// Returns a stream from which the first head is read with corrections.
pub(super) fn with_corrected_head(stream: Box<dyn Stream>) -> Box<dyn Stream> {
    let (reader, writer) = tokio::io::split(stream);
    let reader = Corrected { reader, received: Some(Vec::new()), unread: Bytes::new() };
    Box::new(tokio::io::join(reader, writer))
}

struct Corrected<R> {
    reader: R,
    /// What has arrived, as long as the head is incomplete.
    received: Option<Vec<u8>>,
    /// What is left of the corrected bytes.
    unread: Bytes,
}

impl<R: AsyncRead + Unpin> AsyncRead for Corrected<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { reader, received, unread } = self.get_mut();
        while let Some(bytes) = received {
            let mut part = [0; 2048];
            let mut part = ReadBuf::new(&mut part);
            ready!(Pin::new(&mut *reader).poll_read(context, &mut part))?;
            let searched = bytes.len().saturating_sub(2);
            bytes.extend_from_slice(part.filled());
            let is_end =
                |at: &usize| matches!(bytes[*at..], [b'\n', b'\n', ..] | [b'\n', b'\r', b'\n', ..]);
            let is_http = bytes.iter().zip(PROTOCOL).all(|(one, other)| one == other);
            let may_go_on = !part.filled().is_empty() && bytes.len() < CORRECTED_HEAD_BYTES_MAX;
            *unread = match (searched..bytes.len()).find(is_end) {
                Some(end) if is_http => {
                    [&correct(&bytes[..=end]), &bytes[end + 1..]].concat().into()
                }
                None if is_http && may_go_on => continue,
                _ => std::mem::take(bytes).into(),
            };
            *received = None;
        }
        if unread.is_empty() {
            return Pin::new(reader).poll_read(context, into);
        }
        into.put_slice(&unread.split_to(unread.len().min(into.remaining())));
        Poll::Ready(Ok(()))
    }
}

/// Treats later versions as HTTP/1.1, and removes spaces before the status, control characters, an
/// empty `Content-Length`, and a `Transfer-Encoding` in HTTP/1.0.
fn correct(head: &[u8]) -> Vec<u8> {
    let Some([major @ b'0'..=b'9', b'.', minor @ b'0'..=b'9', b' ', rest @ ..]) =
        head.strip_prefix(PROTOCOL)
    else {
        return head.to_vec();
    };
    let is_old = (*major, *minor) < (b'1', b'1');
    let mut corrected = if is_old { b"HTTP/1.0 " } else { b"HTTP/1.1 " }.to_vec();
    for line in rest.trim_ascii_start().split_inclusive(|byte| *byte == b'\n') {
        let lower = line.trim_ascii_end().to_ascii_lowercase();
        if lower != b"content-length:" && !(is_old && lower.starts_with(b"transfer-encoding:")) {
            let is_kept = |byte: &&u8| !byte.is_ascii_control() || b"\t\r\n".contains(byte);
            corrected.extend(line.iter().filter(is_kept));
        }
    }
    corrected
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    async fn received(sent: &str, piece: usize) -> String {
        let (client, mut server) = tokio::io::duplex(piece);
        let (mut client, mut text) = (with_corrected_head(Box::new(client)), String::new());
        let send = async move { server.write_all(sent.as_bytes()).await };
        tokio::try_join!(send, client.read_to_string(&mut text)).unwrap();
        text
    }

    #[tokio::test]
    async fn only_the_head_is_corrected_however_it_arrives() {
        for (sent, expected) in [
            ("HTTP/2.0  200 OK\r\n\r\nHTTP/2.0 ", "HTTP/1.1 200 OK\r\n\r\nHTTP/2.0 "),
            ("HTTP/1.1 503\nContent-Length: \n\nx", "HTTP/1.1 503\n\nx"),
            ("HTTP/1.1 200 O\x01K\nA: b\0c\n\n\0", "HTTP/1.1 200 OK\nA: bc\n\n\0"),
            ("HTTP/1.1  200", "HTTP/1.1  200"),
            ("SSH-2.0\n\n", "SSH-2.0\n\n"),
        ] {
            for piece in [1, 3, 100] {
                assert_eq!(received(sent, piece).await, expected);
            }
        }
    }
}
