//! The records of the log: their kinds and their encoding.

use bytes::Bytes;

use super::checksums::RangeChecksums;

/// Length of a record's header in bytes: crc, link, length, synced (4 each), kind (1),
/// term, index (8 each); little-endian.
pub(super) const HEADER_BYTES: usize = 33;

/// Maximum length of a payload that a reader accepts, in bytes.
const PAYLOAD_BYTES_MAX: usize = crate::limits::FRAME_BYTES_MAX;

/// What a record means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// An entry without content, the first of a leader's term.
    Blank,
    /// An entry for the state machine.
    Normal,
    /// An entry that changes the membership; the payload is a `MembershipRecord`.
    Membership,
    /// A vote. `index` is the node that got the vote; the payload is one byte (1: the vote is
    /// committed).
    Vote,
    /// Entries from `index` on are removed.
    Truncate,
    /// Entries up to and including `index` are removed.
    Purge,
    /// Entries up to `index` are committed. The payload is one byte (0: no entry is committed).
    Committed,
}

impl Kind {
    fn code(self) -> u8 {
        match self {
            Kind::Blank => 1,
            Kind::Normal => 2,
            Kind::Membership => 3,
            Kind::Vote => 4,
            Kind::Truncate => 5,
            Kind::Purge => 6,
            Kind::Committed => 7,
        }
    }

    pub(super) fn from_code(code: u8) -> Option<Kind> {
        Some(match code {
            1 => Kind::Blank,
            2 => Kind::Normal,
            3 => Kind::Membership,
            4 => Kind::Vote,
            5 => Kind::Truncate,
            6 => Kind::Purge,
            7 => Kind::Committed,
            _ => return None,
        })
    }

    /// Whether this is an entry of the Raft log.
    pub(crate) fn is_entry(self) -> bool {
        matches!(self, Kind::Blank | Kind::Normal | Kind::Membership)
    }
}

/// One record, independent of its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) kind: Kind,
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) payload: Bytes,
}

impl Record {
    /// Bytes that the record takes in a segment.
    pub(super) fn size(&self) -> usize {
        HEADER_BYTES + self.payload.len()
    }
}

/// Where a record is, and what precedes it. A reader uses these values to recognize valid records.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordContext {
    /// Number of the segment. It is part of the checksum, so that old records in a reused file are
    /// invalid.
    pub(super) segment: u64,
    /// Offset in the segment. It is part of the checksum too.
    pub(super) offset: u32,
    /// Checksum of the previous record, or of the segment's header if there is none. After a torn
    /// tail was cut off, old records may remain in the rest of the file. This checksum makes them
    /// invalid.
    pub(super) link: u32,
    /// The offset up to which the segment was synced when the record was written.
    pub(super) synced: u32,
}

/// A record that was read, with the values from its header.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) record: Record,
    pub(super) crc: u32,
    pub(super) link: u32,
    pub(super) synced: u32,
}

/// Appends the encoded record to `out`. Returns its checksum, which the next record contains as
/// `link`.
pub(super) fn encode(record: &Record, context: RecordContext, out: &mut Vec<u8>) -> u32 {
    let start = out.len();
    let length = u32::try_from(record.payload.len()).expect("the length of a payload is limited");
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&context.link.to_le_bytes());
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&context.synced.to_le_bytes());
    out.push(record.kind.code());
    out.extend_from_slice(&record.term.to_le_bytes());
    out.extend_from_slice(&record.index.to_le_bytes());
    out.extend_from_slice(&record.payload);
    let crc = checksum(context.segment, context.offset, &out[start + 4..]);
    out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
    crc
}

/// Decodes the record at the beginning of `bytes`, which were read from `segment` at `offset`.
/// Returns `None` if there is no valid record.
pub(super) fn decode(segment: u64, offset: u32, bytes: &Bytes) -> Option<Read> {
    let Header { kind, crc, synced, size } = Header::read(offset, bytes)?;
    if checksum(segment, offset, &bytes[4..size]) != crc {
        return None;
    }
    let record = Record {
        kind,
        term: number64(bytes, 17),
        index: number64(bytes, 25),
        payload: bytes.slice(HEADER_BYTES..size),
    };
    Some(Read { record, crc, link: number32(bytes, 4), synced })
}

/// The size of the record that begins with `header`, if that is possible for a record.
pub(super) fn announced_size(header: &[u8; HEADER_BYTES]) -> Option<usize> {
    let length = number32(header, 8) as usize;
    (length <= PAYLOAD_BYTES_MAX).then_some(HEADER_BYTES + length)
}

/// What the bytes at some offset claim, before the checksum shows whether they are a record.
pub(super) struct Header {
    kind: Kind,
    crc: u32,
    pub(super) synced: u32,
    /// The length of the header and the payload in bytes.
    pub(super) size: usize,
}

impl Header {
    /// Returns `None` if no record can start with `bytes` at `offset`, whatever its checksum is.
    pub(super) fn read(offset: u32, bytes: &[u8]) -> Option<Header> {
        let header = bytes.get(..HEADER_BYTES)?;
        let kind = Kind::from_code(header[16])?;
        let length = usize::try_from(number32(header, 8)).ok()?;
        let synced = number32(header, 12);
        let fits = length <= PAYLOAD_BYTES_MAX && length <= bytes.len() - HEADER_BYTES;
        (fits && synced <= offset).then(|| Header {
            kind,
            crc: number32(header, 0),
            synced,
            size: HEADER_BYTES + length,
        })
    }

    /// Whether the record with this header is valid. `file` has the checksums of its whole segment.
    pub(super) fn is_valid(&self, segment: u64, offset: u32, file: &RangeChecksums<'_>) -> bool {
        let start = offset as usize;
        file.append(seed(segment, offset), start + 4..start + self.size) == self.crc
    }
}

fn checksum(segment: u64, offset: u32, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(seed(segment, offset), bytes)
}

fn seed(segment: u64, offset: u32) -> u32 {
    let mut place = [0; 12];
    place[..8].copy_from_slice(&segment.to_le_bytes());
    place[8..].copy_from_slice(&offset.to_le_bytes());
    crc32c::crc32c(&place)
}

fn number32(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes were taken"))
}

fn number64(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes were taken"))
}
