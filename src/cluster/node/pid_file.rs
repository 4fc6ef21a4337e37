//! The file with the process id, for the tools that manage this process.

use std::path::{Path, PathBuf};

use super::NodeError;

/// The file that the option `pid_file` names, or `None` if the option is not set. Dropping this
/// value removes the file, unless another process has written its own id to it.
pub(super) struct PidFile(Option<PathBuf>);

impl PidFile {
    /// Writes the id of this process. If the file holds anything other than a process id, it is not
    /// overwritten, and an error is returned.
    pub(super) fn write(path: Option<&Path>) -> Result<Self, NodeError> {
        if let Some(path) = path {
            let before = std::fs::read(path).unwrap_or_default();
            if !before.iter().all(|byte| byte.is_ascii_digit() || byte.is_ascii_whitespace()) {
                let why = "pid_file names a file that holds something other than a process id; name \
                    another file, or remove this one";
                return Err(NodeError::File(path.to_owned(), why.to_owned()));
            }
            std::fs::write(path, std::process::id().to_string())
                .map_err(|error| NodeError::file(path, &error))?;
        }
        Ok(Self(path.map(Path::to_owned)))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        let own = std::process::id().to_string();
        if let Some(path) = &self.0
            && std::fs::read_to_string(path).is_ok_and(|text| text == own)
            && let Err(error) = std::fs::remove_file(path)
        {
            tracing::warn!(file = %path.display(), %error, "cannot remove the pid file");
        }
    }
}
