//! The API of the log for the rest of the crate: opens it, appends to it and reads from it.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use support::tasks::{Tasks, blocking};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::file::LogFile;
use super::index::{Index, Location, LogPosition, VoteRecord};
use super::record::{self, HEADER_BYTES, Kind, Record};
use super::recover::{self, End};
use super::segment::{Folder, SEGMENT_HEADER, create_dir};
use super::superblock::SuperblockFile;
use super::sync_times::SyncTimes;
use super::writer::{self, Carried, Job, Writer};
use crate::damage::{Damage, ReadError};
use crate::error::Fault;
use crate::limits::{BATCH_ENTRIES, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN, WAL_QUEUE};
use crate::options::Sync;

/// A callback. The writer thread calls it when the records are on disk, or when writing them has
/// failed.
pub(crate) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The options of the log.
#[derive(Clone)]
pub(crate) struct WalOptions {
    pub(crate) dir: PathBuf,
    pub(crate) segment_bytes: u64,
    pub(crate) cache_bytes: usize,
    pub(crate) sync: Sync,
    /// Without this, the log can't notice that it has lost its end.
    pub(crate) superblock: Option<Arc<SuperblockFile>>,
}

/// What the API and the writer thread share.
pub(super) struct Shared {
    pub(super) index: Mutex<Index>,
    /// Bytes written since the log was opened.
    pub(super) appended: AtomicU64,
    pub(super) sync_times: Mutex<SyncTimes>,
    /// The number of votes for a new term or another node that are not on disk yet.
    pub(super) unsynced_votes: watch::Sender<usize>,
    /// The first damage that a read has found.
    pub(super) damage: OnceLock<Damage>,
}

/// The log. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Wal {
    pub(super) shared: Arc<Shared>,
    queue: mpsc::Sender<Job>,
}

impl Wal {
    /// Opens the log in the folder of the options, reads all of it and starts the writer thread.
    ///
    /// # Errors
    ///
    /// Another process uses the folder, or the log is damaged; the error names file and offset.
    pub(crate) fn open(
        options: WalOptions,
        tasks: &Tasks,
        fault: watch::Sender<Option<String>>,
    ) -> Result<Wal, ReadError> {
        failpoint!("wal.open.before", |text| ReadError::from(Fault(text)));
        let dir = options.dir.clone();
        let sizes = SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX;
        if !sizes.contains(&options.segment_bytes) {
            let what = format!("segment_bytes {} is not in {sizes:?}", options.segment_bytes);
            return Err(Fault(what).into());
        }
        create_dir(&dir).map_err(|e| Fault::at(&dir, e))?;
        let lock = lock(&options)?;
        let (mut folder, numbers) = Folder::open(&dir)?;
        let mut index = Index::default();
        let superblock = options.superblock.as_deref();
        let end =
            match recover::recover(&folder, &numbers, &mut index, options.cache_bytes, superblock)?
            {
                Some(end) => end,
                None => first(&mut folder, &mut index).map_err(|e| Fault::at(&dir, e))?,
            };
        // After a kill, the bytes may be only in the page cache. Sync them, because the node relies
        // on them from here on.
        end.segment.file.sync_data().map_err(|e| Fault::at(&end.segment.path, e))?;
        let last = index.last();
        if let Some(superblock) = superblock {
            let opened = superblock.store(|content| {
                content.vote = VoteRecord::later(index.vote, content.vote);
                content.end = end.location();
                content.last = last;
                content.is_closed = false;
            });
            opened.map_err(|error| Fault(error.to_string()))?;
        }

        let Index { vote, purged, committed, .. } = index;
        let shared = Arc::new(Shared {
            index: Mutex::new(index),
            appended: AtomicU64::new(0),
            sync_times: Mutex::default(),
            unsynced_votes: watch::Sender::new(0),
            damage: OnceLock::new(),
        });
        let writer = Writer {
            options,
            folder,
            synced: end.offset,
            end,
            buffer: Vec::new(),
            carried: Carried { vote, purged, committed },
            last,
            is_superblock_due: false,
            shared: Arc::clone(&shared),
            fault,
        };
        let (queue, jobs) = mpsc::channel(WAL_QUEUE);
        let write = async move {
            writer.run(jobs).await;
            drop(lock);
        };
        tasks.spawn_thread("raft-log", write).map_err(|error| Fault(error.to_string()))?;
        Ok(Wal { shared, queue })
    }

