//! The data folder of a server: `portolan` in `dataDir`. The folder of the log is a link to `portolan-log` in
//! `dataLogDir`, if that is another place.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use base::time;
use node::lock::FolderLock;
use serde::{Deserialize, Serialize};
use server::replica::DataFolder;

use super::error::{MemberError, in_file};
use super::founding::Acceptor;
use super::line::{Endpoint, Lines};
use super::options::Options;
use super::roster::Roster;
use crate::member::{create_private, load_own_file, move_if_present, save_json};

const SERVER_FILE: &str = "server.json";
const MARKER_FILE: &str = "initialize";
/// With this file in `dataDir`, the operator accepts that this server's tree may lack writes.
const FORCE_FILE: &str = "force-new-ensemble";

/// The content of `server.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ServerFile {
    /// The random number of this folder.
    pub(super) disk: u64,
    pub(super) acceptor: Acceptor,
    /// The newest roster that this server has seen. Without one, it has never taken part in Raft.
    pub(super) roster: Option<Roster>,
    #[serde(default)]
    pub(super) history: History,
}

/// What a server remembers for a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct History {
    /// The lines in its file when it last served clients.
    pub(super) served_with: Lines,
    /// Its ports for other servers at that time.
    pub(super) served_at: Vec<Endpoint>,
    /// Whether it has set its data aside, and so must never start an empty tree.
    pub(super) had_data: bool,
    /// The servers that it doesn't call at their addresses in the roster, because this folder may be a copy.
    pub(super) muted: BTreeSet<u64>,
    /// Whether another server has replaced its ensemble.
    pub(super) is_replaced: bool,
    /// Where the servers of an ensemble that it has replaced will ask for it.
    pub(super) former_ports: Vec<Endpoint>,
    /// The number of another server's folder, of which the operator had put a copy here.
    pub(super) copy_of: Option<u64>,
    pub(super) pending: Option<PendingChange>,
}

/// A change of the folder that needs a stopped replica. It is stored first, so that a crash doesn't leave half of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PendingChange {
    /// The log gets this server as its only member.
    KeepOnlySelf,
    /// The data moves into a subfolder, and the server begins again with this number.
    SetAside { disk: u64 },
}

impl ServerFile {
    pub(super) fn ensemble(&self) -> Option<u64> {
        self.roster.as_ref().map(|roster| roster.ensemble)
    }
}

/// The locked folder.
pub(super) struct Folder {
    pub(super) path: PathBuf,
    _lock: FolderLock,
}

impl Folder {
    /// Creates the folder if necessary, locks it, and checks that it fits the options.
    pub(super) fn open(options: &Options) -> Result<(Self, ServerFile), MemberError> {
        for theirs in [&options.data_dir, &options.log_dir].map(|folder| folder.join("version-2")) {
            if names_in(&theirs)?
                .iter()
                .any(|name| name.starts_with("log.") || name.starts_with("snapshot."))
            {
                return Err(MemberError::ZooKeeperData(theirs));
            }
        }
        let path = options.data_dir.join("portolan");
        create_private(&path.join("raft"))?;
        let folder = Self { _lock: FolderLock::take(&path)?, path };
        let mut stored: Option<ServerFile> = load_own_file(&folder.path, SERVER_FILE)?;
        if let Some(file) = &mut stored {
            folder.set_aside_if_pending(options, file)?;
        }
        folder.place_log(options, stored.as_ref())?;
        let Some(file) = stored else {
            let file = ServerFile { disk: time::random().max(1), ..ServerFile::default() };
            return folder.save(&file).map(|()| (folder, file));
        };
        Ok((folder, file))
    }

