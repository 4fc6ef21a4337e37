//! Takes over a data folder of etcd if that loses nothing. Its files keep their content.
//!
//! The keys are in the database, `member/snap/db`. The log says whether that has everything: it does in a
//! folder that `etcdutl snapshot restore` has just made, and in that of a single member which has stopped in
//! order. In a larger cluster, another member may have newer writes.
//!
//! After the takeover the database is renamed, because jobs copy it as a backup. So a new one means a restore.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use base::time;
use etcd_api::transfer::{ImportError, is_blank_database, read_database};
use etcd_api::{Member, Roster};
use prost::Message;
use sha2::{Digest as _, Sha256};

use super::error::{MemberError, in_file};
use super::first_start::Beginning;
use super::folder::MemberFile;
use super::options::Options;
use crate::member::{create_private, move_if_present};

/// The kinds of records in etcd's log that matter here.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
/// The keys and the users of the v2 API are below these paths, and never in the database.
const V2_PATHS: [&str; 2] = ["/1/", "/2/"];

/// The kind of an entry that changes the members.
const MEMBER_CHANGE: i32 = 1;
/// A folder with the name of the last possible file of a log. etcd can't read it, and so does not start.
const STOPPER: &str = "ffffffffffffffff-ffffffffffffffff.wal";
/// etcd's database in the data folder, and its name after the takeover.
const DATABASE: &str = "member/snap/db";
const RETIRED_DATABASE: &str = "member/snap/db.before-portolan";
/// The versions of a cluster whose database records only the entries that have changed a key.
const OLD_VERSIONS: [&str; 2] = ["3.3.0", "3.4.0"];

/// Why a folder can't be taken over.
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    #[error("etcd still runs there")]
    Running,
    #[error("its log is missing, or --wal-dir is")]
    NoLog,
    #[error("it is one of several members, and another may have newer writes")]
    OtherMembers,
    #[error(
        "Portolan has run here, and `snap/db.before-portolan` lacks its writes. Rename that to `db` to go back to it"
    )]
    Retired,
    #[error(
        "its log has writes that its database lacks. Start etcd, write a key, and stop it in order"
    )]
    Unapplied,
    #[error(
        "it has keys or users of the v2 API, which no snapshot has either and which you must copy with a client"
    )]
    V2Data,
    #[error("a file can't be read: {0}")]
    Unreadable(#[from] io::Error),
    #[error("its log is damaged: {0}")]
    Damaged(#[from] prost::DecodeError),
    #[error(transparent)]
    Database(#[from] ImportError),
}

#[derive(Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

#[derive(Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(uint64, tag = "2")]
    cluster: u64,
}

#[derive(Message)]
struct Entry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

#[derive(Message)]
struct V2Request {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(string, tag = "3")]
    path: String,
    #[prost(string, tag = "4")]
    value: String,
}

#[derive(Message)]
struct V3Request {
    #[prost(bytes = "vec", optional, tag = "4")]
    put: Option<Vec<u8>>,
}

#[derive(Message)]
struct MemberChange {
    #[prost(bytes = "vec", tag = "4")]
    json: Vec<u8>,
}

#[derive(serde::Deserialize)]
struct Founder {
    id: u64,
    name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
}

/// What etcd's log says.
#[derive(Default)]
struct Log {
    ids: Metadata,
    last_index: u64,
    /// It is 1 until the first election.
    last_term: u64,
    /// The index of the last entry that can change the database.
    last_write: u64,
    /// The index of the last entry that puts a key without a condition.
    last_put: u64,
    /// The version of the cluster, if the log sets it.
    version: Option<String>,
    /// While etcd runs, it keeps the next file of the log ready. It removes that when it stops in order.
    is_closed: bool,
    has_v2_writes: bool,
    /// The first members. A restore with etcd 3.4 names them only here.
    founders: Vec<Member>,
}

/// A data folder of etcd.
pub(super) struct EtcdFolder {
    member: PathBuf,
    log: Log,
    /// Whether the operator has given up the other members.
    is_forced: bool,
}

