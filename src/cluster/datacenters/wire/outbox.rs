//! The order in which a connection sends: frames without a body, then short messages, then one part of a
//! long message. Long messages take turns, so a snapshot delays nothing by more than a part.

use std::collections::VecDeque;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use super::frame::{Frame, Kind, PART_BYTES_MAX};

/// Identifies a message that this side sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageId {
    Call(u64),
    Answer(u64),
}

struct Message {
    id: MessageId,
    rest: Bytes,
    is_begun: bool,
    _memory: OwnedSemaphorePermit,
}

impl Message {
    fn encode_part(&mut self, out: &mut Vec<u8>) {
        let (kind, id) = match (self.id, std::mem::replace(&mut self.is_begun, true)) {
            (MessageId::Call(id), false) => (Kind::Call, id),
            (MessageId::Call(id), true) => (Kind::CallPart, id),
            (MessageId::Answer(id), false) => (Kind::Answer, id),
            (MessageId::Answer(id), true) => (Kind::AnswerPart, id),
        };
        let body = self.rest.split_to(self.rest.len().min(PART_BYTES_MAX));
        Frame { kind, id, remaining: self.rest.len(), body }.encode(out);
    }
}

#[derive(Default)]
pub(super) struct Outbox {
    /// Encoded frames, which go first.
    control: Vec<u8>,
    short: VecDeque<Message>,
    long: VecDeque<Message>,
}

impl Outbox {
    pub(super) fn push_control(&mut self, frame: &Frame) {
        frame.encode(&mut self.control);
    }

    pub(super) fn control_bytes(&self) -> usize {
        self.control.len()
    }

    pub(super) fn push(&mut self, id: MessageId, body: Bytes, memory: OwnedSemaphorePermit) {
        let queue = if body.len() <= PART_BYTES_MAX { &mut self.short } else { &mut self.long };
        queue.push_back(Message { id, rest: body, is_begun: false, _memory: memory });
    }

    pub(super) fn remove(&mut self, id: MessageId) {
        self.short.retain(|message| message.id != id);
        self.long.retain(|message| message.id != id);
    }

    /// Returns the bytes for one write, and reports each message whose end is among them.
    pub(super) fn take(&mut self, mut completed: impl FnMut(MessageId)) -> Vec<u8> {
        let mut out = std::mem::take(&mut self.control);
        while out.len() < PART_BYTES_MAX
            && let Some(mut message) = self.short.pop_front()
        {
            message.encode_part(&mut out);
            completed(message.id);
        }
        if let Some(mut message) = self.long.pop_front() {
            message.encode_part(&mut out);
            if message.rest.is_empty() {
                completed(message.id);
            } else {
                self.long.push_back(message);
            }
        }
        out
    }
}