    /// Carries out [`PendingChange::SetAside`]. Each step can be repeated.
    pub(super) fn set_aside_if_pending(
        &self,
        options: &Options,
        file: &mut ServerFile,
    ) -> Result<(), MemberError> {
        let Some(PendingChange::SetAside { disk }) = file.history.pending else { return Ok(()) };
        let name = format!("replaced-{disk:x}");
        let aside = self.path.join(&name);
        create_private(&aside)?;
        file.history.pending = None;
        save_json(&aside.join(SERVER_FILE), file)?;
        for part in DataFolder::NAMES.into_iter().filter(|part| !aside.join(part).exists()) {
            move_if_present(&self.path.join(part), &aside.join(part))?;
        }
        if options.log_dir != options.data_dir {
            let log = options.log_dir.join(format!("portolan-log.{name}"));
            move_if_present(&options.log_dir.join("portolan-log"), &log)?;
            relink(&log, &aside.join("raft/log"))?;
        }
        let history =
            History { copy_of: file.history.copy_of, had_data: true, ..History::default() };
        *file = ServerFile { disk, history, ..ServerFile::default() };
        self.save(file)?;
        tracing::warn!(
            "this server gets its tree from the others now. Its old data is in {}",
            aside.display()
        );
        create_private(&self.path.join("raft"))?;
        self.place_log(options, Some(file))
    }

    /// Checks that the log and the file are there together, because a server must not forget its votes.
    fn place_log(&self, options: &Options, file: Option<&ServerFile>) -> Result<(), MemberError> {
        let link = self.path.join("raft/log");
        let is_apart = options.log_dir != options.data_dir;
        let wanted = if is_apart { options.log_dir.join("portolan-log") } else { link.clone() };
        if let Ok(found) = link.canonicalize()
            && !wanted.canonicalize().is_ok_and(|wanted| wanted == found)
        {
            return Err(MemberError::LogElsewhere { found, wanted });
        }
        // The superblock has the vote, so such a server can get its log again.
        let can_heal = DataFolder::new(&self.path).node().is_some();
        match file {
            None if !names_in(&wanted)?.is_empty() => return Err(MemberError::ForeignLog(wanted)),
            Some(file) if file.roster.is_some() && !can_heal && names_in(&wanted)?.is_empty() => {
                return Err(MemberError::LostLog { log: wanted, folder: self.path.clone() });
            }
            _ => create_private(&wanted)?,
        }
        if !link.exists() {
            relink(&wanted, &link)?; // the link dangles if the operator has moved the log
        }
        Ok(())
    }

    /// Replaces the server's file.
    pub(super) fn save(&self, file: &ServerFile) -> Result<(), MemberError> {
        Ok(save_json(&self.path.join(SERVER_FILE), file)?)
    }
}

fn relink(target: &Path, link: &Path) -> Result<(), MemberError> {
    drop(fs::remove_file(link));
    target.canonicalize().and_then(|target| symlink(target, link)).map_err(in_file(link))
}

pub(super) fn has_force_file(options: &Options) -> bool {
    options.data_dir.join(FORCE_FILE).exists()
}

/// Removes that file, because it counts only once.
pub(super) fn remove_force_file(options: &Options) -> Result<(), MemberError> {
    if has_force_file(options) { remove_durably(&options.data_dir, FORCE_FILE) } else { Ok(()) }
}

fn remove_durably(folder: &Path, name: &str) -> Result<(), MemberError> {
    let path = folder.join(name);
    fs::remove_file(&path).and_then(|()| fs::File::open(folder)?.sync_all()).map_err(in_file(&path))
}

/// The folders that have the marker. ZooKeeper's manual puts it into `dataDir`, but its server looks in `dataLogDir`.
fn marked_folders(options: &Options) -> impl Iterator<Item = &PathBuf> {
    [&options.data_dir, &options.log_dir]
        .into_iter()
        .filter(|folder| folder.join(MARKER_FILE).is_file())
}

/// Whether `db.autocreate=false` keeps this server from forming an ensemble.
pub(super) fn lacks_marker(options: &Options) -> bool {
    options.needs_marker && marked_folders(options).next().is_none()
}

/// Removes the marker, so that it can't allow an empty tree after a later loss of the data.
pub(super) fn remove_marker(options: &Options) -> Result<(), MemberError> {
    marked_folders(options).try_for_each(|folder| remove_durably(folder, MARKER_FILE))
}

/// The names in a folder. A missing folder has none, but an unreadable one is an error.
fn names_in(folder: &Path) -> Result<Vec<String>, MemberError> {
    let name =
        |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries.and_then(|entries| entries.map(name).collect()).map_err(in_file(folder)),
    }
}
