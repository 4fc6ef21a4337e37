//! What a caller and a host exchange about files. The requests travel on a stream for volumes, in its frames.
//!
//! A transfer has one stream with [`Request::Send`] and one with [`Request::Receive`], which the caller connects:
//!
//! | sender | receiver |
//! |---|---|
//! | `Result<Option<Vec<String>>>`: the hashes of the tree's pages | |
//! | | [`Reply::Wants`]: the numbers of the pages that it lacks |
//! | a frame for each | |
//! | | [`Reply::Wants`]: the numbers of the nodes whose files it lacks |
//! | for each, eight bytes with its time and then its content, without a frame | |
//! | | [`Reply::Done`], which may also come earlier |

use std::collections::BTreeSet;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::runtime::Handle;

use crate::volumes::{BUFFER_BYTES, Result};

/// Maximum length of a frame, in bytes.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// What a host is asked about the files of one project.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The host is the sender of a transfer.
    Send(Source),
    /// The host is the receiver of a transfer.
    Receive(Destination),
    /// The host answers with a number for each of these paths, and again whenever one changes. A number changes
    /// with the content of its path.
    Watch(Vec<String>),
    /// No host has a later state for this [key](super::delivery_key), so containers get what was deployed.
    UseDeployed(String),
    /// The host deletes all else. It answers whether it has spared something that a deployment may still need.
    Keep {
        /// The ids of trees.
        trees: BTreeSet<String>,
        /// The keys whose latest states are needed.
        keys: BTreeSet<String>,
    },
    /// The answer is the [`Place`] of the project's data, or none if it must exist and doesn't.
    Locate(Search),
    /// The answer says whether this path is missing or empty.
    IsEmpty(String),
    /// The host remembers that this path has just got its content from the user's machine.
    NoteSent(String),
    /// The answer says whether this path has other content than that.
    IsWritten(String),
    /// The answer is the hash of this file, or none if it is missing.
    Hash(String),
    /// The answer is the [`ChangedFile`] in this folder of writable deliveries, if there is one.
    Changed(String),
    /// Sets this folder of writable deliveries aside, because its file is on the home host by now.
    SetAside(String),
    /// The answer is the [`Difference`] between a writable path and that of the user's machine. The host stores nothing.
    Compare {
        /// The path on the host.
        path: String,
        /// The [content](super::Tree::content_id) on the user's machine.
        content: String,
        /// The id of the tree there.
        tree: String,
    },
    /// The host remembers that this content of the user's machine is no edit of the path.
    NoteKnown {
        /// The path on the host.
        path: String,
        /// The [content](super::Tree::content_id).
        content: String,
    },
}

/// How a writable path on the user's machine relates to the one on the home host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Difference {
    /// The host has got this content, or knows that it is no edit.
    Known,
    /// It is no edit, but the host has not noted that yet.
    Unedited,
    /// Only the user has changed it.
    Edited {
        /// The first files and links that the host has.
        files: Vec<String>,
        /// The number of all of them.
        count: usize,
    },
    /// The user has changed it, and so has something on the host.
    BothChanged,
    /// They differ, and the host doesn't know who has changed what.
    Unrelated,
}

/// What a host sends.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// A path of the host, as it is now.
    Path(String),
    /// The tree with this id.
    Tree(String),
    /// The latest state that the host has for this key.
    Latest(String),
}

/// What a host does with a tree.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Destination {
    /// It stores it.
    Store,
    /// It takes it as the latest state of an original, and updates the copies that containers mount.
    Latest {
        /// The [key](super::delivery_key).
        key: String,
        /// The copies.
        copies: Vec<CopyName>,
    },
    /// It writes it to a path that is missing or empty.
    Empty(String),
    /// It writes it to a path that still has what was sent last.
    Edit(String),
    /// It overwrites a file.
    File {
        /// The file.
        path: String,
        /// The hash that it must still have.
        hash: String,
    },
}

/// The copy of a delivery that one container mounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyName {
    /// The container's instance.
    pub instance: String,
    /// Its incarnation.
    pub incarnation: String,
    /// The number of the delivery in its template.
    pub index: usize,
}

/// What a receiver says.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// It lacks the pages or the files with these numbers.
    Wants(Vec<usize>),
    /// The transfer has ended.
    Done(Result<Arrival>),
}

