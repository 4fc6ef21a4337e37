//! The pool's file system: creates and mounts its file, makes that grow, and says when it is too full.
//!
//! The file system is as large as the disk allows, so that services see the disk's free space. But the file takes only its *reserved*
//! beginning of the disk: what Btrfs has allocated, and some headroom. A write beyond that would fail on a full disk with an I/O error.
//! So the file system shrinks towards the reserved part as the disk fills, and services get the usual error for a lack of space.
//!
//! Btrfs divides a disk into chunks for data and for metadata, from its beginning on. It fails when it needs a chunk and no space is
//! unallocated, whatever `df` shows. So the reserved part grows by its unallocated space.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::fs::{CWD, FallocateFlags, RenameFlags};
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::disk;
use super::fault::{Fault, Result};
use super::layout::names;
use super::mounts::Mount;
use super::programs::run;
use crate::files::remove_all;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const POOL_BYTES_MIN: u64 = 256 * MIB;
/// Btrfs has little use for less.
const STEP_BYTES_MIN: u64 = 32 * MIB;
/// ext4 has no files of 16 TiB.
const FILE_BYTES_MAX: u64 = 15 << 40;
/// The least size of new chunks that the kernel takes. Its default would reserve gigabytes for a small project.
const CHUNK_BYTES: u64 = 256 * MIB;
/// The extension of the file beside the pool's with the length of the reserved part. Without it, all is reserved.
const RESERVED: &str = "reserved";
/// The time between two checks of the space during a copy.
const COPY_PAUSE: Duration = Duration::from_millis(50);

/// The size of a file system, and its free bytes.
#[derive(Clone, Copy, Debug)]
struct Space {
    size: u64,
    free: u64,
}

impl Space {
    fn of(path: &Path) -> io::Result<Self> {
        let found = rustix::fs::statvfs(path)?;
        let size = found.f_blocks.saturating_mul(found.f_frsize);
        Ok(Self { size, free: found.f_bavail.saturating_mul(found.f_frsize) })
    }

    /// What the standby may take of this disk. The rest is for images, logs and other volumes.
    fn spare(self) -> u64 {
        self.free.saturating_sub(self.margin())
    }

    fn margin(self) -> u64 {
        (self.size / 20).min(2 * GIB)
    }

    /// The new size of a file system on this disk, if the present one is too far from what the disk can back.
    fn resized(self, present: u64, reserved: u64) -> Option<u64> {
        let wanted = (reserved + self.spare() / MIB * MIB).min(FILE_BYTES_MAX.max(reserved));
        let is_too_large = present > reserved + self.free.saturating_sub(self.margin() / 2);
        let is_too_small =
            present < reserved || present + (self.margin() / 2).max(STEP_BYTES_MIN) < wanted;
        (is_too_large || is_too_small).then_some(wanted)
    }

    /// How much a pool of this size keeps unallocated, on this disk.
    fn headroom(self, pool: u64) -> u64 {
        (pool / 5).max(GIB).min(self.size / 20).max(128 * MIB)
    }

    /// By how much a pool on this disk grows, so that it has its headroom after `coming` more bytes.
    fn growth(self, pool: u64, unallocated: u64, coming: u64) -> u64 {
        let headroom = self.headroom(pool.saturating_add(coming));
        let missing = headroom.saturating_add(coming).saturating_sub(unallocated);
        let step = missing.saturating_add(headroom / 4).min(self.spare()) / MIB * MIB;
        if missing == 0 || step < STEP_BYTES_MIN { 0 } else { step }
    }
}

/// The pool, ready for use.
pub(super) struct Room {
    /// The folder with the datasets.
    pub root: PathBuf,
    /// The pool's file, if it has one.
    image: Option<PathBuf>,
    device: PathBuf,
    /// The folder in which the kernel counts the chunks.
    counters: Option<PathBuf>,
    /// The length of the reserved part of the file.
    reserved: AtomicU64,
    /// Held while the pool changes its size. The value says whether the agent stops.
    growing: Mutex<bool>,
}

