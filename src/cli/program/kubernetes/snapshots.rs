//! `kubernetes schedule` and `kubernetes snapshots`: the scheduled snapshots of a server.
//!
//! Only the admin socket gives a full backup, so the schedule runs beside each server and not in a CronJob. It keeps no
//! state: the name of a file has its server and its time, and the newest file decides when the next one is due.

use std::fs::{self, File};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base::time::wall_seconds;
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use config::read_duration;
use reqwest::Method;
use snapshot::{Meta, inspect};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

const FOLDER: &str = "/var/lib/portolan/snapshots";
const SUFFIX: &str = ".snap";
/// What begins the name of a snapshot that the schedule never deletes.
const KEPT_PREFIX: &str = "kept-";
/// The pause after a failure, such as while the server starts.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// A snapshot that takes longer is given up, so that it doesn't block all later ones.
const SAVE_TIMEOUT: Duration = Duration::from_hours(1);
/// What snapshots leave free, besides the room for one more. A full disk would stop the server.
const RESERVE_BYTES: u64 = 512 << 20;

/// Saves a snapshot at regular times, and deletes old ones.
#[derive(Debug, clap::Args)]
pub(crate) struct Schedule {
    #[command(flatten)]
    target: Target,
    /// Folder of the snapshots. Several servers may share it.
    #[arg(long, value_name = "path", default_value = FOLDER)]
    dir: PathBuf,
    /// Name of this server, with which its files begin.
    #[arg(long, value_name = "name", default_value = "server")]
    name: String,
    /// Time between two snapshots.
    #[arg(long, value_name = "duration", default_value = "1h", value_parser = read_duration)]
    every: Duration,
    /// Number of this server's snapshots to keep.
    #[arg(long, value_name = "number", default_value = "24")]
    keep: NonZeroUsize,
}

/// Shows the scheduled snapshots.
///
/// With a name, it writes that snapshot to standard output.
#[derive(Debug, clap::Args)]
pub(crate) struct Snapshots {
    /// Folder of the snapshots.
    #[arg(long, value_name = "path", default_value = FOLDER)]
    dir: PathBuf,
    #[arg(value_name = "NAME")]
    args: Vec<String>,
}

/// A snapshot that the schedule has saved.
struct Saved {
    seconds: u64,
    path: PathBuf,
}

impl Schedule {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        // The first process of a container ignores a signal for which it has no handler.
        let mut terminate = signal(SignalKind::terminate())?;
        loop {
            let round = async {
                // An exit would make the pod unready, and so take its server out of the Service.
                if let Err(error) = self.save_when_due(console).await {
                    drop(console.print_error(format_args!("No snapshot was saved: {error:#}")));
                    sleep(RETRY_PAUSE).await;
                }
            };
            tokio::select! {
                () = round => {}
                _ = terminate.recv() => return Ok(DONE),
            }
        }
    }

    async fn save_when_due(&self, console: &mut Console<'_>) -> Result<()> {
        fs::create_dir_all(&self.dir).with_context(|| self.dir.display().to_string())?;
        self.delete_surplus()?;
        let newest = self.saved()?.pop();
        let newest_seconds = newest.as_ref().map(|saved| saved.seconds);
        sleep(time_until_due(newest_seconds, self.every, wall_seconds())).await;

        let last_bytes = newest.as_ref().and_then(|saved| fs::metadata(&saved.path).ok());
        let needed = RESERVE_BYTES + last_bytes.map_or(0, |metadata| metadata.len());
        let free = base::capacity::free_disk(&self.dir).unwrap_or(u64::MAX);
        ensure!(free >= needed, "{} has less than {} MiB free", self.dir.display(), needed >> 20);

        // Even after the clock was set back, the new file has to be the newest, or it would be deleted first.
        let seconds = wall_seconds().max(newest_seconds.map_or(0, |seconds| seconds + 1));
        let file = self.dir.join(self.file_name(seconds));
        let meta = timeout(SAVE_TIMEOUT, self.save(&file)).await??;
        if let Some(before) = newest
            && let Some(kept) = keep_if_ahead(&before.path, &meta)?
        {
            console
                .print(format_args!("The cluster has gone back, so {} is kept", kept.display()))?;
        }
        console.print(format_args!("Saved and verified {}", file.display()))
    }

    async fn save(&self, file: &Path) -> Result<Meta> {
        let answer = self.target.open()?.open(Method::GET, "snapshot", &[], Vec::new()).await?;
        let answer = cli_consul::expect_snapshot(answer).await?;
        cli_consul::write_snapshot(answer, file).await
    }

    /// A colon in a name is unusable on some file systems.
    fn file_name(&self, seconds: u64) -> String {
        let time = base::rfc3339::format(seconds * 1000).replace(':', ".");
        format!("{}_{time}{SUFFIX}", self.name)
    }

    /// The time in the name of a file of this server, and what follows the name of the snapshot.
    fn parse<'a>(&self, file: &'a str) -> Option<(u64, &'a str)> {
        let (time, rest) = file.strip_prefix(&self.name)?.strip_prefix('_')?.split_once(SUFFIX)?;
        Some((parse_time(time)?, rest))
    }

    /// The complete snapshots of this server, the oldest first.
    fn saved(&self) -> Result<Vec<Saved>> {
        let mut saved = Vec::new();
        for name in file_names(&self.dir)? {
            if let Some((seconds, "")) = self.parse(&name) {
                saved.push(Saved { seconds, path: self.dir.join(&name) });
            }
        }
        saved.sort_by_key(|saved| saved.seconds);
        Ok(saved)
    }

    /// Deletes the oldest snapshots of this server, and those that a stop has interrupted.
    fn delete_surplus(&self) -> Result<()> {
        let mut paths: Vec<_> =
            self.saved()?.into_iter().rev().skip(self.keep.get()).map(|old| old.path).collect();
        for name in file_names(&self.dir)? {
            if self.parse(&name).is_some_and(|(_, rest)| rest.starts_with(".unverified")) {
                paths.push(self.dir.join(name));
            }
        }
        for path in paths {
            fs::remove_file(&path).with_context(|| path.display().to_string())?;
        }
        Ok(())
    }
}

