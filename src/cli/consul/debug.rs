//! `debug`: records metrics, logs and status of an agent in one archive.
//!
//! The archive holds no secrets: the endpoints that it records show no token and no key.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use base::time::wall_seconds;
use cli_base::api::{Api, agent_self};
use cli_base::child::interrupted;
use cli_base::console::{Console, DONE};
use cli_base::hints::Cause;
use cli_base::target::Target;
use config::{format_duration, read_duration};
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::monitor::stream;

/// Minimum duration and minimum interval. Source: Consul commands, "Debug".
const DURATION_MIN: Duration = Duration::from_secs(10);
const INTERVAL_MIN: Duration = Duration::from_secs(5);
/// Maximum length of the log that is stored for one interval, in bytes.
const LOG_BYTES_MAX: usize = 64 << 20;
/// What can be captured, in the order in which it is printed.
const TARGETS: [&str; 6] = ["metrics", "logs", "pprof", "host", "agent", "cluster"];

/// Saves the agent's metrics, logs and status.
///
/// It records them for a while, and writes one archive.
#[derive(Debug, clap::Args)]
pub(super) struct Debug {
    #[command(flatten)]
    target: Target,
    /// Pack the files into one archive; with false, leave them in a folder.
    #[arg(long, value_name = "bool", action = clap::ArgAction::Set, default_value_t = true)]
    archive: bool,
    /// What to capture: metrics, logs, host, agent or cluster; may be repeated; by default
    /// everything. pprof is accepted, but Portolan does not have it.
    #[arg(long, value_name = "value")]
    capture: Vec<String>,
    /// How long to capture, at least 10s.
    #[arg(long, value_name = "duration", default_value = "2m", value_parser = read_duration)]
    duration: Duration,
    /// Pause between two captures of metrics and logs, at least 5s.
    #[arg(long, value_name = "duration", default_value = "30s", value_parser = read_duration)]
    interval: Duration,
    /// Name of the archive, without .tar.gz; by default consul-debug- and the time.
    #[arg(long, value_name = "string")]
    output: Option<String>,
    #[arg(hide = true)]
    args: Vec<String>,
}

