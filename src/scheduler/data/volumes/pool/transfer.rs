//! Connects `btrfs send` and `btrfs receive` to a stream.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use engines::standby::StorageError;
use fleet_types::standby::SnapshotId;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::process::ChildStdin;

use super::fault::{Fault, Result};
use super::job::{Job, clear_staging, new_staging, on_thread};
use super::layout::{DATA, Home, names};
use super::programs::{Subvolume, check, command, message, run, spawn};
use super::room::Room;
use super::{disk, unsendable};

const BUFFER_BYTES: usize = 128 << 10;
/// The receiver checks the pool's room after so many bytes.
const CHECK_BYTES: usize = 8 << 20;
const SEND: &str = "btrfs send -q";
/// The stream is untrusted input, so the program can write only inside the staging folder.
const RECEIVE: &str = "btrfs receive --chroot";

fn broken(error: &std::io::Error) -> Fault {
    Fault(StorageError::Stream(error.to_string()))
}

fn lacks_parent() -> Fault {
    Fault(StorageError::Mismatch("the host no longer has that snapshot".to_owned()))
}

/// Says what the kernel's failure to send a snapshot means. This blocks.
fn explain(why: String, snapshot: &Path, has_parent: bool) -> StorageError {
    if why.contains("Input/output error") {
        StorageError::Damaged(unsendable::find(snapshot, true).unwrap_or(why))
    } else if why.contains("File name too long") {
        StorageError::Failed(unsendable::find(snapshot, false).unwrap_or(why))
    } else if has_parent {
        // A kernel that can't compare two snapshots would fail with this parent for ever.
        StorageError::Mismatch(why)
    } else {
        StorageError::Failed(why)
    }
}

/// The highest version of the stream that the kernel and the program know. With version 2, recent kernels send a hole without its zeros.
pub(super) async fn stream_version() -> u32 {
    let of_kernel = std::fs::read_to_string("/sys/fs/btrfs/features/send_stream_version");
    let printed = run("btrfs --version", &[]).await.unwrap_or_default();
    let mut numbers = printed
        .split(|sign: char| !sign.is_ascii_digit())
        .filter_map(|word| word.parse::<u32>().ok());
    // Earlier programs fail on some commands of version 2.
    let is_known = numbers.next().zip(numbers.next()) >= Some((6, 2));
    if is_known {
        of_kernel.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(1).min(2)
    } else {
        1
    }
}

/// A snapshot that is arriving.
#[derive(Clone)]
struct Arrival {
    room: Arc<Room>,
    home: Home,
    staging: PathBuf,
}

impl Job {
    pub(super) async fn send(
        self,
        snapshot: SnapshotId,
        parent: Option<SnapshotId>,
        stream_version: u32,
        to: &mut (dyn AsyncWrite + Send + Unpin),
    ) -> Result {
        let started = on_thread(async move || {
            let home = self.home().await?.filter(|home| home.snapshot(snapshot).exists());
            let home = home.ok_or_else(|| Fault::failed("the host lacks the snapshot to send"))?;
            let mut command = command(SEND);
            if stream_version > 1 {
                command.arg("--proto").arg(stream_version.to_string());
            }
            if let Some(parent) = parent.map(|parent| home.snapshot(parent).join(DATA)) {
                if !parent.exists() {
                    return Err(lacks_parent());
                }
                command.arg("-p").arg(parent);
            }
            let source = home.snapshot(snapshot).join(DATA);
            Ok((spawn(command.arg(&source).stdout(Stdio::piped()))?, source))
        });
        let (mut child, source) = started.await.map_err(Fault)?;

        let output = child.stdout.take();
        let pump = async move {
            let Some(mut output) = output else { return Ok(()) };
            let mut buffer = vec![0; BUFFER_BYTES];
            loop {
                match output.read(&mut buffer).await? {
                    0 => return to.flush().await.map_err(|error| broken(&error)),
                    count => {
                        to.write_all(&buffer[..count]).await.map_err(|error| broken(&error))?;
                    }
                }
            }
        };
        let errors = message(child.stderr.take());
        let ((), errors) = tokio::try_join!(pump, async { Ok(errors.await) })?;
        match check(SEND, child.wait().await?, &errors) {
            Err(Fault(StorageError::Failed(why))) if why.contains("send ioctl failed") => {
                Err(Fault(
                    on_thread(async move || Ok(explain(why, &source, parent.is_some())))
                        .await
                        .map_err(Fault)?,
                ))
            }
            other => other,
        }
    }

