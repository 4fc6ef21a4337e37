//! Reads a request of gRPC. Clients compare the texts of these errors, so they are grpc-go's.

use std::io::Read as _;
use std::sync::Arc;

use axum::body::Body;
use bytes::{Buf as _, Bytes};
use futures::{StreamExt as _, stream};
use hyper::{HeaderMap, Request, Response};
use tonic::Status;

use super::response::{PREFIX_BYTES, respond};
use crate::rpc::{Call, Upload, parse_timeout, too_large};
use crate::{Caller, Connection, Etcd, Messages};

pub(crate) async fn answer(
    etcd: &Arc<Etcd>,
    connection: &Connection,
    request: Request<Body>,
) -> Response<Body> {
    let path = request.uri().clone();
    let answers = match read(etcd, connection, request) {
        Ok(call) => call.run(etcd, path.path()).await,
        Err(status) => Err(status),
    };
    answers.map_or_else(Status::into_http, respond)
}

fn read(etcd: &Etcd, connection: &Connection, request: Request<Body>) -> Result<Call, Status> {
    let (head, body) = request.into_parts();
    let caller = Caller {
        has_certificate: connection.common_name.is_some(),
        common_name: connection.user(&etcd.settings),
        ..Caller::from_headers(&head.headers, &["token", "authorization"], "hasleader")
    };
    let upload = etcd.calls.uploads.begin(body);
    let requests = messages(upload, etcd.settings.message_bytes_max(), has_gzip(&head.headers)?);
    Ok(Call { caller, timeout: parse_timeout(&head.headers)?, requests })
}

fn has_gzip(headers: &HeaderMap) -> Result<bool, Status> {
    match headers.get("grpc-encoding") {
        Some(name) if name == "gzip" => Ok(true),
        Some(name) if name != "identity" => Err(Status::unimplemented(format!(
            "grpc: Decompressor is not installed for grpc-encoding {name:?}"
        ))),
        _ => Ok(false),
    }
}

/// The messages of a body, each of at `most` bytes.
pub(crate) fn messages(upload: Upload, most: usize, has_gzip: bool) -> Messages<Bytes> {
    let next = move |mut upload: Upload| async move {
        loop {
            if let Some(message) = take_message(&mut upload, most, has_gzip)? {
                return Ok(Some((message, upload)));
            }
            match upload.receive().await? {
                true => {}
                false if upload.arrived().is_empty() => return Ok(None),
                false => return Err(Status::internal("unexpected EOF")),
            }
        }
    };
    stream::try_unfold(upload, next).boxed()
}

fn take_message(upload: &mut Upload, most: usize, has_gzip: bool) -> Result<Option<Bytes>, Status> {
    let Some(&[format, ref length @ ..]) = upload.arrived().first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if length > most {
        return Err(too_large(length, most));
    }
    if upload.arrived().len() - PREFIX_BYTES < length {
        return Ok(None);
    }
    let mut message = upload.take(PREFIX_BYTES + length);
    message.advance(PREFIX_BYTES);
    match format {
        0 => Ok(Some(message)),
        1 if has_gzip => decompress(&message, most).map(Some),
        1 => Err(Status::internal("grpc: compressed flag set with identity or empty encoding")),
        _ => Err(Status::internal(format!("grpc: received unexpected payload format {format}"))),
    }
}

fn decompress(compressed: &[u8], most: usize) -> Result<Bytes, Status> {
    let mut message = Vec::new();
    let mut decoder =
        flate2::bufread::GzDecoder::new(compressed).take((most as u64).saturating_add(1));
    match decoder.read_to_end(&mut message) {
        Ok(length) if length > most => Err(too_large(length, most)),
        Ok(_) => Ok(message.into()),
        Err(error) => Err(Status::internal(format!(
            "grpc: failed to decompress the received message: {error}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;

    use super::*;
    use crate::rpc::Uploads;

    async fn read_bytewise(bytes: Vec<u8>) -> Result<Vec<Bytes>, String> {
        let body = Body::from_stream(stream::iter(bytes).map(|byte| Ok::<_, Status>(vec![byte])));
        let all = messages(Uploads::default().begin(body), 100, true).try_collect().await;
        all.map_err(|status| status.message().to_owned())
    }

    #[tokio::test]
    async fn messages_may_be_cut_anywhere_but_must_be_complete() {
        assert_eq!(read_bytewise(b"\0\0\0\0\x02ab\0\0\0\0\0".into()).await.unwrap(), ["ab", ""]);
        assert_eq!(read_bytewise(b"\0\0\0\0\x02a".into()).await.unwrap_err(), "unexpected EOF");
        let refusal = read_bytewise(b"\0\0\0\x01\0".into()).await.unwrap_err();
        assert_eq!(refusal, "grpc: received message larger than max (256 vs. 100)");
    }

    #[tokio::test]
    async fn the_limit_counts_after_decompression() {
        for (length, fits) in [(100, true), (101, false)] {
            let (plain, mut frame) = (vec![7; length], vec![1, 0, 0, 0, 0]);
            let mut encoder = flate2::read::GzEncoder::new(&plain[..], flate2::Compression::best());
            frame[4] = encoder.read_to_end(&mut frame).unwrap().try_into().unwrap();
            assert_eq!(read_bytewise(frame).await.ok(), fits.then(|| vec![plain.clone().into()]));
        }
    }
}
