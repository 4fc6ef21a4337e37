//! Fuzz targets for the frames of clients and of servers. Their stored inputs have one frame of each type.

use bytes::BytesMut;
use support::fuzz::Target;

use crate::{ConnectRequest, ConnectResponse, Event, OpCode, Reply, Request, path, take_frame};

const FRAME_BYTES_MAX: usize = 1 << 20;

/// The fuzz targets of this crate.
pub const TARGETS: &[Target] = &[
    Target {
        name: "zookeeper-requests",
        about: "frames of ZooKeeper's clients: a false length reserves nothing, and encoding keeps a request",
        memory: 1024 * 1024,
        run: |bytes| for_each_frame(bytes, request),
        seeds: Vec::new,
    },
    Target {
        name: "zookeeper-replies",
        about: "frames of a ZooKeeper that is imported: a false length reserves nothing, and encoding keeps a reply",
        memory: 2 * 1024 * 1024,
        run: |bytes| for_each_frame(bytes, reply),
        seeds: Vec::new,
    },
];

fn for_each_frame(bytes: &[u8], check: fn(&[u8])) {
    let mut input = BytesMut::from(bytes);
    while let Ok(Some(body)) = take_frame(&mut input, FRAME_BYTES_MAX) {
        check(&body);
    }
    check(input.get(4..).unwrap_or_default());
}

fn body_of(encode: impl FnOnce(&mut BytesMut)) -> bytes::Bytes {
    let mut output = BytesMut::new();
    encode(&mut output);
    let body = take_frame(&mut output, FRAME_BYTES_MAX).ok().flatten();
    body.filter(|_| output.is_empty()).expect("a message is exactly one frame")
}

fn request(body: &[u8]) {
    if let Ok(connect) = ConnectRequest::decode(body) {
        assert_eq!(ConnectRequest::decode(&body_of(|output| connect.encode(output))), Ok(connect));
    }
    let peeked = Request::peek_path(body);
    let Ok((xid, request)) = Request::decode(body) else { return };
    if let Request::Write(op) = &request {
        assert_eq!(peeked.as_deref(), Some(op.path()));
        if let Some((parent, name)) = path::split(op.path()).filter(|_| path::is_valid(op.path())) {
            assert!(path::is_valid(parent) && path::join(parent, name) == op.path());
        }
    }
    assert_eq!(Request::decode(&body_of(|output| request.encode(xid, output))), Ok((xid, request)));
}

fn reply(body: &[u8]) {
    if let Ok(connect) = ConnectResponse::decode(body) {
        assert_eq!(ConnectResponse::decode(&body_of(|output| connect.encode(output))), Ok(connect));
    }
    if let Ok(Some(event)) = Event::decode(body) {
        let encoded = body_of(|output| Event::encode(event.kind, &event.path, output));
        assert_eq!(Event::decode(&encoded), Ok(Some(event)));
    }
    // The last byte of the xid stands for the type of the request.
    let opcode = body.get(3).and_then(|code| OpCode::from_code((*code).into()));
    if let Ok(reply) = Reply::decode(body, opcode) {
        assert_eq!(Reply::decode(&body_of(|output| reply.encode(output)), opcode), Ok(reply));
    }
}
