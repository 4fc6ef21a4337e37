//! Opens a file with etcd's database, checks its checksum, and lists its records.

use std::fs::File;
use std::io::{Read, Seek};
use std::path::Path;

use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use super::bolt::{BoltError, Reader};
use super::convert::{Converter, Database};
use super::wire::Record;
use super::{ImportError, schema};

/// The length of a database is a multiple of this, so the rest shows whether a checksum follows.
const SECTOR_BYTES: u64 = 512;

/// Reads `member/snap/db` of a data folder, or a snapshot. This blocks.
///
/// # Errors
///
/// If the file can't be read, or is damaged.
pub fn read_database(path: &Path) -> Result<Database, ImportError> {
    SnapshotFile::open(path, false)?.0.convert()
}

/// Whether this is a database without any entry, such as etcd leaves if its first start fails. This blocks.
pub fn is_blank_database(path: &Path) -> bool {
    SnapshotFile::open(path, false).is_ok_and(|SnapshotFile(mut records)| {
        records.missing.clear();
        matches!(records.next_record(), Ok(None))
    })
}

/// A file with etcd's database.
pub struct SnapshotFile(pub(super) Records<File>);

impl SnapshotFile {
    /// Opens the file, and verifies its checksum if it has one. This blocks.
    ///
    /// # Errors
    ///
    /// If it is no database, or its checksum is wrong, or it needs one and has none.
    pub fn open(path: &Path, needs_checksum: bool) -> Result<Self, ImportError> {
        let mut file = File::open(path)?;
        let (length, records) = (file.metadata()?.len(), Records::open(file.try_clone()?)?);
        if length % SECTOR_BYTES == SHA256_OUTPUT_LEN as u64 {
            verify(&mut file, length - SHA256_OUTPUT_LEN as u64)?;
        } else if needs_checksum {
            return Err(ImportError::NoChecksum);
        }
        Ok(Self(records))
    }
}

fn verify(file: &mut File, database_bytes: u64) -> Result<(), ImportError> {
    file.rewind()?;
    let (mut digest, mut buffer) = (Context::new(&SHA256), vec![0; 64 << 10]);
    let mut database = file.take(database_bytes);
    while let count @ 1.. = database.read(&mut buffer)? {
        digest.update(&buffer[..count]);
    }
    let mut stored = [0; SHA256_OUTPUT_LEN];
    file.read_exact(&mut stored)?;
    if digest.finish().as_ref() == stored { Ok(()) } else { Err(ImportError::WrongChecksum) }
}

/// The entries of all buckets.
pub(super) struct Records<F> {
    reader: Reader<F>,
    bucket: String,
    /// Other programs use bbolt too. Their files must not pass for an empty etcd.
    missing: Vec<&'static str>,
}

impl<F: Read + Seek> Records<F> {
    pub(super) fn open(file: F) -> Result<Self, BoltError> {
        Ok(Self {
            reader: Reader::open(file)?,
            bucket: String::new(),
            missing: vec![schema::KEY, schema::META],
        })
    }

    pub(super) fn next_record(&mut self) -> Result<Option<Record>, BoltError> {
        loop {
            if let Some((key, value)) = self.reader.next_entry()? {
                return Ok(Some(Record { bucket: self.bucket.clone(), key, value }));
            }
            let Some(name) = self.reader.next_bucket()? else {
                return if self.missing.is_empty() { Ok(None) } else { Err(BoltError::Foreign) };
            };
            self.bucket = super::convert::shown(&name);
            self.missing.retain(|needed| *needed != name);
        }
    }

    pub(super) fn convert(mut self) -> Result<Database, ImportError> {
        let mut converter = Converter::new(u64::MAX);
        while let Some(record) = self.next_record()? {
            converter.add(&record)?;
        }
        Ok(converter.finish())
    }
}
