//! The frames of a connection.
//!
//! A frame has a kind (1 byte), an id (8), the number of its message's bytes that later frames carry (4),
//! the length of its body (2), and the body. Numbers are big-endian. Each side numbers its own calls.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::error::WireError;

const HEAD_BYTES: usize = 15;
/// Maximum length of a frame's body. A longer message is sent in parts.
pub(super) const PART_BYTES_MAX: usize = 16 * 1024;

/// The order of the variants is the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The first part of a request.
    Call,
    CallPart,
    /// The first part of an answer.
    Answer,
    AnswerPart,
    /// The caller no longer waits.
    Cancel,
    /// The call was not carried out.
    Busy,
    /// The call may have been carried out, but no answer will come.
    Lost,
    /// The id is the sender's time, which the pong repeats.
    Ping,
    Pong,
    /// The last frame. Its body is empty, or a refusal.
    Close,
}

impl Kind {
    pub(super) const ALL: [Self; 10] = [
        Self::Call,
        Self::CallPart,
        Self::Answer,
        Self::AnswerPart,
        Self::Cancel,
        Self::Busy,
        Self::Lost,
        Self::Ping,
        Self::Pong,
        Self::Close,
    ];
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) kind: Kind,
    pub(super) id: u64,
    pub(super) remaining: usize,
    pub(super) body: Bytes,
}

impl Frame {
    pub(super) fn empty(kind: Kind, id: u64) -> Self {
        Self { kind, id, remaining: 0, body: Bytes::new() }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(self.kind as u8);
        out.put_u64(self.id);
        out.put_u32(u32::try_from(self.remaining).expect("the length of a message is limited"));
        out.put_u16(u16::try_from(self.body.len()).expect("the length of a part is limited"));
        out.put_slice(&self.body);
    }

    /// Takes the first frame out of `input`; `None` if it is not complete yet.
    pub(super) fn decode(input: &mut BytesMut) -> Result<Option<Self>, WireError> {
        let Some(mut head) = input.get(..HEAD_BYTES) else { return Ok(None) };
        let kind = Kind::ALL.get(usize::from(head.get_u8()));
        let (id, remaining) = (head.get_u64(), head.get_u32() as usize);
        let length = usize::from(head.get_u16());
        let Some(&kind) = kind.filter(|_| length <= PART_BYTES_MAX) else {
            return Err(WireError::Protocol("an invalid frame"));
        };
        if input.len() < HEAD_BYTES + length {
            return Ok(None);
        }
        input.advance(HEAD_BYTES);
        Ok(Some(Self { kind, id, remaining, body: input.split_to(length).freeze() }))
    }
}
