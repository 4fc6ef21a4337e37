//! Reads the resource usage of processes, and a description of this machine, from `/proc`.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use procfs::process::{MountInfo, Process};
use procfs::{
    CpuInfo, Current as _, CurrentSI as _, KernelStats, LoadAverage, Meminfo, ProcResult,
};
use rustix::time::{ClockId, clock_gettime};

use crate::figures::{float, per};

/// Bytes in a sector of `/proc/diskstats`, whatever the disk's own sector size is.
const SECTOR_BYTES: f64 = 512.0;
/// KiB in a MiB.
const KIB_PER_MIB: f64 = 1024.0;
/// Bytes in a GiB.
const BYTES_PER_GIB: u64 = 1 << 30;

/// Memory of a process in MiB.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Memory {
    /// The current resident size.
    pub(crate) resident: f64,
    /// The highest resident size so far.
    pub(crate) peak: f64,
}

/// The resources that a process has used so far, or between two moments.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Usage {
    /// User and system time of all threads, in seconds.
    pub(crate) cpu: f64,
    /// `write` system calls to files or sockets. The kernel doesn't count `send` and its variants.
    pub(crate) writes: f64,
    /// Voluntary context switches of the threads that still exist.
    pub(crate) switches: f64,
}

/// The activity of a disk so far, or between two moments.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Disk {
    /// Bytes written.
    pub(crate) written: f64,
    /// Completed flushes of the disk's cache.
    pub(crate) flushes: f64,
}

impl Disk {
    /// The difference to an earlier reading.
    pub(crate) fn since(self, before: Self) -> Self {
        Self { written: self.written - before.written, flushes: self.flushes - before.flushes }
    }

    /// The average for one request. Zero if there were no requests.
    pub(crate) fn per_request(self, requests: f64) -> Self {
        Self { written: per(self.written, requests), flushes: per(self.flushes, requests) }
    }
}

impl Usage {
    /// The difference to an earlier reading.
    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            cpu: self.cpu - before.cpu,
            writes: self.writes - before.writes,
            switches: (self.switches - before.switches).max(0.0),
        }
    }

    /// The average for one request. Zero if there were no requests.
    pub(crate) fn per_request(self, requests: f64) -> Self {
        Self {
            cpu: per(self.cpu, requests),
            writes: per(self.writes, requests),
            switches: per(self.switches, requests),
        }
    }

    /// The sum for two processes.
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            cpu: self.cpu + other.cpu,
            writes: self.writes + other.writes,
            switches: self.switches + other.switches,
        }
    }
}

/// The resources that a process has used so far.
pub(crate) fn usage(pid: u32) -> anyhow::Result<Usage> {
    let process = Process::new(pid.cast_signed())?;
    let writes = float(process.io()?.syscw);
    // A thread that exits while the list is read is skipped.
    let threads = process.tasks()?.flatten().filter_map(|thread| thread.status().ok());
    let switches = float(threads.filter_map(|status| status.voluntary_ctxt_switches).sum());
    let stat = process.stat()?;
    Ok(Usage { cpu: seconds(stat.utime + stat.stime), writes, switches })
}

/// The processor seconds of this program's other threads, and of its children that have ended.
pub(crate) fn client_seconds() -> anyhow::Result<f64> {
    let read = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default().as_secs_f64();
    let stat = Process::myself()?.stat()?;
    let children = seconds((stat.cutime + stat.cstime).cast_unsigned());
    Ok(children - read(ClockId::ThreadCPUTime) + read(ClockId::ProcessCPUTime))
}

/// The activity of the disk that has `path`, by all processes. `None` if the kernel doesn't count it.
///
/// The counters of a single process are not useful here. They lack syncs, and they count whole dirty
/// pages, which can be megabytes for a write of a few bytes.
pub(crate) fn disk(path: &Path) -> Option<Disk> {
    let device = mount_of(path).ok()??.majmin;
    let disks = procfs::diskstats().ok()?;
    let disk = disks.iter().find(|disk| format!("{}:{}", disk.major, disk.minor) == device)?;
    Some(Disk {
        written: float(disk.sectors_written) * SECTOR_BYTES,
        flushes: float(disk.flushes?),
    })
}

/// The processor seconds that all processes have used so far, plus those that the hypervisor took
/// away. Interrupts are left out, because they belong to no process.
pub(crate) fn busy_seconds() -> anyhow::Result<f64> {
    let total = KernelStats::current()?.total;
    Ok(seconds(total.user + total.nice + total.system + total.steal.unwrap_or(0)))
}

