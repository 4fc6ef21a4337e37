//! Reads the log when a node starts: replays every record in order, cuts off a torn tail, and reports any other
//! damage without changing a file.
//!
//! After a crash, any pages of the last group of writes may be missing. Nothing in this group was
//! acknowledged, so it can be cut off. But if the superblock or a later record proves that the missing part had
//! been synced, the log is damaged. Without such a proof it may still be damaged, so the superblock keeps the doubt.

use std::ops::Range;

use bytes::Bytes;

use super::checksums::RangeChecksums;
use super::index::{Index, Location, VoteRecord};
use super::record::{self, HEADER_BYTES, Header};
use super::segment::{END_MARK, Folder, SEGMENT_HEADER, Segment};
use super::superblock::{Loss, SuperblockFile};
use crate::damage::ReadError;
use crate::error::Fault;

/// The end of the log, where the writer continues.
pub(super) struct End {
    pub(super) segment: Segment,
    pub(super) offset: u32,
    /// Checksum of the last record, or of the segment's header if there is no record. The next
    /// record contains this checksum.
    pub(super) link: u32,
}

impl End {
    pub(super) fn location(&self) -> Location {
        Location { segment: self.segment.number, offset: self.offset }
    }
}

/// Reads all segments into `index`. Returns `None` if there is no segment yet.
pub(super) fn recover(
    folder: &Folder,
    numbers: &[u64],
    index: &mut Index,
    cache_bytes: usize,
    superblock: Option<&SuperblockFile>,
) -> Result<Option<End>, ReadError> {
    let mut before: Option<(Found, Bytes)> = None;
    for number in numbers {
        let path = folder.path(*number);
        let bytes = Bytes::from(std::fs::read(&path).map_err(|e| ReadError::of_io(&path, &e))?);
        let (segment, end_before) = folder.read(*number, &bytes)?;
        if let Some((found, _)) = &before {
            follows(&found.end, *number, end_before)?;
        }
        let found = replay(segment, &bytes, index)?;
        index.trim(cache_bytes);
        index.copy_payloads();
        before = Some((found, bytes));
    }

    if let Some(superblock) = superblock {
        let end = before.as_ref().map(|(found, _)| found.end.location());
        check_end(folder, end.unwrap_or_default(), superblock.get().end)?;
    }
    let Some((Found { end, synced }, bytes)) = before else { return Ok(None) };
    failpoint!("wal.recover.before_cut", |text| ReadError::from(Fault(text)));
    let torn = torn_tail(&end, &bytes)?;
    check_first_entry(folder, index)?;

    if let Some(torn) = torn {
        let file = end.segment.path.display();
        tracing::warn!(%file, offset = torn.start, "cut off the torn tail of the log");
        if let Some(superblock) = superblock {
            keep_doubt(superblock, index.vote).map_err(|error| Fault(error.to_string()))?;
        }
        zero(&end.segment, torn.start, torn.len()).map_err(|e| Fault::at(&end.segment.path, e))?;
    }
    write_again(&end, synced, &bytes).map_err(|e| Fault::at(&end.segment.path, e))?;
    Ok(Some(end))
}

/// The end of a segment's records, and the offset up to which these records prove that the segment
/// was synced.
struct Found {
    end: End,
    synced: u32,
}

/// Checks that the log reaches the end that the superblock names.
fn check_end(folder: &Folder, found: Location, synced: Location) -> Result<(), ReadError> {
    let path = folder.path(synced.segment);
    if found.segment < synced.segment {
        return Err(ReadError::damaged(&path, "it is missing"));
    }
    if found < synced {
        let what = format!(
            "damaged at offset {}: records up to {} were synced",
            found.offset, synced.offset
        );
        return Err(ReadError::damaged(&path, what));
    }
    Ok(())
}

