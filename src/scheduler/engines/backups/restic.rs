//! The commands of restic, from version 0.14 on. Secrets reach it only in its environment and in private files.

use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use base::environment::{all_variables, host_name};
use fleet_types::backups::Target;
use jiff::Timestamp;
use serde_json::Value;
use tokio::net::UnixListener;
use tokio::process::Command;

use super::error::{Fault, Result, failure};
use super::process;
use super::repository::{ON_ANOTHER_HOST, Repository};
use super::snapshot::Snapshot;

/// The variables of this process that restic gets too, in any letter case.
const INHERITED: [&str; 6] =
    ["PATH", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"];
/// restic's own limit for a lock that is not renewed.
const LOCK_SECONDS: u64 = 30 * 60;
/// The pause while another process has the folder.
const PAUSE: Duration = Duration::from_millis(100);

/// Mounts each pair of arguments up to `--`, and then runs the rest.
const BINDING: &str = r#"while [ "$1" != -- ]; do mount -n --rbind "$1" "$2" || exit; shift 2; done; shift; exec "$@""#;

/// A file or a folder that only restic sees at another path.
#[derive(Clone, Debug)]
pub struct Bound {
    /// Where it is.
    pub source: PathBuf,
    /// An empty file or folder, in whose place restic sees it.
    pub target: PathBuf,
}

/// Runs restic on one repository. Each method fails with restic's last messages.
pub struct Restic {
    /// That repository.
    pub repository: Repository,
    /// Whether all is read from the repository. The cache would hide damage there.
    pub skips_cache: bool,
    folder: PathBuf,
    /// That folder, locked. Each process inherits the lock, so one that has outlived a killed agent keeps the next from starting.
    lock: File,
}

#[expect(clippy::missing_errors_doc, reason = "the type says it for all")]
impl Restic {
    /// Whether this host has the program.
    pub fn is_installed() -> bool {
        let path = all_variables().find(|(name, _)| name == "PATH");
        let folders = path.as_ref().map_or("/usr/bin:/bin", |(_, folders)| folders);
        folders.split(':').any(|folder| Path::new(folder).join("restic").is_file())
    }

    /// Waits until nothing else uses `folder`, which is for the cache and for temporary files.
    pub async fn open(repository: Repository, folder: &Path) -> Result<Self> {
        let folder = std::path::absolute(folder)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let lock = File::open(&folder)?;
        while matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(Self { repository, skips_cache: false, folder, lock })
    }

    /// Empties a private folder for the content of a snapshot, and returns it.
    pub async fn scratch(&self) -> Result<PathBuf> {
        let path = self.folder.join("scratch");
        match tokio::fs::remove_dir_all(&path).await {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            removed => removed?,
        }
        Ok(fs::create_dir(&path).map(|()| path)?)
    }

    /// The path of a socket must be short.
    fn socket(&self) -> String {
        format!("/proc/{}/fd/{}/socket", std::process::id(), self.lock.as_raw_fd())
    }

    /// Listens for the connections to a repository on another host.
    pub fn listen(&self) -> Result<UnixListener> {
        drop(fs::remove_file(self.socket())); // it is there after the first time
        Ok(UnixListener::bind(self.socket())?)
    }

    pub(super) fn command(&self, words: &[&str], bound: &[Bound]) -> Result<Command> {
        let Target { url, password, variables } = &self.repository.access;
        let mut command = Command::new("restic");
        if !bound.is_empty() {
            // These mounts end with the process. So no deletion of a working copy can ever reach the data through them.
            command = Command::new("unshare");
            command.args(["--mount", "--propagation=slave", "sh", "-c", BINDING, "sh"]);
            command
                .args(bound.iter().flat_map(|mount| [&mount.source, &mount.target]))
                .args(["--", "restic"]);
        }
        let inherited =
            all_variables().filter(|(name, _)| INHERITED.contains(&name.to_uppercase().as_str()));
        command
            .env_clear()
            .envs(inherited)
            .envs(variables.iter().filter(|(name, _)| name.starts_with("AWS_")));
        command.envs([
            ("RESTIC_REPOSITORY", url),
            ("RESTIC_PASSWORD", password),
            ("RESTIC_KEY_HINT", &self.repository.key),
        ]);
        // Its memory grows with the number of processors.
        command.envs([("GOMAXPROCS", "2"), ("GOGC", "50"), ("RESTIC_PROGRESS_FPS", "0.01")]);
        command.env("TMPDIR", &self.folder).env("RESTIC_CACHE_DIR", self.folder.join("cache"));
        if url == ON_ANOTHER_HOST {
            let program = format!("rclone.program=/proc/{}/exe", std::process::id());
            command.args(["-o", &program, "-o", "rclone.args=dial-stdio"]);
            command.env("PORTOLAN_HOST", format!("unix://{}", self.socket()));
        }
        command
            .args(self.skips_cache.then_some("--no-cache"))
            .arg("--quiet")
            .args(words)
            .current_dir(&self.folder);
        command.stdin(self.lock.try_clone()?).stdout(Stdio::piped());
        Ok(command)
    }

    /// Runs a command, and keeps the secrets out of its error.
    pub(super) async fn watch(&self, command: Command) -> Result<Vec<u8>> {
        let Target { password, variables, .. } = &self.repository.access;
        process::run(command).await.map_err(|error| {
            let credentials = variables
                .iter()
                .filter(|(name, _)| !name.ends_with("REGION"))
                .map(|(_, value)| value);
            let secrets = credentials.chain([password]).filter(|secret| !secret.is_empty());
            error
                .fault
                .because(secrets.fold(error.text, |text, secret| text.replace(secret, "***")))
        })
    }

    /// Runs a command that only reads. It takes no lock, so it works on a full bucket too.
    pub(super) async fn read(&self, words: &[&str]) -> Result<Vec<u8>> {
        let (verb, rest) = words.split_at(1);
        self.watch(self.command(&[verb, &["--no-lock"], rest].concat(), &[])?).await
    }

    /// Runs a command that writes. A process that was killed leaves its lock in the repository.
    async fn run_in(&self, words: &[&str], folder: &Path, bound: &[Bound]) -> Result<Vec<u8>> {
        if self.repository.is_closed {
            return Err(failure("this cluster only reads that repository"));
        }
        let attempt = || async {
            let mut command = self.command(words, bound)?;
            command.current_dir(folder);
            self.watch(command).await
        };
        match attempt().await {
            Err(error) if error.fault == Fault::Locked && self.are_locks_stale().await? => {
                self.watch(self.command(&["unlock", "--remove-all"], &[])?).await?;
                attempt().await
            }
            result => result,
        }
    }

    /// A plain `restic unlock` would decide this with a SIGHUP to whichever process has the old number after a boot.
    async fn are_locks_stale(&self) -> Result<bool> {
        let ids = self.read(&["list", "locks"]).await?;
        for id in String::from_utf8_lossy(&ids).lines() {
            let lock: Value = match self.read(&["cat", "lock", "--", id]).await {
                Err(error) if error.fault == Fault::Damaged => continue,
                read => decode(&read?)?,
            };
            let renewed = lock["time"].as_str().unwrap_or_default().parse::<Timestamp>();
            let is_old = renewed.is_ok_and(|time| {
                time.as_second().unsigned_abs() + LOCK_SECONDS < base::time::wall_seconds()
            });
            let program = fs::read_link(format!("/proc/{}/exe", lock["pid"].as_u64().unwrap_or(0)))
                .unwrap_or_default();
            let has_ended = lock["hostname"].as_str() == host_name().as_deref()
                && !program.to_string_lossy().contains("restic");
            if !is_old && !has_ended {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn run(&self, words: &[&str]) -> Result<Vec<u8>> {
        Box::pin(self.run_in(words, &self.folder, &[])).await
    }

    /// Creates the repository. Returns false if it is there already.
    pub(super) async fn init(&self) -> Result<bool> {
        match self.run(&["init"]).await {
            Err(error) if error.fault == Fault::Exists => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// Creates the repository, unless it is there and the password opens it. `also` is a second password for it. Returns the id of
    /// the key for the first.
    pub async fn create(&self, also: Option<&str>) -> Result<String> {
        self.init().await?;
        let keys: Vec<Value> = decode(&self.run(&["key", "list", "--json"]).await?)?;
        if let Some(password) = also.filter(|_| keys.len() < 2) {
            let folder = self.scratch().await?;
            fs::write(folder.join("password"), password)?;
            let added =
                self.run_in(&["key", "add", "--new-password-file", "password"], &folder, &[]).await;
            added.and(self.scratch().await)?;
        }
        let own = keys.iter().find(|key| key["current"] == true);
        Ok(own.and_then(|key| key["id"].as_str()).unwrap_or_default().to_owned())
    }

    /// Fails unless the repository can be read, and takes a lock.
    pub async fn probe(&self) -> Result {
        self.run(&["cat", "config"]).await.map(drop)
    }

    /// Saves the content of a folder. Returns the id of the snapshot, and how many bytes were new.
    pub async fn save(
        &self,
        folder: &Path,
        tags: &[String],
        bound: &[Bound],
    ) -> Result<(String, u64)> {
        let words = ["backup", "--json", "--host=portolan", "--tag", &tags.join(","), "."];
        let output = Box::pin(self.run_in(&words, folder, bound)).await?;
        let mut lines =
            output.rsplit(|byte| *byte == b'\n').filter_map(|line| decode::<Value>(line).ok());
        let summary = lines.find_map(|line| {
            Some((line["snapshot_id"].as_str()?.to_owned(), line["data_added"].as_u64()?))
        });
        summary.ok_or_else(|| failure("restic has not named the new snapshot"))
    }

    /// Replaces the tags of a snapshot, which gives it another id.
    pub async fn set_tags(&self, id: &str, tags: &[String]) -> Result {
        self.run(&["tag", "--set", &tags.join(","), "--", id]).await.map(drop)
    }

    /// All snapshots that can be read, the oldest first.
    pub async fn snapshots(&self) -> Result<Vec<Snapshot>> {
        let all: Option<Vec<Snapshot>> = decode(&self.read(&["snapshots", "--json"]).await?)?;
        let mut all = all.unwrap_or_default();
        all.sort_by_cached_key(Snapshot::rank);
        Ok(all)
    }

    /// Whether [`Self::snapshots`] leaves some out.
    pub async fn has_unreadable_snapshots(&self) -> Result<bool> {
        let ids = self.read(&["list", "snapshots"]).await?;
        Ok(self.snapshots().await?.len() < String::from_utf8_lossy(&ids).lines().count())
    }

    /// Writes a snapshot into a folder.
    pub async fn restore(&self, id: &str, folder: &Path) -> Result {
        self.read(&["restore", "--target", &folder.to_string_lossy(), "--", id]).await.map(drop)
    }

    /// Whether a snapshot has a file or a folder with this path.
    pub async fn has(&self, id: &str, name: &str) -> Result<bool> {
        let path = format!("/{name}");
        let output = self.read(&["ls", "--json", "--", id, &path]).await?;
        let mut nodes =
            output.split(|byte| *byte == b'\n').filter_map(|line| decode::<Value>(line).ok());
        Ok(nodes
            .any(|node| node["path"] == path && (node["type"] == "file" || node["type"] == "dir")))
    }

    /// Reads a file of JSON at the top of a snapshot.
    pub(super) async fn read_json<T: serde::de::DeserializeOwned>(
        &self,
        id: &str,
        name: &str,
    ) -> Result<T> {
        decode(&self.read(&["dump", "--", id, &format!("/{name}")]).await?)
    }

    /// Removes snapshots.
    pub async fn remove(&self, ids: &[String]) -> Result {
        if ids.is_empty() {
            return Ok(());
        }
        let words = ["forget", "--"].into_iter().chain(ids.iter().map(String::as_str));
        self.run(&words.collect::<Vec<_>>()).await.map(drop)
    }

    /// Deletes the data that no snapshot needs.
    pub async fn prune(&self) -> Result {
        match self.run(&["prune", "--cleanup-cache"]).await {
            // Without room to repack, the files that are wholly unneeded can still go.
            Err(error) if error.fault == Fault::Full => {
                self.run(&["prune", "--max-repack-size=0"]).await.map(drop)
            }
            result => result.map(drop),
        }
    }

    /// Writes the index anew from the files with the data.
    pub async fn rebuild_index(&self) -> Result {
        self.run(&["rebuild-index"]).await.map(drop)
    }

    /// Checks the structure, and reads all data back or a random tenth.
    pub async fn check(&self, reads_all: bool) -> Result {
        let words = ["check", if reads_all { "--read-data" } else { "--read-data-subset=10%" }];
        if self.repository.is_closed {
            self.read(&words).await.map(drop)
        } else {
            self.run(&words).await.map(drop)
        }
    }
}

fn decode<T: serde::de::DeserializeOwned>(output: &[u8]) -> Result<T> {
    serde_json::from_slice(output)
        .map_err(|error| failure(format!("the output of restic can't be read: {error}")))
}
