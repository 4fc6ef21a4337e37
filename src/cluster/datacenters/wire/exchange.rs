//! The open calls of both sides of a connection, and their bounds. There is no I/O here.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::error::{CallError, Refusal, SentRefusal, WireError};
use super::frame::{Frame, Kind};
use super::outbox::{MessageId, Outbox};

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;
/// Maximum number of open calls in each direction.
pub(super) const CALLS_MAX: usize = 16_384;
/// Maximum size of the requests in each direction. One between servers has up to 16 MiB.
const REQUEST_BYTES_MAX: usize = 64 * MIB;
/// Maximum size of the answers that are on their way in each direction. A snapshot has up to 256 MiB.
const ANSWER_BYTES_MAX: usize = 320 * MIB;
/// More unsent frames without a body mean that the other side writes but doesn't read.
const CONTROL_BYTES_MAX: usize = MIB;

pub(super) type Outcome = Result<Bytes, CallError>;

/// Memory that messages share. It counts whole KiB, so that the shortest ones always pass.
struct Budget<const BYTES: usize>(Arc<Semaphore>);

impl<const BYTES: usize> Default for Budget<BYTES> {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BYTES / KIB)))
    }
}

impl<const BYTES: usize> Budget<BYTES> {
    fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).try_acquire_many_owned(u32::try_from(bytes / KIB).ok()?).ok()
    }

    fn begin(&self, first: &Frame) -> Option<Partial> {
        let length = first.body.len().saturating_add(first.remaining);
        let memory = self.take(length)?;
        Some(Partial { bytes: Vec::with_capacity(length), length, memory })
    }
}

/// A message that is being received.
struct Partial {
    bytes: Vec<u8>,
    length: usize,
    memory: OwnedSemaphorePermit,
}

impl Partial {
    /// Adds a part to the message in `slot`, and takes the message out if it is complete.
    fn add(slot: &mut Option<Self>, part: &Frame) -> Result<Option<Self>, WireError> {
        let length = part.body.len().saturating_add(part.remaining);
        let message =
            slot.as_mut().filter(|message| message.length - message.bytes.len() == length);
        let message = message.ok_or(WireError::Protocol("a part that fits no message"))?;
        message.bytes.extend_from_slice(&part.body);
        Ok(slot.take_if(|_| part.remaining == 0))
    }
}

/// A call of this side.
struct OwnCall {
    caller: oneshot::Sender<Outcome>,
    /// Whether the end of the request has left the outbox.
    is_sent: bool,
    answer: Option<Partial>,
}

/// A call of the other side, from its first part until its answer has left the outbox.
struct ServedCall {
    request: Option<Partial>,
    /// Dropping it cancels the job.
    job: Option<oneshot::Sender<()>>,
}

/// A request that has to be carried out.
pub(super) struct Job {
    pub(super) id: u64,
    pub(super) request: Bytes,
    pub(super) cancelled: oneshot::Receiver<()>,
    pub(super) memory: OwnedSemaphorePermit,
}

#[derive(Default)]
pub(super) struct Exchange {
    last_id: u64,
    is_closed: bool,
    own: BTreeMap<u64, OwnCall>,
    served: BTreeMap<u64, ServedCall>,
    outbox: Outbox,
    requests_out: Budget<REQUEST_BYTES_MAX>,
    requests_in: Budget<REQUEST_BYTES_MAX>,
    answers_out: Budget<ANSWER_BYTES_MAX>,
    answers_in: Budget<ANSWER_BYTES_MAX>,
}

impl Exchange {
    /// Queues a request, and returns the id of the call.
    pub(super) fn call(
        &mut self,
        request: Bytes,
        caller: oneshot::Sender<Outcome>,
    ) -> Result<u64, CallError> {
        if self.is_closed {
            return Err(CallError::NotSent);
        }
        if request.len() > REQUEST_BYTES_MAX {
            return Err(CallError::TooLarge);
        }
        let memory = self.requests_out.take(request.len()).filter(|_| self.own.len() < CALLS_MAX);
        self.last_id += 1;
        self.outbox.push(MessageId::Call(self.last_id), request, memory.ok_or(CallError::Busy)?);
        self.own.insert(self.last_id, OwnCall { caller, is_sent: false, answer: None });
        Ok(self.last_id)
    }

    /// Ends a call of this side on both sides. Returns whether it was still open.
    pub(super) fn cancel(&mut self, id: u64) -> bool {
        let is_open = self.own.contains_key(&id);
        if is_open {
            self.finish(id, Err(CallError::Unknown));
            self.signal(Kind::Cancel, id);
        }
        is_open
    }

