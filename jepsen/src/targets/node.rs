//! One node of a cluster: its process, and the clock, disk and limits that faults act on.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::lab::clock::{Clock, ClockKind, Skew};
use crate::lab::disk::{Disk, DiskFault};
use crate::lab::network::Host;
use crate::lab::pressure::{Group, Pressure};
use crate::lab::process::{Daemon, Program};
use crate::nemesis::{Binary, FaultError, FaultResult, Kind};

/// The size of a node's disk, which is kept in memory. It holds a few thousand writes and one or
/// two snapshots.
const DISK_MEBIBYTES: usize = 512;
/// How long a node may take to shut down gracefully.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The facilities that nodes need for the requested faults.
#[derive(Clone, Debug, Default)]
pub struct FaultSupport {
    /// Whether the node gets a wall clock that can be skewed.
    pub clock: bool,
    /// If set, the node gets a disk that can fail. The value is the seed for its power cuts.
    pub disk: Option<u64>,
    /// Whether the node gets a control group for resource limits.
    pub limits: bool,
    /// A second binary of the same system, such as an earlier release.
    pub other: Option<PathBuf>,
}

impl FaultSupport {
    /// Returns the facilities that the given fault kinds need.
    pub fn for_kinds(kinds: &[Kind], seed: u64, other: Option<PathBuf>) -> Self {
        Self {
            clock: kinds.contains(&Kind::Clock),
            disk: kinds.contains(&Kind::Disk).then_some(seed),
            limits: kinds.contains(&Kind::Pressure),
            other,
        }
    }
}

/// A node. When it is dropped, its process is killed before its disk is removed.
pub(super) struct Node {
    daemon: Daemon,
    clock: Option<Clock>,
    disk: Option<Disk>,
    /// Whether the disk had a fault that requires a file system check.
    needs_repair: bool,
    limits: Option<Group>,
    own: PathBuf,
    other: Option<PathBuf>,
}

impl Node {
    /// Starts a program on a host. If the node has its own disk, it is mounted at the folder
    /// `data`.
    pub(super) fn start(
        host: &Host,
        mut program: Program,
        data: &Path,
        fault_support: &FaultSupport,
    ) -> anyhow::Result<Self> {
        std::fs::create_dir_all(data)?;
        let clock = if fault_support.clock {
            let clock = Clock::new(data.with_extension("clock"), ClockKind::Wall)?;
            program.environment.extend(clock.environment());
            Some(clock)
        } else {
            None
        };
        let disk = match fault_support.disk {
            Some(seed) => {
                let disk =
                    Disk::new(data, DISK_MEBIBYTES, seed ^ u64::from(host.address.to_bits()))?;
                program.mounts = Some(disk.mounts());
                Some(disk)
            }
            None => None,
        };
        let limits = if fault_support.limits { Some(Group::new(&program.name)?) } else { None };
        let (own, other) = (program.program.clone(), fault_support.other.clone());
        let daemon = Daemon::start(host, program)?;
        Ok(Self { daemon, clock, disk, needs_repair: false, limits, own, other })
    }

    pub(super) fn log(&self) -> &Path {
        self.daemon.log()
    }

    pub(super) fn is_running(&mut self) -> bool {
        self.daemon.is_running()
    }

    /// Returns the process id if the node is running.
    pub(super) fn pid(&mut self) -> Option<u32> {
        if self.daemon.is_running() { self.daemon.pid() } else { None }
    }

    pub(super) fn ensure_running(&mut self) -> FaultResult {
        if self.is_running() { Ok(()) } else { Ok(self.daemon.restart()?) }
    }

    pub(super) fn kill(&mut self) {
        self.daemon.kill();
    }

    pub(super) fn terminate(&mut self) -> FaultResult {
        self.daemon.terminate();
        if !self.is_running() || self.daemon.wait_for_exit(STOP_TIMEOUT).is_some() {
            return Ok(());
        }
        self.daemon.kill();
        Err(FaultError::Refused(format!("it did not stop within {STOP_TIMEOUT:?}")))
    }

    pub(super) fn pause(&self) {
        self.daemon.pause();
    }

    pub(super) fn resume(&self) {
        self.daemon.resume();
    }

    /// Sets the clock's skew. Fails if the program is running without libfaketime.
    pub(super) fn set_clock(&mut self, skew: Skew) -> FaultResult {
        let pid = self.pid();
        let clock = self.clock.as_ref().ok_or(FaultError::Unsupported)?;
        clock.set(skew)?;
        match pid {
            Some(pid) if !clock.is_loaded_by(pid) => {
                Err(FaultError::Refused("the program has not loaded libfaketime".to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Injects a disk fault. A power cut also kills the process.
    pub(super) fn inject_disk_fault(&mut self, fault: &DiskFault) -> FaultResult {
        let disk = self.disk.as_ref().ok_or(FaultError::Unsupported)?;
        self.needs_repair |= !matches!(fault, DiskFault::Slow { .. } | DiskFault::SlowFlush { .. });
        disk.fail(*fault)?;
        if matches!(fault, DiskFault::Power(_)) {
            self.daemon.kill();
        }
        Ok(())
    }

    /// Heals the disk and starts the node if it is down. Unless the disk was only slow, the node is
    /// killed first, because a file system that has seen an error rejects writes until it is
    /// checked.
    pub(super) fn heal_disk(&mut self) -> FaultResult {
        let disk = self.disk.as_ref().ok_or(FaultError::Unsupported)?;
        if self.needs_repair {
            self.daemon.kill();
            disk.repair()?;
            self.needs_repair = false;
        } else {
            disk.heal()?;
        }
        self.ensure_running()
    }

    /// Applies a resource limit; `None` removes all limits.
    pub(super) fn apply_pressure(&mut self, pressure: Option<Pressure>) -> FaultResult {
        let pid = self.pid();
        let limits = self.limits.as_ref().ok_or(FaultError::Unsupported)?;
        match (pressure, pid) {
            (None, pid) => Ok(limits.clear_limits(pid)?),
            (Some(pressure), Some(pid)) => Ok(limits.apply_pressure(pid, pressure)?),
            (Some(_), None) => Err(FaultError::Refused("it is down".to_owned())),
        }
    }

    /// Stops the node gracefully and starts it with the given binary.
    pub(super) fn restart_with(&mut self, binary: Binary) -> FaultResult {
        let other = self.other.clone().ok_or(FaultError::Unsupported)?;
        let program = match binary {
            Binary::Own => self.own.clone(),
            Binary::Other => other,
        };
        let stopped = self.terminate();
        self.daemon.program_mut().program = program;
        self.daemon.restart()?;
        stopped
    }
}
