//! The messages between the active host and a host that receives its snapshots. The names are the format.
//!
//! The active host opens a stream with a [`Hello`], and gets a [`Welcome`]. On a stream for heartbeats, each [`Heartbeat`]
//! gets an [`Ack`]. On one for snapshots, each [`Offer`] gets a [`Receipt`]. Data follows an offer in frames, and only a
//! complete snapshot ends with an empty frame. Any failure ends the stream.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fleet_types::standby::SnapshotId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

/// The version of these messages.
pub(super) const VERSION: u32 = 1;
/// Maximum length of a frame of data.
pub(super) const FRAME_BYTES_MAX: usize = 256 * 1024;
/// How long it may take to open a stream, or to send a message.
pub(super) const MESSAGE_MAX: Duration = Duration::from_secs(5);
/// How long a transfer may move no byte. A busy disk can take minutes to find the changes.
pub(super) const STALL_MAX: Duration = Duration::from_mins(5);
/// How often the receiver sends [`Receipt::Working`]. So a broken link shows long before [`STALL_MAX`].
pub(super) const WORKING_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Hello {
    pub version: u32,
    pub project: String,
    pub id: u64,
    pub epoch: u64,
    pub purpose: Purpose,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Purpose {
    #[default]
    Heartbeats,
    Snapshots,
}

/// The receiver's snapshots.
pub(super) type Welcome = Result<BTreeSet<SnapshotId>, Refusal>;

/// Why a host refuses a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub(super) enum Refusal {
    #[error("its agent has version {0} of the protocol; give both hosts the same release")]
    Version(u32),
    #[error("it doesn't know this host as the active host")]
    NotActive,
    #[error("it is not ready for snapshots")]
    NotReady,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Heartbeat {
    pub generation: u64,
    /// Whether the receiver is addressed as the standby host, and not as the candidate.
    pub is_to_standby: bool,
    pub armed: Option<u64>,
    /// This arm number and all lower ones are void.
    pub disarmed: u64,
    pub goodbye: Option<Goodbye>,
    /// Whether the kernel ends the traffic of all containers with the data, unless this agent renews their lease.
    pub has_lease: bool,
}

/// The agent of the active host stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Goodbye {
    /// Containers go on writing.
    InUse,
    /// No container has the data.
    Idle,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Ack {
    /// Whether the receiver has saved the heartbeat, and allows no takeover for `after`.
    pub is_confirmed: bool,
    /// The highest version of the stream that it can receive.
    #[serde(default)]
    pub stream_version: u32,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Offer {
    pub snapshot: SnapshotId,
    /// If this is the snapshot itself, nothing was written since, and no data follows.
    pub parent: Option<SnapshotId>,
    pub as_of_ms: u64,
}

impl Offer {
    pub(super) fn has_data(&self) -> bool {
        self.parent != Some(self.snapshot)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Receipt {
    /// Another receipt follows.
    Working,
    Stored,
    Mismatch(String),
    Failed(String),
}

/// Limits the time of an operation on a stream.
pub(super) async fn within<T>(
    limit: Duration,
    operation: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    timeout(limit, operation).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

pub(super) async fn send(
    to: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> io::Result<()> {
    // One write makes one packet, which then waits for no acknowledgement of an earlier one.
    let mut bytes = Vec::new();
    engines::volumes::send(&mut bytes, message).await?;
    within(MESSAGE_MAX, write(to, &bytes)).await
}

pub(super) async fn receive<T: DeserializeOwned>(
    from: &mut (impl AsyncRead + Unpin),
    limit: Duration,
) -> io::Result<T> {
    within(limit, engines::volumes::receive(from)).await
}

async fn write(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

/// Sends all of `from` in frames, and then the empty frame.
pub(super) async fn send_frames(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    sent_bytes: &AtomicU64,
) -> io::Result<()> {
    const HEADER: usize = size_of::<u32>();
    let mut frame = vec![0; HEADER + FRAME_BYTES_MAX];
    loop {
        let length = within(STALL_MAX, from.read(&mut frame[HEADER..])).await?;
        let header = u32::try_from(length).map_err(io::Error::other)?;
        frame[..HEADER].copy_from_slice(&header.to_be_bytes());
        within(STALL_MAX, write(to, &frame[..HEADER + length])).await?;
        sent_bytes.fetch_add(header.into(), Ordering::Relaxed);
        if length == 0 {
            return Ok(());
        }
    }
}

/// Copies the data of frames. It shuts `to` down only after the empty frame.
pub(super) async fn receive_frames(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut frame = Vec::new();
    loop {
        let length = within(STALL_MAX, from.read_u32()).await? as usize;
        if length == 0 {
            return to.shutdown().await;
        }
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other("a frame is too long"));
        }

        frame.resize(length, 0);
        within(STALL_MAX, from.read_exact(&mut frame)).await?;
        within(STALL_MAX, to.write_all(&frame)).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_complete_and_bounded_frames_are_accepted() {
        let data = vec![7; FRAME_BYTES_MAX + 1];
        let mut frames = Vec::new();
        send_frames(&mut &data[..], &mut frames, &AtomicU64::new(0)).await.unwrap();

        let mut copy = Vec::new();
        receive_frames(&mut &frames[..], &mut copy).await.unwrap();
        assert_eq!(copy, data);

        let without_end = &frames[..frames.len() - 4];
        receive_frames(&mut &*without_end, &mut Vec::new()).await.unwrap_err();

        let length = u32::try_from(data.len()).unwrap().to_be_bytes();
        let too_long = [&length[..], &data, &[0; 4]].concat();
        receive_frames(&mut &too_long[..], &mut Vec::new()).await.unwrap_err();
    }
}