impl Debug {
    pub(super) async fn run(mut self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console
                .because(Cause::TooManyArguments)
                .fail("==> debug: Too many arguments provided, expected 0");
        }
        // "found/" means the folder "found". The archive must be beside this folder, not inside.
        let output = self.output.take().filter(|output| !output.trim_end_matches('/').is_empty());
        let output = output.map_or_else(
            || format!("consul-debug-{}", wall_seconds()),
            |output| output.trim_end_matches('/').to_owned(),
        );
        let folder = PathBuf::from(&output);
        if let Err(why) = self.check(&folder) {
            return console.fail(format_args!("==> Capture validation failed: {why}"));
        }
        let api = self.target.open()?;
        let own = agent_self(&api).await;
        let own = own.context("==> Capture validation failed: error querying target agent")?;
        self.announce(&own, &output, console)?;
        fs::create_dir_all(&folder).with_context(|| format!("cannot create {output}"))?;
        write(&folder.join("index.json"), &self.index(&own))?;
        for (target, path, file) in [
            ("host", "agent/host", "host.json"),
            ("agent", "agent/self", "agent.json"),
            ("cluster", "agent/members?wan=1", "cluster.json"),
        ] {
            if self.captures(target) {
                self.save(&api, path, &folder.join(file), console).await?;
            }
        }
        tokio::select! {
            stopped = interrupted() => stopped?,
            done = self.capture_intervals(&api, &folder, console) => done?,
        }
        if !self.archive {
            console.print(format_args!("Saved debug directory: {output}"))?;
            return Ok(DONE);
        }
        let archive = archive_of(&folder);
        pack(&folder, &archive).context("Archive creation failed")?;
        fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {output}"))?;
        console.print(format_args!("Saved debug archive: {}", archive.display()))?;
        Ok(DONE)
    }

    /// Validates the arguments. If no target was given, selects all targets.
    fn check(&mut self, folder: &Path) -> Result<(), String> {
        if self.duration < DURATION_MIN {
            return Err("duration must be longer than 10s".to_owned());
        }
        if self.interval < INTERVAL_MIN {
            return Err("interval must be longer than 5s".to_owned());
        }
        if let Some(unknown) = self.capture.iter().find(|it| !TARGETS.contains(&it.as_str())) {
            return Err(format!("target not found: {unknown}"));
        }
        if self.capture.is_empty() {
            self.capture = TARGETS.iter().map(|&target| target.to_owned()).collect();
        }
        if folder.exists() {
            return Err(format!("output directory already exists: {}", folder.display()));
        }
        if self.archive && archive_of(folder).exists() {
            let archive = archive_of(folder);
            return Err(format!("output archive already exists: {}", archive.display()));
        }
        Ok(())
    }

    fn captures(&self, target: &str) -> bool {
        self.capture.iter().any(|it| it == target)
    }

    /// Prints the agent's version and what will be captured.
    fn announce(&self, own: &Value, output: &str, console: &mut Console<'_>) -> Result<()> {
        let file = if self.archive { format!("{output}.tar.gz") } else { output.to_owned() };
        let version = own["Config"]["Version"].as_str().unwrap_or_default();
        console.print("==> Starting debugger and capturing static information...")?;
        console.print(format_args!("     Agent Version: '{version}'"))?;
        console.print(format_args!("          Interval: '{}'", format_duration(self.interval)))?;
        console.print(format_args!("          Duration: '{}'", format_duration(self.duration)))?;
        console.print(format_args!("            Output: '{file}'"))?;
        console.print(format_args!("           Capture: '{}'", self.capture.join(", ")))?;
        if self.captures("pprof") {
            console.print("==> pprof is not supported; everything else is captured")?;
        }
        console.flush()
    }

    /// The content of `index.json`, which describes the recording.
    fn index(&self, own: &Value) -> Value {
        json!({
            "Version": 1,
            "AgentVersion": own["Config"]["Version"],
            "Interval": format_duration(self.interval),
            "Duration": format_duration(self.duration),
            "Targets": self.capture,
        })
    }

    /// Captures metrics and logs in each interval, until the duration is over.
    async fn capture_intervals(
        &self,
        api: &Api,
        folder: &Path,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let end = Instant::now() + self.duration;
        let mut captures = 0;
        console.print("==> Beginning capture interval")?;
        while Instant::now() < end {
            let until = end.min(Instant::now() + self.interval);
            let folder = folder.join(wall_seconds().to_string());
            fs::create_dir_all(&folder)?;
            if self.captures("metrics") {
                self.save(api, "agent/metrics", &folder.join("metrics.json"), console).await?;
            }
            if self.captures("logs") {
                self.save_logs(api, &folder.join("consul.log"), until, console).await?;
            }
            sleep_until(until).await;
            captures += 1;
            console.print(format_args!("==> Capture successful ({captures})"))?;
            console.flush()?;
        }
        Ok(())
    }

    /// Saves the answer of one endpoint. If that fails, prints a warning and continues.
    async fn save(
        &self,
        api: &Api,
        path: &'static str,
        file: &Path,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let (path, query) = match path.split_once("?wan=") {
            Some((path, value)) => (path, vec![("wan", value)]),
            None => (path, Vec::new()),
        };
        match api.get_json::<Value>(path, &query).await {
            Ok(value) => write(file, &value),
            Err(error) => console.print_error(format_args!("==> Skipped {path}: {error:#}")),
        }
    }

    /// Saves the log lines that the agent writes until a point in time.
    async fn save_logs(
        &self,
        api: &Api,
        file: &Path,
        until: Instant,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let mut response = match stream(api, "DEBUG", false).await {
            Ok(response) => response,
            Err(error) => return console.print_error(format_args!("==> Skipped logs: {error:#}")),
        };
        let mut log = Vec::new();
        while let Ok(Ok(Some(chunk))) = timeout_at(until, response.chunk()).await {
            if log.len() + chunk.len() > LOG_BYTES_MAX {
                break;
            }
            log.extend_from_slice(&chunk);
        }
        fs::write(file, log).with_context(|| format!("cannot write {}", file.display()))
    }
}

