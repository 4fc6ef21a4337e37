//! Gives a volume in the pool other data.
//!
//! Folders can't change places between the pool and the Engine's disk, so both are copied. The new data waits inside the
//! project's subvolume, where one rename gives it the volume's name. So each snapshot has either all of it or none.
//!
//! The former data is deleted only when its copy is on the disk. A receipt, which is written before the rename, tells a later
//! attempt whether that has happened.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use engines::files::hash;
use engines::volumes::{Installation, Packed, Result, VolumeError};
use rustix::fs::{CWD, RenameFlags};

use super::archive::{Owners, Reading, pack_for, unpack};
use super::paths;
use crate::files::{present, remove_all};

/// The folder of a subvolume in which new data waits.
const RESTORING: &str = "restoring";

/// One replacement of the data of a volume.
#[derive(Clone)]
pub(super) struct Refill {
    /// The volume's folder.
    folder: PathBuf,
    /// The new data before the rename, and the former data after it.
    staged: PathBuf,
    /// What tells this replacement from all others.
    name: String,
}

impl Refill {
    /// `folder` is below `gate`.
    pub(super) fn new(gate: &Path, folder: &Path, installation: &Installation) -> Self {
        let Installation { incoming, inode, old, .. } = installation;
        Self {
            folder: folder.to_owned(),
            staged: gate.join(RESTORING).join(hash(folder.as_os_str().as_encoded_bytes())),
            name: format!("{incoming} {inode} {old}"),
        }
    }

    fn receipt_file(&self) -> PathBuf {
        self.staged.with_extension("receipt")
    }

    /// The receipt for the new data in this folder. A rename keeps the inode.
    fn receipt(&self, folder: &Path) -> io::Result<Vec<u8>> {
        Ok(format!("{} {}", self.name, folder.metadata()?.ino()).into_bytes())
    }

    /// Whether the volume has the new data.
    pub(super) fn is_done(&self) -> io::Result<bool> {
        Ok(present(fs::read(self.receipt_file()))? == Some(self.receipt(&self.folder)?))
    }

    /// Copies the new data into the pool.
    pub(super) fn stage(&self, source: &Path) -> Result {
        self.tidy()?;
        fs::create_dir_all(&self.staged)?;
        copy(source, &File::open(&self.staged)?, Owners::default())?;
        fs::write(self.receipt_file(), self.receipt(&self.staged)?)?;
        Ok(sync_disk(&self.staged)?)
    }

    /// Gives the empty folder of a plain volume a copy of the present data, as a whole or not at all.
    pub(super) fn keep_former(&self, target: &Path) -> Result {
        let partial = target.with_extension("partial");
        remove_all(&partial)?;
        fs::create_dir(&partial)?;

        let copied = copy(&self.folder, &File::open(&partial)?, Owners::default());
        copied.inspect_err(|_| drop(remove_all(&partial)))?;
        sync_disk(&partial)?;

        fs::rename(&partial, target)?;
        Ok(sync_disk(target)?)
    }

    /// Gives the volume the new data. Returns when that is on the disk.
    pub(super) fn exchange(&self) -> io::Result<()> {
        rustix::fs::renameat_with(CWD, &self.staged, CWD, &self.folder, RenameFlags::EXCHANGE)?;
        sync_disk(&self.folder)
    }

    /// Deletes the data that waits, or that has been replaced.
    pub(super) fn tidy(&self) -> io::Result<()> {
        remove_all(&self.staged)
    }
}

fn sync_disk(folder: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(folder)?)?)
}

/// Copies a file or a folder into an empty folder.
pub(super) fn copy(source: &Path, to: &File, owners: Owners) -> Result<Packed> {
    let ((reader, writer), source) = (io::pipe()?, paths::open(source)?);
    std::thread::scope(|scope| {
        let packing =
            scope.spawn(|| pack_for(owners, &source, BufWriter::new(writer), Reading::Plain));
        unpack(BufReader::new(reader), to, true)?;
        Ok(packing.join().map_err(|_panic| VolumeError("a thread has failed".to_owned()))??)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_counts_as_done_from_its_rename_on_and_keeps_the_former_data() {
        let root = tempfile::tempdir().unwrap();
        let gate = root.path().join("gate");
        let [live, incoming, old] =
            ["gate/volumes/db", "incoming", "old"].map(|name| root.path().join(name));
        for folder in [&live, &incoming, &old] {
            fs::create_dir_all(folder).unwrap();
        }
        fs::write(live.join("row"), "former").unwrap();
        fs::write(incoming.join("row"), "restored").unwrap();

        let mut installation = Installation {
            volume: "db".to_owned(),
            incoming: "db.restoring".to_owned(),
            inode: 7,
            labels: [].into(),
            old: "db.old-1".to_owned(),
        };
        let refill = Refill::new(&gate, &live, &installation);

        // The second attempt finds what a crash has left of the first.
        for _ in 0..2 {
            refill.stage(&incoming).unwrap();
            assert!(!refill.is_done().unwrap());
        }
        refill.keep_former(&old).unwrap();
        refill.exchange().unwrap();
        refill.tidy().unwrap();

        assert!(refill.is_done().unwrap());
        let rows = [&live, &old].map(|folder| fs::read_to_string(folder.join("row")).unwrap());
        assert_eq!(rows, ["restored", "former"]);

        installation.old = "db.old-2".to_owned();
        assert!(!Refill::new(&gate, &live, &installation).is_done().unwrap());
    }
}
