//! A disk that can lose power, ignore flushes, fail, be slow or be full. It is an ext4 file system
//! on a loop device, whose backing file this process serves over FUSE.
//!
//! The mounts are in a separate mount namespace, and a program must be started in that namespace to
//! see the disk (see [`Program::mounts`](super::process::Program::mounts)). The mounts therefore
//! disappear with this process. So does the content, which is only in memory.

use std::fs::{self, File, OpenOptions};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use fuser::{Config, Session, SessionACL};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::LabError;
use super::disk_file::{Content, DiskFile, Faults, NAME};
use super::namespace::Namespace;
use super::tools::run;

/// Which unflushed writes a power cut loses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    /// All unflushed writes are lost.
    Drop,
    /// Some writes are lost completely, and the others survive.
    Subset,
    /// Some sectors of each write are lost.
    Torn,
    /// No write is lost.
    Nothing,
}

/// How a disk fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskFault {
    /// The disk loses power.
    Power(Loss),
    /// Every write fails.
    FailedWrite,
    /// Every flush fails.
    FailedFlush,
    /// The disk acknowledges flushes without performing them. The next power cut reveals it.
    Lies,
    /// Every write and flush is delayed.
    Slow {
        /// The delay in microseconds.
        delay_us: u64,
    },
    /// Every flush is delayed, as on a spinning disk. A power cut is then likely to hit unflushed
    /// writes.
    SlowFlush {
        /// The delay in microseconds.
        delay_us: u64,
    },
    /// The disk is full, except for a few hundred kilobytes that ext4 reserves for its metadata.
    Full,
}

/// The writes that were in flight when the power was cut.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerCutLoss {
    /// The number of unflushed writes.
    pub writes: u64,
    /// The number of 512-byte sectors in those writes.
    pub sectors: u64,
    /// The number of those sectors that reached the disk anyway.
    pub sectors_kept: u64,
}

/// The requests that a disk has received so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// The number of reads.
    pub reads: u64,
    /// The number of writes.
    pub writes: u64,
    /// The number of flushes.
    pub flushes: u64,
    /// The number of writes and flushes that failed.
    pub failed: u64,
}

/// A disk with an ext4 file system, mounted in its own mount namespace.
#[derive(Debug)]
pub struct Disk {
    /// The mount point.
    folder: PathBuf,
    /// The FUSE mount that contains the backing file.
    backing_dir: PathBuf,
    mounts: Namespace,
    content: Arc<Mutex<Content>>,
    server: Option<JoinHandle<std::io::Result<()>>>,
}

impl std::fmt::Debug for Content {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Content").field("counts", &self.counts).finish_non_exhaustive()
    }
}

impl Disk {
    /// Creates a disk and mounts it at `folder`, which is created if necessary. The seed and the
    /// writes determine what survives a power cut.
    ///
    /// # Errors
    ///
    /// Fails if this process may not mount, or if FUSE, loop devices or `mkfs.ext4` are missing.
    pub fn new(folder: &Path, mebibytes: usize, seed: u64) -> Result<Self, LabError> {
        let to_error = |error: std::io::Error| LabError::new(folder.display(), error);
        let backing_dir = folder.with_extension("behind");
        fs::create_dir_all(folder).map_err(to_error)?;
        fs::create_dir_all(&backing_dir).map_err(to_error)?;
        let mounts = Namespace::mounts()?;
        let content = Arc::new(Mutex::new(Content::new(mebibytes << 20, seed)));
        let server = serve(&mounts, &backing_dir, Arc::clone(&content))?;
        let folder = folder.to_owned();
        let disk = Self { folder, backing_dir, mounts, content, server: Some(server) };
        let options = "nodiscard,lazy_itable_init=1,lazy_journal_init=1";
        let file = disk.file();
        run(disk.mounts.command("mkfs.ext4").args(["-q", "-F", "-m0", "-E", options]).arg(file))?;
        disk.mount()?;
        Ok(disk)
    }

    /// Returns the mount point inside the disk's namespace.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the path of the disk's mount namespace. It is valid as long as this value lives.
    pub fn mounts(&self) -> PathBuf {
        self.mounts.path()
    }

