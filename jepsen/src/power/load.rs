//! The writers that generate the load, and their record of writes.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use super::options::System;
use crate::lab::LabError;
use crate::lab::network::Network;

/// The number of concurrent writers. It is high enough that several writes share one flush.
const WRITERS: usize = 4;

/// How long a writer waits after a write that was not acknowledged.
const BACKOFF: Duration = Duration::from_millis(5);

/// The writes between two cuts. Each key maps to its value and whether it was acknowledged.
pub(super) type Written = BTreeMap<String, (String, bool)>;

/// The state shared with the writers: a stop flag and their count of acknowledged writes.
#[derive(Default)]
pub(super) struct Signals {
    pub(super) stop: AtomicBool,
    pub(super) acknowledged: AtomicU64,
}

/// Writes unique keys with a prefix from the clients' host while `meanwhile` runs on this thread.
/// Returns all writes and the result of `meanwhile`.
pub(super) fn write_during<T>(
    (system, servers): (System, &[Ipv4Addr]),
    network: &Network,
    prefix: &str,
    meanwhile: impl FnOnce(&Signals) -> T,
) -> Result<(Written, T), LabError> {
    let signals = Signals::default();
    std::thread::scope(|scope| {
        let signals = &signals;
        let writer = |number: usize| {
            scope.spawn(move || {
                network.client().enter()?;
                Ok(write(system, servers, (prefix, number), signals))
            })
        };
        let writers: Vec<_> = (0..WRITERS).map(writer).collect();
        let result = meanwhile(signals);
        signals.stop.store(true, Ordering::Relaxed);
        let mut all = Written::new();
        for writer in writers {
            let panicked = |_panic| LabError::new("a writer", "it panicked");
            let written: Result<Written, LabError> = writer.join().map_err(panicked)?;
            all.extend(written?);
        }
        Ok((all, result))
    })
}

/// Writes keys to one server, and switches to the next server after a failure.
fn write(
    system: System,
    servers: &[Ipv4Addr],
    (prefix, writer): (&str, usize),
    signals: &Signals,
) -> Written {
    let mut written = Written::new();
    let mut server_index = writer;
    let mut number = 0_u64;
    while !signals.stop.load(Ordering::Relaxed) {
        let key = format!("{prefix}{writer}-{number}");
        let value = format!("{number} of {writer} of {prefix}");
        let acknowledged = system.put(servers[server_index % servers.len()], &key, &value);
        written.insert(key, (value, acknowledged));
        number += 1;
        if acknowledged {
            signals.acknowledged.fetch_add(1, Ordering::Relaxed);
        } else {
            server_index += 1;
            std::thread::park_timeout(BACKOFF);
        }
    }
    written
}