impl EtcdFolder {
    /// Reads etcd's log, if there is any data of etcd.
    pub(super) fn find(
        options: &Options,
        is_first_start: bool,
    ) -> Result<Option<Self>, MemberError> {
        let member = options.data_dir.join("member");
        let read = || {
            let mut segments = files(&member.join("wal"), "wal")?;
            if let Some(wal_dir) = options.wal_dir.as_ref().filter(|_| segments.is_empty()) {
                segments = files(wal_dir, "wal")?;
            }
            if segments.is_empty() {
                // etcd makes an empty database before it fails at the stopper.
                return if is_first_start && member.join("snap/db").try_exists()? {
                    Err(Obstacle::NoLog)
                } else {
                    Ok(None)
                };
            }
            let is_closed = files(&segments[0].with_file_name(""), "tmp")?.is_empty();
            let mut log = Log { is_closed, ..Log::default() };
            segments.iter().try_for_each(|segment| log.read(segment))?;
            Ok(Some(Self { member: member.clone(), log, is_forced: options.forces_new_cluster }))
        };
        read().map_err(|obstacle| MemberError::EtcdData(member.clone(), obstacle))
    }

    /// Whether etcd has had a leader since its log ended at this index.
    pub(super) fn has_run_since(&self, index: Option<u64>) -> bool {
        self.log.last_term > 1 && index != Some(self.log.last_index)
    }

    /// Reads the keys and the members.
    pub(super) fn take_over(self) -> Result<Beginning, MemberError> {
        self.read().map_err(|obstacle| MemberError::EtcdData(self.member, obstacle))
    }

    fn read(&self) -> Result<Beginning, Obstacle> {
        let (path, log) = (self.member.join("snap/db"), &self.log);
        if !path.try_exists()? && self.member.with_file_name(RETIRED_DATABASE).try_exists()? {
            return Err(Obstacle::Retired);
        }
        let lock = File::open(&path)?;
        if matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            return Err(Obstacle::Running);
        }
        let database = read_database(&path)?;
        let snapshots = files(&self.member.join("snap"), "snap")?;
        let is_restored = log.last_term == 1 && !snapshots.is_empty();
        let mut roster = Roster::default();
        for member in if is_restored { log.founders.clone() } else { database.members } {
            roster.insert(member);
        }
        if !roster.members.contains_key(&log.ids.member)
            || (roster.members.len() > 1 && !is_restored && !self.is_forced)
        {
            return Err(Obstacle::OtherMembers);
        }
        // A snapshot has the tree of the v2 API as JSON.
        let tree = snapshots.last().map(fs::read).transpose()?.unwrap_or_default();
        let tree = String::from_utf8_lossy(&tree);
        if log.last_recorded(&tree) > database.consistent_index && !is_restored {
            return Err(Obstacle::Unapplied);
        }
        if log.has_v2_writes
            || V2_PATHS.iter().any(|path| tree.contains(&format!("\"Path\":\"{path}")))
        {
            return Err(Obstacle::V2Data);
        }
        let hash = database
            .rows
            .iter()
            .fold(Sha256::new(), |hash, (name, value)| hash.chain_update(name).chain_update(value));
        roster.cluster.origin =
            hash.finalize().iter().fold(0, |origin, byte| origin << 8 | u64::from(*byte));
        roster.cluster.id = log.ids.cluster;
        tracing::info!(data = %database.summary, notes = ?database.summary.notes, "taking over the data of etcd");
        let file = MemberFile {
            id: log.ids.member,
            disk: time::random(),
            etcd_index: Some(log.last_index),
            roster,
            ..MemberFile::default()
        };
        Ok(Beginning { file, rows: Some(database.rows.into()) })
    }
}

