//! Stores the registrations on disk, one JSON file for each service, check and result.
//!
//! A file is written under another name, synced and renamed, so it is never half written. All
//! functions here block, so [`super::state::LocalState`] calls them on threads for blocking work.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base::atomic_file::{AtomicFile, Synced};
use base::model::{CheckStatus, Service};
use base::time;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::spec::CheckSpec;

/// The version of the file format. A file with a higher version comes from a newer program and is
/// not read.
const VERSION: u32 = 1;

/// The result of a check: its status and output. The field names are part of the file format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CheckResult {
    pub(super) status: CheckStatus,
    pub(super) output: String,
}

/// Everything that was stored. The service of each check is among the services.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) services: Vec<Service>,
    pub(super) checks: Vec<(CheckSpec, Option<CheckResult>)>,
}

/// The files to write and to remove. If the program crashes while it writes a batch, the disk may
/// contain checks without their service.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) checks: Vec<CheckSpec>,
    pub(super) service: Option<Service>,
    /// The id of a check and its result.
    pub(super) result: Option<(String, CheckResult)>,
    pub(super) removed_service: Option<String>,
    pub(super) removed_checks: Vec<String>,
    /// Whether this is about the service of a container. It is not synced: after a power failure,
    /// the containers are compared with their registrations anyway.
    pub(super) is_of_container: bool,
}

/// The content of a file. The field names are part of the file format.
#[derive(Serialize, Deserialize)]
struct StoredFile<T> {
    version: u32,
    /// The id of the service or check. The name of the file is the hash of this id.
    id: String,
    /// The service, check or result.
    what: T,
}

/// The directories of the registrations.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    services: PathBuf,
    checks: PathBuf,
    results: PathBuf,
}

impl Batch {
    /// Whether there is nothing to write or to remove.
    pub(super) fn is_empty(&self) -> bool {
        self.checks.is_empty()
            && self.service.is_none()
            && self.result.is_none()
            && self.removed_service.is_none()
            && self.removed_checks.is_empty()
    }
}

impl Disk {
    /// Creates the directories if they do not exist, and reads all files. A file that cannot be
    /// parsed is logged and renamed to `….damaged`. The other files are used.
    ///
    /// # Errors
    ///
    /// A directory or file cannot be accessed.
    pub(super) fn open(dir: &Path) -> io::Result<(Self, Stored)> {
        let disk = Self {
            services: dir.join("services"),
            checks: dir.join("checks"),
            results: dir.join("checks").join("state"),
        };
        fs::create_dir_all(&disk.services)?;
        fs::create_dir_all(&disk.results)?;
        let stored = disk.read()?;
        Ok((disk, stored))
    }

    fn read(&self) -> io::Result<Stored> {
        let mut stored = Stored::default();
        for path in files(&self.services)? {
            stored.services.extend(read_file(&path, Service::default())?);
        }
        let ids: BTreeSet<&str> =
            stored.services.iter().map(|service| service.id.as_str()).collect();
        let mut checks = Vec::new();
        for path in files(&self.checks)? {
            let Some(spec) = read_file(&path, CheckSpec::default())? else { continue };
            let service = &spec.check.service_id;
            if !service.is_empty() && !ids.contains(service.as_str()) {
                set_aside(&path, &format!("there is no file for its service {service:?}"))?;
                continue;
            }
            let state = file(&self.results, &spec.check.id);
            let fresh = is_fresh(&state, Duration::from_millis(spec.check.definition.ttl_ms))?;
            let result = if fresh { read_file(&state, CheckResult::default())? } else { None };
            checks.push((spec, result));
        }
        stored.checks = checks;
        Ok(stored)
    }

