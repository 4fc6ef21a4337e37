//! The writing side of the store: it applies batches of commands and hands the changed rows to the
//! persister.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::codec;
use base::model::{COMMANDS, Command, Envelope, Index, SERVER_VERSION, Topic, Written};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};

use super::apply;
use super::engine::{Batch, Engine};
use super::fault::Fault;
use super::folder::Folders;
use super::image::{Image, ImageOrder};
use super::persist::{Persister, Ticket};
use super::quick;
use super::spaces::{Notifier, Spaces};
use super::step::{Journal, Step};
use super::tables::Tables;
use super::view::View;

const LATER_VERSION: &str = "the log has a command of a later version; upgrade this server";

/// A function that writes a checkpoint into the given folder, which must not exist, and returns the
/// log position of the checkpoint. It may run on any thread while commands are applied.
pub type Checkpoint = Box<dyn FnOnce(&Path) -> Result<Bytes, Fault> + Send>;

/// The writing side of the store. It has one owner; readers use a [`View`].
///
/// Dropping the store writes all applied changes, but reports no error. To learn whether they were
/// written, call [`Store::flush`] first.
#[derive(Debug)]
pub struct Store {
    folders: Folders,
    engine: Arc<Engine>,
    persister: Persister,
    tables: Arc<RwLock<Tables>>,
    /// The number of batches that changed anything, shared with [`View::changes`].
    changes: Arc<AtomicU64>,
    /// The log position up to which commands were applied to the tables. It changes only while the
    /// tables are locked for writing.
    applied: Arc<Mutex<Option<Bytes>>>,
    durable: Arc<Mutex<Durable>>,
    notifier: Notifier,
    image_order: Arc<ImageOrder>,
    /// Damage that the persister has met, and that no read-back has reported yet.
    unreported: Option<Fault>,
}

/// The newest log position whose state survives a crash.
#[derive(Debug, Default)]
struct Durable {
    /// The ticket of the last batch before this position.
    ticket: Ticket,
    position: Option<Bytes>,
}

/// The result of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// One reply for each command, in order, each with the store's index after this command.
    pub replies: Vec<Written>,
    /// The topics that changed, each once, in order.
    pub changes: Vec<Topic>,
    /// The store's index after the batch.
    pub index: Index,
}

impl Store {
    /// Opens the store in a folder. Creates the folder and an empty store if they do not exist.
    ///
    /// This rebuilds the tables in memory, which takes about a microsecond for each row.
    ///
    /// # Errors
    ///
    /// [`Fault`] if the disk fails, or if the stored data is damaged or in another format.
    pub fn open(dir: &Path) -> Result<(Self, View), Fault> {
        let folders = Folders::open(dir)?;
        let engine = Arc::new(Engine::open(&folders.path())?);
        let (tables, position) = engine.load()?;
        let notifier = Notifier::default();
        notifier.publish(&tables.spaces);
        let tables = Arc::new(RwLock::new(tables));
        let changes = Arc::default();
        let applied = Arc::new(Mutex::new(position.clone()));
        let view = View::new(
            Arc::clone(&tables),
            Arc::clone(&changes),
            Arc::clone(&applied),
            notifier.clone(),
        );
        let store = Self {
            persister: Persister::start(Arc::clone(&engine), Arc::clone(&tables))?,
            folders,
            engine,
            tables,
            changes,
            applied,
            durable: Arc::new(Mutex::new(Durable { ticket: 0, position })),
            notifier,
            image_order: Arc::clone(&view.image_order),
            unreported: None,
        };
        Ok((store, view))
    }

    /// The newest log position whose state survives a crash. After [`Store::open`], this is the
    /// position found on disk. Each flush, checkpoint or restore then updates it.
    ///
    /// After a crash, all log entries after this position must be applied again. `None` if no
    /// position is stored, so that all entries must be applied.
    pub fn position(&self) -> Option<Bytes> {
        self.durable.lock().position.clone()
    }