impl Log {
    /// The index that a complete database names at least. `tree` is the text of the newest snapshot.
    fn last_recorded(&self, tree: &str) -> u64 {
        let is_old = OLD_VERSIONS.iter().any(|old| match &self.version {
            Some(version) => version == old,
            None => tree.contains(&format!("\"Value\":\"{old}\"")),
        });
        if is_old && self.is_closed { self.last_put } else { self.last_write }
    }

    /// Reads one file. Each record follows eight bytes: seven with its length, and one with its padding.
    fn read(&mut self, segment: &Path) -> Result<(), Obstacle> {
        let mut file = BufReader::new(File::open(segment)?);
        loop {
            let mut head = [0; 8];
            match file.read_exact(&mut head) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
                Ok(()) if head == [0; 8] => return Ok(()),
                read => read?,
            }
            let padding = std::mem::take(&mut head[7]) & 7;
            let mut bytes = Vec::new();
            file.by_ref().take(u64::from_le_bytes(head)).read_to_end(&mut bytes)?;
            file.seek_relative(padding.into())?;
            let record = Record::decode(&*bytes)?;
            match record.kind {
                METADATA => self.ids = Metadata::decode(&*record.data)?,
                ENTRY => self.add(&Entry::decode(&*record.data)?),
                _ => {}
            }
        }
    }

    fn add(&mut self, entry: &Entry) {
        (self.last_index, self.last_term) = (entry.index, entry.term);
        if (entry.kind, entry.term) == (MEMBER_CHANGE, 1)
            && let Ok(change) = MemberChange::decode(&*entry.data)
            && let Ok(Founder { id, name, peer_urls }) = serde_json::from_slice(&change.json)
        {
            self.founders.push(Member { id, name, peer_urls, ..Member::default() });
        }
        let methods = ["PUT", "POST", "DELETE", "QGET", "SYNC"];
        match V2Request::decode(&*entry.data) {
            Ok(request) if methods.contains(&&*request.method) => {
                let is_write = matches!(&*request.method, "PUT" | "POST");
                self.has_v2_writes |= is_write && !request.path.starts_with("/0/");
                if request.path == "/0/version" {
                    self.version = Some(request.value);
                }
            }
            _ if entry.data.is_empty() => {}
            _ => {
                self.last_write = entry.index;
                let is_put =
                    V3Request::decode(&*entry.data).is_ok_and(|request| request.put.is_some());
                if is_put && entry.kind != MEMBER_CHANGE {
                    self.last_put = entry.index;
                }
            }
        }
    }
}

/// Keeps etcd from starting in this member's folder, where it would serve old data or none.
pub(super) fn lock_out_etcd(options: &Options) -> Result<(), MemberError> {
    Ok(create_private(&stopper(options))?)
}

fn stopper(options: &Options) -> PathBuf {
    options.wal_dir.clone().unwrap_or_else(|| options.data_dir.join("member/wal")).join(STOPPER)
}

pub(super) fn retire_database(options: &Options) -> Result<(), MemberError> {
    Ok(move_if_present(&options.data_dir.join(DATABASE), &options.data_dir.join(RETIRED_DATABASE))?)
}

/// Refuses a database that was put into the folder of a member which has run before.
pub(super) fn check_database(options: &Options, file: &MemberFile) -> Result<(), MemberError> {
    let path = options.data_dir.join(DATABASE);
    let has_stopper = stopper(options).exists();
    let is_first = file.etcd_index.is_some() && !file.has_retired_database;
    if !path.exists() || is_first && (has_stopper || file.roster.serial == 0) {
        return Ok(());
    }
    // etcd makes an empty database before it fails at the stopper.
    if has_stopper && is_blank_database(&path) {
        return fs::remove_file(&path).map_err(in_file(&path));
    }
    Err(MemberError::Restored(options.data_dir.join("member")))
}

/// The files with this extension, in the order of their names.
fn files(folder: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        entries => entries?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?,
    };
    paths.retain(|path| {
        !path.ends_with(STOPPER) && path.extension().is_some_and(|found| found == extension)
    });
    paths.sort();
    Ok(paths)
}
