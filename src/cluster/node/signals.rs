//! The signals that a process manager sends.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// A signal that this process handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received {
    /// SIGTERM: stop.
    Terminate,
    /// SIGINT: stop.
    Interrupt,
    /// SIGHUP: read the configuration again.
    Reload,
}

/// Receives the signals that arrive after this value was created.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    reload: Signal,
    /// The signal that [`Signals::peek_stop`] has seen.
    peeked: Option<Received>,
}

impl Signals {
    /// Begins to catch the signals.
    pub fn new() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            reload: signal(SignalKind::hangup())?,
            peeked: None,
        })
    }

    /// Waits for a signal that stops the process. [`Signals::next`] still returns all signals.
    pub(super) async fn peek_stop(&mut self) {
        self.peeked = Some(tokio::select! {
            _ = self.terminate.recv() => Received::Terminate,
            _ = self.interrupt.recv() => Received::Interrupt,
        });
    }

    /// Waits for the next signal. No signal is lost if the future is dropped.
    pub async fn next(&mut self) -> Received {
        if let Some(signal) = self.peeked.take() {
            return signal;
        }
        tokio::select! {
            _ = self.terminate.recv() => Received::Terminate,
            _ = self.interrupt.recv() => Received::Interrupt,
            _ = self.reload.recv() => Received::Reload,
        }
    }
}