/// How a transfer has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Arrival {
    /// The tree is on the receiver's disk.
    Complete {
        /// The bytes of the pages and files that were sent.
        bytes: u64,
    },
    /// The sender doesn't have it.
    Absent,
    /// This file has changed since the sender has hashed it.
    Changed(String),
}

/// The arguments of [`Request::Locate`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Search {
    /// The project's folder, if the command runs on this host.
    pub own: Option<PathBuf>,
    /// The folder of the last deployment, which may be of any machine.
    pub earlier: Option<PathBuf>,
    /// The paths with data, as the Compose file has them.
    pub names: Vec<String>,
    /// Whether containers have had data on this host, so that a new place would be wrong.
    pub must_exist: bool,
    /// Whether the folder of an earlier `up` stays the one that other machines get, as with `run`.
    pub keeps_folder: bool,
    /// Whether the host stores nothing.
    pub is_dry_run: bool,
}

/// Where the home host has the paths of a project that containers write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// In this folder of the project.
    Project(PathBuf),
    /// Below this folder of the agent, because the project's folder is on another machine.
    Agent(PathBuf),
}

impl Place {
    /// Where a path such as `./data` or `../shared` is.
    pub fn path(&self, name: &str) -> PathBuf {
        let parts = || Path::new(name).components();
        let up = parts().filter(|part| *part == Component::ParentDir).count();
        let mut path = match self {
            Self::Project(folder) => folder.ancestors().nth(up).unwrap_or(Path::new("/")).into(),
            Self::Agent(folder) if up == 0 => folder.join("project"),
            Self::Agent(folder) => folder.join(format!("parent-{up}")),
        };
        path.extend(parts().filter(|part| matches!(part, Component::Normal(_))));
        path
    }
}

/// A writable delivery that a container has changed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangedFile {
    /// Where it is.
    pub path: String,
    /// The hash of its content.
    pub hash: String,
    /// The hashes of what the agent has written there.
    pub delivered: Vec<String>,
}

/// One end of a transfer, for a thread that may block.
pub struct Channel {
    input: BufReader<Blocking<Box<dyn AsyncRead + Send + Unpin>>>,
    output: BufWriter<Blocking<Box<dyn AsyncWrite + Send + Unpin>>>,
}

#[expect(clippy::missing_errors_doc, reason = "each method fails if the stream breaks")]
impl Channel {
    /// Takes the current runtime, on which the thread will block.
    pub fn new(
        input: impl AsyncRead + Send + Unpin + 'static,
        output: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Self {
        Self {
            input: BufReader::with_capacity(BUFFER_BYTES, Blocking::new(Box::new(input))),
            output: BufWriter::with_capacity(BUFFER_BYTES, Blocking::new(Box::new(output))),
        }
    }

    /// From now on, reading fails if the other end is silent for this long.
    pub fn set_patience(&mut self, patience: Duration) {
        self.input.get_mut().patience = patience;
    }

    /// The bytes that are in no frame.
    pub fn input(&mut self) -> &mut impl io::BufRead {
        &mut self.input
    }

    pub(super) fn output(&mut self) -> &mut impl Write {
        &mut self.output
    }

    /// Reads a frame.
    pub fn frame(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.input.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other("a message is too long"));
        }
        let mut bytes = vec![0; length];
        self.input.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    pub(super) fn write_frame(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        self.output.write_all(&length.to_be_bytes())?;
        self.output.write_all(bytes)
    }

    /// Reads a message.
    pub fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        Ok(serde_json::from_slice(&self.frame()?)?)
    }

    /// Sends a message at once.
    pub fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.write_frame(&serde_json::to_vec(message)?)?;
        self.output.flush()
    }
}

struct Blocking<S> {
    stream: S,
    runtime: Handle,
    patience: Duration,
}

impl<S> Blocking<S> {
    fn new(stream: S) -> Self {
        Self { stream, runtime: Handle::current(), patience: Duration::MAX }
    }
}

impl<S: AsyncRead + Unpin> Read for Blocking<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (read, patience) = (self.stream.read(buffer), self.patience);
        self.runtime.block_on(async { tokio::time::timeout(patience, read).await? })
    }
}

impl<S: AsyncWrite + Unpin> Write for Blocking<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.runtime.block_on(self.stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.runtime.block_on(self.stream.flush())
    }
}
