//! The data folder: the configured one, or a temporary one with `-dev`.
//!
//! A new folder gets mode 0700. An existing folder is closed to all but its owner and its group. If it contains a configured socket, or
//! is shared like `/tmp`, the agent only warns.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use config::{Config, ListenAddress};

use super::NodeError;

/// The path of Raft's log in the data folder of a Consul server.
const CONSUL_LOG: &str = "raft/raft.db";

/// The data folder of a running node. Dropping this value removes the folder if it is temporary.
pub(super) struct DataDir {
    path: PathBuf,
    is_temporary: bool,
}

impl DataDir {
    /// Creates the folder if it does not exist, and closes it to other users.
    ///
    /// # Errors
    ///
    /// [`NodeError::File`] if the folder cannot be created, or holds the data of a Consul server.
    pub(super) fn create(config: &Config) -> Result<Self, NodeError> {
        let (path, is_temporary) = if let Some(dir) = &config.data_dir {
            (dir.clone(), false)
        } else {
            let name = format!("portolan-dev-{}", uuid::Uuid::new_v4());
            (std::env::temp_dir().join(name), true)
        };
        let is_new = !path.exists();
        fs::create_dir_all(&path).map_err(|error| NodeError::file(&path, &error))?;
        let dir = Self { path, is_temporary };
        refuse_consul_data(&dir.path)?;
        if let Err(error) = close(&dir.path, is_new, has_socket(config, &dir.path)) {
            tracing::warn!(dir = %dir.path.display(), %error, "other users can enter the data folder");
        }
        Ok(dir)
    }

    /// The path of the folder.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if self.is_temporary
            && let Err(error) = fs::remove_dir_all(&self.path)
        {
            tracing::warn!(dir = %self.path.display(), %error, "cannot remove the temporary folder");
        }
    }
}

/// Whether the configuration puts a socket for clients into the folder.
fn has_socket(config: &Config, dir: &Path) -> bool {
    let is_inside = |path: &PathBuf| path.starts_with(dir);
    let http = config.addresses.http.resolve().unwrap_or_default();
    config.secure.admin_socket.as_ref().is_some_and(is_inside)
        || http
            .iter()
            .any(|address| matches!(address, ListenAddress::Unix(path) if is_inside(path)))
}

/// The group of an existing folder keeps its rights, because the package gives them to administrators.
fn close(dir: &Path, is_new: bool, has_socket: bool) -> io::Result<()> {
    const OTHERS: u32 = 0o007;
    const GROUP: u32 = 0o070;
    const STICKY: u32 = 0o1000;
    let mode = dir.metadata()?.permissions().mode();
    let unwanted = if is_new && !has_socket { GROUP | OTHERS } else { OTHERS };
    if mode & unwanted == 0 {
        Ok(())
    } else if has_socket {
        Err(io::Error::other("it has a socket that they may need; move that elsewhere"))
    } else if mode & STICKY != 0 {
        Err(io::Error::other("all users share it; give the agent a folder of its own"))
    } else {
        fs::set_permissions(dir, Permissions::from_mode(mode & !unwanted))
    }
}

/// Checks that the configured data folder, if it exists, is a folder.
pub(super) fn validate(config: &Config) -> Result<(), NodeError> {
    match config.data_dir.as_deref().filter(|dir| dir.exists() && !dir.is_dir()) {
        None => Ok(()),
        Some(dir) => {
            let dir = dir.display();
            Err(NodeError::Config(format!("data_dir \"{dir}\" is not a directory")))
        }
    }
}

/// Refuses a folder in which a Consul server keeps its data. Otherwise, Portolan would start there
/// with an empty store, as if the data were lost.
fn refuse_consul_data(dir: &Path) -> Result<(), NodeError> {
    if !dir.join(CONSUL_LOG).exists() {
        return Ok(());
    }
    let why = "this folder holds the data of a Consul server, which Portolan cannot read. Save it \
        with `consul snapshot save FILE`, start Portolan with an empty data_dir, and load the file \
        with `portolan snapshot import FILE`";
    Err(NodeError::File(dir.to_owned(), why.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_closed_unless_others_need_it() {
        for (before, is_new, has_socket, after) in [
            (0o755, true, false, 0o700),
            (0o755, false, false, 0o750),
            (0o750, false, true, 0o750),
            (0o755, true, true, 0o755),
            (0o1777, false, false, 0o1777),
        ] {
            let dir = tempfile::tempdir().unwrap();
            fs::set_permissions(&dir, Permissions::from_mode(before)).unwrap();
            assert_eq!(close(dir.path(), is_new, has_socket).is_err(), after & 0o007 != 0);
            assert_eq!(dir.path().metadata().unwrap().permissions().mode() & 0o7777, after);
        }
    }

    #[test]
    fn folder_of_a_consul_server_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        refuse_consul_data(dir.path()).unwrap();
        fs::create_dir(dir.path().join("raft")).unwrap();
        refuse_consul_data(dir.path()).unwrap();
        fs::write(dir.path().join(CONSUL_LOG), "x").unwrap();
        let error = refuse_consul_data(dir.path()).unwrap_err().to_string();
        assert!(error.contains("snapshot import"), "{error}");
    }
}
