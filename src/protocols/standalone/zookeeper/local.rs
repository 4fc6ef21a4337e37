//! This server: its options, its file, and its answers to the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::model::{MemberList, SERVER_VERSION};
use base::time;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::error::MemberError;
use super::folder::{Folder, ServerFile, lacks_marker};
use super::founding::Acceptor;
use super::line::{Line, Lines, SERVERS_MAX};
use super::messages::{Report, Request, Standing};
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
/// For how long the request of an observer counts. It repeats that until it is added.
const REQUEST_TIME: Duration = Duration::from_secs(20);

pub(super) struct LocalServer {
    pub(super) options: Arc<Options>,
    pub(super) folder: Arc<Folder>,
    pub(super) addresses: AddressBook,
    pub(super) disk: u64,
    /// The versions of the servers in the roster.
    pub(super) gate: watch::Sender<MemberList>,
    /// Notifies the leader's loop that another server has started or waits.
    pub(super) asked: Notify,
    /// Whether the quorum port is open or needless. Before that, this server must not lead, because followers
    /// could not forward requests to it.
    pub(super) is_reachable: watch::Sender<bool>,
    pub(super) standing: Mutex<Standing>,
    /// Is notified when the replica must stop for a recovery.
    pub(super) must_restart: Notify,
    /// The servers that have asked to observe, with the time of that.
    guests: Mutex<BTreeMap<u64, (Line, Instant)>>,
    /// If the operator has edited the lines after a `reconfig`, the version of the roster at the start.
    edited_version: Option<u64>,
    /// Held while the file is written, so that Raft's thread can read `file` without waiting for the disk.
    saving: Mutex<()>,
    file: Mutex<ServerFile>,
    has_seen_ensemble: AtomicBool,
    started: Instant,
    warned: Mutex<BTreeMap<String, Instant>>,
}

impl LocalServer {
    pub(super) fn new(options: Arc<Options>, folder: Arc<Folder>, file: ServerFile) -> Self {
        let is_edited = |roster: &&Roster| {
            file.history.served_with != options.lines
                && dynamic_lines(&options, roster).is_some_and(|lines| lines != options.lines)
        };
        let edited_version = file.roster.as_ref().filter(is_edited).map(Roster::version);
        if edited_version.is_some() {
            tracing::warn!(
                "the server.N lines differ from the last reconfig. Their addresses count, but while a majority runs, \
                 only reconfig adds and removes servers"
            );
        }
        Self {
            edited_version,
            standing: Mutex::default(),
            must_restart: Notify::new(),

            guests: Mutex::default(),
            options,
            addresses: AddressBook::open(&folder.path),
            folder,
            disk: file.disk,
            gate: watch::Sender::new(versions(&file)),
            asked: Notify::new(),
            is_reachable: watch::Sender::new(false),
            has_seen_ensemble: (file.roster.is_some() || file.history.had_data).into(),
            saving: Mutex::default(),
            file: Mutex::new(file),
            started: time::now(),
            warned: Mutex::default(),
        }
    }

