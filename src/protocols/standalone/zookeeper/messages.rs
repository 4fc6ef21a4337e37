//! The first exchange on a connection between two servers: a request, and the other server's report.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::folder::ServerFile;
use super::founding::{Ballot, Proposal};
use super::line::{Line, Lines};
use crate::member::Stream;

/// Each message has these bytes, its length, and JSON.
const MAGIC: [u8; 4] = *b"PZK1";
/// Maximum size of a message in bytes. That is enough for 255 servers with long names.
const MESSAGE_BYTES_MAX: u64 = 512 * 1024;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks only for the report.
    Report,
    /// The first phase of `founding`.
    Prepare(Ballot),
    /// Its second phase.
    Accept(Proposal),
    /// Continues with Raft's protocol, if the other server is of this ensemble.
    Raft { ensemble: u64 },
    /// Asks to be added as an observer. A server of an earlier release closes the connection.
    Observe { id: u64, line: Line },
    /// Notifies the server with this folder that it has lost the caller's tree, and has founded another ensemble.
    Emptied { disk: u64 },
}

/// The state of a server after a request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) id: u64,
    pub(super) version: u32,
    pub(super) lines: Lines,
    pub(super) file: ServerFile,
    /// Whether the server has no data, and may not form an ensemble either.
    #[serde(default)]
    pub(super) lacks_marker: bool,
    /// Whether it has `reconfigEnabled=true`.
    #[serde(default)]
    pub(super) reconfigures: bool,
    /// The ports at which it listens for servers and clients.
    #[serde(default)]
    pub(super) ports: Vec<u16>,
    /// A server of an earlier release doesn't report this.
    pub(super) standing: Option<Standing>,
}

/// What the others need to know about a server before they go on without a majority.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Standing {
    pub(super) has_leader: bool,
    pub(super) has_force_file: bool,
    /// The term and the index of the end of its log.
    pub(super) last_entry: Option<(u64, u64)>,
}

/// The reports of the servers that have answered, by their ids.
pub(super) type Reports = BTreeMap<u64, Report>;

/// The ids of the servers that these lines give a vote.
pub(super) fn participants(lines: &Lines) -> BTreeSet<u64> {
    lines.iter().filter(|(_, line)| !line.is_observer).map(|(id, _)| *id).collect()
}

pub(super) async fn send(
    stream: &mut Box<dyn Stream>,
    message: &(impl Serialize + Sync),
) -> io::Result<()> {
    let body = serde_json::to_vec(message)?;
    stream.write_all(&[&MAGIC[..], &(body.len() as u64).to_be_bytes(), &body].concat()).await?;
    stream.flush().await
}

/// Reads one message, and no byte after it.
pub(super) async fn receive<T: DeserializeOwned>(stream: &mut Box<dyn Stream>) -> io::Result<T> {
    if stream.read_u32().await?.to_be_bytes() != MAGIC {
        return Err(ErrorKind::InvalidData.into());
    }
    let length = stream.read_u64().await?;
    if length > MESSAGE_BYTES_MAX {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut body = Vec::new();
    stream.take(length).read_to_end(&mut body).await?;
    Ok(serde_json::from_slice(&body)?)
}
