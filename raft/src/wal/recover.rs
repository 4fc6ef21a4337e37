//! Reads the log when a node starts: replays every record in order, cuts off a torn tail, and
//! reports any other damage as a fault.
//!
//! After a crash, any pages of the last group of writes may be missing. Nothing in this group was
//! acknowledged, so it can be cut off. But if a later record proves that the missing part had been
//! synced, the log is damaged: see `synced_after`.

use std::path::Path;

use bytes::Bytes;

use super::checksums::RangeChecksums;
use super::index::{Index, Location};
use super::record::{self, HEADER_BYTES, Header};
use super::segment::{Folder, SEGMENT_HEADER, Segment};
use crate::error::Fault;

/// The end of the log, where the writer continues.
pub(super) struct End {
    pub(super) segment: Segment,
    pub(super) offset: u32,
    /// Checksum of the last record, or of the segment's header if there is no record. The next
    /// record contains this checksum.
    pub(super) link: u32,
}

/// Reads all segments into `index`. Returns `None` if there is no segment yet.
pub(super) fn recover(
    folder: &Folder,
    numbers: &[u64],
    index: &mut Index,
    cache_bytes: usize,
) -> Result<Option<End>, Fault> {
    let mut before: Option<(Found, Bytes)> = None;
    for number in numbers {
        let path = folder.path(*number);
        let bytes = Bytes::from(std::fs::read(&path).map_err(|e| Fault::at(&path, e))?);
        let (segment, end_before) = folder.read(*number, &bytes)?;
        if let Some((found, _)) = &before {
            follows(&found.end, *number, end_before)?;
        }
        let found = replay(segment, &bytes, index)?;
        index.trim(cache_bytes);
        index.copy_payloads();
        before = Some((found, bytes));
    }
    let Some((Found { end, synced }, bytes)) = before else { return Ok(None) };
    failpoint!("wal.recover.before_cut", Fault);
    cut(&end, &bytes)?;
    check_first_entry(folder, index)?;
    write_again(&end, synced, &bytes).map_err(|e| Fault::at(&end.segment.path, e))?;
    Ok(Some(end))
}

/// The end of a segment's records, and the offset up to which these records prove that the segment
/// was synced.
struct Found {
    end: End,
    synced: u32,
}

/// Checks that a segment ends where the header of the next one says.
fn follows(end: &End, number: u64, end_before: u64) -> Result<(), Fault> {
    let path = &end.segment.path;
    if number != end.segment.number + 1 {
        let missing = end.segment.number + 1;
        return Err(Fault::at(path, format!("the segment after it, {missing:016x}, is missing")));
    }
    if u64::from(end.offset) != end_before {
        let what = format!("damaged at offset {}: records up to {end_before}", end.offset);
        return Err(Fault::at(path, format!("{what} were written and synced")));
    }
    Ok(())
}

/// Applies the records of a segment to the index, up to the first invalid record.
fn replay(segment: Segment, bytes: &Bytes, index: &mut Index) -> Result<Found, Fault> {
    let number = segment.number;
    let stored = segment.stored();
    index.files.insert(number, stored);
    let mut end = End { link: segment.link, segment, offset: SEGMENT_HEADER };
    let mut synced = SEGMENT_HEADER;
    loop {
        let rest = bytes.slice(end.offset as usize..);
        let Some(read) = record::decode(number, end.offset, &rest) else { break };
        if read.link != end.link {
            break;
        }
        let location = Location { segment: number, offset: end.offset };
        index.apply(&read.record, Some(location)).map_err(|what| {
            Fault::at(&end.segment.path, format!("damaged at offset {}: {what}", end.offset))
        })?;
        if read.record.kind.is_entry() {
            let stored = index.files.get_mut(&number).expect("inserted above");
            stored.highest = stored.highest.max(Some(read.record.index));
        }
        let size = u32::try_from(read.record.size()).expect("a record is bounded");
        end.link = read.crc;
        end.offset += size;
        synced = synced.max(read.synced);
    }
    Ok(Found { end, synced })
}

/// Cuts off a torn tail of the last segment. Returns a fault if the missing part had been synced.
fn cut(end: &End, bytes: &Bytes) -> Result<(), Fault> {
    let at = end.offset as usize;
    if let Some(later) = synced_after(end.segment.number, at, bytes) {
        let what = format!("damaged at offset {at}: it was synced before offset {later}");
        return Err(Fault::at(&end.segment.path, what));
    }
    let torn = bytes.len().min(at + HEADER_BYTES);
    if bytes[at..torn].iter().all(|byte| *byte == 0) {
        return Ok(());
    }
    let file = end.segment.path.display();
    tracing::warn!(%file, offset = at, "cut off the torn tail of the log");
    zero(&end.segment, at, torn - at).map_err(|e| Fault::at(&end.segment.path, e))
}

/// Repeats the writes that are not known to be synced, so that the next sync brings them to the
/// disk. The last process may have ended because a sync failed. The system then treats those pages
/// as clean: it returns their contents until the power fails, but writes them to disk only if they
/// are written again. Source: Rebello et al., "Can Applications Recover from fsync Failures?",
/// USENIX ATC 2020.
fn write_again(end: &End, synced: u32, bytes: &Bytes) -> std::io::Result<()> {
    let from = synced.min(end.offset);
    end.segment.file.write_all_at(&bytes[from as usize..end.offset as usize], from.into())
}

/// Overwrites a range of a segment with zeros, and syncs the segment.
fn zero(segment: &Segment, at: usize, length: usize) -> std::io::Result<()> {
    segment.file.write_all_at(&vec![0; length], at as u64)?;
    segment.file.sync_data()
}

/// Searches for a record after `at` that was written after `at` had been synced. Returns the offset
/// of that record. A valid record alone proves nothing, because the pages of one unsynced write may
/// reach the disk in any order.
fn synced_after(number: u64, at: usize, bytes: &[u8]) -> Option<usize> {
    // Skip the zeros at the end, which the writer adds in advance.
    let last = bytes.len().checked_sub(HEADER_BYTES)?.min(length_without_zeros(bytes));
    // A reused file has old bytes here. Thousands of them may look like the header of a record of
    // megabytes, so checking one must not read its payload.
    let checksums = RangeChecksums::new(bytes);
    (at + 1..=last).find(|&start| {
        let Ok(offset) = u32::try_from(start) else { return false };
        Header::read(offset, &bytes[start..]).is_some_and(|header| {
            header.synced as usize > at && header.is_valid(number, offset, &checksums)
        })
    })
}

/// The length of `bytes` without the zeros at the end, rounded up.
fn length_without_zeros(bytes: &[u8]) -> usize {
    const ZEROS: &[u8] = &[0; 4096];
    let room = bytes.rchunks(ZEROS.len()).take_while(|chunk| ZEROS.starts_with(chunk));
    bytes.len() - room.map(<[u8]>::len).sum::<usize>()
}

/// Checks that the first entry directly follows the last purged one.
fn check_first_entry(folder: &Folder, index: &Index) -> Result<(), Fault> {
    let begin = index.purged.map_or(0, |purged| purged.index + 1);
    if index.slots.is_empty() || index.first == begin {
        return Ok(());
    }
    let dir: &Path = &folder.dir;
    let what = format!("entries from {begin} on are missing: the first is {}", index.first);
    Err(Fault::at(dir, what))
}
