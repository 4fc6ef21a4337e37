//! Damages the files of a stopped server, as a bad disk or a careless operator would.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rand::RngExt as _;
use rand::rngs::StdRng;

/// The size of a sector in bytes.
const SECTOR: usize = 512;

/// Whether a seed damages files.
pub(crate) fn is_damage_seed(seed: u64) -> bool {
    !seed.is_multiple_of(3)
}

/// What happens to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    Missing,
    Cut,
    Zeroed,
    LastSector,
    Bit,
    /// One bit of the last write, which looks like a write that was torn.
    LastBit,
}

impl Harm {
    pub(crate) fn random(rng: &mut StdRng) -> Self {
        use Harm::{Bit, Cut, LastBit, LastSector, Missing, Zeroed};
        let all = [Missing, Missing, Cut, Zeroed, LastSector, Bit, Bit, LastBit, LastBit];
        all[rng.random_range(0..all.len())]
    }

    /// Whether whole records can vanish without a trace. Only a superblock that doesn't trail shows that.
    pub(crate) fn may_leave_no_trace(self) -> bool {
        matches!(self, Self::Cut | Self::LastSector)
    }

    /// Harms a random file or folder below `dir`, and returns its path.
    pub(crate) fn strike(self, dir: &Path, rng: &mut StdRng) -> io::Result<PathBuf> {
        let path = self.choose(dir, rng)?;
        if path.is_dir() {
            return fs::remove_dir_all(&path).map(|()| path);
        }

        let mut bytes = fs::read(&path)?;
        let last = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        match self {
            Self::Missing => return fs::remove_file(&path).map(|()| path),
            Self::Cut => bytes.truncate(rng.random_range(0..=last)),
            Self::Zeroed => bytes.fill(0),
            Self::LastSector => bytes[last / SECTOR * SECTOR..].fill(0),
            Self::Bit => bytes[rng.random_range(0..=last)] ^= 1 << rng.random_range(0..8),
            // The last record is often the commit index, so aim at the entry before it too.
            Self::LastBit => bytes[last.saturating_sub(rng.random_range(0..80))] ^= 1,
        }
        fs::write(&path, bytes).map(|()| path)
    }

    /// The newest segment is the likeliest choice, because it has what the fewest other servers have.
    fn choose(self, dir: &Path, rng: &mut StdRng) -> io::Result<PathBuf> {
        let mut paths = Vec::new();
        list(dir, &mut paths)?;
        paths.sort();

        if self == Self::LastBit || rng.random_range(0..3) == 0 {
            let newest = paths.iter().rfind(|path| path.to_string_lossy().contains("/log/log-"));
            return newest.cloned().ok_or_else(|| io::Error::other("the log has no segment"));
        }
        paths.retain(|path| self == Self::Missing || path.is_file());
        Ok(paths.swap_remove(rng.random_range(0..paths.len())))
    }
}

/// Collects the folders that are in use, and their files that have content.
fn list(dir: &Path, paths: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.ends_with("damaged") {
            continue;
        }
        if path.is_dir() {
            list(&path, paths)?;
            paths.push(path);
        } else if path.metadata()?.len() > 0 {
            paths.push(path);
        }
    }
    Ok(())
}