    /// Returns a command that runs `program` in the disk's mount namespace.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        self.mounts.command(program)
    }

    /// Cuts the power. `loss` selects the unflushed data that is lost, and all later requests fail.
    /// The caller should kill the processes that use the disk and then call [`Disk::repair`].
    pub fn cut_power(&self, loss: Loss) -> PowerCutLoss {
        self.content.lock().cut_power(loss)
    }

    /// Injects a fault. Faults accumulate until [`Disk::heal`] is called.
    ///
    /// # Errors
    ///
    /// Fails if the disk can't be filled.
    pub fn fail(&self, fault: DiskFault) -> Result<(), LabError> {
        match fault {
            DiskFault::Power(loss) => drop(self.cut_power(loss)),
            DiskFault::FailedWrite => self.content.lock().faults.fail_writes = true,
            DiskFault::FailedFlush => self.content.lock().faults.fail_flushes = true,
            DiskFault::Lies => self.content.lock().faults.ignore_flushes = true,
            DiskFault::Slow { delay_us } => {
                self.content.lock().faults.delay = Duration::from_micros(delay_us);
            }
            DiskFault::SlowFlush { delay_us } => {
                self.content.lock().faults.flush_delay = Duration::from_micros(delay_us);
            }
            DiskFault::Full => self.fill()?,
        }
        Ok(())
    }

    /// Removes all faults and frees the space. A file system that has seen an error stays read-only
    /// until [`Disk::repair`] is called.
    ///
    /// # Errors
    ///
    /// Fails if the filler file can't be removed.
    pub fn heal(&self) -> Result<(), LabError> {
        self.content.lock().faults = Faults::default();
        run(self.mounts.command("rm").arg("-f").arg(self.filler_file())).map(drop)
    }

    /// Restores the power, removes all faults, checks and remounts the file system, and frees the
    /// space. No process may be using the disk.
    ///
    /// # Errors
    ///
    /// Fails if the disk is still in use or its file system can't be repaired.
    pub fn repair(&self) -> Result<(), LabError> {
        run(self.mounts.command("umount").arg(&self.folder))?;
        self.content.lock().faults = Faults::default();
        // Status 1 means that errors were corrected. Without `-f`, e2fsck would only replay the
        // journal.
        let script = "e2fsck -fy \"$0\" || [ $? -lt 4 ]";
        run(self.mounts.command("sh").args(["-c", script]).arg(self.file()))?;
        self.mount()?;
        self.heal()
    }

    /// Returns the number of unflushed writes.
    pub fn unflushed(&self) -> usize {
        self.content.lock().unflushed()
    }

    /// Returns the request counters.
    pub fn counts(&self) -> Counts {
        self.content.lock().counts
    }

    fn mount(&self) -> Result<(), LabError> {
        run(self.mounts.command("mount").args(["-o", "loop"]).arg(self.file()).arg(&self.folder))
            .map(drop)
    }

    fn fill(&self) -> Result<(), LabError> {
        // Each attempt writes until the disk is full. Its sync frees the space that ext4 had
        // reserved for delayed allocation, so the next attempt fills that too.
        let script =
            "for n in 1 2 3; do cat /dev/zero >>\"$0\"; sync -f \"$0\"; done; [ -s \"$0\" ]";
        run(self.mounts.command("sh").args(["-c", script]).arg(self.filler_file())).map(drop)
    }

    fn filler_file(&self) -> PathBuf {
        self.folder.join("ballast")
    }

    fn file(&self) -> PathBuf {
        self.backing_dir.join(NAME)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Errors are ignored. The unmount finishes even if the kernel's last writes aren't served.
        drop(run(self.mounts.command("umount").arg("-l").arg(&self.folder)));
        drop(run(self.mounts.command("umount").arg("-l").arg(&self.backing_dir)));
        if let Some(server) = self.server.take() {
            // The thread ends when the kernel releases the file, which a process on the disk may
            // delay.
            drop(server);
        }
    }
}

/// Mounts a disk's backing file and serves it on a separate thread.
fn serve(
    mounts: &Namespace,
    backing_dir: &Path,
    content: Arc<Mutex<Content>>,
) -> Result<JoinHandle<std::io::Result<()>>, LabError> {
    let to_error = |error: std::io::Error| LabError::new("/dev/fuse", error);
    let device = OpenOptions::new().read(true).write(true).open("/dev/fuse").map_err(to_error)?;
    mount_fuse(mounts, backing_dir, &device)?;
    let session = Session::from_fd(
        DiskFile(content),
        OwnedFd::from(device),
        SessionACL::All,
        Config::default(),
    );
    let session = session.map_err(to_error)?;
    std::thread::Builder::new()
        .name("disk".to_owned())
        .spawn(move || session.run())
        .map_err(to_error)
}

/// Mounts the FUSE file system. The kernel identifies the connection by a file descriptor of the
/// `mount` process, so the device is passed as its standard input.
fn mount_fuse(mounts: &Namespace, backing_dir: &Path, device: &File) -> Result<(), LabError> {
    let input = device.try_clone().map_err(|error| LabError::new("/dev/fuse", error))?;
    let options = "fd=0,rootmode=40000,user_id=0,group_id=0,allow_other";
    let mut command = mounts.command("mount");
    command.args(["-i", "-t", "fuse", "-o", options, "faultdisk"]).arg(backing_dir);
    let output = command.stdin(Stdio::from(input)).stderr(Stdio::piped()).output();
    let output = output.map_err(|error| LabError::new("mount", error))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(LabError::new("mounting a disk's backing file", stderr))
}
