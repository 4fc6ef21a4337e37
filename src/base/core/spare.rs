//! Spare copies of the small text files that a server can't get back from the others, such as its id.
//!
//! The files themselves have no checksums, because operators and earlier releases write them too. So a file is
//! replaced only if it differs from its spare as damage does: it is cut, no text, or wrong in one bit. Any other
//! change counts. A spare has the SHA-256 of the content, and then the content.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

use crate::atomic_file::AtomicFile;

/// What a missing file means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfMissing {
    /// It is lost.
    Restore,
    /// The operator wants a new one.
    Forget,
}

/// The path of a file's spare.
pub fn path_of(file: &Path) -> PathBuf {
    file.with_added_extension("spare")
}

/// Replaces a damaged file, and says what was wrong. From then on, the file has a spare.
///
/// # Errors
///
/// The system's error.
pub fn mend(file: &Path, if_missing: IfMissing) -> io::Result<Option<&'static str>> {
    let stored = fs::read(path_of(file)).unwrap_or_default();
    let spare = stored
        .split_at_checked(SHA256_OUTPUT_LEN)
        .filter(|(hash, rest)| digest(&SHA256, rest).as_ref() == *hash);
    let spare = spare.map(|(_, content)| content);

    let (what, content) = match (fs::read(file), spare) {
        (Ok(found), Some(spare)) if found == spare => return Ok(None),
        (Ok(found), Some(spare)) if looks_damaged(&found, spare) => {
            ("it differs from its spare copy", spare)
        }
        (Ok(found), _) => return write(file, &found).map(|()| None),
        (Err(error), Some(spare))
            if error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error()) =>
        {
            ("it can't be read", spare)
        }
        (Err(error), _) if error.kind() != ErrorKind::NotFound => return Err(error),
        (Err(_), Some(spare)) if if_missing == IfMissing::Restore => ("it is missing", spare),
        (Err(_), _) if file.with_file_name(".").is_dir() => {
            return fs::write(path_of(file), "").map(|()| None);
        }
        (Err(_), _) => return Ok(None),
    };
    AtomicFile::new(file).private().write(content).map(|()| Some(what))
}

/// Renews the spare of a file that was just written, if it has one.
///
/// # Errors
///
/// The system's error.
pub fn update(file: &Path) -> io::Result<()> {
    if path_of(file).exists() { write(file, &fs::read(file)?) } else { Ok(()) }
}

fn write(file: &Path, content: &[u8]) -> io::Result<()> {
    AtomicFile::new(&path_of(file))
        .private()
        .write([digest(&SHA256, content).as_ref(), content].concat())
}

fn looks_damaged(found: &[u8], spare: &[u8]) -> bool {
    let is_cut = spare.starts_with(found) && found.len() < spare.trim_ascii_end().len();
    let wrong_bits: u32 =
        found.iter().zip(spare).map(|(one, other)| (one ^ other).count_ones()).sum();
    is_cut
        || found.contains(&0)
        || str::from_utf8(found).is_err()
        || (found.len() == spare.len() && wrong_bits == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_undone_and_an_edit_stays() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("id");
        assert_eq!(mend(&file, IfMissing::Restore).unwrap(), None);
        fs::write(&file, "1234").unwrap();
        update(&file).unwrap();

        for (found, expected) in [
            ("", "1234"),
            ("12", "1234"),
            ("12\0\0", "1234"),
            ("1235", "1234"),
            ("77", "77"),
            ("7", "77"),
        ] {
            fs::write(&file, found).unwrap();
            assert_eq!(mend(&file, IfMissing::Restore).unwrap().is_some(), found != expected);
            assert_eq!(fs::read_to_string(&file).unwrap(), expected);
        }

        for if_missing in [IfMissing::Restore, IfMissing::Forget] {
            fs::remove_file(&file).unwrap();
            mend(&file, if_missing).unwrap();
            assert_eq!(file.exists(), if_missing == IfMissing::Restore);
        }
        assert_eq!(fs::read(path_of(&file)).unwrap(), b"", "a removed secret has no copy");
    }
}
