//! The file that keeps a keyring across restarts: a JSON array of keys in base64. The first key is
//! the primary one.

use std::fs::DirBuilder;
use std::io::{self};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use super::error::KeyringError;
use crate::atomic_file::AtomicFile;
use crate::limits::SEAL_FILE_BYTES_MAX;

/// Reads the keys in a file. Returns `None` if there is no file.
///
/// # Errors
///
/// If the file can't be read, is not a list of strings, or has no keys.
pub(super) fn read(path: &Path) -> Result<Option<Vec<String>>, KeyringError> {
    let invalid = |what: String| KeyringError::File(path.to_owned(), what);
    let bytes = match std::fs::metadata(path) {
        Ok(found) if found.len() > SEAL_FILE_BYTES_MAX => {
            return Err(invalid(format!("{} bytes are too many for a keyring", found.len())));
        }
        Ok(_) => std::fs::read(path).map_err(|error| invalid(error.to_string()))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(invalid(error.to_string())),
    };
    // The parser's error would contain parts of the file, and therefore parts of a key.
    let keys = serde_json::from_slice::<Vec<String>>(&bytes)
        .map_err(|error| invalid(format!("not a JSON list of keys, at line {}", error.line())))?;
    if keys.is_empty() {
        return Err(KeyringError::Empty(path.to_owned()));
    }
    Ok(Some(keys))
}

/// Writes the keys to disk. After this function has returned, the keys survive a power failure.
/// Only the user that runs the agent can read the file.
///
/// # Errors
///
/// If the file can't be written. A file that is only partly written never replaces the old one.
pub(super) fn write(path: &Path, keys: &[&str]) -> Result<(), KeyringError> {
    let written = replace(path, keys);
    written.map_err(|error| KeyringError::File(path.to_owned(), error.to_string()))
}

/// Writes the keys to a new file, which then replaces the old file.
fn replace(path: &Path, keys: &[&str]) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    AtomicFile::new(path)
        .private()
        .through(temporary_path(path))
        .write(serde_json::to_vec(keys)?)?;
    crate::spare::update(path)
}

fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_this_user_can_read_the_keys() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("serf/local.keyring");
        assert_eq!(read(&path).unwrap(), None);
        std::fs::create_dir(dir.path().join("serf")).unwrap();
        std::fs::write(temporary_path(&path), "left by a crash").unwrap();
        for keys in [&["a"][..], &["b", "a"]] {
            write(&path, keys).unwrap();
            assert_eq!(read(&path).unwrap().unwrap(), keys);
            assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
            assert!(!temporary_path(&path).exists());
        }
        assert_eq!(std::fs::read_to_string(&path).unwrap(), r#"["b","a"]"#);
    }

    #[test]
    fn error_about_an_invalid_file_does_not_contain_its_text() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("local.keyring");
        let name = path.display();
        std::fs::write(&path, "[]").unwrap();
        assert_eq!(
            read(&path).unwrap_err().to_string(),
            format!("no keys present in keyring: {name}")
        );
        std::fs::write(&path, "{\"secret\": 1}").unwrap();
        assert_eq!(
            read(&path).unwrap_err().to_string(),
            format!("keyring {name}: not a JSON list of keys, at line 1")
        );
        let file = std::fs::File::create(&path).unwrap();
        file.set_len(SEAL_FILE_BYTES_MAX + 1).unwrap();
        assert!(read(&path).unwrap_err().to_string().ends_with("are too many for a keyring"));
    }
}
