//! Stores what each connection is doing, so that an idle connection can be closed when there are
//! too many.

use std::io;
use std::sync::Arc;
use std::task::{Context, Waker};

use parking_lot::Mutex;
use tokio::time::Instant;

/// The activity of one connection. The stream of the connection updates this value, and the list of
/// open connections uses it to find idle connections. Clones share one state.
///
/// The lock is hardly ever contended: one task serves the connection, and other tasks read its
/// activity only when there are too many connections.
#[derive(Clone, Debug, Default)]
pub(super) struct Activity(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    /// Since when the connection has been waiting for its next request, and the waker of its task.
    idle: Option<(Instant, Waker)>,
    /// Whether the connection is to be closed as soon as it is idle.
    closing: bool,
}

/// The part of a request to which the next bytes from the client belong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// The next request, of which nothing has arrived yet.
    #[default]
    Idle,
    /// The head of a request, of which a part has arrived.
    Head,
    /// The body of a request that is being answered, or requests that the client sends before it
    /// gets this answer.
    Answer,
}

impl Activity {
    /// Notes that a request is being answered, until the returned guard is dropped.
    pub(super) fn begin_answer(&self) -> Answering {
        self.0.lock().phase = Phase::Answer;
        Answering(self.clone())
    }

    /// Notes that bytes were read. Returns `true` if they are the first bytes of a request.
    pub(super) fn note_read(&self) -> bool {
        let mut state = self.0.lock();
        state.idle = None;
        let begins = state.phase == Phase::Idle;
        if begins {
            state.phase = Phase::Head;
        }
        begins
    }

    /// What the connection is doing.
    pub(super) fn phase(&self) -> Phase {
        self.0.lock().phase
    }

    /// Notes that the connection waits for its next request. Fails if the connection is to be
    /// closed instead.
    pub(super) fn note_idle(&self, since: Instant, context: &Context<'_>) -> io::Result<()> {
        let mut state = self.0.lock();
        if state.closing {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        match &mut state.idle {
            Some((_, waker)) => waker.clone_from(context.waker()),
            idle => *idle = Some((since, context.waker().clone())),
        }
        Ok(())
    }

    /// Since when the connection waits for its next request. `None` while a request is read or
    /// answered, and when the connection is about to be closed.
    pub(super) fn idle_since(&self) -> Option<Instant> {
        let state = self.0.lock();
        state.idle.as_ref().filter(|_| !state.closing).map(|(since, _)| *since)
    }

    /// Closes the connection immediately if it is idle, otherwise as soon as it becomes idle.
    pub(super) fn close_when_idle(&self) {
        let mut state = self.0.lock();
        state.closing = true;
        let idle = state.idle.take();
        drop(state);
        if let Some((_, waker)) = idle {
            waker.wake();
        }
    }
}

/// Exists while a request is being answered. When this value is dropped, the connection becomes
/// idle.
pub(super) struct Answering(Activity);

impl Drop for Answering {
    fn drop(&mut self) {
        self.0.0.lock().phase = Phase::Idle;
    }
}
