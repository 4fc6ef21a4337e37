//! Reads and writes DNS messages over TCP. Each message is preceded by its length in two bytes.
//! Source: RFC 1035, section 4.2.2.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Reads the next message, of at most `max` bytes. Returns `None` at the end of the stream.
///
/// If this future is dropped, the stream can't be used any more, because a part of the message may
/// be lost.
///
/// # Errors
///
/// If the stream fails or ends within a message, or if the message is longer than `max`.
pub async fn read(
    stream: &mut (impl AsyncRead + Unpin),
    max: usize,
) -> io::Result<Option<Vec<u8>>> {
    let mut length = [0; 2];
    match stream.read_exact(&mut length).await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    let length = usize::from(u16::from_be_bytes(length));
    if length > max {
        let text = format!("the message has {length} bytes, but the limit is {max}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).await?;
    Ok(Some(message))
}

/// Sends a message. Waits until the operating system has accepted the whole message.
///
/// # Errors
///
/// If the stream fails, or if the message has more than 65,535 bytes.
pub async fn write(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let Ok(length) = u16::try_from(message.len()) else {
        let text =
            format!("the message has {} bytes, but the limit is {}", message.len(), u16::MAX);
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    };
    let mut framed = Vec::with_capacity(message.len() + 2);
    framed.extend_from_slice(&length.to_be_bytes());
    framed.extend_from_slice(message);
    stream.write_all(&framed).await
}