fn write(file: &Path, value: &Value) -> Result<()> {
    let text = serde_json::to_vec_pretty(value)?;
    fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// The path of the archive, which is beside the folder.
fn archive_of(folder: &Path) -> PathBuf {
    let mut archive = folder.as_os_str().to_owned();
    archive.push(".tar.gz");
    PathBuf::from(archive)
}

/// Packs a folder. Each path in the archive starts with the folder's name. Fails if the archive
/// exists already.
fn pack(folder: &Path, archive: &Path) -> Result<()> {
    let file = fs::File::create_new(archive)?;
    let mut tar = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    let name = folder.file_name().context("the output has no name")?;
    tar.append_dir_all(name, folder)?;
    tar.into_inner()?.finish()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::COMMANDS;

    #[test]
    fn wrong_arguments_are_reported_before_any_request() {
        let dir = tempfile::tempdir().unwrap();
        let there = format!("-output={}", dir.path().display());
        for (flag, expected) in [
            ("-duration=1s", "duration must be longer than 10s"),
            ("-interval=1s", "interval must be longer than 5s"),
            ("-capture=bogus", "target not found: bogus"),
            (there.as_str(), "output directory already exists: "),
        ] {
            let (code, _, err, requests) = COMMANDS.run_with(&["debug", flag], &[]);
            assert!(code == 1 && requests.is_empty());
            assert!(
                err.starts_with(&format!("==> Capture validation failed: {expected}")),
                "{err}"
            );
        }
        let (code, _, err, _) = COMMANDS.run_with(&["debug", "-archive=false", "x"], &[]);
        assert_eq!(
            (code, err.as_str()),
            (1, "==> debug: Too many arguments provided, expected 0\n")
        );
    }

    #[test]
    fn an_archive_that_is_there_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let archive = dir.path().join("found.tar.gz");
        fs::write(&archive, "of yesterday").unwrap();
        let output = format!("-output={}", dir.path().join("found").display());
        let (code, _, err, requests) = COMMANDS.run_with(&["debug", &output], &[]);
        assert!(code == 1 && requests.is_empty(), "{err}");
        let expected = "==> Capture validation failed: output archive already exists: ";
        assert_eq!(err, format!("{expected}{}\n", archive.display()));
        let with_slash = format!("{output}/");
        let (_, _, err, _) = COMMANDS.run_with(&["debug", &with_slash], &[]);
        assert_eq!(err, format!("{expected}{}\n", archive.display()));
        // With -archive=false, an existing archive is not an error.
        let (_, _, err, _) = COMMANDS.run_with(&["debug", "-archive=false", &output], &[(500, "")]);
        assert!(!err.contains("already exists"), "{err}");
        assert_eq!(fs::read_to_string(&archive).unwrap(), "of yesterday");
    }

    #[test]
    fn folder_is_packed_under_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("found");
        fs::create_dir_all(folder.join("1")).unwrap();
        write(&folder.join("1/metrics.json"), &json!({"a": 1})).unwrap();
        let archive = dir.path().join("found.tar.gz");
        pack(&folder, &archive).unwrap();
        let file = flate2::read::GzDecoder::new(fs::File::open(&archive).unwrap());
        let mut tar = tar::Archive::new(file);
        let names: Vec<String> = tar
            .entries()
            .unwrap()
            .map(|entry| entry.unwrap().path().unwrap().display().to_string())
            .collect();
        assert!(names.iter().any(|name| name == "found/1/metrics.json"), "{names:?}");
    }
}
