//! The writer thread: takes all waiting requests as one group, writes and syncs them once, then
//! reports the results in order.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::handle::{Done, Shared, WalOptions};
use super::index::{Location, LogPosition, VoteRecord};
use super::record::{self, Kind, Record, RecordContext};
use super::recover::End;
use super::segment::{END_MARK, Folder, SEGMENT_HEADER};
use crate::error::set_fault;
use crate::limits::{GROUP_BYTES, PREWRITE_MARGIN};
use crate::options::Sync;

/// A request to the writer.
pub(super) enum Job {
    /// Write these records and sync them.
    Write { records: Vec<Record>, done: Option<Done> },
    /// Write everything that is in the queue before this request, then stop.
    Stop,
}

/// The newest vote, purge and commit index that were written. Each new segment begins with them, so
/// that older segments are needed only for their entries.
#[derive(Default)]
pub(super) struct Carried {
    pub(super) vote: Option<VoteRecord>,
    pub(super) purged: Option<LogPosition>,
    pub(super) committed: Option<LogPosition>,
}

/// The state of the writer thread.
pub(super) struct Writer {
    pub(super) options: WalOptions,
    pub(super) folder: Folder,
    pub(super) end: End,
    /// The offset up to which the current segment is synced.
    pub(super) synced: u32,
    /// Encoded records of the current group. They will be written at `end.offset - buffer.len()`.
    pub(super) buffer: Vec<u8>,
    pub(super) carried: Carried,
    /// The last entry of the records that were encoded.
    pub(super) last: Option<LogPosition>,
    /// Whether a vote or a new segment waits for a sync of the superblock.
    pub(super) is_superblock_due: bool,
    pub(super) shared: Arc<Shared>,
    pub(super) fault: watch::Sender<Option<String>>,
}

impl Writer {
    /// Runs until a [`Job::Stop`] comes or all senders are gone. After a failed write or sync, it
    /// reports an error for every request, because it is then unknown what is on the disk.
    pub(super) async fn run(mut self, mut queue: mpsc::Receiver<Job>) {
        let mut failed: Option<String> = None;
        while let Some(job) = queue.recv().await {
            self.shared.sync_times.lock().begin(Instant::now());
            #[cfg(feature = "sim")]
            crate::sim::disk_stall(&self.options.dir).await;
            let (group, stop) = gather(job, &mut queue);
            if failed.is_none()
                && let Err(error) = self.write(&group)
            {
                let text = format!("{}: {error}", self.end.segment.path.display());
                tracing::error!(error = text, "the log cannot be written; this node stops working");
                set_fault(&self.fault, text.clone());
                failed = Some(text);
            }
            failpoint!("wal.done.before");
            #[cfg(feature = "sim")]
            crate::sim::disk_time(&self.options.dir).await;
            self.shared.sync_times.lock().end(Instant::now());
            for job in group {
                let Some(done) = job.done else { continue };
                done(failed.as_ref().map_or(Ok(()), |text| Err(io::Error::other(text.clone()))));
            }
            if stop {
                if failed.is_none()
                    && let Err(error) = self.close()
                {
                    tracing::warn!(%error, "could not record that the log was closed in order");
                }
                return;
            }
            if queue.is_empty() && failed.is_none() {
                self.prewrite_ahead();
            }
        }
    }

    /// Writes and syncs a group. Adds the commit index if that has changed.
    fn write(&mut self, group: &[Group]) -> io::Result<()> {
        failpoint!("wal.write.before", io::Error::other);
        let mut written_at = Vec::new();
        let mut purge = None;
        let committed = self.shared.index.lock().committed;
        let commit = (committed != self.carried.committed).then(|| committed_record(committed));
        for record in group.iter().flat_map(|job| &job.records).chain(&commit) {
            let full = u64::from(self.end.offset) + record.size() as u64;
            if full > self.options.segment_bytes && self.end.offset > SEGMENT_HEADER {
                self.flush(&mut written_at)?;
                self.roll()?;
            }
            let location = Location { segment: self.end.segment.number, offset: self.end.offset };
            self.encode(record);
            if record.kind.is_entry() {
                written_at.push((LogPosition { term: record.term, index: record.index }, location));
            }
            if record.kind == Kind::Purge {
                purge = purge.max(Some(record.index));
            }
            self.carry(record);
        }
        let written = self.buffer.len() as u64;
        self.flush(&mut written_at)?;
        self.shared.appended.fetch_add(written, Ordering::Relaxed);
        failpoint!("wal.write.after", io::Error::other);
        if !group.is_empty() {
            self.sync_with_superblock()?;
        }
        match purge {
            Some(_) => self.recycle(),
            None => Ok(()),
        }
    }

