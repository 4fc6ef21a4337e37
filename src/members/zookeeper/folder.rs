//! The data folder of a server: `portolan` in `dataDir`. The folder of the log is a link to `portolan-log` in
//! `dataLogDir`, if that is another place.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use base::time;
use node::identity;
use node::lock::FolderLock;
use serde::{Deserialize, Serialize};

use super::error::{MemberError, in_file};
use super::founding::Acceptor;
use super::options::Options;
use super::roster::Roster;
use crate::member::create_private;

const SERVER_FILE: &str = "server.json";
const MARKER_FILE: &str = "initialize";

/// The content of `server.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ServerFile {
    /// The random number of this folder.
    pub(super) disk: u64,
    pub(super) acceptor: Acceptor,
    /// The newest roster that this server has seen. Without one, it has never taken part in Raft.
    pub(super) roster: Option<Roster>,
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
        let stored = folder.load()?;
        folder.place_log(options, stored.as_ref())?;
        let Some(file) = stored else {
            let file = ServerFile { disk: time::random().max(1), ..ServerFile::default() };
            return folder.save(&file).map(|()| (folder, file));
        };
        let has_others =
            |roster: &&Roster| roster.servers.values().any(|entry| entry.disk != file.disk);
        if let Some(roster) = file.roster.as_ref().filter(has_others) {
            if options.peer_ports.is_empty() {
                return Err(MemberError::NotAlone);
            }
            if let Some(id) = roster.id_of(file.disk).filter(|id| *id != options.id) {
                return Err(MemberError::OtherId(folder.path, id));
            }
        }
        Ok((folder, file))
    }

    fn load(&self) -> Result<Option<ServerFile>, MemberError> {
        let path = self.path.join(SERVER_FILE);
        match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => {
                read.and_then(|text| Ok(serde_json::from_slice(&text)?)).map_err(in_file(&path))
            }
        }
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
        match file {
            None if !names_in(&wanted)?.is_empty() => return Err(MemberError::ForeignLog(wanted)),
            Some(file) if file.roster.is_some() && names_in(&wanted)?.is_empty() => {
                return Err(MemberError::LostLog { log: wanted, folder: self.path.clone() });
            }
            _ => create_private(&wanted)?,
        }
        if !link.exists() {
            drop(fs::remove_file(&link)); // the link dangles if the operator has moved the log
            wanted
                .canonicalize()
                .and_then(|target| symlink(target, &link))
                .map_err(in_file(&link))?;
        }
        Ok(())
    }

    /// Replaces the server's file.
    pub(super) fn save(&self, file: &ServerFile) -> Result<(), MemberError> {
        let path = self.path.join(SERVER_FILE);
        let text = serde_json::to_string(file).expect("the file has only numbers and texts");
        identity::store(&path, &text).map_err(in_file(&path))
    }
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
    marked_folders(options).try_for_each(|folder| {
        let path = folder.join(MARKER_FILE);
        fs::remove_file(&path)
            .and_then(|()| fs::File::open(folder)?.sync_all())
            .map_err(in_file(&path))
    })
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
