//! What a caller and a host exchange on a stream for volumes.
//!
//! All of it is in frames: a length of four bytes, and so many bytes. The caller sends a [`Request`] as JSON,
//! and the host answers with a `Result` as JSON. An archive is a row of frames, an empty one, and a
//! `Result<Packed>`. So a sender that fails can say why, and a stream that breaks never looks complete.
//!
//! The disk is used by threads of their own, which block on the stream.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::path::PathBuf;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::runtime::Handle;

/// Maximum length of a request or an answer, in bytes.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// The size of the buffers for an archive, in bytes.
pub const BUFFER_BYTES: usize = 256 << 10;

/// Why the work on a volume has failed, as a sentence for the user. It travels between hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{}", .0.replace(char::is_control, " "))]
pub struct VolumeError(pub String);

/// The result of work on a volume.
pub type Result<T = ()> = std::result::Result<T, VolumeError>;

impl From<bollard::errors::Error> for VolumeError {
    fn from(error: bollard::errors::Error) -> Self {
        match error {
            bollard::errors::Error::DockerResponseServerError { message, .. } => Self(message),
            other => Self(format!("the Docker Engine doesn't answer: {other}")),
        }
    }
}

impl From<io::Error> for VolumeError {
    fn from(error: io::Error) -> Self {
        Self(error.to_string())
    }
}

/// What was found while a folder was packed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Packed {
    /// The hash of the folder, if it was asked for.
    pub digest: Option<[u8; 32]>,
    /// The number of files that have changed or vanished while they were read.
    pub changed: u64,
    /// The first device, or link that leads outside, in quotes. A restore accepts it only with `-trust`.
    pub needs_trust: Option<String>,
    /// The number of files with several names that are in the archive once for each name.
    pub unlinked: u64,
}

/// The ids that root in a container has on its host. They are 0 unless the Engine runs with `userns-remap`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRange {
    /// The first id of users.
    pub uid: u32,
    /// The first id of groups.
    pub gid: u32,
    /// Whether fewer than 65,536 ids follow them without a gap, so that owners can't be translated.
    pub is_split: bool,
}

/// What a host is asked. The texts are names of volumes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The answer is an [`Inspection`].
    Inspect {
        /// The volume.
        volume: String,
        /// Whether the host adds up the sizes of its files.
        measures: bool,
    },
    /// The answer is an archive of one moment. For a move it has a digest, and no container may have the volume.
    Pack {
        /// The volume.
        volume: String,
        /// Whether the archive is for a move.
        is_move: bool,
        /// The range of the host that gets the archive. Without it, the owners are those on the disk.
        #[serde(default)]
        for_range: Option<UserRange>,
        /// Whether that range counts also if this host has no `userns-remap`.
        #[serde(default)]
        is_remappable: bool,
    },
    /// An archive follows. The answer is the inode of its folder, after that is on the disk and has the
    /// sender's digest.
    Unpack {
        /// The name under which the data arrives.
        incoming: String,
        /// Whether the archive may have devices, and links that lead outside.
        is_trusted: bool,
    },
    /// A user's archive follows. The answer is an [`Uploaded`](super::Uploaded), after the data is on the disk.
    Upload(super::Upload),
    /// The answer is the number of bytes that have arrived so far, or none.
    Received(String),
    /// Gives data that has arrived the volume's name.
    Install(Installation),
    /// Renames a volume that is out of date, if the host has it.
    SetAside(String),
    /// Deletes an unfinished copy.
    Discard(String),
    /// A request about a file or a folder of the host.
    Path {
        /// Its absolute path.
        path: PathBuf,
        /// The request.
        request: super::PathRequest,
    },
    /// A request about the files of a project.
    Files {
        /// The project.
        project: String,
        /// The request.
        request: crate::files::Request,
    },
    /// There is one answer for each saved log that the query selects, and then one with none.
    SavedLogs(fleet_types::saved_logs::LogQuery),
    /// A request about backups.
    Backups(crate::backups::Request),
    /// Subscribes to the [starts](crate::starts) of containers.
    Starts(crate::starts::Interest),
}

/// The arguments of [`Request::Install`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Installation {
    /// The volume.
    pub volume: String,
    /// The name under which the new data has arrived.
    pub incoming: String,
    /// That of the folder with the new data. It shows how far an earlier attempt has come.
    pub inode: u64,
    /// The labels of the volume if it is new.
    pub labels: BTreeMap<String, String>,
    /// The name for the data that the volume has now.
    pub old: String,
}

