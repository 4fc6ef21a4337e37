//! The replica of a member: its options, its way to the others, and the roster in its store.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::model::{Autopilot, Command, Index, KvEntry, KvOp, KvVerb, Reply, Unavailable};
use base::telemetry::Metrics;
use client::Record;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use node::{ELECTION, HEARTBEAT};
use server::replica::{self, Replica};
use support::transport::{Encryption, Halves};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

type Connecting = BoxFuture<'static, io::Result<Halves>>;

/// Raft's way to the member with an address.
pub(crate) struct Dialler(pub(crate) Box<dyn Fn(&str) -> Connecting + Send + Sync>);

impl fmt::Debug for Dialler {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Dialler")
    }
}

impl Encryption for Dialler {
    fn dial(&self, address: &str) -> Option<Connecting> {
        Some(self.0(address))
    }

    /// Raft has no socket of its own.
    fn connect(&self, _: TcpStream) -> Connecting {
        ready(Err(ErrorKind::Unsupported.into())).boxed()
    }

    fn accept(&self, stream: TcpStream) -> Connecting {
        self.connect(stream)
    }
}

/// The options of an agent with the default configuration, without names.
pub(crate) fn default_options(
    dir: PathBuf,
    number: u64,
    dialler: Dialler,
    runtime: Handle,
) -> replica::Options {
    replica::Options {
        dir,
        number,
        id: format!("{number:x}"),
        name: String::new(),
        datacenter: String::new(),
        heartbeat: HEARTBEAT,
        election: ELECTION,
        leader_hold: Duration::from_secs(7),
        wait_default: Duration::from_mins(1),
        wait_max: Duration::from_mins(1),
        snapshot_every: 16_384,
        snapshot_pause: Duration::from_secs(30),
        keep_behind: 10_240,
        segment_bytes: replica::Options::SEGMENT_BYTES,
        runtime,
        sync: replica::Sync::Always,
        wire: Some(Arc::new(dialler)),
        metrics: Metrics::new(),
        // Only autopilot reads these.
        address: String::new(),
        expect: 0,
        autopilot: Autopilot::default(),
        reconnect_timeout: Duration::MAX,
        dismiss: mpsc::channel(1).0,
    }
}

/// Stores a roster. Returns `false` if another has replaced `stored` already.
pub(crate) async fn replace_roster(
    replica: &Replica,
    key: &str,
    stored: Option<&KvEntry>,
    roster: &(impl Record + Sync),
) -> Result<bool, Unavailable> {
    let value = roster.encode(stored.map(|entry| &entry.value));
    let verb =
        KvVerb::Cas { value, flags: 0, index: stored.map_or(Index(0), |entry| entry.modify) };
    let written = replica.write(&Command::Kv(KvOp { key: key.to_owned(), verb })).await?;
    Ok(written.reply == Reply::Flag(true))
}
