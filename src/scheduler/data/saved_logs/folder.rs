//! The files of the saved logs, `LOG_ID/SERVICE/CONTAINER_ID`, and their limits.
//!
//! Each line of a file is JSON. The first one describes the container, and the others are its log.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use fleet_types::saved_logs::{LogQuery, SavedLine, SavedLog};

use crate::files::{below, names};

/// Maximum size of the logs of one service, in bytes.
const SERVICE_BYTES_MAX: u64 = 5 << 20;
/// Maximum number of logs of one service. A job on a schedule leaves many small ones.
const SERVICE_FILES_MAX: usize = 100;
/// For how long a log is kept, in seconds.
const AGE_SECONDS_MAX: u64 = 7 * 24 * 60 * 60;

/// The folder with all saved logs. The caller lets only one thread change it at a time.
pub(super) struct Folder(pub(super) PathBuf);

struct LogFile {
    path: PathBuf,
    bytes: u64,
    /// When it was saved, since 1970.
    saved_at: Duration,
}

impl Folder {
    pub(super) fn log_ids(&self) -> BTreeSet<String> {
        names(&self.0).unwrap_or_default()
    }

    /// Stores the encoded `lines` of a container, and deletes the logs that exceed the limits then.
    pub(super) fn save(
        &self,
        [log_id, service]: [&str; 2],
        container: &SavedLog,
        lines: &str,
        now: u64,
    ) -> io::Result<()> {
        let folder = below(&below(&self.0, log_id)?, service)?;
        let path = below(&folder, &container.id)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        let written = write!(file, "{}\n{lines}", serde_json::to_string(container)?);
        written.and(trim(&folder, now))
    }

    /// Deletes the old logs of a project, and its folder with the last one.
    pub(super) fn expire(&self, log_id: &str, now: u64) -> io::Result<()> {
        let project = below(&self.0, log_id)?;
        for service in names(&project)? {
            trim(&project.join(service), now)?;
        }
        remove_if_empty(&project)
    }

    pub(super) fn delete(&self, log_id: &str) -> io::Result<()> {
        fs::remove_dir_all(below(&self.0, log_id)?)
    }

    /// The files of the query's services, the newest first.
    pub(super) fn list(&self, query: &LogQuery) -> io::Result<Vec<PathBuf>> {
        let (project, mut all) = (below(&self.0, &query.log_id)?, Vec::new());
        for service in names(&project)? {
            if query.services.is_empty() || query.services.contains(&service) {
                all.extend(files(&project.join(service))?);
            }
        }
        all.sort_by_key(|file| Reverse(file.saved_at));
        Ok(all.into_iter().map(|file| file.path).collect())
    }
}

/// Reads the selected lines of a file. `None` if the file is gone, damaged, or of another copy.
pub(super) fn read(path: &Path, query: &LogQuery) -> io::Result<Option<SavedLog>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        other => other?,
    };
    let mut rows = bytes.split(|byte| *byte == b'\n');
    let container = rows.next().and_then(|row| serde_json::from_slice::<SavedLog>(row).ok());
    let Some(mut log) =
        container.filter(|log| query.number.is_none_or(|number| number == log.number))
    else {
        return Ok(None);
    };
    log.lines = rows
        .rev()
        .filter_map(|row| serde_json::from_slice::<SavedLine>(row).ok())
        .take(query.tail.unwrap_or(usize::MAX))
        .filter(|line| query.search.is_empty() || line.text.to_lowercase().contains(&query.search))
        .take(query.shown.unwrap_or(usize::MAX))
        .collect();
    log.lines.reverse();
    Ok(Some(log))
}

fn files(service: &Path) -> io::Result<Vec<LogFile>> {
    let mut all = Vec::new();
    for name in names(service)? {
        let path = service.join(name);
        let metadata = path.metadata()?;
        let saved_at = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        all.push(LogFile { path, bytes: metadata.len(), saved_at });
    }
    Ok(all)
}

fn trim(service: &Path, now: u64) -> io::Result<()> {
    let (mut all, mut bytes) = (files(service)?, 0);
    all.sort_by_key(|file| Reverse(file.saved_at));
    for (newer, file) in all.iter().enumerate() {
        bytes += file.bytes;
        let age = now.saturating_sub(file.saved_at.as_secs());
        if newer >= SERVICE_FILES_MAX || bytes > SERVICE_BYTES_MAX || age > AGE_SECONDS_MAX {
            fs::remove_file(&file.path)?;
        }
    }
    remove_if_empty(service)
}

fn remove_if_empty(folder: &Path) -> io::Result<()> {
    if names(folder)?.is_empty() { fs::remove_dir(folder) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    /// Saves the log of a copy, as if at the second of its number.
    fn save(folder: &Folder, service: &str, number: u32, lines: &str) -> PathBuf {
        let container = SavedLog { id: number.to_string(), number, ..SavedLog::default() };
        folder.save(["p", service], &container, lines, 0).unwrap();
        let path = folder.0.join("p").join(service).join(&container.id);
        let time = UNIX_EPOCH + Duration::from_secs(number.into());
        fs::File::open(&path).unwrap().set_modified(time).unwrap();
        path
    }

    fn all() -> LogQuery {
        LogQuery { log_id: "p".to_owned(), ..LogQuery::default() }
    }

    #[test]
    fn each_service_keeps_its_newest_logs_until_they_are_old() {
        let root = tempfile::tempdir().unwrap();
        let folder = Folder(root.path().to_owned());
        let large = [1, 2, 3].map(|number| save(&folder, "web", number, &"x".repeat(2 << 20)));
        for number in 10..120 {
            save(&folder, "job", number, "");
        }
        assert_eq!(large.map(|path| path.exists()), [false, true, true]);
        let jobs = LogQuery { services: vec!["job".to_owned()], ..all() };
        assert_eq!(folder.list(&jobs).unwrap().len(), SERVICE_FILES_MAX);
        folder.expire("p", AGE_SECONDS_MAX + 119).unwrap();
        assert_eq!(folder.list(&all()).unwrap(), [root.path().join("p/job/119")]);
        folder.expire("p", AGE_SECONDS_MAX + 120).unwrap();
        assert_eq!(folder.log_ids().len(), 0);
    }

    #[test]
    fn a_query_selects_lines_of_a_private_file_whose_end_is_damaged() {
        let root = tempfile::tempdir().unwrap();
        let folder = Folder(root.path().to_owned());
        let path = save(&folder, "web", 2, "{\"text\":\"A\"}\n{\"text\":\"B\"}\n{\"te");
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        for (query, expected) in [
            (all(), "AB"),
            (LogQuery { tail: Some(1), number: Some(2), ..all() }, "B"),
            (LogQuery { number: Some(1), ..all() }, ""),
            (LogQuery { search: "a".to_owned(), shown: Some(1), ..all() }, "A"),
        ] {
            let lines = read(&path, &query).unwrap().unwrap_or_default().lines;
            assert_eq!(lines.into_iter().map(|line| line.text).collect::<String>(), expected);
        }
        assert!(folder.list(&LogQuery { log_id: "p/../p".to_owned(), ..all() }).is_err());
    }
}