    /// Applies commands in order, each in an encoded [`Envelope`]. `position` is the log position
    /// of the last command. Without commands, only the position changes.
    ///
    /// Readers see either all changes of the batch or none. When this call returns, the changes are
    /// visible to readers and are in the persister's queue, but may not be on disk yet. If the
    /// queue already has [`base::limits::PERSIST_QUEUE_MAX`] batches, this call waits for the
    /// persister.
    ///
    /// # Errors
    ///
    /// [`Fault`] if a payload is no envelope, if its command is of a later version, or if an earlier
    /// batch could not be written.
    pub fn apply(&mut self, payloads: &[Bytes], position: Bytes) -> Result<Applied, Fault> {
        failpoint!("store.apply.before", Fault::new);
        let envelopes = payloads.iter().map(read).collect::<Result<Vec<_>, Fault>>()?;
        let mut journal = Journal::default();
        let mut tables = self.tables.write();
        check_versions(&envelopes, &tables.spaces)?;
        let mut replies = Vec::with_capacity(envelopes.len());
        for envelope in &envelopes {
            replies.push(apply::apply(Step::begin(&mut tables, &mut journal), envelope));
            self.image_order.serve(&envelope.renewals, &tables);
            #[cfg(test)]
            super::invariants::check_all(&tables);
        }
        if !journal.rows.is_empty() || !journal.removals.is_empty() {
            self.changes.fetch_add(1, Ordering::Relaxed);
        }
        *self.applied.lock() = Some(position.clone());
        // The changes are collected under a read lock, so that readers can continue.
        let tables = RwLockWriteGuard::downgrade(tables);
        self.notifier.publish(&tables.spaces);
        let index = tables.counters.index;
        let batch = batch(&tables, &mut journal, position);
        drop(tables);
        failpoint!("store.apply.before_persist", Fault::new);
        self.persister.send(batch).or_else(|fault| self.survive(fault))?;
        Ok(Applied { replies, changes: journal.topics.into_iter().collect(), index })
    }

    /// Whether [`Store::apply`] would neither take long for this payload, nor wait for a reader or the persister.
    #[doc(hidden)]
    pub fn is_quick(&self, payload: &[u8]) -> bool {
        quick::is_quick(payload) && self.persister.keeps_up() && !self.tables.is_locked()
    }

    /// Prepares a checkpoint of the current state or of a slightly later state.
    ///
    /// This call returns at once. The returned function does the work: it waits for the persister,
    /// writes the checkpoint, and returns the checkpoint's log position. This position is not lower
    /// than the log position at the time of the call. If the store is restored before the function
    /// runs, the checkpoint still contains the state from before the restore.
    ///
    /// # Errors
    ///
    /// This call itself always succeeds. The returned function fails with a [`Fault`] if the disk
    /// fails.
    pub fn checkpoint(&mut self) -> Result<Checkpoint, Fault> {
        let (queue, ticket) = self.persister.barrier();
        let (engine, durable) = (Arc::clone(&self.engine), Arc::clone(&self.durable));
        let applied = self.applied.lock().clone();
        Ok(Box::new(move |to| {
            queue.wait(ticket)?;
            let inside = engine.checkpoint(to)?;
            durable.lock().raise(ticket, applied);
            Ok(inside)
        }))
    }

    /// Replaces the whole state with the checkpoint in `dir`, whose log position is `position`.
    ///
    /// The checkpoint's folder stays unchanged. This call returns when the new state is durable and
    /// visible in every [`View`]. A crash at any moment leaves either the old state or the new one.
    /// The caller must notify readers with [`Topic::All`].
    ///
    /// # Errors
    ///
    /// [`Fault`] if the disk fails, or if the files are damaged or in another format.
    pub fn restore(&mut self, dir: &Path, position: Bytes) -> Result<(), Fault> {
        // The persister may still be removing keys from the tables that will be replaced.
        let (queue, ticket) = self.persister.barrier();
        queue.wait(ticket).or_else(|fault| self.survive(fault))?;
        let next = self.folders.adopt(dir)?;
        failpoint!("restore.adopt.after", Fault::new);
        let engine = Arc::new(Engine::open(&next)?);
        let (tables, inside) = engine.load()?;
        if inside.as_ref() != Some(&position) {
            return Err(Fault::damaged(dir, "it has another log position than its snapshot"));
        }
        engine.flush()?;
        let persister = Persister::start(Arc::clone(&engine), Arc::clone(&self.tables))?;
        failpoint!("restore.switch.before", Fault::new);
        self.folders.switch()?;
        failpoint!("restore.shown.before");

        let mut shown = self.tables.write();
        let replaced = std::mem::replace(&mut *shown, tables);
        *self.applied.lock() = Some(position);
        self.changes.fetch_add(1, Ordering::Relaxed);
        self.notifier.publish(&shown.spaces);
        drop(shown);
        drop(replaced);
        self.go_on_with(engine, persister)
    }

    /// Returns a job that checks the store's files, on any thread.
    #[doc(hidden)]
    pub fn read_back(&mut self) -> raft::ReadBackJob {
        let known = self.unreported.take().map_or_else(|| self.folders.read_back(), Err);
        let engine = Arc::clone(&self.engine);
        let durable = self.position().unwrap_or_default();
        Box::new(move |throttle| {
            known?;
            engine.read_back(&durable, throttle)
        })
    }