    /// Appends a record to the buffer.
    fn encode(&mut self, record: &Record) {
        let context = RecordContext {
            segment: self.end.segment.number,
            offset: self.end.offset,
            link: self.end.link,
            synced: self.synced,
        };
        self.end.link = record::encode(record, context, &mut self.buffer);
        self.end.offset += u32::try_from(record.size()).expect("a record is bounded");
    }

    /// Stores what the superblock and the start of the next segment need of a record.
    fn carry(&mut self, record: &Record) {
        let position = LogPosition { term: record.term, index: record.index };
        let flag = record.payload.first() == Some(&1);
        match record.kind {
            Kind::Vote => {
                let (term, node) = (record.term, record.index);
                self.is_superblock_due |=
                    self.carried.vote.is_none_or(|last| (last.term, last.node) != (term, node));
                self.carried.vote = Some(VoteRecord { term, node, committed: flag });
            }
            Kind::Purge => {
                self.carried.purged = self.carried.purged.max(Some(position));
                self.last = self.last.max(Some(position));
            }
            Kind::Committed => self.carried.committed = flag.then_some(position),
            Kind::Blank | Kind::Normal | Kind::Membership => self.last = Some(position),
            Kind::Truncate => {
                self.last = self.last.min(self.shared.index.lock().before(record.index));
            }
        }
    }