impl Room {
    /// A pool in a folder of a Btrfs file system.
    fn in_folder(root: &Path) -> Result<Self> {
        let root = root.canonicalize()?;
        let around = Mount::all()?.into_iter().filter(|mount| root.starts_with(&mount.point));
        let mount = around.max_by_key(|mount| mount.point.as_os_str().len());
        let device = mount.map_or_default(|mount| mount.device);
        Ok(Self {
            root,
            image: None,
            counters: counters(&device),
            device,
            reserved: u64::MAX.into(),
            growing: Mutex::new(false),
        })
    }

    /// A pool that is a subvolume. `btrfs receive` finds no parent below a bind mount of a plain folder, so the pool is then mounted
    /// at `point` by itself.
    pub(super) async fn in_subvolume(root: &Path, point: &Path) -> Result<Self> {
        /// The inode at the top of each subvolume.
        const TOP: u64 = 256;
        let real = root.canonicalize()?;
        let around = Mount::all()?.into_iter().filter(|mount| real.starts_with(&mount.point));
        let mount = around.max_by_key(|mount| mount.point.as_os_str().len());
        if mount.is_none_or(|mount| fs::metadata(mount.point).is_ok_and(|top| top.ino() == TOP)) {
            return Self::in_folder(root);
        }

        disk::create_private(point)?;
        let point = point.canonicalize()?;
        if !Mount::all()?.iter().any(|mount| mount.point == point) {
            run("mount --bind", &[&real, &point]).await?;
        }
        Self::in_folder(&point)
    }

    /// Mounts the pool's file at `point`, unless an earlier run of the agent has done that.
    pub(super) async fn in_file(image: &Path, point: &Path) -> Result<Self> {
        disk::create_private(point)?;
        let point = point.canonicalize()?;
        if !Mount::all()?.iter().any(|mount| mount.point == point) {
            run("mount -t btrfs -o loop,noatime,nodiscard", &[&image, &point]).await?;
        }
        fs::set_permissions(&point, Permissions::from_mode(0o700))?;
        let reserved: Option<u64> = disk::read_json(&image.with_extension(RESERVED))?;
        let reserved = reserved.unwrap_or(fs::metadata(image)?.len()).into();
        let room = Self { image: Some(image.to_owned()), reserved, ..Self::in_folder(&point)? };
        room.limit_chunks();

        // Without direct I/O, the kernel caches all data twice. Some file systems don't offer it.
        if let Err(fault) = run("losetup --direct-io=on", &[&room.device]).await {
            tracing::debug!(%fault, "the pool for standbys works without direct I/O");
        }
        Ok(room)
    }

    /// Creates the pool's file. It gets its name only when it is formatted, and never replaces another one.
    pub(super) async fn create_file(image: &Path) -> Result {
        let new = image.with_extension("new");
        disk::create_parent(image)?;
        remove_all(&new)?;
        let folder = image.parent().unwrap_or(image);
        let space = Space::of(folder)?;
        if space.spare() < POOL_BYTES_MIN {
            return Err(Fault::full(folder));
        }

        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
        let size = space.growth(0, 0, 64 * MIB).max(POOL_BYTES_MIN);
        let formatted = async {
            rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, size)?;
            // Each sync writes whole nodes, and by default twice. The other host has the second copy.
            let node = rustix::param::page_size().to_string();
            run(
                "mkfs.btrfs --quiet --nodiscard --label portolan --metadata single --nodesize",
                &[&node, &new],
            )
            .await
        };
        formatted.await.inspect_err(|_| drop(remove_all(&new)))?;

