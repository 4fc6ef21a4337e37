//! Fuzz targets: the frames of gRPC, and the JSON of the gateway.

use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use support::fuzz::{Input, Target};
use tonic::Status;

use crate::gateway::{json_writer::JsonWriter, paths, request};
use crate::rpc::{Upload, Uploads};
pub use crate::v2::fuzz::TARGETS as V2_TARGETS;
use crate::{Messages, grpc};

const MESSAGE_BYTES_MAX: usize = 16 * 1024;

/// The fuzz targets for what clients send.
pub const TARGETS: &[Target] = &[
    Target {
        name: "etcd-grpc",
        about: "the body of a call of gRPC: its messages are bounded, and the same however it is cut",
        memory: 64 * 1024 * 1024,
        run: check_frames,
        seeds: || {
            vec![
                b"\x02\0\0\0\0\x03\x0a\x01a\0\0\0\0\0".into(),
                b"\0\x01\0\0\0\x14\x1f\x8b\x08\0\0\0\0\0\0\x03\x03\0\0\0\0\0\0\0\0\0".into(),
            ]
        },
    },
    Target {
        name: "etcd-gateway",
        about: "a path and JSON: requests are the same however they are cut, and answers survive a round trip",
        memory: 64 * 1024 * 1024,
        run: check_json,
        seeds: || JSON_SEEDS.map(Vec::from).into(),
    },
];

const JSON_SEEDS: [&str; 3] = [
    r#"1kv/txn {"compare":[{"key":"YQ==","target":"MOD","mod_revision":"3"}],"success":[{"requestPut":{"key":"YQ=="}}]}"#,
    r#"2watch {"create_request":{"key":"YQ==","filters":["NOPUT",1]}} {"cancel_request":{"watch_id":1}}"#,
    r#"3watch {"header":{"revision":"-1"},"cancel_reason":"\"}","events":[{"type":"DELETE","kv":{"key":"YQ=="}},{}]}"#,
];

/// Reads a body as a whole and in small pieces, and compares the messages.
fn check_cuts(body: &[u8], cut: u8, read: impl Fn(Upload) -> Messages<Bytes>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.expect("a runtime without threads can be made");
    let [whole, in_pieces] = [usize::MAX, usize::from(cut % 16) + 1].map(|size| {
        let pieces: Vec<_> =
            body.chunks(size).map(|piece| Ok::<_, Status>(piece.to_vec())).collect();
        let messages = read(Uploads::default().begin(Body::from_stream(stream::iter(pieces))));
        runtime.block_on(messages.map(Result::ok).collect::<Vec<_>>())
    });
    assert_eq!(whole, in_pieces);
    assert!(whole.iter().flatten().all(|message| message.len() <= MESSAGE_BYTES_MAX));
}

fn check_frames(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let cut = input.byte();
    check_cuts(input.rest(), cut, |upload| {
        grpc::request::messages(upload, MESSAGE_BYTES_MAX, true)
    });
}

fn check_json(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let cut = input.byte();
    let mut parts = input.rest().splitn(2, |byte| *byte == b' ');
    let method = parts.next().and_then(|path| paths::find(str::from_utf8(path).ok()?));
    let (Some(method), Some(text)) = (method, parts.next()) else { return };
    check_cuts(text, cut, |upload| request::many(upload, method.input(), MESSAGE_BYTES_MAX));

    let encode = |text: &[u8]| request::convert(text, &method.output(), MESSAGE_BYTES_MAX).ok();
    let (Some(answer), mut json) = (encode(text), String::new()) else { return };
    let mut writer = JsonWriter::begin(method.output(), answer.len(), &mut json);
    for piece in answer.chunks(usize::from(cut % 16) + 1) {
        writer.write(piece, &mut json).expect("every answer can be converted");
    }
    assert_eq!(encode(json.as_bytes()), Some(answer), "{json}");
}
