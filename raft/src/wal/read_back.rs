//! Reads the files of an open log back, to find damage before the entries are needed.

use std::io::{BufReader, Read as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::handle::Wal;
use super::record::{self, HEADER_BYTES};
use super::segment::{SEGMENT_HEADER, SegmentHeader};
use super::superblock::Superblock;
use crate::damage::ReadError;
use crate::throttle::Throttle;

/// How many bytes are read with one call.
const BUFFER_BYTES: usize = 64 * 1024;

impl Wal {
    /// Checks all records up to the end in the superblock. This blocks the thread.
    pub(crate) fn read_back(
        &self,
        superblock: &Superblock,
        throttle: &Throttle,
    ) -> Result<(), ReadError> {
        let segments: Vec<(u64, PathBuf)> = {
            let index = self.shared.index.lock();
            let synced = index.files.range(..=superblock.end.segment);
            synced.map(|(number, stored)| (*number, stored.path.clone())).collect()
        };

        // Each header names the end of the segment before it, so begin with the newest.
        let mut end = u64::from(superblock.end.offset);
        for (number, path) in segments.into_iter().rev() {
            match check_segment(&path, number, end, throttle) {
                Ok(header) => end = header.end_before,
                // The writer has retired this segment meanwhile, and all older ones.
                Err(_) if !self.shared.index.lock().files.contains_key(&number) => break,
                Err(error) => {
                    let damage = error.into_damage()?;
                    return Err(self.shared.damage.get_or_init(|| damage).clone().into());
                }
            }
        }
        Ok(())
    }
}

fn check_segment(
    path: &Path,
    number: u64,
    end: u64,
    throttle: &Throttle,
) -> Result<SegmentHeader, ReadError> {
    let unreadable = |error| ReadError::of_io(path, &error);
    let mut file = BufReader::with_capacity(BUFFER_BYTES, throttle.open(path).map_err(unreadable)?);
    let mut first = [0; SEGMENT_HEADER as usize];
    file.read_exact(&mut first).map_err(unreadable)?;
    let segment = SegmentHeader::read(path, number, &first)?;

    let mut offset = SEGMENT_HEADER;
    let mut link = segment.link;
    while u64::from(offset) < end {
        let damaged = || ReadError::damaged(path, format!("damaged at offset {offset}"));
        let mut header = [0; HEADER_BYTES];
        file.read_exact(&mut header).map_err(unreadable)?;
        let size = record::announced_size(&header).ok_or_else(damaged)?;
        let mut bytes = vec![0; size];
        bytes[..HEADER_BYTES].copy_from_slice(&header);
        file.read_exact(&mut bytes[HEADER_BYTES..]).map_err(unreadable)?;

        let read = record::decode(number, offset, &Bytes::from(bytes));
        link = read.filter(|read| read.link == link).ok_or_else(damaged)?.crc;
        offset += u32::try_from(size).expect("a record is bounded");
        throttle.count(size)?;
    }
    Ok(segment)
}
