//! The data folder of a member.
//!
//! All files are in `member/portolan`, because operators and their tools remove or replace `member` to reset
//! or restore a member of etcd. With `--wal-dir`, the folder of the log is a link.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use etcd_api::Roster;
use node::identity;
use node::lock::FolderLock;
use serde::{Deserialize, Serialize};
use server::replica::DataFolder;

use super::error::{MemberError, in_file};
use super::options::Options;
use crate::member::{create_private, load_own_file, save_json};

const MEMBER_FILE: &str = "member.json";

/// The content of `member.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of the stored file")]
pub(super) struct MemberFile {
    /// The id of this member.
    pub(super) id: u64,
    /// The random number of this folder.
    pub(super) disk: u64,
    /// The last index in etcd's log, if the data was taken over from there.
    pub(super) etcd_index: Option<u64>,
    /// Whether the last start had `--force-new-cluster`.
    #[serde(default)]
    pub(super) was_forced: bool,
    /// Whether another member has gone on without this one.
    #[serde(default)]
    pub(super) is_replaced: bool,
    /// Whether an earlier cluster, in which this member had another folder, has called it.
    #[serde(default)]
    pub(super) is_emptied: bool,
    /// Whether etcd's database was renamed after the takeover.
    #[serde(default)]
    pub(super) has_retired_database: bool,
    /// The advertised peer URLs of the last start at which this folder was in its place.
    #[serde(default)]
    pub(super) advertised: Vec<String>,
    /// The newest roster that this member has seen.
    pub(super) roster: Roster,
}

/// The locked folder.
pub(super) struct Folder {
    pub(super) path: PathBuf,
    _lock: FolderLock,
}

impl Folder {
    /// Creates the folder if necessary, and locks it.
    pub(super) fn open(data_dir: &Path) -> Result<Self, MemberError> {
        if identity::has_log(data_dir) {
            return Err(MemberError::ForeignData(data_dir.to_owned()));
        }
        let path = data_dir.join("member/portolan");
        create_private(&path.join("raft"))?;
        Ok(Self { _lock: FolderLock::take(&path)?, path })
    }

    /// Reads the member's file, and checks that the log belongs to it. `None` before the first start.
    pub(super) fn load(&self, options: &Options) -> Result<Option<MemberFile>, MemberError> {
        let file: Option<MemberFile> = load_own_file(&self.path, MEMBER_FILE)?;
        let log = self.place_log(options.wal_dir.as_deref())?;
        let has_log = fs::read_dir(&log).is_ok_and(|mut files| files.next().is_some());
        let has_started = |file: &MemberFile| {
            file.roster.members.get(&file.id).is_some_and(|own| own.disk.is_some())
        };
        // The superblock has the vote, so such a member can get its log again.
        let can_heal = DataFolder::new(&self.path).node().is_some();
        match file {
            None if has_log => Err(MemberError::ForeignData(log)),
            Some(file) if !has_log && !can_heal && has_started(&file) => {
                Err(MemberError::LostData(file.id))
            }
            file => Ok(file),
        }
    }

    /// Links the log into `wal_dir` at the first start, and returns where it is.
    fn place_log(&self, wal_dir: Option<&Path>) -> Result<PathBuf, MemberError> {
        let link = self.path.join("raft/log");
        let Some(wal_dir) = wal_dir else { return Ok(link) };
        let wanted = wal_dir.join("portolan");
        create_private(&wanted)?;
        let wanted = wanted.canonicalize().map_err(in_file(&wanted))?;
        match link.canonicalize() {
            Ok(found) if found == wanted => {}
            Ok(found) => return Err(MemberError::LogElsewhere(found)),
            Err(_) => {
                drop(fs::remove_file(&link)); // the link dangles if the operator has moved the log
                symlink(&wanted, &link).map_err(in_file(&link))?;
            }
        }
        Ok(wanted)
    }

    /// Replaces the member's file.
    pub(super) fn save(&self, file: &MemberFile) -> Result<(), MemberError> {
        Ok(save_json(&self.path.join(MEMBER_FILE), file)?)
    }
}
