//! Checks whether this host can have a pool.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fleet_types::standby::Support;
use tokio::time::timeout;

use super::disk::is_btrfs;
use super::fault::{Fault, Result};
use super::programs::command;
use crate::volumes::{Shelf, remapped_root};

const ANSWER_MAX: Duration = Duration::from_secs(10);

/// What the pool needs to know of the Engine.
#[derive(Clone)]
pub(super) struct EngineFacts {
    /// The folder with its data.
    pub folder: PathBuf,
    /// The user and the group that root in a container is on the host.
    pub root: (u32, u32),
    is_rootless: bool,
}

impl EngineFacts {
    pub(super) async fn ask() -> Result<Self> {
        let info = timeout(ANSWER_MAX, Shelf::connect()?.engine.info()).await;
        let info = info.map_err(|_late| Fault::failed("the Docker Engine doesn't answer"))??;
        Ok(Self {
            root: remapped_root(&info).unwrap_or_default(),
            is_rootless: info.security_options.iter().flatten().any(|name| name == "name=rootless"),
            folder: info.docker_root_dir.unwrap_or_default().into(),
        })
    }
}

pub(super) async fn check(engine: &EngineFacts, named_pool: Option<&Path>) -> Support {
    Support { obstacle: obstacle(engine, named_pool).await, root: engine.root }
}

async fn obstacle(engine: &EngineFacts, named_pool: Option<&Path>) -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("its agent doesn't run as root; run it as root, as the package does".into());
    }
    if engine.is_rootless || !engine.folder.join("volumes").is_dir() {
        let why = "its Docker Engine is rootless, or on another machine; \
                   run the agent beside an Engine that runs as root";
        return Some(why.into());
    }
    if let Some(pool) = named_pool.filter(|pool| !is_btrfs(pool)) {
        let pool = pool.display();
        return Some(format!(
            "its standby_pool {pool} is not a folder on Btrfs; mount one there, or remove the option"
        ));
    }

    let needs_file = named_pool.is_none() && !is_btrfs(&engine.folder);
    for (program, package, is_needed) in [
        ("btrfs", "btrfs-progs", true),
        ("mkfs.btrfs", "btrfs-progs", needs_file),
        ("mount", "mount (util-linux)", true),
        ("losetup", "mount (util-linux)", needs_file),
    ] {
        if is_needed && command(program).arg("--version").output().await.is_err() {
            return Some(format!("it lacks the program {program}; install {package}"));
        }
    }
    if needs_file && !has_btrfs() {
        return Some(
            "its kernel lacks Btrfs; install a kernel that has it, as Debian's does".into(),
        );
    }
    if needs_file && !Path::new("/dev/loop-control").exists() {
        let why = "it has no loop devices; run \"modprobe loop\", or set standby_pool to a folder on Btrfs";
        return Some(why.into());
    }
    None
}

/// The first mount loads the module.
fn has_btrfs() -> bool {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let modules = format!("/lib/modules/{}/modules.dep", release.trim());
    [("/proc/filesystems", "\tbtrfs\n"), (&modules, "/btrfs.ko")]
        .iter()
        .any(|(file, entry)| fs::read_to_string(file).is_ok_and(|text| text.contains(entry)))
}
