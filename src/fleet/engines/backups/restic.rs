//! The commands of restic, from version 0.14 on. Secrets reach it only in its environment and in private files.

use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::environment::{all_variables, host_name};
use fleet_types::backups::{Keep, Place, Settings, Target};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::net::UnixListener;
use tokio::process::Command;

use super::process;
use super::snapshot::{Selection, Snapshot};
use crate::files::hash;
use crate::volumes::{Result, VolumeError};

/// The variables of this process that restic gets too, in any letter case.
const INHERITED: [&str; 6] =
    ["PATH", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"];
/// restic adds the text behind the colon to the arguments of the program that it starts.
const ON_ANOTHER_HOST: &str = "rclone:--";
/// restic's own limit for a lock that is not renewed.
const LOCK_SECONDS: u64 = 30 * 60;
/// The pause while another process has the folder.
const PAUSE: Duration = Duration::from_millis(100);

/// A repository, and what opens it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Repository {
    access: Target,
    /// The id of the key for the password, if it is known.
    pub key: String,
}

impl Repository {
    /// The repository of the cluster.
    pub fn of_cluster(target: &Target) -> Self {
        Self {
            access: Target { url: format!("{}/cluster", target.url), ..target.clone() },
            key: String::new(),
        }
    }

    /// The repository of a host, with a password that opens no other.
    ///
    /// # Errors
    ///
    /// If the place is at the target, and there is none.
    pub fn of_host(settings: &Settings, place: &Place) -> Result<Self> {
        let id = &place.owner.id;
        let derived = |secret: &str| hash(format!("{id}/{secret}").as_bytes());
        let access = match (&place.keeper, &settings.target) {
            _ if id.is_empty()
                || !id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-') =>
            {
                return Err(VolumeError(format!("{id:?} is no id of a host")));
            }
            (Some(_), _) => Target {
                url: ON_ANOTHER_HOST.to_owned(),
                password: derived(&settings.secret),
                ..Target::default()
            },
            (None, Some(target)) => Target {
                url: format!("{}/hosts/{id}", target.url),
                password: derived(&target.password),
                ..target.clone()
            },
            (None, None) => return Err(VolumeError("there is no target for backups".to_owned())),
        };
        Ok(Self { access, key: String::new() })
    }
}

/// Runs restic on one repository. Each method fails with restic's last messages.
pub struct Restic {
    repository: Repository,
    folder: PathBuf,
    /// That folder, locked. Each process inherits the lock, so one that has outlived a killed agent keeps the next from starting.
    lock: File,
}

