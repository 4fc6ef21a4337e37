//! Reads the kernel's tables of mounts, to find the bind mounts of a dataset and the containers that have it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use engines::files::is_hash;

use super::layout::{LIVE, PATHS, VOLUMES, names};

/// A line of `mountinfo`.
#[derive(Debug)]
pub(super) struct Mount {
    /// The path inside its file system.
    root: PathBuf,
    pub point: PathBuf,
    pub device: PathBuf,
}

impl Mount {
    /// The mounts that the agent sees.
    pub(super) fn all() -> io::Result<Vec<Self>> {
        Ok(parse(&fs::read("/proc/self/mountinfo")?))
    }

    /// What this mounts of the writable subvolume in the folder `dataset`.
    pub(super) fn place_in(&self, dataset: &str) -> Option<&Path> {
        let mut components = self.root.iter();
        components.find(|name| *name == dataset)?;
        let is_live = components.next()?.to_str()?.starts_with(LIVE);
        is_live.then_some(components.as_path())
    }

    /// Whether this is the Engine's own mount of a volume, at `NAME/_data`.
    pub(super) fn is_of_volume(&self) -> bool {
        let name = self.point.parent().and_then(Path::file_name).unwrap_or_default();
        let is_named = self.root.ends_with(Path::new(VOLUMES).join(name));
        self.point.ends_with("_data") && (is_named || name.to_str().is_some_and(is_hash))
    }

    /// Whether this is a mount of the host, which a container sees only because it mounts a folder above it, as monitors do.
    fn is_seen_through_host(&self, place: &Path, all: &[Self]) -> bool {
        if self.is_of_volume() {
            let mut above = self.point.ancestors().skip(2).filter(|path| path.parent().is_some());
            return above.any(|path| all.iter().any(|host| host.point == path));
        }
        let Ok(path) = place.strip_prefix(PATHS) else { return false };
        all.iter().any(|host| host.point != Path::new("/") && host.point.join(path) == self.point)
    }
}

fn parse(table: &[u8]) -> Vec<Mount> {
    table.split(|byte| *byte == b'\n').filter_map(parse_line).collect()
}

fn parse_line(line: &[u8]) -> Option<Mount> {
    let mut fields = line.split(|byte| *byte == b' ');
    let root = unescape(fields.nth(3)?);
    let point = unescape(fields.next()?);
    let device = unescape(fields.skip_while(|field| *field != b"-").nth(2)?);
    Some(Mount { root, point, device })
}

/// The kernel writes a space as `\040`.
fn unescape(field: &[u8]) -> PathBuf {
    let mut pieces = field.split(|byte| *byte == b'\\');
    let mut bytes = pieces.next().unwrap_or_default().to_vec();
    for (digits, rest) in pieces.filter_map(|piece| piece.split_at_checked(3)) {
        bytes.push(u8::from_str_radix(&String::from_utf8_lossy(digits), 8).unwrap_or(b'?'));
        bytes.extend(rest);
    }
    OsString::from_vec(bytes).into()
}

/// The processes that have the writable data in the folder `dataset`, by the ids of their containers.
pub(super) fn containers_with(dataset: &str) -> io::Result<BTreeMap<String, Vec<i32>>> {
    let own = fs::read_link("/proc/self/ns/mnt")?;
    let mut has_data = BTreeMap::from([(own, false)]);
    let mut containers = BTreeMap::<_, Vec<_>>::new();

    // A process may end at any time, so a file that can't be read is no error.
    for process in names(Path::new("/proc"))?.iter().filter_map(|name| name.parse::<i32>().ok()) {
        let folder = Path::new("/proc").join(process.to_string());
        let groups = fs::read_to_string(folder.join("cgroup")).unwrap_or_default();
        let Some(id) = container_id(&groups) else { continue };
        let Ok(namespace) = fs::read_link(folder.join("ns/mnt")) else { continue };
        if !has_data.contains_key(&namespace) {
            let Ok(table) = fs::read(folder.join("mountinfo")) else { continue };
            has_data.insert(namespace.clone(), uses(&parse(&table), dataset));
        }
        if has_data[&namespace] {
            containers.entry(id.to_owned()).or_default().push(process);
        }
    }
    Ok(containers)
}

fn uses(mounts: &[Mount], dataset: &str) -> bool {
    mounts.iter().any(|mount| {
        mount.place_in(dataset).is_some_and(|place| !mount.is_seen_through_host(place, mounts))
    })
}

fn container_id(groups: &str) -> Option<&str> {
    groups.rsplit(|sign: char| !sign.is_ascii_hexdigit()).find(|word| word.len() == 64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(mounts: &[(&str, &str)]) -> Vec<Mount> {
        let lines = mounts.iter().map(|(root, point)| {
            format!("75 53 0:44 {root} {point} rw shared:1 - btrfs /dev/loop0 rw")
        });
        parse(lines.collect::<Vec<_>>().join("\n").as_bytes())
    }

    #[test]
    fn escaped_paths_are_read() {
        let mounts = table(&[("/", r"/my\040data\134")]);
        assert_eq!(mounts[0].point, Path::new(r"/my data\"));
        assert_eq!(mounts[0].device, Path::new("/dev/loop0"));
    }

    #[test]
    fn only_a_mount_of_the_writable_data_is_a_use() {
        for (root, point, expected) in [
            ("/p.1/live-2/volumes/db", "/data", true),
            ("/@/pool/p.1/live-2/paths/srv/a", "/srv/a", true),
            ("/p.1/live-2/paths/srv/a", "/host/srv/a", false),
            ("/p.1/live-2/volumes/db", "/host/var/lib/docker/volumes/db/_data", false),
            ("/p.1/live-2/volumes/db", "/host/site/_data", true),
            ("/p.1/live-2/volumes/db", "/db/_data", true),
            ("/p.1/old/17/volumes/db", "/data", false),
            ("/p.2/live-2/volumes/db", "/data", false),
        ] {
            let mounts = table(&[("/", "/"), ("/", "/host"), (root, point)]);
            assert_eq!(uses(&mounts, "p.1"), expected, "{root} at {point}");
        }
    }
}