    fn finish(&mut self, id: u64, outcome: Outcome) {
        let Some(call) = self.own.remove(&id) else { return };
        if !call.is_sent {
            self.outbox.remove(MessageId::Call(id));
        }
        drop(call.caller.send(outcome));
    }

    /// Queues the answer of a job; `None` if the job has failed.
    pub(super) fn answer(&mut self, id: u64, answer: Option<Bytes>) {
        if self.served.get_mut(&id).and_then(|call| call.job.take()).is_none() {
            return;
        }
        if let Some(answer) = answer
            && let Some(memory) = self.answers_out.take(answer.len())
        {
            self.outbox.push(MessageId::Answer(id), answer, memory);
        } else {
            self.served.remove(&id);
            self.signal(Kind::Lost, id);
        }
    }

    /// Queues a frame without a body.
    pub(super) fn signal(&mut self, kind: Kind, id: u64) {
        self.outbox.push_control(&Frame::empty(kind, id));
    }

    /// The bytes for the next write.
    pub(super) fn take_output(&mut self) -> Vec<u8> {
        self.outbox.take(|message| match message {
            MessageId::Call(id) => {
                self.own.entry(id).and_modify(|call| call.is_sent = true);
            }
            MessageId::Answer(id) => drop(self.served.remove(&id)),
        })
    }

    /// Handles a frame. Those of calls that have ended are ignored. An error ends the connection.
    pub(super) fn receive(&mut self, frame: &Frame) -> Result<Option<Job>, WireError> {
        if self.outbox.control_bytes() > CONTROL_BYTES_MAX {
            return Err(WireError::Protocol("much more than it reads"));
        }
        match frame.kind {
            Kind::Close => {
                let refusal = serde_json::from_slice::<SentRefusal>(&frame.body);
                return Err(refusal.map_or(WireError::Closed, WireError::from));
            }
            _ if self.is_closed => {}
            Kind::Call | Kind::CallPart => return self.receive_request(frame),
            Kind::Answer | Kind::AnswerPart => self.receive_answer(frame)?,
            Kind::Cancel => {
                let call = self.served.remove(&frame.id);
                if matches!(call, Some(ServedCall { request: None, job: None })) {
                    self.outbox.remove(MessageId::Answer(frame.id));
                }
            }
            Kind::Busy => self.finish(frame.id, Err(CallError::Busy)),
            Kind::Lost => self.finish(frame.id, Err(CallError::Unknown)),
            Kind::Ping => self.signal(Kind::Pong, frame.id),
            Kind::Pong => {}
        }
        Ok(None)
    }

    fn receive_request(&mut self, frame: &Frame) -> Result<Option<Job>, WireError> {
        let id = frame.id;
        if frame.kind == Kind::Call {
            if self.served.contains_key(&id) {
                return Err(WireError::Protocol("two calls with one id"));
            }
            match self.requests_in.begin(frame).filter(|_| self.served.len() < CALLS_MAX) {
                None => self.signal(Kind::Busy, id),
                request => drop(self.served.insert(id, ServedCall { request, job: None })),
            }
        }
        let Some(call) = self.served.get_mut(&id) else { return Ok(None) };
        Ok(Partial::add(&mut call.request, frame)?.map(|Partial { bytes, memory, .. }| {
            let (job, cancelled) = oneshot::channel();
            call.job = Some(job);
            Job { id, request: bytes.into(), cancelled, memory }
        }))
    }

    fn receive_answer(&mut self, frame: &Frame) -> Result<(), WireError> {
        let Some(call) = self.own.get_mut(&frame.id) else { return Ok(()) };
        if frame.kind == Kind::Answer {
            call.answer = self.answers_in.begin(frame);
        }
        if call.answer.is_none() {
            self.cancel(frame.id);
        } else if let Some(answer) = Partial::add(&mut call.answer, frame)? {
            self.finish(frame.id, Ok(answer.bytes.into()));
        }
        Ok(())
    }

    /// Ends all calls and jobs, and queues the last frame.
    pub(super) fn close(&mut self, refusal: Option<Refusal>) {
        if std::mem::replace(&mut self.is_closed, true) {
            return;
        }
        for call in std::mem::take(&mut self.own).into_values() {
            let error = if call.is_sent { CallError::Unknown } else { CallError::NotSent };
            drop(call.caller.send(Err(error)));
        }
        self.served.clear();
        self.outbox = Outbox::default();
        let body = refusal.and_then(|cause| serde_json::to_vec(&SentRefusal::from(cause)).ok());
        let body = body.unwrap_or_default().into();
        self.outbox.push_control(&Frame { body, ..Frame::empty(Kind::Close, 0) });
    }
}
