//! Limits the memory, processor time, threads and file descriptors of a single process.
//!
//! The first three use a dedicated control group (version 1 or 2, whichever the machine has). File
//! descriptors use the process's resource limit.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde::{Deserialize, Serialize};

use super::LabError;

/// A resource limit for a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pressure {
    /// Limits further memory use to this many bytes. The kernel kills the process if it needs more.
    Memory(u64),
    /// Limits the process to this percentage of one processor.
    Processor(u32),
    /// Limits the number of threads and child processes.
    Threads(u32),
    /// Limits file descriptors to numbers below this one.
    Files(u64),
}

const ROOT: &str = "/sys/fs/cgroup";
/// The name prefix of all control groups that the lab creates.
const PREFIX: &str = "portolan-lab-";
/// The period of the processor quota, in microseconds.
const PERIOD_US: u64 = 100_000;

/// A control group for one process at a time. Dropping it removes the limits.
#[derive(Debug)]
pub struct Group {
    name: String,
    version: CgroupVersion,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CgroupVersion {
    /// Each controller has its own hierarchy.
    V1,
    /// All controllers share one hierarchy.
    V2,
}

/// Describes one limit: its hierarchy in version 1, its file in each version, and the value that
/// means "unlimited" in each version.
struct Limit {
    tree: &'static str,
    v1: &'static str,
    v2: &'static str,
    unlimited: [&'static str; 2],
}

const MEMORY: Limit = Limit {
    tree: "memory",
    v1: "memory.limit_in_bytes",
    v2: "memory.max",
    unlimited: ["-1", "max"],
};
const PROCESSOR: Limit =
    Limit { tree: "cpu", v1: "cpu.cfs_quota_us", v2: "cpu.max", unlimited: ["-1", "max 100000"] };
const THREADS: Limit =
    Limit { tree: "pids", v1: "pids.max", v2: "pids.max", unlimited: ["max", "max"] };
const LIMITS: [Limit; 3] = [MEMORY, PROCESSOR, THREADS];

impl Group {
    /// Creates an empty group without limits, and removes groups left behind by dead runs.
    ///
    /// # Errors
    ///
    /// Fails if the machine has no control groups or this process may not create one.
    pub fn new(name: &str) -> Result<Self, LabError> {
        let is_v2 = Path::new(ROOT).join("cgroup.controllers").exists();
        let version = if is_v2 { CgroupVersion::V2 } else { CgroupVersion::V1 };
        let name = format!("{PREFIX}{}-{name}", std::process::id());
        let group = Self { name, version };
        for limit in &LIMITS {
            remove_stale_groups(&group.tree(limit));
            let folder = group.folder(limit);
            fs::create_dir_all(&folder).map_err(|error| {
                LabError::new(format!("control group {}", folder.display()), error)
            })?;
        }
        if version == CgroupVersion::V2 {
            write(&Path::new(ROOT).join("cgroup.subtree_control"), "+memory +cpu +pids")?;
        }
        Ok(group)
    }

    /// Moves a process into this group.
    ///
    /// # Errors
    ///
    /// Fails if the process no longer exists.
    pub fn add_process(&self, pid: u32) -> Result<(), LabError> {
        for limit in &LIMITS {
            write(&self.folder(limit).join("cgroup.procs"), &pid.to_string())?;
        }
        Ok(())
    }

    /// Applies a limit to a process, in addition to its earlier limits.
    ///
    /// # Errors
    ///
    /// Fails if the process no longer exists.
    pub fn apply_pressure(&self, pid: u32, pressure: Pressure) -> Result<(), LabError> {
        self.add_process(pid)?;
        match pressure {
            Pressure::Memory(bytes) => self.limit(&MEMORY, &bytes.to_string()),
            Pressure::Threads(max) => self.limit(&THREADS, &max.to_string()),
            Pressure::Files(max) => limit_files(pid, Some(max)),
            Pressure::Processor(percent) => {
                let quota = u64::from(percent) * PERIOD_US / 100;
                match self.version {
                    CgroupVersion::V1 => self.limit(&PROCESSOR, &quota.to_string()),
                    CgroupVersion::V2 => self.limit(&PROCESSOR, &format!("{quota} {PERIOD_US}")),
                }
            }
        }
    }

    /// Removes all limits of the group, and the descriptor limit of `pid` if it is given.
    ///
    /// # Errors
    ///
    /// Fails if the kernel refuses.
    pub fn clear_limits(&self, pid: Option<u32>) -> Result<(), LabError> {
        for limit in &LIMITS {
            let [v1, v2] = limit.unlimited;
            self.limit(limit, if self.version == CgroupVersion::V1 { v1 } else { v2 })?;
        }
        match pid {
            Some(pid) => limit_files(pid, None),
            None => Ok(()),
        }
    }

    fn limit(&self, limit: &Limit, value: &str) -> Result<(), LabError> {
        let file = if self.version == CgroupVersion::V1 { limit.v1 } else { limit.v2 };
        write(&self.folder(limit).join(file), value)
    }

    fn tree(&self, limit: &Limit) -> PathBuf {
        match self.version {
            CgroupVersion::V1 => Path::new(ROOT).join(limit.tree),
            CgroupVersion::V2 => PathBuf::from(ROOT),
        }
    }

    fn folder(&self, limit: &Limit) -> PathBuf {
        self.tree(limit).join(&self.name)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        for limit in &LIMITS {
            // A group must be empty to be removed, so move its processes to the parent group.
            let members = fs::read_to_string(self.folder(limit).join("cgroup.procs"));
            for pid in members.unwrap_or_default().lines() {
                drop(write(&self.tree(limit).join("cgroup.procs"), pid));
            }
            drop(fs::remove_dir(self.folder(limit)));
        }
    }
}

/// Removes the groups of dead runs. A group that still contains a process can't be removed.
fn remove_stale_groups(tree: &Path) {
    let entries = fs::read_dir(tree).into_iter().flatten().flatten();
    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        let owner = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').next());
        if owner.is_some_and(|pid| !Path::new("/proc").join(pid).exists()) {
            drop(fs::remove_dir(entry.path()));
        }
    }
}

fn limit_files(pid: u32, max: Option<u64>) -> Result<(), LabError> {
    let context = format!("file descriptors of process {pid}");
    let number = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let number = number.ok_or_else(|| LabError::new(&context, "no such process"))?;
    // Change only the soft limit, because the hard limit could not be raised again.
    let own = rustix::process::getrlimit(Resource::Nofile);
    let limit = Rlimit { current: max.or(own.current), maximum: own.maximum };
    prlimit(Some(number), Resource::Nofile, limit)
        .map(drop)
        .map_err(|error| LabError::new(context, error))
}

fn write(file: &Path, value: &str) -> Result<(), LabError> {
    fs::write(file, value).map_err(|error| LabError::new(file.display(), error))
}
