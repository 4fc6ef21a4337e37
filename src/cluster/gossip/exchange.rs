//! Transport of an exchange between two members over TCP: the caller's request, the reply, and the
//! profiles that the other member wants. Each message is sent as its length (4 bytes, big-endian)
//! and an encoded record.
//!
//! [`super::merge`] defines what the messages contain.

use std::io::{Error, ErrorKind, Result};

use base::codec;
use base::limits::EXCHANGE_BYTES_MAX;
use base::seal::Halves;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::merge::{ExchangeReply, ExchangeRequest, WantedProfiles};

/// Sends a request and receives the reply.
pub(super) async fn request(
    halves: &mut Halves,
    request: &ExchangeRequest,
) -> Result<ExchangeReply> {
    failpoint!("gossip.exchange.before_ask", Error::other);
    send(halves, request).await?;
    receive(halves).await
}

/// Sends the profiles that the other member wants, and waits until it has stored them.
pub(super) async fn finish(halves: &mut Halves, profiles: &WantedProfiles) -> Result<()> {
    send(halves, profiles).await?;
    receive::<()>(halves).await
}

/// Receives one record.
pub(super) async fn receive<T: DeserializeOwned>(halves: &mut Halves) -> Result<T> {
    receive_within(halves, EXCHANGE_BYTES_MAX).await
}

/// Receives one record of at most `bytes_max` bytes.
pub(super) async fn receive_within<T: DeserializeOwned>(
    halves: &mut Halves,
    bytes_max: u32,
) -> Result<T> {
    let length = halves.reader.read_u32().await?;
    if length > bytes_max {
        return Err(invalid(format!("message of {length} bytes, at most {bytes_max}")));
    }
    let mut bytes = Vec::new();
    // The buffer grows with the bytes that arrive, because the length is untrusted input.
    let read = (&mut halves.reader).take(u64::from(length)).read_to_end(&mut bytes).await?;
    if u32::try_from(read).ok() != Some(length) {
        return Err(Error::from(ErrorKind::UnexpectedEof));
    }
    codec::decode(&bytes).map_err(|error| invalid(error.to_string()))
}

/// Sends one record.
pub(super) async fn send<T: Serialize>(halves: &mut Halves, record: &T) -> Result<()> {
    let bytes = codec::encode(record);
    let length = u32::try_from(bytes.len()).ok().filter(|length| *length <= EXCHANGE_BYTES_MAX);
    let length = length.ok_or_else(|| invalid("message is too long".to_owned()))?;
    halves.writer.write_u32(length).await?;
    halves.writer.write_all(&bytes).await?;
    halves.writer.flush().await
}

fn invalid(why: String) -> Error {
    Error::new(ErrorKind::InvalidData, why)
}
