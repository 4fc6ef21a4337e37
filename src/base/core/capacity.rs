//! Measures how much memory and disk this process can use.

use std::fs::read_to_string;
use std::path::Path;

/// For versions 2 and 1 of control groups: the controller in `/proc/self/cgroup`, which also names its folder, the
/// file with the limit, and the rows of `memory.stat` with the memory that the kernel can't drop.
const CONTROL_GROUPS: [(&str, &str, [&str; 2]); 2] = [
    ("", "memory.max", ["anon", "shmem"]),
    ("memory", "memory.limit_in_bytes", ["total_rss", "total_shmem"]),
];

/// The memory of the machine with its swap, or that of the process's control group if that is less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// All of it, in bytes.
    pub total: u64,
    /// What programs don't use, in bytes.
    pub free: u64,
}

/// The memory at this moment. `None` without `/proc`.
pub fn memory() -> Option<Memory> {
    memory_from(|path| read_to_string(path).ok())
}

/// The free bytes on the disk of a folder. `None` if the file system doesn't report them.
pub fn free_disk(folder: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(folder).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

fn memory_from(read: impl Fn(&Path) -> Option<String>) -> Option<Memory> {
    let machine = read(Path::new("/proc/meminfo"))?;
    let bytes = |main, swap| Some((row(&machine, main)? + row(&machine, swap).unwrap_or(0)) * 1024);
    let mut total = bytes("MemTotal:", "SwapTotal:")?;
    let mut free = bytes("MemAvailable:", "SwapFree:")?;
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    for (controller, limit_file, used_rows) in CONTROL_GROUPS {
        let separator = format!(":{controller}:/");
        let own = groups.lines().find_map(|line| line.split_once(&separator));
        for group in own.into_iter().flat_map(|(_, path)| Path::new(path).ancestors()) {
            let folder = Path::new("/sys/fs/cgroup").join(controller).join(group);
            let limit = read(&folder.join(limit_file)).and_then(|text| text.trim().parse().ok());
            let Some(limit) = limit.filter(|limit: &u64| *limit <= total) else { continue };
            let rows = read(&folder.join("memory.stat")).unwrap_or_default();
            let used = used_rows.iter().filter_map(|name| row(&rows, name)).sum();
            total = limit;
            free = free.min(limit.saturating_sub(used));
        }
    }
    Some(Memory { total, free })
}

/// The number after the first word of the line that begins with this word.
fn row(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_counts() {
        let files = [
            (
                "/proc/meminfo",
                "MemTotal:  8 kB\nMemAvailable:  4 kB\nSwapTotal: 2 kB\nSwapFree: 1 kB",
            ),
            ("/sys/fs/cgroup/slice/unit/memory.max", "max\n"),
            ("/sys/fs/cgroup/slice/memory.max", "3000\n"),
            ("/sys/fs/cgroup/slice/memory.stat", "anon_thp 7\nanon 600\nshmem 400\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "900\n"),
            ("/sys/fs/cgroup/memory/memory.stat", "rss 5\ntotal_rss 100\n"),
        ];
        for (groups, total, free) in [
            ("0::/other", 10_240, 5120),
            ("0::/slice/unit", 3000, 2000),
            ("4:memory:/docker/abc\n0::/", 900, 800),
        ] {
            let found = memory_from(|path| {
                let mut all = files.into_iter().chain([("/proc/self/cgroup", groups)]);
                all.find(|(name, _)| Path::new(name) == path).map(|(_, text)| text.to_owned())
            });
            assert_eq!(found, Some(Memory { total, free }), "{groups}");
        }
    }
}