/// Stores that a torn tail may have had acknowledged entries, before the cut removes all signs of it.
fn keep_doubt(superblock: &SuperblockFile, vote: Option<VoteRecord>) -> std::io::Result<()> {
    let stored = superblock.get();
    match VoteRecord::later(vote, stored.vote) {
        // Earlier releases write no end mark, so their logs often look torn.
        Some(vote) if stored.knows_log() => superblock
            .store(|content| content.loss = Some(Loss::within(vote.term).and(content.loss))),
        _ => Ok(()),
    }
}

/// Checks that a segment ends where the header of the next one says.
fn follows(end: &End, number: u64, end_before: u64) -> Result<(), ReadError> {
    let path = &end.segment.path;
    if number != end.segment.number + 1 {
        let missing = end.segment.number + 1;
        return Err(ReadError::damaged(
            path,
            format!("the segment after it, {missing:016x}, is missing"),
        ));
    }
    if u64::from(end.offset) != end_before {
        let what = format!("damaged at offset {}: records up to {end_before}", end.offset);
        return Err(ReadError::damaged(path, format!("{what} were written and synced")));
    }
    Ok(())
}

/// Applies the records of a segment to the index, up to the first invalid record.
fn replay(segment: Segment, bytes: &Bytes, index: &mut Index) -> Result<Found, ReadError> {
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
            ReadError::damaged(
                &end.segment.path,
                format!("damaged at offset {}: {what}", end.offset),
            )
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

/// The bytes of the last segment that a torn write has left, if any. It is damage if a later record was written
/// after they had been synced. A valid record alone proves nothing, because the pages of one unsynced write may
/// reach the disk in any order.
fn torn_tail(end: &End, bytes: &[u8]) -> Result<Option<Range<usize>>, ReadError> {
    let at = end.offset as usize;
    let mut torn = (!is_end_mark(bytes, at)).then(|| at..bytes.len().min(at + HEADER_BYTES));
    for (start, header) in valid_records(end.segment.number, at + 1, bytes) {
        if header.synced as usize > at {
            let what = format!("damaged at offset {at}: it was synced before offset {start}");
            return Err(ReadError::damaged(&end.segment.path, what));
        }
        torn = Some(at..start + header.size);
    }
    Ok(torn)
}

pub(super) fn is_end_mark(bytes: &[u8], at: usize) -> bool {
    bytes.iter().skip(at).take(END_MARK.len()).all(|byte| *byte == 0)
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

/// Searches for all valid records from the offset `from` on, whatever lies between them.
pub(super) fn valid_records(
    number: u64,
    mut from: usize,
    bytes: &[u8],
) -> impl Iterator<Item = (usize, Header)> {
    // Skip the zeros at the end, which the writer adds in advance.
    let used = length_without_zeros(bytes);
    // A reused file has old bytes here. Thousands of them may look like the header of a record of
    // megabytes, so checking one must not read its payload.
    let checksums = RangeChecksums::new(bytes);
    std::iter::from_fn(move || {
        let (start, header) = (from..used).find_map(|start| {
            let offset = u32::try_from(start).ok()?;
            let header = Header::read(offset, &bytes[start..])?;
            header.is_valid(number, offset, &checksums).then_some((start, header))
        })?;
        from = start + header.size;
        Some((start, header))
    })
}

/// The length of `bytes` without the zeros at the end, rounded up.
fn length_without_zeros(bytes: &[u8]) -> usize {
    const ZEROS: &[u8] = &[0; 4096];
    let room = bytes.rchunks(ZEROS.len()).take_while(|chunk| ZEROS.starts_with(chunk));
    bytes.len() - room.map(<[u8]>::len).sum::<usize>()
}

/// Checks that the first entry directly follows the last purged one.
fn check_first_entry(folder: &Folder, index: &Index) -> Result<(), ReadError> {
    let begin = index.purged.map_or(0, |purged| purged.index + 1);
    if index.slots.is_empty() || index.first == begin {
        return Ok(());
    }
    let what = format!("entries from {begin} on are missing: the first is {}", index.first);
    Err(ReadError::damaged(&folder.dir, what))
}