        file.sync_all()?;
        remove_all(&image.with_extension(RESERVED))?;
        rustix::fs::renameat_with(CWD, &new, CWD, image, RenameFlags::NOREPLACE)?;
        tracing::info!(?image, size, "created the pool for standbys");
        Ok(disk::sync_all(folder)?)
    }

    /// Whether the pool is still there. An administrator may have unmounted it.
    pub(super) fn is_attached(&self) -> bool {
        disk::is_btrfs(&self.root)
    }

    fn counter(&self, name: &str) -> Option<u64> {
        fs::read_to_string(self.counters.as_ref()?.join(name)).ok()?.trim().parse().ok()
    }

    /// The space in the reserved part, less the bytes that are written but still in memory.
    fn space(&self) -> io::Result<Space> {
        let Space { size, free } = Space::of(&self.root)?;
        let pending = self.counter("data/bytes_may_use").unwrap_or(0);
        let reserved = size.min(self.reserved.load(Ordering::Relaxed));
        Ok(Space { size: reserved, free: free.saturating_sub(pending + size - reserved) })
    }

    /// The bytes in chunks.
    fn allocated(&self) -> io::Result<u64> {
        let kinds = ["data/disk_total", "metadata/disk_total", "system/disk_total"];
        let allocated: Option<u64> = kinds.into_iter().map(|name| self.counter(name)).sum();
        allocated.map_or_else(|| Space::of(&self.root).map(|space| space.size - space.free), Ok)
    }

    /// Reserves as much as the headroom and `coming` more bytes need, as far as the disk allows, and fits the file system to the disk.
    pub(super) async fn grow(&self, coming: u64) -> Result {
        let Some(image) = &self.image else { return Ok(()) };
        let is_resting = self.growing.lock().await;
        let grown = self.reserve_more(image, coming);

        let reserved = self.reserved.load(Ordering::Relaxed);
        let least = reserved.max(self.allocated()?);
        let disk = Space::of(image)?;
        let disk = if *is_resting { Space { free: 0, ..disk } } else { disk };
        let Some(size) = disk.resized(Space::of(&self.root)?.size, least) else {
            return grown;
        };
        if size > fs::metadata(image)?.len() {
            disk::write_json(&image.with_extension(RESERVED), &reserved)?;
            let file = File::options().write(true).open(image)?;
            file.set_len(size)?;
            file.sync_all()?;
        }
        run("losetup --set-capacity", &[&self.device]).await?;
        run("btrfs filesystem resize", &[&size.to_string(), &self.root]).await?;
        self.limit_chunks();
        grown
    }

    /// Shrinks the file system to the reserved part, because nobody will watch the disk.
    pub(super) async fn rest(&self) -> Result {
        *self.growing.lock().await = true;
        self.grow(0).await
    }

    /// Kernels before 5.19 lack this setting. A small file system refuses it, and has small chunks anyway.
    fn limit_chunks(&self) {
        let Some(counters) = &self.counters else { return };
        for kind in ["data", "metadata"] {
            drop(fs::write(counters.join(kind).join("chunk_size"), CHUNK_BYTES.to_string()));
        }
    }

    fn reserve_more(&self, image: &Path, coming: u64) -> Result {
        let (disk, reserved) = (Space::of(image)?, self.reserved.load(Ordering::Relaxed));
        let allocated = self.allocated()?;
        let beyond = coming.saturating_add(allocated.saturating_sub(reserved));
        let growth = disk.growth(reserved, reserved.saturating_sub(allocated), beyond);
        // `fstrim` punches holes into the file.
        let holes = reserved.saturating_sub(fs::metadata(image)?.blocks() * 512);
        let start = if (MIB..disk.spare()).contains(&holes) { 0 } else { reserved };
        let end = reserved + growth;
        if start == end {
            return Ok(());
        }

        // XFS wants room for the whole range of a call, even if the file has it already.
        let file = File::options().write(true).open(image)?;
        for offset in
            (start..end).step_by(usize::try_from(STEP_BYTES_MIN).map_err(io::Error::other)?)
        {
            rustix::fs::fallocate(
                &file,
                FallocateFlags::empty(),
                offset,
                STEP_BYTES_MIN.min(end - offset),
            )?;
        }
        file.sync_all()?;
        self.reserved.store(end, Ordering::Relaxed);
        Ok(disk::write_json(&image.with_extension(RESERVED), &end)?)
    }

    /// Fails unless `coming` more bytes leave the room that the writable data needs.
    pub(super) async fn reserve(&self, coming: u64) -> Result {
        let path = self.image.as_ref().unwrap_or(&self.root);
        let disk = Space::of(path)?;
        let pool = self.space()?;
        let needed = coming.saturating_add(disk.headroom(pool.size).min(2 * GIB) / 2);

        // The reserved part never shrinks, so it doesn't grow for data that won't fit anyway.
        if pool.free.saturating_add(disk.spare()) >= needed {
            let grown = self.grow(coming).await;
            if self.space()?.free >= needed {
                return Ok(());
            }
            grown?;
        }
        Err(Fault::full(path))
    }

    /// Copies into the pool, unless that takes the room of the writable data.
    pub(super) async fn copy_in(&self, from: &Path, to: &Path) -> Result {
        // In a folder, the copy may be a clone, which takes no space.
        if self.image.is_some() {
            self.reserve(super::programs::size(from).await?).await?;
        }
        copy_while(from, to, async || self.reserve(0).await).await
    }
}

