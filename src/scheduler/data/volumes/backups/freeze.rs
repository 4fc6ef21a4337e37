//! Pauses containers for a limited time, whatever becomes of the agent.
//!
//! This uses the freezer of their control groups, as `docker pause` does. But the Engine is not asked, because it would call
//! the containers unhealthy, and they would leave the catalog and the balancer. So their clients only wait.
//!
//! A shell freezes them, and thaws them when its input closes or the time is up. If it is killed together with the agent, the
//! agent's next start thaws them.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use base::time;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use super::worker::FOLDER;

/// The beginning of the name of each file that lists paused containers.
pub(super) const LIST: &str = "frozen";
const ROOT: &str = "/sys/fs/cgroup";
/// The arguments are the seconds, and then the files of the freezers.
const GUARD: &str = r#"
trap '' HUP INT TERM
limit=$1; shift
for file; do case $file in *.state) echo FROZEN ;; *) echo 1 ;; esac >"$file"; done
timeout -s KILL "$limit" cat
for file; do case $file in *.state) echo THAWED ;; *) echo 0 ;; esac >"$file"; done"#;
const PAUSE: Duration = Duration::from_millis(1);
const ROUNDS_A_TRY: u64 = 100;

/// Containers that are paused. Dropping this lets them go on.
pub(super) struct Frozen {
    guard: Child,
    freezers: Vec<PathBuf>,
    list: PathBuf,
}

impl Frozen {
    /// Freezes the containers with these ids and first processes, and notes them in the file `list`.
    pub(super) async fn new(
        containers: &[(String, i64)],
        list: &Path,
        deadline: Instant,
    ) -> io::Result<Self> {
        let freezers = containers.iter().map(|(id, process)| {
            let found = freezer(&fs::read_to_string(format!("/proc/{process}/cgroup"))?, id);
            found.filter(|file| file.exists()).ok_or_else(|| {
                io::Error::other("the control group of a container has no freezer; use stop: true")
            })
        });
        let freezers = freezers.collect::<io::Result<Vec<_>>>()?;
        fs::write(list, serde_json::to_vec(&freezers)?)?;
        // `timeout` takes 0 for no limit.
        let limit = (deadline - time::now() + PAUSE).as_secs_f64().to_string();
        let mut command = Command::new("sh");
        command.args(["-c", GUARD, "portolan-pause", &limit]).args(&freezers).process_group(0);
        let guard =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let frozen = Self { guard, freezers, list: list.to_owned() };
        for round in (1_u64..).take_while(|_| !frozen.holds() && time::now() < deadline) {
            // In version 1, a process that starts another can keep its group from freezing. It has to run a moment then.
            let state = if round % ROUNDS_A_TRY == 0 { "THAWED" } else { "FROZEN" };
            for file in
                frozen.freezers.iter().filter(|file| round >= ROUNDS_A_TRY && is_version_1(file))
            {
                fs::write(file, state)?;
            }
            sleep(PAUSE).await;
        }
        Ok(frozen)
    }

    /// Whether all processes stand still.
    pub(super) fn holds(&self) -> bool {
        self.freezers.iter().all(|file| {
            let (file, line) = if is_version_1(file) {
                (file.clone(), "FROZEN")
            } else {
                (file.with_file_name("cgroup.events"), "frozen 1")
            };
            fs::read_to_string(file).is_ok_and(|text| text.lines().any(|found| found == line))
        })
    }

    /// Returns when the containers run again.
    pub(super) async fn end(mut self) {
        drop(self.guard.wait().await); // this closes its input
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.freezers.iter().for_each(|freezer| thaw(freezer));
        drop(fs::remove_file(&self.list));
    }
}

/// The lists of paused containers, each with their freezers. `files` is the folder with the files of projects.
fn lists(files: &Path) -> impl Iterator<Item = (PathBuf, Vec<PathBuf>)> {
    let all = fs::read_dir(files.with_file_name(FOLDER)).into_iter().flatten().flatten();
    all.filter(|entry| entry.file_name().to_string_lossy().starts_with(LIST)).map(|entry| {
        let text = fs::read(entry.path()).unwrap_or_default();
        (entry.path(), serde_json::from_slice(&text).unwrap_or_default())
    })
}

/// Ends the pauses that a crash has left.
pub(super) fn thaw_all(files: &Path) {
    for (list, freezers) in lists(files) {
        for freezer in freezers {
            thaw(&freezer);
        }
        drop(fs::remove_file(list));
    }
}

/// Lets a container go on, so that it can get the signal to stop. Its backup then fails.
pub fn end_pause(files: &Path, container: &str) {
    let all = lists(files).flat_map(|(_, freezers)| freezers);
    all.filter(|freezer| freezer.to_string_lossy().contains(container))
        .for_each(|freezer| thaw(&freezer));
}

fn thaw(freezer: &Path) {
    drop(fs::write(freezer, if is_version_1(freezer) { "THAWED" } else { "0" })); // it may have ended
}

fn is_version_1(freezer: &Path) -> bool {
    freezer.ends_with("freezer.state")
}

/// The freezer of a container, from the control groups of one of its processes. That one may be in a group further down.
fn freezer(groups: &str, id: &str) -> Option<PathBuf> {
    let of = |wanted: &str| {
        let mut lines = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
        let path = Path::new(lines.find(|(controller, _)| *controller == wanted)?.1);
        path.ancestors().filter(|group| group.to_string_lossy().contains(id)).last()
    };
    match of("freezer") {
        Some(group) => Some(Path::new(ROOT).join("freezer").join(group).join("freezer.state")),
        None => Some(Path::new(ROOT).join(of("")?).join("cgroup.freeze")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_group_of_the_container_itself_is_frozen() {
        for (groups, expected) in [
            (
                "0::/system.slice/docker-c0ffee.scope/init.scope",
                Some("system.slice/docker-c0ffee.scope/cgroup.freeze"),
            ),
            (
                "7:freezer:/docker/c0ffee\n0::/docker/c0ffee",
                Some("freezer/docker/c0ffee/freezer.state"),
            ),
            ("0::/system.slice/ssh.service", None),
        ] {
            assert_eq!(freezer(groups, "c0ffee"), expected.map(|path| Path::new(ROOT).join(path)));
        }
    }
}
