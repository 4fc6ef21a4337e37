//! What a server's process adds to the healing of its replica. `agent`, `etcd` and `zookeeper` share it.
//!
//! The log says `found damage`, and then `healed the damage`. In a secure cluster, a host that has lost its whole data directory has
//! also lost its identity. It waits and creates no cluster, even if it was the first server.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use base::atomic_file::AtomicFile;
use base::model::accept_loss_command;
use base::spare::{self, IfMissing};
use server::replica::{Damage, DataFolder, find_lost_writes};

use super::lock::FolderLock;
use super::stopped::{self, Remains};
use super::{NodeError, identity, keyring, restart, systemd};

const ID_FILES: [&str; 2] = [identity::NODE_ID_FILE, identity::RAFT_ID_FILE];
const KEY_FILES: [&str; 3] = [access::IDENTITY_FILE, keyring::FILE, acl::AGENT_TOKENS_FILE];

/// When a server goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accepted {
    /// It runs.
    AtOnce,
    /// It is stopped.
    AtNextStart,
}

/// A server for which the operator may accept a loss.
#[derive(Debug)]
pub struct LossToAccept {
    dir: PathBuf,
    /// This keeps a stopped server from starting meanwhile.
    _lock: Option<FolderLock>,
    /// When the server would go on.
    pub accepted: Accepted,
    /// Whether it would set all its data aside, because it has commits that the leader lacks.
    pub has_own_commits: bool,
    /// The names of the other servers that it knows.
    pub others: Vec<String>,
    /// The data that it has, or why that is unknown.
    pub remains: Result<Remains, NodeError>,
}

impl LossToAccept {
    /// Finds out what the server with this data folder has, and changes no file.
    ///
    /// # Errors
    ///
    /// The folder is not that of a server, or that server runs and lacks nothing.
    pub async fn find(data_dir: &Path) -> Result<Self, NodeError> {
        let dir = stopped::find(data_dir)?;
        let folder = DataFolder::new(&dir);
        let lock = FolderLock::take_existing(&dir).ok();
        if lock.is_none() && !folder.has_doubt() {
            let why = "this server runs and has lost nothing, so nothing was changed";
            return Err(NodeError::File(data_dir.to_owned(), why.to_owned()));
        }

        // A server that waits for the operator gets no entries, so its files can be read while it runs.
        let contents = stopped::examine(&dir, None).await;
        Ok(Self {
            accepted: if lock.is_some() { Accepted::AtNextStart } else { Accepted::AtOnce },
            has_own_commits: folder.has_own_commits(),
            others: folder.other_members(),
            remains: contents
                .map(|found| Remains::of(&found))
                .map_err(|error| stopped::unread(&dir, &error)),
            _lock: lock,
            dir,
        })
    }

    /// Lets the server go on without the writes that it may have lost.
    ///
    /// # Errors
    ///
    /// The disk fails.
    pub fn accept(&self) -> Result<(), NodeError> {
        DataFolder::new(&self.dir).accept_loss().map_err(|error| NodeError::file(&self.dir, &error))
    }
}

/// Keeps a damaged server from making its data that of the cluster. Its folder must be locked.
///
/// # Errors
///
/// It lacks writes, and the operator has not accepted that; or the disk fails.
pub async fn refuse_lost_writes(dir: &Path) -> Result<(), NodeError> {
    Box::pin(find_lost_writes(dir)).await?.map_or(Ok(()), |damage| Err(lacks_writes(dir, damage)))
}

pub(super) fn lacks_writes(dir: &Path, Damage { file, what }: Damage) -> NodeError {
    let command = accept_loss_command(&dir.display().to_string());
    let others = DataFolder::new(dir).other_members();
    let others = if others.is_empty() { "another server".to_owned() } else { others.join(" or ") };
    let why = format!(
        "{what}. So this server lacks writes that it had. Use {others}, which may have them, or first run \"{command}\""
    );
    NodeError::File(file.into(), why)
}

/// Replaces a file in a locked folder from its spare copy if it is damaged, and records that.
///
/// # Errors
///
/// The disk fails.
pub fn mend_file(dir: &Path, name: &str, if_missing: IfMissing) -> Result<(), NodeError> {
    let path = dir.join(name);
    let Some(what) =
        spare::mend(&path, if_missing).map_err(|error| NodeError::file(&path, &error))?
    else {
        return Ok(());
    };
    DataFolder::new(dir)
        .report(Damage::at(&path, what))
        .map_err(|fault| NodeError::Replica(fault.into()))
}

/// Does that for the ids and the keys of an agent that is a server.
pub(super) fn mend_own_files(dir: &Path) -> Result<(), NodeError> {
    // Whoever removes the ids together with the data wants a new server.
    let has_data = dir.join("raft").exists() || dir.join("state").exists();
    for name in ID_FILES {
        mend_file(dir, name, if has_data { IfMissing::Restore } else { IfMissing::Forget })?;
    }
    for name in KEY_FILES {
        mend_file(dir, name, IfMissing::Forget)?;
    }
    Ok(())
}

/// Those files as they were at the start, for the case that the whole folder is emptied while the server runs.
pub(super) struct OwnFiles(Vec<(PathBuf, Vec<u8>)>);

impl OwnFiles {
    pub(super) fn read(dir: &Path) -> Self {
        let paths = ID_FILES.into_iter().chain(KEY_FILES).map(|name| dir.join(name));
        Self(
            paths
                .filter_map(|path| std::fs::read(&path).ok().map(|content| (path, content)))
                .collect(),
        )
    }

    /// Writes the files that are gone together with their spare copies.
    pub(super) fn restore_missing(&self) -> Result<(), NodeError> {
        for (path, content) in &self.0 {
            if !path.exists() && !spare::path_of(path).exists() {
                let created = path.parent().map_or(Ok(()), std::fs::create_dir_all);
                let written = created.and_then(|()| AtomicFile::new(path).private().write(content));
                written.map_err(|error| NodeError::file(path, &error))?;
            }
        }
        Ok(())
    }
}

/// Starts this process again, after its work has stopped. systemd does that itself after the returned error, and
/// passes on the ports that it keeps open.
pub fn start_again(why: RestartReason) -> NodeError {
    let why = format!("{why}, which needs a restart");
    if systemd::is_watched() {
        return NodeError::Fault(why);
    }
    NodeError::Fault(format!("{why}: {}", restart::exec()))
}

/// The reason for [`start_again`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartReason {
    /// The server has had a fault that heals by a restart.
    HealsDamage,
    /// The operator has written `peers.json`.
    RecoversWithPeersFile,
    /// The host has become a server, or has stopped being one.
    NewRole,
}

impl std::fmt::Display for RestartReason {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self {
            Self::HealsDamage => "this server heals damaged data",
            Self::RecoversWithPeersFile => "this server recovers with peers.json",
            Self::NewRole => "this host has a new role",
        })
    }
}

/// Ends the process when a thread of Raft panics. Its other tasks would go on with heartbeats, and an orderly stop
/// would wait for the dead one.
#[expect(clippy::exit, reason = "the data folder survives this like a crash")]
pub(super) fn end_at_panic_of_raft() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        if std::thread::current().name().is_some_and(|name| name.starts_with("raft")) {
            drop(writeln!(
                std::io::stderr(),
                "==> {}",
                NodeError::Fault("a task of Raft panicked".to_owned())
            ));
            std::process::exit(1);
        }
    }));
}