    /// Whether `dir` has any segment.
    pub(crate) fn exists(dir: &Path) -> Result<bool, Fault> {
        Ok(!Folder::open(dir)?.1.is_empty())
    }

    /// Appends entries. Returns as soon as the entries are in the queue. From then on, the entries
    /// can be read. `done` is called when the entries are on disk.
    pub(crate) async fn append(&self, records: Vec<Record>, done: Done) -> io::Result<()> {
        failpoint!("wal.append.before", io::Error::other);
        self.send(Job::Write { records, done: Some(done) }).await
    }

    /// Stores a vote; returns when it is on disk.
    pub(crate) async fn save_vote(&self, vote: VoteRecord) -> io::Result<()> {
        let (done, written) = waiter();
        self.send_vote(vote, done).await?;
        written.await
    }

    /// Stores a vote; returns when it is in the queue. Nobody may be told of the vote before
    /// [`Wal::vote_synced`] has returned.
    pub(crate) async fn queue_vote(&self, vote: VoteRecord) -> io::Result<()> {
        self.send_vote(vote, Box::new(drop)).await
    }

    async fn send_vote(&self, vote: VoteRecord, done: Done) -> io::Result<()> {
        // That the candidate of the last vote has won is no new promise, and may be lost.
        let is_new =
            self.vote().is_none_or(|last| (last.term, last.node) != (vote.term, vote.node));
        let shared = Arc::clone(&self.shared);
        shared.unsynced_votes.send_modify(|count| *count += usize::from(is_new));
        let done: Done = Box::new(move |result| {
            shared
                .unsynced_votes
                .send_modify(|count| *count -= usize::from(is_new && result.is_ok()));
            done(result);
        });
        self.send(Job::Write { records: vec![writer::vote_record(vote)], done: Some(done) }).await
    }

    /// Whether the last vote is on disk.
    pub(crate) fn is_vote_synced(&self) -> bool {
        *self.shared.unsynced_votes.borrow() == 0
    }

    /// Returns when the last vote is on disk, and so everything before it. After a failed write, this
    /// never returns.
    pub(crate) async fn vote_synced(&self) {
        if !self.is_vote_synced() {
            // The sender belongs to this log, so it is never gone.
            drop(self.shared.unsynced_votes.subscribe().wait_for(|count| *count == 0).await);
        }
    }

    /// Removes the entries from index `from` on. The removal reaches the disk before any later
    /// write.
    pub(crate) async fn truncate(&self, from: u64) -> io::Result<()> {
        failpoint!("wal.truncate.before", io::Error::other);
        let kind = Kind::Truncate;
        let record = Record { kind, term: 0, index: from, payload: Bytes::new() };
        self.send(Job::Write { records: vec![record], done: None }).await
    }

    /// Removes the entries up to and including `upto`; returns when the removal is on disk.
    pub(crate) async fn purge(&self, upto: LogPosition) -> io::Result<()> {
        let (done, written) = waiter();
        self.send(Job::Write { records: vec![writer::purge_record(upto)], done: Some(done) })
            .await?;
        written.await
    }

    /// Like [`Wal::purge`], but returns when the removal is in the queue. It reaches the disk before
    /// any later write.
    pub(crate) async fn queue_purge(&self, upto: LogPosition) -> io::Result<()> {
        failpoint!("wal.purge.before", io::Error::other);
        self.send(Job::Write { records: vec![writer::purge_record(upto)], done: None }).await?;
        failpoint!("wal.purge.after", io::Error::other);
        Ok(())
    }