/// The current memory of a process.
pub(crate) fn memory(pid: u32) -> anyhow::Result<Memory> {
    let status = Process::new(pid.cast_signed())?.status()?;
    let sizes = status.vmrss.zip(status.vmhwm);
    let (resident, peak) = sizes.with_context(|| format!("process {pid} has exited"))?;
    Ok(Memory { resident: float(resident) / KIB_PER_MIB, peak: float(peak) / KIB_PER_MIB })
}

/// The resident MiB of a process that belong to no file.
pub(crate) fn anonymous_memory(pid: u32) -> anyhow::Result<f64> {
    let kib = Process::new(pid.cast_signed())?.status()?.rssanon;
    Ok(float(kib.with_context(|| format!("process {pid} has exited"))?) / KIB_PER_MIB)
}

/// The MiB of the files below `folder` that the kernel has cached, whether they are mapped or not.
pub(crate) fn file_cache(folder: &Path) -> anyhow::Result<f64> {
    let arguments = "-type f -exec fincore --bytes --noheadings --output RES {} +".split(' ');
    let output = std::process::Command::new("find").arg(folder).args(arguments).output()?;
    let sizes = String::from_utf8(output.stdout)?;
    anyhow::ensure!(!sizes.is_empty(), "fincore is missing; Debian has it in util-linux-extra");
    let bytes = sizes.split_whitespace().map(str::parse::<f64>).sum::<Result<f64, _>>()?;
    Ok(bytes / 1024.0 / KIB_PER_MIB)
}

/// The number of processors that this program and its children may use.
pub(crate) fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// Describes this machine in one line: processors, memory, kernel and current load.
pub(crate) fn describe() -> String {
    let cpus = processors();
    let info = CpuInfo::current().ok();
    let model = info.as_ref().and_then(|info| info.model_name(0)).unwrap_or("unknown model");
    let gib = Meminfo::current().map_or(0, |memory| memory.mem_total / BYTES_PER_GIB);
    // `procfs::KernelVersion` would drop the distribution's suffix.
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease");
    let kernel = kernel.as_deref().map_or("unknown", str::trim);
    let load = LoadAverage::current().map_or_else(
        |_| "unknown".to_owned(),
        |load| format!("{:.2} {:.2} {:.2}", load.one, load.five, load.fifteen),
    );
    format!("{cpus} processors ({model}), {gib} GiB, Linux {kernel}, load average before {load}")
}

/// The type of the file system that has `path`, as the kernel names it.
pub(crate) fn file_system(path: &Path) -> anyhow::Result<String> {
    let mount = mount_of(path).with_context(|| path.display().to_string())?;
    Ok(mount.map_or_else(|| "unknown".to_owned(), |mount| mount.fs_type))
}

fn seconds(ticks: u64) -> f64 {
    float(ticks) / float(procfs::ticks_per_second())
}

fn mount_of(path: &Path) -> ProcResult<Option<MountInfo>> {
    Ok(deepest_mount(Process::myself()?.mountinfo()?.0, &path.canonicalize()?))
}

/// The deepest mount above `path`. Of several at the same point, the last one hides the others.
fn deepest_mount(mounts: Vec<MountInfo>, path: &Path) -> Option<MountInfo> {
    let above = mounts.into_iter().filter(|mount| path.starts_with(&mount.mount_point));
    above.max_by_key(|mount| mount.mount_point.components().count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_belongs_to_the_deepest_mount() {
        let mounts = [
            "1 0 0:1 / / rw - overlay o rw",
            "2 1 0:2 / /tmp rw shared:1 - tmpfs t rw",
            "3 1 0:3 / /tmp/disk rw - ext4 /dev/a rw",
        ]
        .map(|line| MountInfo::from_line(line).unwrap());
        let of = |path: &str| deepest_mount(mounts.to_vec(), Path::new(path)).unwrap().fs_type;
        assert_eq!(of("/tmp/disk/x"), "ext4");
        assert_eq!(of("/tmp/diskette"), "tmpfs");
        assert_eq!(of("/var"), "overlay");
    }

    #[test]
    fn this_process_and_machine_can_be_read() {
        let own = memory(std::process::id()).unwrap();
        assert!(own.resident > 0.0 && own.peak >= own.resident);
        let usage = usage(std::process::id()).unwrap();
        assert!(usage.cpu >= 0.0 && usage.switches >= 0.0);
        let twice = usage.plus(usage).since(usage);
        assert!((twice.writes - usage.writes).abs() < 0.5);
        assert!(busy_seconds().unwrap() > 0.0);
        assert_ne!(file_system(Path::new("/proc")).unwrap(), "unknown");
    }
}