    /// Writes the buffer with one call, and stores in the index where its entries are.
    fn flush(&mut self, written_at: &mut Vec<(LogPosition, Location)>) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let end = u64::from(self.end.offset);
        self.end.segment.prewrite(end, self.options.segment_bytes)?;
        let start = end - self.buffer.len() as u64;
        let room = usize::try_from(self.end.segment.ready - end).unwrap_or(usize::MAX);
        self.buffer.extend(END_MARK.iter().take(room));
        self.end.segment.file.write_all_at(&self.buffer, start)?;
        self.buffer.clear();
        if self.buffer.capacity() > GROUP_BYTES {
            self.buffer.shrink_to(GROUP_BYTES);
        }
        let mut index = self.shared.index.lock();
        for (position, location) in written_at.drain(..) {
            index.set_location(position, location);
        }
        index.trim(self.options.cache_bytes);
        Ok(())
    }

    /// Syncs the log, and then notes its end in the superblock.
    fn sync_with_superblock(&mut self) -> io::Result<()> {
        let (Some(superblock), Sync::Always) = (self.options.superblock.clone(), self.options.sync)
        else {
            return self.sync();
        };

        if std::mem::take(&mut self.is_superblock_due) {
            superblock.update(|content| {
                content.vote = self.carried.vote;
                content.end = Location { segment: self.end.segment.number, offset: self.synced };
            })?;
            superblock.sync_beside(|| self.sync())?;
        } else {
            self.sync()?;
        }
        superblock.update(|content| {
            content.end = self.end.location();
            content.last = self.last;
        })
    }

    /// Records that nothing follows the end in the superblock.
    fn close(&mut self) -> io::Result<()> {
        if self.synced < self.end.offset {
            self.sync_with_superblock()?;
        }
        let Some(superblock) = &self.options.superblock else { return Ok(()) };
        superblock.store(|content| content.is_closed = content.end == self.end.location())
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.options.sync == Sync::Always {
            failpoint!("wal.sync.before", io::Error::other);
            crate::LOG_SYNCS.measure(|| self.end.segment.file.sync_data())?;
            failpoint!("wal.sync.after", io::Error::other);
            self.synced = self.end.offset;
        }
        Ok(())
    }

    /// Syncs the current segment and continues in a new one.
    fn roll(&mut self) -> io::Result<()> {
        assert!(self.buffer.is_empty(), "the buffer is written before a new segment begins");
        self.sync()?;
        failpoint!("wal.roll.before", io::Error::other);
        let number = self.end.segment.number + 1;
        let segment = self.folder.create(number, u64::from(self.end.offset))?;
        failpoint!("wal.roll.after", io::Error::other);
        let stored = segment.stored();
        self.shared.index.lock().files.insert(number, stored);
        self.end = End { link: segment.link, segment, offset: SEGMENT_HEADER };
        self.synced = SEGMENT_HEADER;
        self.is_superblock_due = true;
        for record in carried_records(&self.carried) {
            self.encode(&record);
        }
        Ok(())
    }

    /// Removes the oldest segments from the log if all their entries are purged.
    fn recycle(&mut self) -> io::Result<()> {
        let Some(purged) = self.carried.purged else { return Ok(()) };
        loop {
            let number = {
                let mut index = self.shared.index.lock();
                let Some(oldest) = index.files.first_entry() else { return Ok(()) };
                let number = *oldest.key();
                let needed = oldest.get().highest.is_some_and(|highest| highest > purged.index);
                if needed || number == self.end.segment.number {
                    return Ok(());
                }
                let _stored = oldest.remove();
                number
            };
            self.folder.retire(number)?;
        }
    }

    /// Writes zeros after the log's end while there is nothing else to do, so that no group has to
    /// wait until the file is extended.
    fn prewrite_ahead(&mut self) {
        let full = self.options.segment_bytes;
        let wanted = (u64::from(self.end.offset) + PREWRITE_MARGIN).min(full);
        if let Err(error) = self.end.segment.prewrite(wanted, full) {
            // The next group that needs the space will fail with the same error and report it.
            tracing::warn!(%error, "could not extend the log's file ahead of time");
        }
    }
}

/// The records that a new segment begins with.
pub(super) fn carried_records(carried: &Carried) -> Vec<Record> {
    let mut records = Vec::new();
    if let Some(purged) = carried.purged {
        records.push(purge_record(purged));
    }
    if let Some(vote) = carried.vote {
        records.push(vote_record(vote));
    }
    if carried.committed.is_some() {
        records.push(committed_record(carried.committed));
    }
    records
}

pub(super) fn vote_record(vote: VoteRecord) -> Record {
    let payload = Bytes::from_static(if vote.committed { &[1] } else { &[0] });
    Record { kind: Kind::Vote, term: vote.term, index: vote.node, payload }
}

pub(super) fn purge_record(upto: LogPosition) -> Record {
    Record { kind: Kind::Purge, term: upto.term, index: upto.index, payload: Bytes::new() }
}

pub(super) fn committed_record(committed: Option<LogPosition>) -> Record {
    let payload = Bytes::from_static(if committed.is_some() { &[1] } else { &[0] });
    let LogPosition { term, index } = committed.unwrap_or(LogPosition { term: 0, index: 0 });
    Record { kind: Kind::Committed, term, index, payload }
}

/// One request of a group.
struct Group {
    records: Vec<Record>,
    done: Option<Done>,
}

/// Collects the waiting requests up to the size of a group. The second value is true if the writer
/// has to stop after this group.
fn gather(first: Job, queue: &mut mpsc::Receiver<Job>) -> (Vec<Group>, bool) {
    let mut group = Vec::new();
    let mut bytes = 0;
    let mut job = Some(first);
    while let Some(Job::Write { records, done }) = job {
        bytes += records.iter().map(Record::size).sum::<usize>();
        group.push(Group { records, done });
        if bytes >= GROUP_BYTES {
            return (group, false);
        }
        job = queue.try_recv().ok();
    }
    (group, job.is_some())
}
