//! Portolan's format of `state.bin`: a magic line, then the parts of a [`Backup`].

use base::model::Backup;
use base::{codec, limits};

use super::archive::{self, ArchiveError, Pausing};
use super::consul::{self, LeftOut};
use super::spaces::{SPACE_FILES, SpaceFile};

/// The first line of `state.bin`.
pub(super) const MAGIC: &[u8] = b"portolan state 2\n";

/// Encodes `state.bin`: the magic line, then the parts of the backup. Four bytes before each part
/// contain its length.
pub fn state_bytes(backup: &Backup, pause: fn()) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    for part in backup.parts(limits::BACKUP_PART_BYTES) {
        pause();
        let bytes = codec::encode(&part);
        let length = u32::try_from(bytes.len()).expect("a part is far below four gigabytes");
        out.extend(length.to_be_bytes());
        out.extend(bytes);
    }
    out
}

/// The content of an archive.
pub struct Unpacked {
    pub backup: Backup,
    /// How many of Consul's records were not imported.
    pub left_out: LeftOut,
    pub spaces: Vec<SpaceFile>,
}

/// Checks the checksums of an archive of Portolan or Consul, and decodes it. Its state and its keyspaces together
/// may exceed the usual limit by `more_max` bytes.
pub fn unpack(packed: &[u8], more_max: usize, pause: fn()) -> Result<Unpacked, ArchiveError> {
    let (mut contents, max) =
        (<[Vec<u8>; 4]>::default(), limits::ARCHIVE_STATE_BYTES_MAX + MAGIC.len() + more_max);
    let (_, files) = archive::read(Pausing(packed, pause), &mut contents, max)?;
    let [bytes, spaces @ ..] = contents;
    let spaces = SPACE_FILES.into_iter().zip(spaces).filter(|(name, _)| files.contains_key(name));
    let spaces = spaces.map(|(name, content)| SpaceFile::decode(name, &content.into()));
    let (backup, left_out) = if consul::is_consul_state(&bytes) {
        consul::read(&bytes)?
    } else {
        (state(&bytes, pause)?, LeftOut::default())
    };
    Ok(Unpacked { backup, left_out, spaces: spaces.collect::<Result<_, _>>()? })
}

/// Decodes a `state.bin` that Portolan saved.
pub(super) fn state(bytes: &[u8], pause: fn()) -> Result<Backup, ArchiveError> {
    let mut rest = bytes.strip_prefix(MAGIC).ok_or(ArchiveError::Foreign)?;
    let cut = || ArchiveError::State("cut short".to_owned());
    let mut whole = Backup::default();
    while !rest.is_empty() {
        pause();
        let (length, behind) = rest.split_first_chunk::<4>().ok_or_else(cut)?;
        let length = usize::try_from(u32::from_be_bytes(*length)).ok().ok_or_else(cut)?;
        let (record, behind) = behind.split_at_checked(length).ok_or_else(cut)?;
        let part: Backup =
            codec::decode(record).map_err(|why| ArchiveError::State(why.to_string()))?;
        whole.append(part);
        rest = behind;
    }
    Ok(whole)
}