    /// Updates the time stamp of a stored result. `Ok(false)` means that there is no stored result.
    /// The time stamp is not synced, so after a power failure the result may seem older than it is.
    ///
    /// # Errors
    ///
    /// The file cannot be written.
    pub(super) fn renew(&self, id: &str) -> io::Result<bool> {
        match OpenOptions::new().write(true).open(file(&self.results, id)) {
            Ok(state) => state.set_modified(wall()).map(|()| true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Writes and removes the files of a batch. When this returns, the changes survive a power
    /// failure.
    ///
    /// # Errors
    ///
    /// The first error of the file system. The rest of the batch is skipped.
    pub(super) fn write(&self, batch: &Batch) -> io::Result<()> {
        let sync = !batch.is_of_container;
        for spec in &batch.checks {
            put(&self.checks, &spec.check.id, spec, sync)?;
        }
        sync_if(sync && !batch.checks.is_empty(), &self.checks)?;
        if let Some(service) = &batch.service {
            put(&self.services, &service.id, service, sync)?;
        }
        if let Some(id) = &batch.removed_service {
            remove(&self.services, id)?;
        }
        let changed = batch.service.is_some() || batch.removed_service.is_some();
        sync_if(sync && changed, &self.services)?;
        if let Some((id, result)) = &batch.result {
            put(&self.results, id, result, sync)?;
        }
        for id in &batch.removed_checks {
            remove(&self.results, id)?;
            remove(&self.checks, id)?;
        }
        let removed = !batch.removed_checks.is_empty();
        sync_if(sync && removed, &self.checks)?;
        sync_if(sync && (removed || batch.result.is_some()), &self.results)
    }
}

/// The path of the file for `id`.
fn file(folder: &Path, id: &str) -> PathBuf {
    let name = format!("{}.json", hex::encode(Sha256::digest(id)));
    folder.join(name)
}

/// The present time of the wall clock.
fn wall() -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(time::wall_millis())
}

/// Whether there is a stored result that is younger than `ttl`. An older result is not used,
/// because no client could renew it while this agent was not running.
fn is_fresh(state: &Path, ttl: Duration) -> io::Result<bool> {
    match fs::metadata(state) {
        // If the time stamp is in the future, the clock was set back. Treat the result as new.
        Ok(file) => Ok(wall().duration_since(file.modified()?).map_or(true, |age| age < ttl)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// The complete files of a directory. Files of an interrupted write are removed.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut whole = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("json") => whole.push(path),
            Some("new") => fs::remove_file(&path)?,
            _ => {}
        }
    }
    whole.sort();
    Ok(whole)
}

/// Reads a file. `Ok(None)` means that the file could not be parsed and was renamed.
fn read_file<T: Serialize + DeserializeOwned>(path: &Path, blank: T) -> io::Result<Option<T>> {
    let bytes = fs::read(path)?;
    match parse(path, &bytes, blank) {
        Ok(what) => Ok(Some(what)),
        Err(why) => {
            set_aside(path, &why)?;
            Ok(None)
        }
    }
}

/// Parses a file. Fields that an older version did not write get their value from `blank`.
fn parse<T: Serialize + DeserializeOwned>(
    path: &Path,
    bytes: &[u8],
    blank: T,
) -> Result<T, String> {
    let stored: StoredFile<Value> =
        serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    if stored.version > VERSION {
        return Err(format!("version {} is above {VERSION}", stored.version));
    }
    let folder = path.parent().unwrap_or(Path::new(""));
    if file(folder, &stored.id) != path {
        return Err(format!("its name is not that of {:?}", stored.id));
    }
    let mut what = serde_json::to_value(blank).map_err(|error| error.to_string())?;
    merge(&mut what, stored.what);
    serde_json::from_value(what).map_err(|error| error.to_string())
}

/// Copies the fields of `over` into `under`, also in nested objects.
fn merge(under: &mut Value, over: Value) {
    match (under, over) {
        (Value::Object(under), Value::Object(over)) => {
            for (key, value) in over {
                merge(under.entry(key).or_insert(Value::Null), value);
            }
        }
        (under, over) => *under = over,
    }
}

/// Renames a damaged file, so that it is not read again.
fn set_aside(path: &Path, why: &str) -> io::Result<()> {
    let mut aside = path.as_os_str().to_owned();
    aside.push(".damaged");
    let file = path.display();
    tracing::error!(%file, %why, "cannot read a registration; renamed it to .damaged");
    fs::rename(path, aside)
}

/// Writes the file for `id`.
fn put<T: Serialize>(folder: &Path, id: &str, what: &T, sync: bool) -> io::Result<()> {
    let stored = StoredFile { version: VERSION, id: id.to_owned(), what };
    let bytes = serde_json::to_vec(&stored)?;
    let path = file(folder, id);
    let synced = if sync { Synced::Content } else { Synced::Nothing };
    // Only the owner may read the file, because the headers of an HTTP check may hold secrets.
    AtomicFile::new(&path).private().synced(synced).write(bytes)
}

fn remove(folder: &Path, id: &str) -> io::Result<()> {
    match fs::remove_file(file(folder, id)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Syncs a directory if its files have changed (`touched`).
fn sync_if(touched: bool, folder: &Path) -> io::Result<()> {
    if touched { File::open(folder)?.sync_all() } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use base::model::{Check, CheckDefinition};

    use super::*;

    fn service(id: &str) -> Service {
        Service { id: id.to_owned(), name: "web".to_owned(), port: 80, ..Service::default() }
    }

    fn check(id: &str, service: &str) -> CheckSpec {
        let (id, service_id) = (id.to_owned(), service.to_owned());
        let definition = CheckDefinition { ttl_ms: 60_000, ..CheckDefinition::default() };
        let check = Check { id, service_id, definition, ..Check::default() };
        CheckSpec { check, ..CheckSpec::default() }
    }

    fn stored(dir: &Path) -> (Vec<String>, Vec<(String, Option<CheckResult>)>) {
        let (_, stored) = Disk::open(dir).unwrap();
        let id = |(spec, result): (CheckSpec, _)| (spec.check.id, result);
        let mut checks: Vec<_> = stored.checks.into_iter().map(id).collect();
        checks.sort_by(|one, two| one.0.cmp(&two.0));
        let mut services: Vec<_> = stored.services.into_iter().map(|service| service.id).collect();
        services.sort();
        (services, checks)
    }

    #[test]
    fn written_registrations_are_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, _) = Disk::open(dir.path()).unwrap();
        let checks = vec![check("c1", "web"), check("c2", "")];
        disk.write(&Batch { checks, service: Some(service("web")), ..Batch::default() }).unwrap();
        let result = CheckResult { status: CheckStatus::Passing, output: "fine".to_owned() };
        let named_result = Some(("c1".to_owned(), result.clone()));
        disk.write(&Batch { result: named_result, ..Batch::default() }).unwrap();
        let checks = vec![("c1".to_owned(), Some(result)), ("c2".to_owned(), None)];
        assert_eq!(stored(dir.path()), (vec!["web".to_owned()], checks));

        let removed = Batch {
            removed_service: Some("web".to_owned()),
            removed_checks: vec!["c1".to_owned(), "never there".to_owned()],
            ..Batch::default()
        };
        disk.write(&removed).unwrap();
        assert_eq!(stored(dir.path()), (vec![], vec![("c2".to_owned(), None)]));
    }

    #[test]
    fn files_name_their_fields_as_in_earlier_versions() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, _) = Disk::open(dir.path()).unwrap();
        let proxy = Service { connect_service: "web".to_owned(), ..service("web-proxy") };
        disk.write(&Batch { service: Some(proxy), ..Batch::default() }).unwrap();
        let text = fs::read_to_string(file(&disk.services, "web-proxy")).unwrap();
        assert!(text.contains(r#""lets_in_to":"web""#), "{text}");
        assert_eq!(Disk::open(dir.path()).unwrap().1.services[0].connect_service, "web");
    }

    #[test]
    fn a_stored_result_is_valid_for_its_ttl() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, _) = Disk::open(dir.path()).unwrap();
        disk.write(&Batch { checks: vec![check("c1", "")], ..Batch::default() }).unwrap();
        assert!(!disk.renew("c1").unwrap(), "nothing is stored yet");
        let result = Some(("c1".to_owned(), CheckResult::default()));
        disk.write(&Batch { result, ..Batch::default() }).unwrap();
        let age = |seconds| {
            let state = File::options().write(true).open(file(&disk.results, "c1")).unwrap();
            state.set_modified(wall() - Duration::from_secs(seconds)).unwrap();
            stored(dir.path()).1[0].1.is_some()
        };
        assert_eq!((age(50), age(61)), (true, false));
        assert!(disk.renew("c1").unwrap());
        assert_eq!(stored(dir.path()).1[0].1, Some(CheckResult::default()));
    }