    /// Returns when everything that is in the queue is on disk.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        let (done, written) = waiter();
        self.send(Job::Write { records: Vec::new(), done: Some(done) }).await?;
        written.await
    }

    /// The first damage that was found while the log was open.
    pub(crate) fn damage(&self) -> Option<&Damage> {
        self.shared.damage.get()
    }

    /// How long the disk takes for a group of writes at present.
    pub(crate) fn sync_time(&self) -> Duration {
        self.shared.sync_times.lock().current(Instant::now())
    }

    /// Whether the queue of the writer is half full. A full one would stop openraft's core.
    pub(crate) fn is_congested(&self) -> bool {
        self.queue.capacity() < WAL_QUEUE / 2
    }

    /// Stores the position of the last committed entry in memory. The writer thread writes this
    /// position to disk together with the next records, or when the thread stops. If the position
    /// is lost in a crash, the node gets a new one from the leader.
    pub(crate) fn set_committed(&self, committed: Option<LogPosition>) {
        self.shared.index.lock().committed = committed;
    }

    /// The last stored vote.
    pub(crate) fn vote(&self) -> Option<VoteRecord> {
        self.shared.index.lock().vote
    }

    /// Index of the newest entry that changes the membership; `None` if there is none.
    pub(crate) fn membership(&self) -> Option<u64> {
        self.shared.index.lock().membership
    }

    /// The last entry that is stored as committed. Newer entries may be committed too.
    pub(crate) fn committed(&self) -> Option<LogPosition> {
        self.shared.index.lock().committed
    }

    /// The positions of the last purged entry and of the last entry; `None` if there is no such
    /// entry. Both positions are the same if all entries are purged.
    pub(crate) fn ends(&self) -> (Option<LogPosition>, Option<LogPosition>) {
        let index = self.shared.index.lock();
        (index.purged, index.last())
    }

    /// Bytes written since the log was opened.
    pub(crate) fn appended(&self) -> u64 {
        self.shared.appended.load(Ordering::Relaxed)
    }

    /// Reads the entries of `range` that exist, in order. Stops after `bytes` of payload, but
    /// returns at least one entry. Entries that are no longer in memory come from the disk.
    ///
    /// # Errors
    ///
    /// The disk fails or an entry is damaged; the error names file and offset.
    pub(crate) async fn read(&self, range: Range<u64>, bytes: usize) -> io::Result<Vec<Record>> {
        let plan = self.plan(range, bytes);
        if plan.cold.is_empty() {
            return Ok(plan.records);
        }
        let shared = Arc::clone(&self.shared);
        blocking(move || fill(plan, &shared)).await?
    }

    /// Stops the writer thread after it has written everything in the queue.
    pub(crate) async fn stop(&self) {
        // An error means that the writer has stopped already.
        if self.queue.send(Job::Stop).await.is_err() {}
    }

    /// Adds the records to the index in memory, then to the queue of the writer. The index and the
    /// queue have the same order, because there is only one caller at a time: first the code that
    /// starts or recovers the node, then openraft's core.
    async fn send(&self, job: Job) -> io::Result<()> {
        let permit = self.queue.reserve().await.map_err(|_closed| stopped())?;
        if let Job::Write { records, .. } = &job {
            let mut index = self.shared.index.lock();
            for record in records {
                index.apply(record, None).map_err(io::Error::other)?;
            }
        }
        permit.send(job);
        Ok(())
    }

    /// Takes the entries from memory, and lists those whose payload is only on disk.
    fn plan(&self, range: Range<u64>, bytes: usize) -> ReadPlan {
        let index = self.shared.index.lock();
        let (first, end) = (range.start.max(index.first), range.end.min(index.next()));
        let many =
            usize::try_from(end.saturating_sub(first)).unwrap_or(usize::MAX).min(BATCH_ENTRIES);
        let mut plan = ReadPlan { records: Vec::with_capacity(many), cold: Vec::new(), first };
        let mut total = 0;
        for at in first..end {
            let slot = index.slot(at).expect("the range is within the slots");
            total += slot.length as usize;
            if total > bytes && !plan.records.is_empty() {
                break;
            }
            let payload = index.payload(at).cloned();
            if payload.is_none() {
                let location = slot.location().expect("only what is on disk leaves the cache");
                let stored = index.files.get(&location.segment).expect("a slot's segment is kept");
                let (file, path) = (Arc::clone(&stored.file), stored.path.clone());
                let length = slot.length as usize;
                plan.cold.push(ColdEntry { at: plan.records.len(), location, length, file, path });
            }
            let payload = payload.unwrap_or_default();
            plan.records.push(Record { kind: slot.kind, term: slot.term, index: at, payload });
        }
        plan
    }
}

