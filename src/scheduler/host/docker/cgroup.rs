//! Reads a container's control group, of version 1 or 2.
//!
//! The Engine's own statistics take a second and a request for each container. The files here take
//! microseconds, and need no rights. Sources: the kernel's `cgroup-v1` and `cgroup-v2` documents.

use std::fs;
use std::path::{Component, Path, PathBuf};

/// Version 1 shows a number near 2^63 for memory without a limit.
const NO_LIMIT: u64 = 1 << 62;

/// Why a control group can't be read. The text is for the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unreadable {
    #[error("the agent can't see the processes of containers; run it as root, on the host itself")]
    Process,
    #[error(
        "the agent can't read the {0} controller of the containers' cgroups; it must be enabled and mounted"
    )]
    Controller(&'static str),
}

/// A mounted hierarchy of control groups.
#[derive(Clone, Debug)]
pub(super) struct Mount {
    /// The group that is mounted.
    root: PathBuf,
    folder: PathBuf,
    /// The options with the controllers of version 1; `None` for version 2.
    options: Option<String>,
}

/// The hierarchies in the text of `/proc/self/mountinfo`.
pub(super) fn mounts(table: &str) -> Vec<Mount> {
    let all = table.lines().filter_map(|line| {
        let (place, kind) = line.split_once(" - ")?;
        let (mut place, mut kind) = (place.split(' '), kind.split(' '));
        let options = match kind.next()? {
            "cgroup" => Some(kind.nth(1)?.to_owned()),
            "cgroup2" => None,
            _ => return None,
        };
        Some(Mount { root: place.nth(3)?.into(), folder: place.next()?.into(), options })
    });
    all.collect()
}

/// The folder of one controller.
#[derive(Clone, Debug)]
enum Folder {
    V1(PathBuf),
    V2(PathBuf),
}

/// The folders of a container. On a host with both versions, each controller is in one of them.
#[derive(Clone, Debug)]
pub(super) struct Cgroup {
    cpu: Option<Folder>,
    memory: Option<Folder>,
    disk: Option<Folder>,
    pids: Option<Folder>,
}

/// What a control group has counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counters {
    pub cpu_micros: u64,
    pub memory: u64,
    pub memory_limit: Option<u64>,
    /// The bytes read and written.
    pub disk: Option<[u64; 2]>,
    pub pids: Option<u64>,
}

impl Cgroup {
    /// `groups` is the text of `/proc/PID/cgroup` for the first process of the container `id`.
    pub(super) fn find(groups: &str, id: &str, mounts: &[Mount]) -> Result<Self, Unreadable> {
        // In another namespace of processes, the number is that of some other process.
        if !groups.contains(id) {
            return Err(Unreadable::Process);
        }
        let find = |controller| folder(groups, id, mounts, controller);
        let of = |controller| {
            find(Some(controller)).map(Folder::V1).or_else(|| find(None).map(Folder::V2))
        };
        Ok(Self { cpu: of("cpuacct"), memory: of("memory"), disk: of("blkio"), pids: of("pids") })
    }

    pub(super) fn read(&self) -> Result<Counters, Unreadable> {
        let cpu_micros = self.cpu.as_ref().and_then(cpu).ok_or(Unreadable::Controller("cpu"))?;
        let (memory, memory_limit) =
            self.memory.as_ref().and_then(memory).ok_or(Unreadable::Controller("memory"))?;
        let pids = self.pids.as_ref();
        let pids = pids.and_then(|(Folder::V1(at) | Folder::V2(at))| number(at, "pids.current"));
        Ok(Counters {
            cpu_micros,
            memory,
            memory_limit,
            disk: self.disk.as_ref().and_then(disk),
            pids,
        })
    }
}

/// The container's folder for a controller of version 1, or with `None` for version 2.
fn folder(groups: &str, id: &str, mounts: &[Mount], controller: Option<&str>) -> Option<PathBuf> {
    let is_it = |list: Option<&str>| match (list, controller) {
        (Some(list), Some(controller)) => list.split(',').any(|name| name == controller),
        (list, controller) => list == controller,
    };
    let group = groups.lines().find_map(|line| {
        let (list, group) = line.split_once(':')?.1.split_once(':')?;
        is_it(Some(list).filter(|list| !list.is_empty())).then_some(Path::new(group))
    })?;
    // A program such as systemd moves itself into a group below the container's.
    let has_id =
        |path: &&Path| path.file_name().is_some_and(|name| name.to_string_lossy().contains(id));
    let group = group.ancestors().filter(has_id).last()?;
    mounts.iter().filter(|mount| is_it(mount.options.as_deref())).find_map(|mount| {
        let below = group.strip_prefix(&mount.root).ok()?;
        let is_inside = below.components().all(|part| part != Component::ParentDir);
        // A later mount may hide this one.
        Some(mount.folder.join(below)).filter(|folder| is_inside && folder.exists())
    })
}

fn text(folder: &Path, file: &str) -> Option<String> {
    fs::read_to_string(folder.join(file)).ok()
}

fn number(folder: &Path, file: &str) -> Option<u64> {
    text(folder, file)?.trim().parse().ok()
}