    pub(super) fn file(&self) -> ServerFile {
        self.file.lock().clone()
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

    /// Keeps this process from ever starting an empty tree.
    pub(super) fn forbid_founding(&self) {
        self.has_seen_ensemble.store(true, Ordering::Relaxed);
    }

    /// Whether neither the file nor the roster has other servers.
    pub(super) fn is_standalone(&self) -> bool {
        self.options.is_standalone
            && self.file.lock().roster.as_ref().is_none_or(|roster| roster.servers.len() == 1)
    }

    /// The lines of the last `reconfig`, if they count in place of this server's file.
    pub(super) fn reconfigured_lines(&self) -> Option<Lines> {
        let roster =
            self.roster().filter(|roster| self.edited_version != Some(roster.version()))?;
        dynamic_lines(&self.options, &roster)
    }

    /// The servers that the operator wants, including this one.
    pub(super) fn lines(&self) -> Lines {
        self.reconfigured_lines().unwrap_or_else(|| self.options.lines.clone())
    }

    /// These lines, and those of further servers that the roster has or that have asked to observe.
    pub(super) fn known_lines(&self) -> Lines {
        let ServerFile { roster, history, .. } = self.file();
        let mut known = self.guests();
        for (id, entry) in roster.into_iter().flat_map(|roster| roster.servers) {
            let has_moved = entry.is_guest && known.contains_key(&id);
            if entry.disk != self.disk && !has_moved {
                known.insert(id, entry.line);
            }
        }
        known.extend(self.lines());
        for id in history.muted {
            known.remove(&id);
            known.extend(self.options.lines.get(&id).map(|line| (id, line.clone())));
        }
        known
    }

    pub(super) fn guests(&self) -> Lines {
        let mut guests = self.guests.lock();
        guests.retain(|_, (_, asked)| asked.elapsed() < REQUEST_TIME);
        guests.iter().map(|(id, (line, _))| (*id, line.clone())).collect()
    }

    pub(super) fn add_guest(&self, id: u64, mut line: Line) -> Result<(), MemberError> {
        line.is_observer = true;
        if self.guests().len() < SERVERS_MAX {
            self.guests.lock().insert(id, (line, time::now()));
        }
        self.update(|file| file.history.muted.retain(|muted| *muted != id))
    }

    /// Keeps the first roster that names this folder, and then each newer one of that ensemble.
    pub(super) fn adopt(&self, seen: &Roster) -> Result<(), MemberError> {
        self.forbid_founding();
        self.update(|file| {
            let is_newer = match &file.roster {
                Some(known) => known.ensemble == seen.ensemble && known.serial < seen.serial,
                None => seen.id_of(self.disk).is_some(),
            };
            if is_newer {
                file.roster = Some(seen.clone());
                file.acceptor = Acceptor::default();
                file.history.copy_of = None;
                file.history.muted.retain(|id| seen.servers.contains_key(id));
            }
        })
    }

    /// Answers a request. What the answer promises is on disk.
    pub(super) fn answer(&self, request: &Request) -> Result<Report, MemberError> {
        let lacks_marker = self.may_found() && lacks_marker(&self.options);
        if self.may_found() && !lacks_marker {
            self.update(|file| file.acceptor.receive(request))?;
        }
        let clients = self.options.client_ports.iter().map(|port| &port.endpoint);
        let ports =
            self.options.peer_ports.iter().chain(clients).map(|endpoint| endpoint.port).collect();
        let standing = Some(*self.standing.lock());
        Ok(Report {
            id: self.options.id,
            version: SERVER_VERSION,
            lines: self.lines(),
            file: self.file(),
            lacks_marker,
            reconfigures: self.options.reconfiguration.is_some(),
            ports,
            standing,
        })
    }

    /// Changes and stores the file.
    pub(super) fn update(&self, change: impl FnOnce(&mut ServerFile)) -> Result<(), MemberError> {
        let _saving = self.saving.lock();
        let mut file = self.file.lock().clone();
        change(&mut file);
        if file != *self.file.lock() {
            self.folder.save(&file)?;
            self.gate.send_replace(versions(&file));
            if file.history.is_replaced || file.history.pending.is_some() {
                self.must_restart.notify_one();
            }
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

/// The lines after a `reconfig`. The server keeps its own line if the roster lacks it, and keeps a wildcard.
fn dynamic_lines(options: &Options, roster: &Roster) -> Option<Lines> {
    options.reconfiguration.as_ref().filter(|_| roster.is_dynamic)?;
    let mut lines = roster.staying();
    let mut own = options.lines.get(&options.id)?.clone();
    let listed = lines.entry(options.id).or_insert_with(|| own.clone());
    if own.has_wildcard() {
        own.is_observer = listed.is_observer;
        *listed = own;
    }
    Some(lines)
}

fn versions(file: &ServerFile) -> MemberList {
    let entries = file.roster.iter().flat_map(|roster| roster.servers.values());
    entries.map(|entry| gate_entry(DATACENTER, entry.disk, entry.version)).collect()
}
