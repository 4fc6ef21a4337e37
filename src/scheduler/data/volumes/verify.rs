//! Checks that a copy is what its sender has read.

use std::fs::File;
use std::io;

use engines::volumes::{Packed, Result, VolumeError};

use super::archive::{Reading, pack};

/// Reads a copy back from the disk, and compares it with what its sender has read.
pub(super) fn verify(root: &File, sent: &Packed) -> Result {
    let why = if sent.digest.is_none() {
        return Ok(());
    } else if sent.changed > 0 {
        "something has changed the data while it was copied"
    } else if sent.unlinked > 0 {
        "the data has too many hard links"
    } else if pack(root, io::sink(), Reading::FromDisk)?.digest != sent.digest {
        "the copy differs from the original when it is read back"
    } else {
        return Ok(());
    };
    Err(VolumeError(why.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_differs_from_what_was_sent_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let (root, path) = (File::open(folder.path()).unwrap(), folder.path().join("a"));
        std::fs::write(&path, "one").unwrap();
        let sent = pack(&root, io::sink(), Reading::Hashed).unwrap();
        verify(&root, &sent).unwrap();
        verify(&root, &Packed { changed: 1, ..sent.clone() }).unwrap_err();
        std::fs::write(&path, "two").unwrap();
        assert!(verify(&root, &sent).unwrap_err().0.contains("differs"));
    }
}