    pub(super) async fn receive(
        self,
        snapshot: SnapshotId,
        parent: Option<SnapshotId>,
        from: &mut (dyn AsyncRead + Send + Unpin),
    ) -> Result {
        let changing = self.activity.lock().await;
        let prepared = on_thread(async move || {
            let (room, home) = self.needed_home().await?;
            if parent.is_some_and(|parent| !home.snapshot(parent).exists()) {
                return Err(lacks_parent());
            }
            let staging = new_staging(&home).await?;
            room.reserve(0).await?;
            Ok((Arrival { room, home, staging }, changing))
        });
        let (arrival, changing) = prepared.await.map_err(Fault)?;

        let received = arrival.read(from, parent.is_some()).await;
        let finished = on_thread(async move || {
            let _changing = changing;
            let result = async {
                received?;
                arrival.complete(snapshot).await
            }
            .await;
            // After a failure, the partial subvolume gives its room back at once.
            drop(clear_staging(&arrival.home).await);
            result
        });
        finished.await.map_err(Fault)
    }
}

impl Arrival {
    async fn read(&self, from: &mut (dyn AsyncRead + Send + Unpin), has_parent: bool) -> Result {
        let mut child = spawn(command(RECEIVE).arg(&self.staging).stdin(Stdio::piped()))?;
        let errors = message(child.stderr.take());
        // The end of the pump closes the program's input, so that it ends too.
        let (pumped, errors) = tokio::join!(self.pump(from, child.stdin.take()), errors);
        let status = child.wait().await?;

        let is_complete = pumped?;
        match check(RECEIVE, status, &errors) {
            Err(Fault(StorageError::Failed(why))) if has_parent => {
                Err(Fault(StorageError::Mismatch(why)))
            }
            Ok(()) if !is_complete => Err(Fault::failed("\"btrfs receive\" has ended early")),
            other => other,
        }
    }

    /// Returns whether the program has taken the whole stream.
    async fn pump(
        &self,
        from: &mut (dyn AsyncRead + Send + Unpin),
        input: Option<ChildStdin>,
    ) -> Result<bool> {
        let Some(mut input) = input else { return Ok(false) };
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut unchecked = 0;
        loop {
            let count = from.read(&mut buffer).await.map_err(|error| broken(&error))?;
            if count == 0 {
                return Ok(true);
            }
            if input.write_all(&buffer[..count]).await.is_err() {
                return Ok(false);
            }

            unchecked += count;
            if unchecked >= CHECK_BYTES {
                unchecked = 0;
                let room = Arc::clone(&self.room);
                on_thread(async move || room.reserve(0).await).await.map_err(Fault)?;
            }
        }
    }

    async fn complete(&self, snapshot: SnapshotId) -> Result {
        if !is_whole(&self.staging).await? {
            return Err(Fault(StorageError::Stream("the snapshot is not complete".to_owned())));
        }
        disk::sync_all(&self.staging)?;

        // A snapshot with this id may be damaged. It then goes with the staging folder.
        let place = self.home.snapshot(snapshot);
        if place.join(DATA).exists() {
            renameat_with(CWD, &self.staging, CWD, &place, RenameFlags::EXCHANGE)?;
            return Ok(disk::sync_all(&place)?);
        }
        Ok(disk::rename(&self.staging, &place)?)
    }
}

/// The program marks a subvolume as received and read-only at the end of its stream.
async fn is_whole(staging: &Path) -> Result<bool> {
    if names(staging)? != [DATA] {
        return Ok(false);
    }
    let arrived = Subvolume::at(&staging.join(DATA)).await?;
    Ok(arrived.is_received && arrived.is_read_only)
}
