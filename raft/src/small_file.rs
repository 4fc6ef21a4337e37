//! Small files with one value and its checksum.
//!
//! A file has the CRC32C of the rest (4 bytes), the length of the value (4), the number of the format (1) and the
//! encoded value. Numbers are little-endian. Further bytes are ignored, so a file can be overwritten in place.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::damage::ReadError;
use crate::error::Fault;
use crate::wal::sync_dir;

const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 9;

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    bytes.resize(HEADER_BYTES, FORMAT);
    codec::encode_into(value, &mut bytes);

    let length = u32::try_from(bytes.len() - HEADER_BYTES).expect("the value is small");
    bytes[4..8].copy_from_slice(&length.to_le_bytes());
    let crc = crc32c::crc32c(&bytes[4..]);
    bytes[..4].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Returns `None` if there is no such file.
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, ReadError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(ReadError::of_io(path, &error)),
    };

    match checked(&bytes) {
        None => Err(ReadError::damaged(path, "its checksum is wrong")),
        Some((FORMAT, value)) => {
            Ok(Some(codec::decode(value).map_err(|error| Fault::at(path, error))?))
        }
        Some((format, _)) => {
            Err(Fault::at(path, format!("format {format} needs a later version of Portolan"))
                .into())
        }
    }
}

/// The format and the value, if the checksum is right.
fn checked(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let (crc, rest) = bytes.split_first_chunk::<4>()?;
    let length = u32::from_le_bytes(*rest.first_chunk()?) as usize;
    let used = bytes.get(..HEADER_BYTES.checked_add(length)?)?;
    (crc32c::crc32c(&used[4..]) == u32::from_le_bytes(*crc))
        .then(|| (used[8], &used[HEADER_BYTES..]))
}

/// Replaces a file, so that a crash leaves the old one or the new one.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    sync_dir(&path.with_file_name("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_wrong_bit_and_every_cut_is_noticed() {
        let bytes = encode(&(7_u64, "seven"));
        assert!(checked(&[&bytes[..], b"rest of a longer value"].concat()).is_some());
        assert_eq!(checked(&[0; 64]), None);
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(checked(&damaged), None, "bit {bit}");
            assert_eq!(checked(&bytes[..bit / 8]), None);
        }
    }
}