/// A callback for the writer, and a future that returns its result.
fn waiter() -> (Done, impl Future<Output = io::Result<()>>) {
    let (sender, receiver) = oneshot::channel();
    let done: Done = Box::new(move |result| {
        if sender.send(result).is_err() {
            tracing::debug!("the caller no longer waits for its write");
        }
    });
    (done, async { receiver.await.map_err(|_closed| stopped())? })
}

fn stopped() -> io::Error {
    io::Error::other("the log is closed")
}

/// Locks the folder, so that no other process can use it.
fn lock(options: &WalOptions) -> Result<File, Fault> {
    let path = options.dir.join("lock");
    let file = File::create(&path).map_err(|e| Fault::at(&path, e))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(error) => Err(Fault::at(&path, format!("in use by another process: {error}"))),
    }
}

/// Creates the first segment of a new log.
fn first(folder: &mut Folder, index: &mut Index) -> io::Result<End> {
    let segment = folder.create(1, 0)?;
    let stored = segment.stored();
    index.files.insert(1, stored);
    Ok(End { link: segment.link, segment, offset: SEGMENT_HEADER })
}

/// Entries to return, some of which still have to be read from the disk.
struct ReadPlan {
    records: Vec<Record>,
    /// The entries that have to be read from the disk.
    cold: Vec<ColdEntry>,
    /// Index of the first entry to return.
    first: u64,
}

/// An entry whose payload is only on disk.
struct ColdEntry {
    /// Its position in the records of the plan.
    at: usize,
    location: Location,
    length: usize,
    file: Arc<LogFile>,
    path: PathBuf,
}

impl ColdEntry {
    /// The offset after the entry.
    fn end(&self) -> u64 {
        u64::from(self.location.offset) + (HEADER_BYTES + self.length) as u64
    }
}

/// Reads the cold entries from the disk. Entries that follow one another in a segment are read with
/// one call.
fn fill(mut plan: ReadPlan, shared: &Shared) -> io::Result<Vec<Record>> {
    failpoint!("wal.read.cold", io::Error::other);
    let mut from = 0;
    while from < plan.cold.len() {
        let head = &plan.cold[from];
        let run = plan.cold[from..]
            .iter()
            .take_while(|cold| cold.location.segment == head.location.segment)
            .take_while(|cold| cold.location.offset >= head.location.offset)
            .count();
        let start = u64::from(head.location.offset);
        let end = plan.cold[from..from + run].iter().map(ColdEntry::end).max().unwrap_or(start);
        let mut buffer = vec![0; usize::try_from(end - start).expect("a segment fits memory")];
        if let Err(error) = head.file.read_exact_at(&mut buffer, start) {
            ReadError::of_io(&head.path, &error).into_damage().map_err(io::Error::other)?;
            return purged_or_damaged(&plan, from, shared);
        }
        let buffer = Bytes::from(buffer);
        for cold in &plan.cold[from..from + run] {
            let skip = (cold.location.offset - head.location.offset) as usize;
            let read =
                record::decode(cold.location.segment, cold.location.offset, &buffer.slice(skip..));
            let wanted = &mut plan.records[cold.at];
            match read {
                Some(read) if read.record.index == wanted.index => {
                    wanted.payload = read.record.payload;
                }
                _ => return purged_or_damaged(&plan, from, shared),
            }
        }
        from += run;
    }
    Ok(plan.records)
}

/// The result when an entry is not where the index says. If it was purged meanwhile, no entries are
/// returned. Otherwise it is damaged, which is an error.
fn purged_or_damaged(plan: &ReadPlan, at: usize, shared: &Shared) -> io::Result<Vec<Record>> {
    if shared.index.lock().first > plan.first {
        return Ok(Vec::new());
    }
    let ColdEntry { path, location, .. } = &plan.cold[at];
    let damage = Damage::at(path, format!("damaged at or after offset {}", location.offset));
    Err(io::Error::other(shared.damage.get_or_init(|| damage).clone()))
}
