//! Checks all of an archive before a restore, and leaves its bulk in the archive until that is needed.

use std::ops::Range;
use std::sync::Arc;

use base::model::Backup;

use super::archive::{self, ArchiveError, STATE};
use super::consul::LeftOut;
use super::progress::Metered;
use super::source::{Source, within_memory};
use super::spaces::{SPACE_FILES, SpaceFile, check_rows};
use super::state::{StateReader, parts_of};

/// The content of an archive.
pub struct Unpacked {
    /// All records but those in `keys`.
    pub backup: Backup,
    pub keys: ClientKeys,
    /// How many of Consul's records were not imported.
    pub left_out: LeftOut,
    pub spaces: Vec<SpaceFile>,
    /// The length of the state and the keyspaces, in bytes.
    pub bytes: u64,
}

/// The keys of an archive that are not reserved.
pub struct ClientKeys {
    source: Source,
    place: Range<u64>,
}

impl ClientKeys {
    /// Reads the keys in parts that fit into a command. The iterator must not be used after an error.
    pub fn parts(
        self,
    ) -> Result<impl Iterator<Item = Result<Backup, ArchiveError>> + Send, ArchiveError> {
        let mut reader = StateReader::new(self.source.open(&self.place)?)?;
        let groups = std::iter::from_fn(move || reader.next_keys().transpose());
        Ok(groups.flat_map(|keys| match keys {
            Ok(keys) => parts_of(keys).into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        }))
    }
}

/// Checks the checksums and all records of an archive of Portolan or Consul. Its state and its keyspaces
/// together may have `bytes_max` bytes.
pub fn unpack(source: Source, bytes_max: usize) -> Result<Unpacked, ArchiveError> {
    let mut state = Err(ArchiveError::Missing(STATE.to_owned()));
    let mut damaged_space = None;
    let metered = Metered(source.clone(), Arc::clone(&source.meter));
    // A wrong checksum explains a damaged record, so it is reported first.
    let (_, files) = archive::read(metered, bytes_max, &mut |name, content| {
        if name == STATE {
            state = StateReader::new(within_memory(content)).and_then(StateReader::finish);
        } else if let Err(error) = check_rows(name, content) {
            damaged_space = Some(error);
        }
    })?;
    let (backup, left_out) = state?;
    damaged_space.map_or(Ok(()), Err)?;
    let space = |name| {
        Some(SpaceFile { name, source: source.clone(), place: files.get(name)?.place.clone() })
    };
    let spaces: Vec<_> = SPACE_FILES.into_iter().filter_map(space).collect();
    let names = spaces.iter().map(|space| space.name).chain([STATE]);
    let bytes = names.map(|name| files[name].length()).sum();
    let keys = ClientKeys { source, place: files[STATE].place.clone() };
    Ok(Unpacked { backup, keys, left_out, spaces, bytes })
}
