//! Reports the state of the node to systemd, or to another service manager with the same protocol.
//!
//! A unit with `Type=notify` waits for the first report. The node sends it as soon as its ports are
//! open, because an agent may have to wait for its cluster for a long time. Without a service
//! manager, nothing is sent.

use std::io;

use base::lifecycle::Shutdown;
use sd_notify::{NotifyState, notify, watchdog_enabled};

/// Reports that the node serves requests, at the start and after a reload.
pub fn report_ready() {
    report(notify(&[NotifyState::Ready]));
}

/// Reports that the node reads its configuration again.
pub(super) fn report_reloading() {
    let since = NotifyState::monotonic_usec_now();
    report(since.and_then(|since| notify(&[NotifyState::Reloading, since])));
}

/// Reports that the node stops.
pub fn report_stopping() {
    report(notify(&[NotifyState::Stopping]));
}

/// Whether a service manager watches the node, and so starts it again after a failure.
pub(super) fn is_watched() -> bool {
    watchdog_enabled().is_some()
}

/// Reports that the node is alive, twice in each period of the service manager's watchdog. If the
/// reports end, the service manager restarts the node.
pub async fn feed_watchdog(mut shutdown: Shutdown) {
    let Some(period) = watchdog_enabled() else { return };
    let mut ticks = tokio::time::interval(period / 2);
    loop {
        tokio::select! {
            _ = ticks.tick() => report(notify(&[NotifyState::Watchdog])),
            () = shutdown.wait() => return,
        }
    }
}

fn report(outcome: io::Result<()>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "cannot report this agent's state to the service manager");
    }
}
