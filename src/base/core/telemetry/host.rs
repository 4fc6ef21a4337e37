//! Reads the memory, processors, disk, names and versions of the host.

use std::collections::BTreeMap;
use std::path::Path;

use procfs::{Current as _, Uptime};

/// Maximum number of bytes that are read from a file in `/proc`. Even on a host with a thousand
/// processors, these files are shorter.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Bytes in a kibibyte, the unit of `/proc/meminfo`.
const KIB: u64 = 1024;

/// A description of the host. Fields that can't be read are empty or zero.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Host {
    /// The host's memory.
    pub memory: Memory,
    /// The host's processors.
    pub cpus: Vec<Cpu>,
    /// The file system of the data directory.
    pub disk: Disk,
    /// The host's name.
    pub name: String,
    /// Seconds since the host was booted.
    pub uptime: u64,
    /// When the host was booted, in seconds since 1970.
    pub boot_time: u64,
    /// The number of processes.
    pub processes: u64,
    /// The distribution, such as `debian`.
    pub platform: String,
    /// The distributions that this distribution is based on.
    pub platform_family: String,
    /// The version of the distribution.
    pub platform_version: String,
    /// The version of the kernel.
    pub kernel: String,
    /// The content of `/etc/machine-id`, or else the id of this boot.
    pub id: String,
    /// The errors of the files that could not be read.
    pub errors: Vec<String>,
}

/// The rows of `/proc/meminfo`, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory(BTreeMap<String, u64>);

impl Memory {
    /// The value of a row, or 0 if there is no such row.
    pub fn row(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or_default()
    }
}

/// The rows of one processor in `/proc/cpuinfo`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cpu(BTreeMap<String, String>);

impl Cpu {
    /// The value of a row, or an empty text if there is no such row.
    pub fn row(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

/// The size of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// Its size in bytes.
    pub total: u64,
    /// Free bytes that unprivileged programs can use.
    pub available: u64,
    /// Used bytes.
    pub used: u64,
    /// The number of inodes.
    pub inodes: u64,
    /// The number of free inodes.
    pub inodes_free: u64,
}

/// Describes the host. `data` is a path in the file system that [`Host::disk`] describes.
///
/// This function takes about a millisecond, but it may block for a long time if the disk doesn't
/// respond.
pub fn host(data: &Path) -> Host {
    let mut errors = Vec::new();
    let mut text = |path: &str| {
        read(path).unwrap_or_else(|error| {
            errors.push(format!("{path}: {error}"));
            String::new()
        })
    };
    let release = pairs(&text("/etc/os-release"), '=');
    let word = |name: &str| release.get(name).map_or("", |it| it.trim_matches('"')).to_owned();
    let mut host = Host {
        memory: Memory(memory(&text("/proc/meminfo"))),
        cpus: cpus(&text("/proc/cpuinfo")),
        name: text("/proc/sys/kernel/hostname").trim().to_owned(),
        uptime: Uptime::current().map_or(0, |found| found.uptime_duration().as_secs()),
        boot_time: procfs::boot_time_secs().unwrap_or_default(),
        processes: procfs::process::all_processes().map_or(0, |all| all.flatten().count() as u64),
        platform: word("ID"),
        platform_family: word("ID_LIKE"),
        platform_version: word("VERSION_ID"),
        kernel: text("/proc/sys/kernel/osrelease").trim().to_owned(),
        // A system without systemd, such as a container, may lack the first file.
        id: std::fs::read_to_string("/etc/machine-id")
            .unwrap_or_else(|_| text("/proc/sys/kernel/random/boot_id"))
            .trim()
            .to_owned(),
        ..Host::default()
    };
    match rustix::fs::statvfs(data) {
        Ok(found) => host.disk = disk(&found),
        Err(error) => errors.push(format!("{}: {error}", data.display())),
    }
    host.errors = errors;
    host
}

fn read(path: &str) -> std::io::Result<String> {
    use std::io::Read as _;

    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Parses lines of the form `name<separator>value`. If a name is repeated, only its first line is
/// used.
fn pairs(text: &str, separator: char) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    for (name, value) in text.lines().filter_map(|line| line.split_once(separator)) {
        all.entry(name.trim().to_owned()).or_insert_with(|| value.trim().to_owned());
    }
    all
}

fn memory(text: &str) -> BTreeMap<String, u64> {
    let rows = pairs(text, ':').into_iter().filter_map(|(name, value)| {
        let (number, unit) = value.split_once(' ').unwrap_or((&value, ""));
        let factor = if unit == "kB" { KIB } else { 1 };
        Some((name, number.parse::<u64>().ok()?.saturating_mul(factor)))
    });
    rows.collect()
}

fn cpus(text: &str) -> Vec<Cpu> {
    let blocks = text.split("\n\n").map(|block| pairs(block, ':'));
    blocks.filter(|rows| rows.contains_key("processor")).map(Cpu).collect()
}

fn disk(found: &rustix::fs::StatVfs) -> Disk {
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Disk {
        total: bytes(found.f_blocks),
        available: bytes(found.f_bavail),
        used: bytes(found.f_blocks.saturating_sub(found.f_bfree)),
        inodes: found.f_files,
        inodes_free: found.f_ffree,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_can_be_described() {
        let host = host(Path::new("/"));
        assert!(host.memory.row("MemTotal") > 1 << 20, "{host:?}");
        assert!(!host.cpus.is_empty() && host.disk.total > 0 && host.boot_time > 0);
        assert!(!host.name.is_empty() && !host.kernel.is_empty() && host.processes > 0);
    }

    #[test]
    fn memory_units_and_processors_are_parsed() {
        let rows = memory("MemTotal:       2 kB\nHugePages_Total: 3\nbroken\n");
        assert_eq!((rows["MemTotal"], rows["HugePages_Total"]), (2048, 3));
        let found = cpus("processor\t: 0\nmodel name\t: A: b\n\nprocessor\t: 1\n\nSerial: x\n");
        assert_eq!(found.len(), 2);
        assert_eq!((found[0].row("model name"), found[1].row("none")), ("A: b", ""));
    }

    #[test]
    fn unreadable_files_are_reported() {
        let host = host(Path::new("/no/such/folder"));
        assert!(host.errors.iter().any(|error| error.starts_with("/no/such/folder: ")));
        assert_eq!(host.disk, Disk::default());
    }
}