    /// Writes the tables into a new folder, which replaces the present one.
    #[doc(hidden)]
    pub fn rewrite(&mut self) -> Result<(), Fault> {
        let next = self.folders.create_next()?;
        // An incomplete folder would keep the disk full.
        let engine =
            self.write_tables(&next).inspect_err(|_| drop(std::fs::remove_dir_all(&next)))?;

        let persister = Persister::start(Arc::clone(&engine), Arc::clone(&self.tables))?;
        self.folders.switch()?;
        self.go_on_with(engine, persister)
    }

    fn write_tables(&self, folder: &Path) -> Result<Arc<Engine>, Fault> {
        let engine = Arc::new(Engine::open(folder)?);
        let image = Image::of(&self.tables.read());
        let position = self.applied.lock().clone();
        image.write(&engine, position.as_ref())?;
        engine.flush()?;
        Ok(engine)
    }

    /// RocksDB takes no more writes once a compaction has met damage. The tables have everything.
    fn survive(&mut self, fault: Fault) -> Result<(), Fault> {
        if fault.damage.is_none() {
            return Err(fault);
        }
        self.unreported = Some(fault);
        self.rewrite()?;
        self.tables.write().kv.finish_removals();
        Ok(())
    }

    /// Changes to a database that has the present tables durably.
    fn go_on_with(&mut self, engine: Arc<Engine>, persister: Persister) -> Result<(), Fault> {
        // The old persister writes its queue before it ends: a running checkpoint may be waiting
        // for these writes.
        drop(std::mem::replace(&mut self.persister, persister));
        self.durable =
            Arc::new(Mutex::new(Durable { ticket: 0, position: self.applied.lock().clone() }));
        let old = std::mem::replace(&mut self.engine, engine);
        old.is_replaced.store(true, Ordering::SeqCst);
        // If a running checkpoint reads the old files, they stay until the next start of the server
        // removes them.
        if Arc::into_inner(old).is_some() {
            self.folders.sweep()?;
        }
        Ok(())
    }

    /// Writes all applied changes to disk. After this returns, they survive a crash.
    ///
    /// # Errors
    ///
    /// [`Fault`] if the disk fails.
    pub fn flush(&mut self) -> Result<(), Fault> {
        let (queue, ticket) = self.persister.barrier();
        queue.wait(ticket)?;
        self.engine.flush()?;
        self.durable.lock().raise(ticket, self.applied.lock().clone());
        Ok(())
    }
}

impl Durable {
    /// Stores the log position of a durable batch, unless a later batch is known to be durable.
    fn raise(&mut self, ticket: Ticket, position: Option<Bytes>) {
        if ticket >= self.ticket {
            *self = Self { ticket, position };
        }
    }
}

/// Decodes an envelope.
fn read(payload: &Bytes) -> Result<Envelope<&[u8]>, Fault> {
    let envelope: Envelope<&[u8]> = codec::decode_entry(payload).map_err(|error| {
        Fault::new(format!("log entry of {} bytes is not an envelope: {error}", payload.len()))
    })?;

    // A server that skipped a command of a later version would differ from the others for ever. The
    // number of the variant follows the version of the encoding.
    let command = envelope.command;
    let has_later_field =
        codec::added_version(command).is_some_and(|version| version > SERVER_VERSION);
    let is_later_variant = command.get(1).is_some_and(|number| usize::from(*number) >= COMMANDS);
    if has_later_field || is_later_variant {
        return Err(Fault::new(LATER_VERSION));
    }
    Ok(envelope)
}

/// A machine would refuse an operation of a later version, and then differ from the other replicas.
fn check_versions(envelopes: &[Envelope<&[u8]>], spaces: &Spaces) -> Result<(), Fault> {
    let mut needed = envelopes.iter().filter_map(|envelope| Command::space_of(envelope.command));
    let reads_all = needed.all(|(space, version)| spaces.reads(space, version));
    if reads_all { Ok(()) } else { Err(Fault::new(LATER_VERSION)) }
}

/// Collects the changes of a batch that must be stored: each changed row once, in its current
/// state.
pub(super) fn batch(tables: &Tables, journal: &mut Journal, position: Bytes) -> Batch {
    let rows = std::mem::take(&mut journal.rows).into_iter();
    let rows = rows.map(|(row, known)| {
        debug_assert!(
            known.is_none() || known == tables.record(&row),
            "the record of {row:?} is the current one"
        );
        let record = known.or_else(|| tables.record(&row));
        (row, record)
    });
    Batch {
        wiped: journal.wiped,
        rows: rows.collect(),
        bulk: Vec::new(),
        restored: std::mem::take(&mut journal.restored),
        removals: std::mem::take(&mut journal.removals),
        replaced: std::mem::take(&mut journal.replaced),
        spaces: tables.spaces.with_heads(std::mem::take(&mut journal.spaces)),
        counters: tables.counters.clone(),
        cluster: tables.cluster,
        position,
    }
}
