//! This server: its options, its file, and its answers to the others.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::model::{MemberList, SERVER_VERSION};
use base::time;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::error::MemberError;
use super::folder::{Folder, ServerFile, lacks_marker};
use super::line::Lines;
use super::messages::{Report, Request};
use super::options::Options;
use super::roster::Roster;
use crate::member::{AddressBook, gate_entry};

/// The name of the cluster in Raft's protocol. The roster tells ensembles apart.
pub(super) const DATACENTER: &str = "zookeeper";
/// A warning is logged once in this time, and at most this many different ones are.
const WARNING_PAUSE: Duration = Duration::from_secs(30);
const WARNINGS_MAX: usize = 64;
/// For this time after the start, it is normal that a server waits for others.
const START_TIME: Duration = Duration::from_secs(3);

pub(super) struct LocalServer {
    pub(super) options: Options,
    pub(super) folder: Folder,
    pub(super) addresses: AddressBook,
    pub(super) disk: u64,
    /// The versions of the servers in the roster.
    pub(super) gate: watch::Sender<MemberList>,
    /// Notifies the leader's loop that another server has started or waits.
    pub(super) asked: Notify,
    /// Whether the quorum port is open or needless. Before that, this server must not lead, because followers
    /// could not forward requests to it.
    pub(super) is_reachable: watch::Sender<bool>,
    /// Held while the file is written, so that Raft's thread can read `file` without waiting for the disk.
    saving: Mutex<()>,
    file: Mutex<ServerFile>,
    has_seen_ensemble: AtomicBool,
    started: Instant,
    warned: Mutex<BTreeMap<String, Instant>>,
}

impl LocalServer {
    pub(super) fn open(options: Options) -> Result<Self, MemberError> {
        let (folder, file) = Folder::open(&options)?;
        Ok(Self {
            options,
            addresses: AddressBook::open(&folder.path),
            folder,
            disk: file.disk,
            gate: watch::Sender::new(versions(&file)),
            asked: Notify::new(),
            is_reachable: watch::Sender::new(false),
            has_seen_ensemble: file.roster.is_some().into(),
            saving: Mutex::default(),
            file: Mutex::new(file),
            started: time::now(),
            warned: Mutex::default(),
        })
    }

    /// The newest roster that this server has seen.
    pub(super) fn roster(&self) -> Option<Roster> {
        self.file.lock().roster.clone()
    }

    pub(super) fn ensemble(&self) -> Option<u64> {
        self.file.lock().ensemble()
    }

    pub(super) fn may_found(&self) -> bool {
        !self.has_seen_ensemble.load(Ordering::Relaxed)
    }

    /// Whether neither the file nor the roster has other servers.
    pub(super) fn is_standalone(&self) -> bool {
        self.options.is_standalone
            && self.file.lock().roster.as_ref().is_none_or(|roster| roster.servers.len() == 1)
    }

    /// The lines of this server's file, and the roster's lines for servers that the file lacks.
    pub(super) fn known_lines(&self) -> Lines {
        let listed = self.roster().into_iter().flat_map(|roster| roster.servers);
        let others = listed.filter(|(_, entry)| entry.disk != self.disk);
        others.map(|(id, entry)| (id, entry.line)).chain(self.options.lines.clone()).collect()
    }

    /// Keeps the first roster that names this folder, and then each newer one of that ensemble.
    pub(super) fn adopt(&self, seen: &Roster) -> Result<(), MemberError> {
        self.has_seen_ensemble.store(true, Ordering::Relaxed);
        self.update(|file| {
            let is_newer = match &file.roster {
                Some(known) => known.ensemble == seen.ensemble && known.serial < seen.serial,
                None => seen.id_of(self.disk).is_some(),
            };
            if is_newer {
                *file = ServerFile {
                    disk: self.disk,
                    roster: Some(seen.clone()),
                    ..ServerFile::default()
                };
            }
        })
    }

    /// Answers a request. What the answer promises is on disk.
    pub(super) fn answer(&self, request: &Request) -> Result<Report, MemberError> {
        let lacks_marker = self.may_found() && lacks_marker(&self.options);
        if self.may_found() && !lacks_marker {
            self.update(|file| file.acceptor.receive(request))?;
        }
        let (lines, file) = (self.options.lines.clone(), self.file.lock().clone());
        Ok(Report { id: self.options.id, version: SERVER_VERSION, lines, file, lacks_marker })
    }

    fn update(&self, change: impl FnOnce(&mut ServerFile)) -> Result<(), MemberError> {
        let _saving = self.saving.lock();
        let mut file = self.file.lock().clone();
        change(&mut file);
        if file != *self.file.lock() {
            self.folder.save(&file)?;
            self.gate.send_replace(versions(&file));
            *self.file.lock() = file;
        }
        Ok(())
    }

    /// Logs a warning, unless it was logged lately.
    pub(super) fn warn(&self, text: &str) {
        let mut warned = self.warned.lock();
        warned.retain(|_, at| at.elapsed() < WARNING_PAUSE);
        if warned.len() < WARNINGS_MAX && !warned.contains_key(text) {
            tracing::warn!("{text}");
            warned.insert(text.to_owned(), time::now());
        }
    }

    /// The same for a state that is normal during the start.
    pub(super) fn warn_if_late(&self, text: &str) {
        if self.started.elapsed() > START_TIME {
            self.warn(text);
        }
    }
}

fn versions(file: &ServerFile) -> MemberList {
    let entries = file.roster.iter().flat_map(|roster| roster.servers.values());
    entries.map(|entry| gate_entry(DATACENTER, entry.disk, entry.version)).collect()
}