    #[test]
    fn damaged_files_are_renamed_and_the_others_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, _) = Disk::open(dir.path()).unwrap();
        for id in ["a", "b", "c", "d"] {
            let batch = Batch { service: Some(service(id)), ..Batch::default() };
            disk.write(&batch).unwrap();
        }
        disk.write(&Batch { checks: vec![check("c1", "gone")], ..Batch::default() }).unwrap();
        fs::write(file(&disk.services, "a"), b"{\"version\":1,\"id\":\"a\",\"wh").unwrap();
        fs::rename(file(&disk.services, "b"), file(&disk.services, "other")).unwrap();
        fs::write(file(&disk.services, "c"), b"{\"version\":9,\"id\":\"c\",\"what\":{}}").unwrap();
        fs::write(disk.services.join("half.new"), b"{").unwrap();

        assert_eq!(stored(dir.path()), (vec!["d".to_owned()], vec![]));
        let names = fs::read_dir(&disk.services).unwrap();
        let names: Vec<_> = names.map(|entry| entry.unwrap().file_name()).collect();
        let damaged = names.iter().filter(|name| name.to_str().unwrap().ends_with(".damaged"));
        assert_eq!((names.len(), damaged.count()), (4, 3), "{names:?}");
        assert_eq!(stored(dir.path()).0, ["d"], "the second start finds no damaged file");
    }

    #[test]
    fn a_field_that_an_older_version_did_not_write_has_its_default() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, _) = Disk::open(dir.path()).unwrap();
        let old = b"{\"version\":1,\"id\":\"a\",\"what\":{\"id\":\"a\",\"meta\":{\"k\":\"v\"}}}";
        fs::write(file(&disk.services, "a"), old).unwrap();
        let (_, stored) = Disk::open(dir.path()).unwrap();
        assert_eq!(stored.services[0].meta["k"], "v");
        assert_eq!(stored.services[0].weights.passing, 1);
    }
}