/// A number in a file with a name and a number on each line.
fn field(folder: &Path, file: &str, name: &str) -> Option<u64> {
    let text = text(folder, file)?;
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

fn cpu(folder: &Folder) -> Option<u64> {
    match folder {
        Folder::V1(at) => Some(number(at, "cpuacct.usage")? / 1000),
        Folder::V2(at) => field(at, "cpu.stat", "usage_usec"),
    }
}

/// The use and the limit. As in `docker stats`, cached files that were not used lately don't count.
fn memory(folder: &Folder) -> Option<(u64, Option<u64>)> {
    let (at, [all, inactive, limit]) = match folder {
        Folder::V1(at) => {
            (at, ["memory.usage_in_bytes", "total_inactive_file", "memory.limit_in_bytes"])
        }
        Folder::V2(at) => (at, ["memory.current", "inactive_file", "memory.max"]),
    };
    let (all, inactive) = (number(at, all)?, field(at, "memory.stat", inactive)?);
    Some((
        all.checked_sub(inactive).unwrap_or(all),
        number(at, limit).filter(|bytes| *bytes < NO_LIMIT),
    ))
}

fn disk(folder: &Folder) -> Option<[u64; 2]> {
    let (text, names) = match folder {
        Folder::V1(at) => {
            (text(at, "blkio.throttle.io_service_bytes_recursive")?, ["Read", "Write"])
        }
        Folder::V2(at) => (text(at, "io.stat")?, ["rbytes", "wbytes"]),
    };
    Some(names.map(|name| {
        let devices = text.lines().filter_map(|line| {
            line.split([' ', '=']).skip_while(|word| *word != name).nth(1)?.parse::<u64>().ok()
        });
        devices.fold(0, u64::saturating_add)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPECTED: Counters = Counters {
        cpu_micros: 5_000,
        memory: 700,
        memory_limit: None,
        disk: Some([11, 22]),
        pids: Some(3),
    };

    fn read(table: &str, groups: &str, files: &[(String, &str)]) -> Result<Counters, Unreadable> {
        let root = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        let table = table.replace("/sys/fs/cgroup", root.path().to_str().unwrap());
        Cgroup::find(groups, "c0ffee", &mounts(&table))?.read()
    }

    #[test]
    fn version_2_is_read_with_either_driver() {
        let table = "25 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
            35 24 0:30 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n";
        for (group, below) in
            [("system.slice/docker-c0ffee.scope", "/init.scope"), ("docker/c0ffee", "")]
        {
            let mut files = [
                ("cpu.stat", "usage_usec 5000\nuser_usec 4000\nsystem_usec 1000\n"),
                ("memory.stat", "anon 600\nfile 400\ninactive_file 300\nactive_file 100\n"),
                (
                    "io.stat",
                    "8:0 rbytes=10 wbytes=20 rios=1 wios=2 dbytes=9\n8:16 rbytes=1 wbytes=2\n",
                ),
                ("pids.current", "3\n"),
                ("memory.max", "max\n"),
                ("memory.current", "1000\n"),
            ]
            .map(|(name, content)| (format!("{group}/{name}"), content));
            let groups = format!("0::/{group}{below}\n");
            assert_eq!(read(table, &groups, &files), Ok(EXPECTED));
            files[4].1 = "4096\n";
            assert_eq!(read(table, &groups, &files).unwrap().memory_limit, Some(4096));
            assert_eq!(read(table, &groups, &files[..5]), Err(Unreadable::Controller("memory")));
            assert_eq!(read(table, "0::/user.slice\n", &files), Err(Unreadable::Process));
            let outside = format!("0::/../{group}\n");
            assert_eq!(read(table, &outside, &files), Err(Unreadable::Controller("cpu")));
        }
    }

    #[test]
    fn version_1_wins_on_a_host_with_both() {
        let table = "30 29 0:26 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n\
            31 29 0:27 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n\
            32 29 0:28 /docker /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
            33 29 0:29 / /sys/fs/cgroup/blkio rw - cgroup cgroup rw,blkio\n";
        let groups = ["4:blkio", "3:memory", "2:cpu,cpuacct", "0:"]
            .map(|hierarchy| format!("{hierarchy}:/docker/c0ffee\n"));
        let files = [
            ("unified/docker/c0ffee/cpu.stat", "usage_usec 1\n"),
            ("unified/docker/c0ffee/pids.current", "3\n"),
            ("cpu,cpuacct/docker/c0ffee/cpuacct.usage", "5000000\n"),
            ("memory/c0ffee/memory.usage_in_bytes", "1000\n"),
            ("memory/c0ffee/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/c0ffee/memory.stat", "inactive_file 1\ntotal_inactive_file 300\n"),
            (
                "blkio/docker/c0ffee/blkio.throttle.io_service_bytes_recursive",
                "8:0 Read 11\n8:0 Write 22\n8:0 Sync 33\n8:0 Total 33\nTotal 33\n",
            ),
        ];
        assert_eq!(
            read(table, &groups.concat(), &files.map(|(a, b)| (a.to_owned(), b))),
            Ok(EXPECTED)
        );
    }
}
