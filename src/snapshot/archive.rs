//! Reads the archive of a snapshot in one pass, and checks its checksums.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use flate2::bufread::GzDecoder;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::consul;
use super::spaces::SPACE_FILES;

/// Maximum length of `meta.json` and of `SHA256SUMS`, in bytes.
pub(super) const FILE_BYTES_MAX: usize = 1024 * 1024;

pub(super) const META: &str = "meta.json";
pub(super) const STATE: &str = "state.bin";
pub(super) const SUMS: &str = "SHA256SUMS";

/// Why an archive cannot be restored.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// The archive is incomplete, or it is not compressed with gzip.
    #[error("failed to decompress snapshot: {0}")]
    Gzip(String),
    /// The decompressed archive is not a valid tar file.
    #[error("failed to read snapshot file: failed reading snapshot: {0}")]
    Tar(String),
    /// A file is missing.
    #[error("failed to read snapshot file: {0} is missing")]
    Missing(String),
    /// The archive has a file of another name.
    #[error(
        "failed to read snapshot file: failed reading snapshot: unexpected file {0:?} in snapshot"
    )]
    Unexpected(String),
    /// The list of checksums lacks a file.
    #[error("failed to read snapshot file: hash check failed for {0:?}")]
    NoSum(&'static str),
    /// `meta.json` or the list of checksums is invalid, or describes another state.
    #[error("{0}")]
    Meta(String),
    /// The checksum of a file is wrong.
    #[error("failed to read snapshot file: hash check failed for {0:?}")]
    Sum(&'static str),
    /// A file is too long.
    #[error("failed to read snapshot file: {name} has more than {max} bytes")]
    TooLarge {
        /// The name of the file.
        name: String,
        /// The maximum length, in bytes.
        max: usize,
    },
    /// The state was saved by another program.
    #[error("snapshot was saved by neither Portolan nor Consul")]
    Foreign,
    /// The state was saved by Consul, but it is damaged or has an unknown version.
    #[error("Consul's state: {0}; nothing was restored")]
    Consul(#[from] consul::StateError),
    /// The state was saved by Portolan, but it is damaged.
    #[error("snapshot's state: {0}")]
    State(String),
}

/// The content of `meta.json`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Meta {
    pub version: u64,
    #[serde(rename = "ID")]
    pub id: String,
    pub index: u64,
    pub term: u64,
    /// The size of `state.bin` in bytes; 0 if the writer did not store it.
    #[serde(default)]
    pub size: u64,
    /// The files of the keyspaces with their sizes in bytes, which [`inspect`] adds.
    #[serde(skip)]
    pub spaces: Vec<(&'static str, u64)>,
}

/// Checks an archive of any size, and returns its description. The state is not held in memory.
pub fn inspect(archive: impl Read) -> Result<Meta, ArchiveError> {
    let (meta, files) = read(archive, &mut [io::sink(); 4], usize::MAX / 2)?;
    let size = files.get(STATE).map_or(0, |file| file.length);
    let invalid =
        |error| ArchiveError::Meta(format!("failed to decode snapshot metadata: {error}"));
    let meta: Meta = serde_json::from_slice(&meta).map_err(invalid)?;
    if meta.size != 0 && meta.size != size {
        let why =
            format!("snapshot holds {size} bytes of data, but its metadata says {}", meta.size);
        return Err(ArchiveError::Meta(why));
    }
    let spaces =
        SPACE_FILES.into_iter().filter_map(|name| Some((name, files.get(name)?.length))).collect();
    Ok(Meta { size, spaces, ..meta })
}

/// Writes `state.bin` and the [`SPACE_FILES`] to the outputs. Together they may have `state_max` bytes.
/// Returns `meta.json` and the list of files. After an error, the outputs must not be used.
pub(super) fn read(
    archive: impl Read,
    [state, v3, v2, zookeeper]: &mut [impl Write; 4],
    state_max: usize,
) -> Result<(Vec<u8>, BTreeMap<&'static str, File>), ArchiveError> {
    let max = state_max + 2 * FILE_BYTES_MAX;
    let decoder = GzDecoder::new(io::BufReader::new(archive)).take(max as u64 + 1);
    let mut plain = Decompressed { decoder, error: None };
    let (mut meta, mut sums) = (Vec::new(), Vec::new());
    let outputs = [
        (META, &mut meta as &mut dyn Write, FILE_BYTES_MAX),
        (SUMS, &mut sums, FILE_BYTES_MAX),
        (STATE, state, state_max),
        (SPACE_FILES[0], v3, max),
        (SPACE_FILES[1], v2, max),
        (SPACE_FILES[2], zookeeper, max),
    ];
    let files = extract(&mut plain, outputs);
    // The compressed stream ends with a checksum of its own. `plain` keeps the error.
    drop(io::copy(&mut plain, &mut io::sink()));
    if let Some(why) = plain.error {
        return Err(ArchiveError::Gzip(why));
    }
    if plain.decoder.limit() == 0 {
        return Err(ArchiveError::TooLarge { name: "the archive".to_owned(), max });
    }
    let files = files?;
    compare(&files, &String::from_utf8_lossy(&sums))?;
    Ok((meta, files))
}

/// What was found of one file.
pub(super) struct File {
    sum: String,
    length: u64,
}

/// Copies each file to the output with its name, up to the given length.
fn extract(
    plain: impl Read,
    mut outputs: [(&'static str, &mut dyn Write, usize); 6],
) -> Result<BTreeMap<&'static str, File>, ArchiveError> {
    let unread = |why: io::Error| ArchiveError::Tar(why.to_string());
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(plain).entries().map_err(unread)? {
        let entry = entry.map_err(unread)?;
        let found = entry.path().map_err(unread)?.to_string_lossy().into_owned();
        let Some((name, output, max)) = outputs.iter_mut().find(|(name, ..)| *name == found) else {
            return Err(ArchiveError::Unexpected(found));
        };
        // These files share the limit of the whole archive, which a sparse one would evade.
        if SPACE_FILES.contains(name) && entry.header().entry_type().is_gnu_sparse() {
            return Err(ArchiveError::Unexpected(found));
        }
        if files.contains_key(name) {
            return Err(ArchiveError::Tar(format!("file {name:?} comes twice")));
        }
        // A sparse file can be much longer than its bytes in the archive, so each file has a limit too.
        let mut summed = Summed { output: &mut **output, digest: Sha256::new() };
        let length = io::copy(&mut entry.take(*max as u64 + 1), &mut summed).map_err(unread)?;
        if length > *max as u64 {
            return Err(ArchiveError::TooLarge { name: found, max: *max });
        }
        files.insert(*name, File { sum: format!("{:x}", summed.digest.finalize()), length });
    }
    Ok(files)
}

/// Checks that all files are listed with their checksums, and that every listed file exists.
fn compare(files: &BTreeMap<&'static str, File>, sums: &str) -> Result<(), ArchiveError> {
    let missing = |name: &str| ArchiveError::Missing(name.to_owned());
    if let Some(name) = [SUMS, META, STATE].into_iter().find(|name| !files.contains_key(name)) {
        return Err(missing(name));
    }
    let mut unlisted = files.keys().copied().filter(|name| *name != SUMS).collect::<Vec<_>>();
    for line in sums.lines() {
        let invalid = || ArchiveError::Meta("failed to read hashes".to_owned());
        let (sum, name) = line.split_once(' ').ok_or_else(invalid)?;
        let (name, file) = files.get_key_value(name.trim()).ok_or_else(|| missing(name.trim()))?;
        if !sum.eq_ignore_ascii_case(&file.sum) {
            return Err(ArchiveError::Sum(name));
        }
        unlisted.retain(|other| other != name);
    }
    unlisted.first().map_or(Ok(()), |name| Err(ArchiveError::NoSum(name)))
}

/// The decompressed stream. It keeps its first error in Go's words, to tell it from those of the tar file.
struct Decompressed<R> {
    decoder: io::Take<GzDecoder<R>>,
    error: Option<String>,
}

impl<R: io::BufRead> Read for Decompressed<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.decoder.read(into);
        let has_header = self.decoder.get_ref().header().is_some();
        read.inspect_err(|error| {
            self.error.get_or_insert_with(|| match error.kind() {
                io::ErrorKind::UnexpectedEof => "unexpected EOF".to_owned(),
                io::ErrorKind::InvalidInput if !has_header => "gzip: invalid header".to_owned(),
                _ => error.to_string(),
            });
        })
    }
}

/// Computes the checksum of what is written to `output`.
struct Summed<'a> {
    output: &'a mut dyn Write,
    digest: Sha256,
}

impl Write for Summed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.digest.update(bytes);
        self.output.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Reads bytes piece by piece, and calls the function before each piece.
pub(super) struct Pausing<'a>(pub(super) &'a [u8], pub(super) fn());

impl Read for Pausing<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.1();
        self.0.read(into)
    }
}