#[expect(clippy::missing_errors_doc, reason = "the type says it for all")]
impl Restic {
    /// Waits until nothing else uses `folder`, which is for the cache and for temporary files.
    pub async fn open(repository: Repository, folder: &Path) -> Result<Self> {
        let folder = std::path::absolute(folder)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let lock = File::open(&folder)?;
        while matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(Self { repository, folder, lock })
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

    async fn run_once(&self, words: &[&str], folder: &Path) -> Result<Vec<u8>> {
        let (Target { url, password, variables }, mut command) =
            (&self.repository.access, Command::new("restic"));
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
        command.arg("--quiet").args(words).current_dir(folder).stdin(self.lock.try_clone()?);
        process::run(command).await.map_err(|VolumeError(text)| {
            let credentials = variables
                .iter()
                .filter(|(name, _)| !name.ends_with("REGION"))
                .map(|(_, value)| value);
            let secrets = credentials.chain([password]).filter(|secret| !secret.is_empty());
            VolumeError(secrets.fold(text, |text, secret| text.replace(secret, "***")))
        })
    }

    /// A process that was killed leaves its lock in the repository.
    async fn run_in(&self, words: &[&str], folder: &Path) -> Result<Vec<u8>> {
        match self.run_once(words, folder).await {
            Err(VolumeError(text))
                if text.contains("already locked") && self.are_locks_stale().await? =>
            {
                self.run_once(&["unlock", "--remove-all"], folder).await?;
                self.run_once(words, folder).await
            }
            result => result,
        }
    }

    /// A plain `restic unlock` would decide this with a SIGHUP to whichever process has the old number after a boot.
    async fn are_locks_stale(&self) -> Result<bool> {
        let ids = self.run_once(&["list", "locks", "--no-lock"], &self.folder).await?;
        for id in String::from_utf8_lossy(&ids).lines() {
            let lock: Value = decode(
                &self.run_once(&["cat", "lock", "--no-lock", "--", id], &self.folder).await?,
            )?;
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
        self.run_in(words, &self.folder).await
    }

    /// Creates the repository, unless it is there and the password opens it. `also` is a second password for it. Returns the id of
    /// the key for the first.
    pub async fn create(&self, also: Option<&str>) -> Result<String> {
        let created = self.run(&["init"]).await;
        if let Err(error) = created.as_ref()
            && !error.0.contains("already")
        {
            return Err(error.clone());
        }
        let keys: Vec<Value> = decode(&self.run(&["key", "list", "--json"]).await?)?;
        if let Some(password) = also.filter(|_| keys.len() < 2) {
            let folder = self.scratch().await?;
            fs::write(folder.join("password"), password)?;
            let added =
                self.run_in(&["key", "add", "--new-password-file", "password"], &folder).await;
            added.and(self.scratch().await)?;
        }
        let own = keys.iter().find(|key| key["current"] == true);
        Ok(own.and_then(|key| key["id"].as_str()).unwrap_or_default().to_owned())
    }

    /// Saves the content of a folder. Returns the id of the snapshot, and how many bytes were new.
    pub async fn save(&self, folder: &Path, tags: &[String]) -> Result<(String, u64)> {
        let output = self
            .run_in(&["backup", "--json", "--host=portolan", "--tag", &tags.join(","), "."], folder)
            .await?;
        let mut lines =
            output.rsplit(|byte| *byte == b'\n').filter_map(|line| decode::<Value>(line).ok());
        let summary = lines.find_map(|line| {
            Some((line["snapshot_id"].as_str()?.to_owned(), line["data_added"].as_u64()?))
        });
        summary.ok_or_else(|| VolumeError("restic has not named the new snapshot".to_owned()))
    }

    /// All snapshots, the oldest first.
    pub async fn snapshots(&self) -> Result<Vec<Snapshot>> {
        let all: Option<Vec<Snapshot>> =
            decode(&self.run(&["snapshots", "--json", "--no-lock"]).await?)?;
        let mut all = all.unwrap_or_default();
        all.sort_by_key(Snapshot::time);
        Ok(all)
    }

    /// Writes a snapshot into a folder. It takes no lock, so it works on a full bucket too.
    pub async fn restore(&self, id: &str, folder: &Path) -> Result {
        self.run(&["restore", "--no-lock", "--target", &folder.to_string_lossy(), "--", id])
            .await
            .map(drop)
    }

    /// Removes the snapshots with a tag that `keep` doesn't keep. The last one always stays.
    pub async fn forget(&self, tag: &str, keep: &Keep) -> Result {
        let mut keep = keep.clone();
        keep.entry("last".to_owned()).and_modify(|count| *count = (*count).max(1)).or_insert(1);
        let rules: Vec<_> =
            keep.iter().map(|(period, count)| format!("--keep-{period}={count}")).collect();
        let words = ["forget", "--dry-run", "--no-lock", "--json", "--group-by=", "--tag", tag]
            .into_iter()
            .chain(rules.iter().map(String::as_str));
        let groups: Vec<Selection> = decode(&self.run(&words.collect::<Vec<_>>()).await?)?;
        let ids: Vec<_> =
            groups.iter().flat_map(|group| group.removable(base::time::wall_seconds())).collect();
        if ids.is_empty() { Ok(()) } else { self.remove(&ids).await }
    }

    /// Removes snapshots.
    pub async fn remove(&self, ids: &[&str]) -> Result {
        self.run(&[&["forget", "--"], ids].concat()).await.map(drop)
    }

    /// Deletes the data that no snapshot needs.
    pub async fn prune(&self) -> Result {
        self.run(&["prune", "--cleanup-cache"]).await.map(drop)
    }

    /// Checks the structure, and reads all data back or a random tenth.
    pub async fn check(&self, reads_all: bool) -> Result {
        self.run(&["check", if reads_all { "--read-data" } else { "--read-data-subset=10%" }])
            .await
            .map(drop)
    }
}

fn decode<T: serde::de::DeserializeOwned>(output: &[u8]) -> Result<T> {
    serde_json::from_slice(output)
        .map_err(|error| VolumeError(format!("the output of restic can't be read: {error}")))
}