/// Copies out of the pool, unless that fills the other disk.
pub(super) async fn copy_out(from: &Path, to: &Path) -> Result {
    let folder = to.parent().unwrap_or(to);
    let check = async || match Space::of(folder)?.spare() {
        0 => Err(Fault::full(folder)),
        _ => Ok(()),
    };
    copy_while(from, to, check).await?;
    Ok(disk::sync_all(folder)?)
}

async fn copy_while(from: &Path, to: &Path, check: impl AsyncFn() -> Result) -> Result {
    let watch = async {
        loop {
            sleep(COPY_PAUSE).await;
            check().await?;
        }
    };
    tokio::select! {
        copied = super::programs::copy(from, to) => copied,
        fault = watch => fault,
    }
}

fn counters(device: &Path) -> Option<PathBuf> {
    let all = Path::new("/sys/fs/btrfs");
    let device = device.canonicalize().ok()?;
    let name = device.file_name()?;
    let mut folders = names(all).ok()?.into_iter().map(|uuid| all.join(uuid));
    Some(folders.find(|folder| folder.join("devices").join(name).exists())?.join("allocation"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_system_promises_no_more_than_the_disk_has() {
        let disk = |free| Space { size: 100 * GIB, free: free * GIB };
        for (free, present, expected) in [
            (50, 3, Some(51)),
            (50, 51, None),
            (49, 51, None),
            (48, 51, Some(49)),
            (1, 4, Some(3)),
            (0, 3, None),
            (0, 2, Some(3)),
        ] {
            assert_eq!(
                disk(free).resized(present * GIB, 3 * GIB),
                expected.map(|size| size * GIB),
                "{free}, {present}"
            );
        }
    }

    #[test]
    fn the_pool_grows_in_steps_and_leaves_a_reserve() {
        let large = Space { size: 1000 * GIB, free: 500 * GIB };
        let small = Space { size: 2 * GIB, free: GIB };
        let filling = Space { free: 2 * GIB + 100 * MIB, ..large };
        let full = Space { free: 2 * GIB + MIB, ..large };
        for (disk, pool, unallocated, coming, expected) in [
            (large, 2 * GIB, GIB, 0, 0),
            (large, 2 * GIB, GIB - MIB, 0, 257 * MIB),
            (large, 2 * GIB, GIB, GIB, 1280 * MIB),
            (large, 100 * GIB, 19 * GIB, 0, 6 * GIB),
            (small, 256 * MIB, 128 * MIB, 0, 0),
            (small, 256 * MIB, 0, 0, 160 * MIB),
            (filling, 2 * GIB, 0, 0, 100 * MIB),
            (full, 2 * GIB, 0, 0, 0),
        ] {
            assert_eq!(disk.growth(pool, unallocated, coming), expected, "{disk:?} {pool}");
        }
    }
}