/// What a host knows of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a format of messages")]
pub struct Inspection {
    /// Whether the host has it, with anything in it.
    pub has_data: bool,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The bytes that it takes, if they were asked for.
    pub bytes: u64,
    /// The bytes that are free on the Engine's disk.
    pub free: u64,
    /// The containers that have it and run.
    pub running: Vec<String>,
    /// The containers that have it and that Portolan did not start.
    pub foreign: Vec<String>,
    /// The range of the Engine; `None` if the agent is too old to report it.
    pub user_range: Option<UserRange>,
    /// Whether the agent can read [`Request::Upload`].
    pub takes_uploads: bool,
    /// Whether it is among the data of a project with `x-standby`. Deleting the Engine's volume deletes no data then.
    pub has_standby: bool,
    /// Whether the agent's archives are of one moment even while the volume's users run.
    pub pauses_users: bool,
}

async fn send_frame(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    to.write_u32(u32::try_from(bytes.len()).map_err(io::Error::other)?).await?;
    to.write_all(bytes).await
}

/// Sends a request or an answer.
///
/// # Errors
///
/// If the stream breaks.
pub async fn send(to: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    send_frame(to, &serde_json::to_vec(message)?).await
}

/// An end of the stream in the middle of a frame is no end of the archive.
fn broken(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::UnexpectedEof { ended() } else { error }
}

fn ended() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the connection has ended too early")
}

/// Receives a request or an answer.
///
/// # Errors
///
/// If the stream breaks, or the message is too long or malformed.
pub async fn receive<T: DeserializeOwned>(from: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let length = from.read_u32().await.map_err(broken)? as usize;
    if length > MESSAGE_BYTES_MAX {
        return Err(io::Error::other("a message is too long"));
    }
    let mut bytes = vec![0; length];
    from.read_exact(&mut bytes).await.map_err(broken)?;
    Ok(serde_json::from_slice(&bytes)?)
}

/// Sends an archive from a thread.
pub struct Outgoing<S> {
    stream: S,
    runtime: Handle,
}

impl<S: AsyncWrite + Unpin> Outgoing<S> {
    /// Takes the current runtime, on which the thread will block.
    pub fn new(stream: S) -> Self {
        Self { stream, runtime: Handle::current() }
    }

    /// Ends the archive, and says whether it is complete.
    ///
    /// # Errors
    ///
    /// If the stream breaks.
    pub fn finish(&mut self, result: &Result<Packed>) -> io::Result<()> {
        self.runtime.block_on(async {
            send_frame(&mut self.stream, &[]).await?;
            send(&mut self.stream, result).await?;
            self.stream.shutdown().await
        })
    }
}

impl<S: AsyncWrite + Unpin> Write for Outgoing<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !bytes.is_empty() {
            self.runtime.block_on(send_frame(&mut self.stream, bytes))?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Receives an archive in a thread. Reading ends without an error only if the sender has succeeded.
pub struct Incoming<S> {
    stream: S,
    runtime: Handle,
    /// The bytes that the present frame still has.
    rest: usize,
    /// What the sender has said at the end.
    pub packed: Option<Packed>,
}

impl<S: AsyncRead + Unpin> Incoming<S> {
    /// Takes the current runtime, on which the thread will block.
    pub fn new(stream: S) -> Self {
        Self { stream, runtime: Handle::current(), rest: 0, packed: None }
    }
}

impl<S: AsyncRead + Unpin> Read for Incoming<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.packed.is_some() || buffer.is_empty() {
            return Ok(0);
        }
        self.runtime.block_on(async {
            if self.rest == 0 {
                self.rest = self.stream.read_u32().await.map_err(broken)? as usize;
            }
            if self.rest == 0 {
                let result: Result<Packed> = receive(&mut self.stream).await?;
                self.packed = Some(result.map_err(io::Error::other)?);
                return Ok(0);
            }
            let count = self.rest.min(buffer.len());
            self.stream.read_exact(&mut buffer[..count]).await.map_err(broken)?;
            self.rest -= count;
            Ok(count)
        })
    }
}

/// Does blocking work in a new thread. Unlike the runtime's threads, it doesn't delay the program's end.
///
/// # Errors
///
/// If the work fails or panics.
pub async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (sender, result) = tokio::sync::oneshot::channel();
    std::thread::Builder::new()
        .name("volume".to_owned())
        .spawn(move || drop(sender.send(work())))?;
    result.await.unwrap_or_else(|_panic| Err(VolumeError("a thread has failed".to_owned())))
}
