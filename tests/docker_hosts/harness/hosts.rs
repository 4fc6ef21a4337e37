//! All hosts of one test: boots them, prints their logs after a failure, and removes them.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::{Engine, Host, Output};
use crate::harness::{program, skip};

/// The script that creates the hosts.
pub(super) const ENGINES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/hosts/engines");

/// The hosts h1 to hN on one network. Dropping this removes them.
pub(crate) struct Hosts<const N: usize> {
    all: [Host; N],
    folder: Folder,
}

impl<const N: usize> Hosts<N> {
    /// Boots a host for each Engine, and waits until all Engines answer and have the image `box:1`
    /// (busybox). Skips the test and returns `None` if this machine can't run them.
    pub(crate) fn boot(engines: [Engine; N]) -> Option<Self> {
        Self::boot_with(engines, &[])
    }

    /// Like [`Hosts::boot`], with options for every `dockerd`.
    pub(crate) fn boot_with(engines: [Engine; N], dockerd_options: &[&str]) -> Option<Self> {
        if let Some(reason) = reason_to_skip(&engines) {
            skip(std::thread::current().name().unwrap_or("docker_hosts"), &reason);
            return None;
        }
        let folder = Folder::create();
        let all = std::array::from_fn(|index| Host::new(index + 1, &folder.path));
        let hosts = Self { all, folder };

        // `up` creates the network with the first host, and `back` adds a host to it.
        let boot = |verb: &str, index: usize| {
            let engine = format!("--engine={}", engines[index].version());
            hosts.all[index].control(verb, &[&[engine.as_str(), "--"], dockerd_options].concat());
        };
        boot("up", 0);
        std::thread::scope(|scope| {
            for index in 1..N {
                scope.spawn(move || boot("back", index));
            }
        });
        Some(hosts)
    }

    /// The hosts, in the order of their Engines.
    pub(crate) fn all(&self) -> &[Host; N] {
        &self.all
    }

    /// A folder for the tools of a test. It has the same path on all hosts, and every user can read
    /// it. The files of a user belong below a host's own `/srv`.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder.path
    }
}

impl<const N: usize> Drop for Hosts<N> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.all.iter().for_each(Host::print_logs);
        }
    }
}

fn reason_to_skip(engines: &[Engine]) -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("this needs root".to_owned());
    }
    engines.iter().find_map(|engine| {
        let mut command = Command::new(ENGINES);
        let answer = Output::of(command.args(["has", engine.version()]), "engines has".to_owned());
        (!answer.succeeded()).then_some(answer.stderr)
    })
}

/// The temporary folder of a test, with the files of its hosts.
struct Folder {
    path: PathBuf,
    /// A shell that removes the hosts and the folder when its standard input closes. The kernel
    /// closes that also if the test program is killed, when no destructor runs.
    cleaner: Child,
}

impl Folder {
    fn create() -> Self {
        let path = TempDir::with_prefix("portolan-hosts-").expect("a temporary folder").keep();
        let cleaner = Command::new("sh")
            .args(["-c", r#"read -r _; HOSTS="$1/hosts" "$0" down && rm -rf "$1""#, ENGINES])
            .arg(&path)
            .stdin(Stdio::piped())
            .process_group(0) // Ctrl-C must not end it together with the test program.
            .spawn()
            .expect("sh starts");
        let folder = Self { path, cleaner };
        fs::set_permissions(&folder.path, Permissions::from_mode(0o755)).expect("a new mode");
        fs::create_dir(folder.path.join("bin")).expect("a folder for the program");
        let program = program().canonicalize().expect("the program under test exists");
        symlink(program, folder.path.join("bin/portolan")).expect("a link to the program");
        folder
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // `wait` closes standard input first.
        let removed = self.cleaner.wait().is_ok_and(|status| status.success());
        assert!(removed || std::thread::panicking(), "{} is left over", self.path.display());
    }
}
