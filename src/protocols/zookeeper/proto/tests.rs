//! Tests of malformed frames. The differential test compares valid ones with the real ZooKeeper.

use bytes::BytesMut;

use crate::{Create, CreateMode, DecodeError, Frame, Op, OpCode, Request, take_frame};

#[test]
fn frame_is_taken_only_when_complete_and_within_the_limit() {
    let take = |bytes: &[u8]| take_frame(&mut BytesMut::from(bytes), 2);
    assert_eq!(take(b"\0\0\0"), Ok(None));
    assert_eq!(take(b"\0\0\0\x02a"), Ok(None));
    assert_eq!(take(b"\0\0\0\x02abc"), Ok(Some("ab".into())));
    assert_eq!(take(b"\0\0\0\x03"), Err(DecodeError::TooLong { length: 3, limit: 2 }));
    assert_eq!(take(&[0xff; 4]), Err(DecodeError::NegativeLength(-1)));
}

#[test]
fn truncated_request_is_refused_but_names_its_path() {
    let request =
        Request::Multi(vec![Op::Create(Create::new("/a", b"data", CreateMode::Ephemeral))]);
    let mut frame = BytesMut::new();
    request.encode(7, &mut frame);
    assert_eq!(Request::decode(&frame[4..]), Ok((7, request)));
    for end in 4..frame.len() {
        assert_eq!(Request::decode(&frame[4..end]), Err(DecodeError::Truncated));
    }
    assert_eq!(Request::peek_path(&frame[4..30]).as_deref(), Some("/a"));
}

#[test]
fn false_count_and_nested_multi_are_refused() {
    let mut frame = BytesMut::new();
    Frame::new(&mut frame).int(1).int(OpCode::SetAcl.code()).string("/a").int(i32::MAX);
    assert_eq!(Request::decode(&frame.split()[4..]), Err(DecodeError::Truncated));
    Request::MultiRead(vec![Request::MultiRead(Vec::new())]).encode(1, &mut frame);
    assert_eq!(Request::decode(&frame[4..]), Err(DecodeError::InvalidOperation(22)));
}