/// Takes the snapshot `before` out of the rotation if it is ahead of the next one, and returns its new path. The servers have
/// started empty then, and it may be all that is left of their data.
fn keep_if_ahead(before: &Path, next: &Meta) -> Result<Option<PathBuf>> {
    // A damaged file is not worth keeping.
    let Ok(meta) = inspect(File::open(before)?) else { return Ok(None) };
    if meta.term <= next.term && meta.index <= next.index {
        return Ok(None);
    }

    let name = before.file_name().unwrap_or_default().display();
    let kept = before.with_file_name(format!("{KEPT_PREFIX}{name}"));
    fs::rename(before, &kept).with_context(|| before.display().to_string())?;
    Ok(Some(kept))
}

/// The time until the next snapshot. A file from the future delays it by one period at most.
fn time_until_due(newest: Option<u64>, every: Duration, now: u64) -> Duration {
    let Some(newest) = newest else { return Duration::ZERO };
    every.saturating_sub(Duration::from_secs(now.saturating_sub(newest)))
}

fn file_names(dir: &Path) -> Result<Vec<String>> {
    let entries = fs::read_dir(dir).with_context(|| dir.display().to_string())?;
    let mut names: Vec<_> =
        entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.sort();
    Ok(names)
}

/// The seconds of a time as it stands in the name of a file.
fn parse_time(time: &str) -> Option<u64> {
    base::rfc3339::parse(&time.replace('.', ":")).ok().map(|millis| millis / 1000)
}

/// The snapshots of all servers among these files. Names without a time come first, so that the last is the newest.
fn oldest_first(mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| name.ends_with(SUFFIX));
    names.sort_by_key(|name| parse_time(name.strip_suffix(SUFFIX)?.rsplit_once('_')?.1));
    names
}

impl Snapshots {
    pub(super) fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self.args.as_slice() {
            [] => {
                for name in oldest_first(file_names(&self.dir)?) {
                    console.print(self.dir.join(name).display())?;
                }
            }
            [name] => {
                ensure!(
                    !console.is_terminal,
                    "a snapshot is binary: redirect it, without a terminal"
                );
                let path = self.dir.join(name);
                let mut file = File::open(&path).with_context(|| path.display().to_string())?;
                std::io::copy(&mut file, &mut console.out)?;
                console.flush()?;
            }
            more => return console.wrong_number_of_arguments(1, more.len()),
        }
        Ok(DONE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_file_decides_when_the_next_one_is_due() {
        let every = Duration::from_secs(100);
        for (newest, wait) in [(None, 0), (Some(0), 0), (Some(970), 70), (Some(9000), 100)] {
            assert_eq!(time_until_due(newest, every, 1000).as_secs(), wait, "{newest:?}");
        }
    }

    #[test]
    fn a_snapshot_is_kept_if_the_next_one_is_behind_it() {
        let archive = snapshot::testing::valid(b"state");
        let own = inspect(archive.as_slice()).unwrap();
        for (term, index, expected) in [
            (own.term, own.index, "s_1.snap"),
            (own.term + 1, own.index + 1, "s_1.snap"),
            (own.term, own.index - 1, "kept-s_1.snap"),
            (own.term - 1, own.index + 1, "kept-s_1.snap"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let before = dir.path().join("s_1.snap");
            fs::write(&before, &archive).unwrap();
            keep_if_ahead(&before, &Meta { term, index, ..own.clone() }).unwrap();
            assert_eq!(file_names(dir.path()).unwrap(), [expected], "{term} {index}");
        }
    }

    #[test]
    fn the_list_ends_with_the_newest_snapshot_of_any_server() {
        let listed = [
            "z_mine.snap",
            "s-4_1970-01-01T00.00.01Z.snap",
            "s_2_1970-01-01T00.00.02Z.snap",
            "s-0_1970-01-01T00.00.03Z.snap",
        ];
        let mut names = listed.map(str::to_owned).to_vec();
        names.push("s-0_1970-01-01T00.00.04Z.snap.unverified".to_owned());
        names.sort();
        assert_eq!(oldest_first(names), listed);
    }

    #[test]
    fn only_old_and_interrupted_snapshots_of_this_server_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let schedule = Schedule {
            target: Target::default(),
            dir: dir.path().to_owned(),
            name: "s-1".to_owned(),
            every: Duration::ZERO,
            keep: NonZeroUsize::new(2).unwrap(),
        };
        let kept = [
            "s-10_1970-01-01T00.00.01Z.snap",
            "s-1_1970-01-01T00.00.01Z.snap.mine",
            "s-1_1970-01-01T00.00.02Z.snap",
            "s-1_1970-01-01T00.00.03Z.snap",
            "s-1_mine.snap",
        ];
        let deleted = [schedule.file_name(1), schedule.file_name(4) + ".unverified.tmp1"];
        for name in kept.into_iter().chain(deleted.iter().map(String::as_str)) {
            fs::write(dir.path().join(name), "").unwrap();
        }

        schedule.delete_surplus().unwrap();
        assert_eq!(file_names(dir.path()).unwrap(), kept);
    }
}
