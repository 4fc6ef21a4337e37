//! Recognizes the volumes and paths whose data is in the [pool](crate::volumes::pool), because their project has `x-standby`.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use engines::volumes::{Result, VolumeError, on_thread};

use super::archive::measure;
use super::paths;
use crate::volumes::pool::Pool;

/// The folder with the gates of all projects.
const GATES: &str = "delivered-standby";

/// Where the data of a Docker volume is that is bound into the pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pooled {
    /// The services run on it.
    Live {
        /// The gate of its project.
        gate: PathBuf,
        /// Its folder, below the gate.
        path: PathBuf,
    },
    /// It is old data, in this folder.
    Old(PathBuf),
}

impl Pooled {
    /// Reads the options of a `local` volume. `None` if they don't lead into the pool.
    pub fn of(options: &HashMap<String, String>) -> Option<Self> {
        if options.get("o")? != "bind" {
            return None;
        }
        Self::at(Path::new(options.get("device")?))
    }

    pub(super) fn at(path: &Path) -> Option<Self> {
        let mut folders = path.ancestors();
        if let Some(gate) =
            folders.find(|gate| gate.parent().is_some_and(|all| all.ends_with(GATES)))
        {
            return Some(Self::Live { gate: gate.to_owned(), path: path.to_owned() });
        }

        let is_old = path.ancestors().any(|folder| name_in_dataset(folder) == Some("old"));
        is_old.then(|| Self::Old(path.to_owned()))
    }

    /// Whether an error of the Engine names a path that leads through a gate.
    pub fn is_named_in(error: &str) -> bool {
        error.contains(&format!("/{GATES}/"))
    }

    /// The folder with the data.
    pub fn path(&self) -> &Path {
        match self {
            Self::Live { path, .. } | Self::Old(path) => path,
        }
    }

    /// The gate of the project, unless it is old data.
    pub(super) fn gate(&self) -> Option<&Path> {
        match self {
            Self::Live { gate, .. } => Some(gate),
            Self::Old(_) => None,
        }
    }

    /// Whether the data is behind a closed gate. It may be out of date then, or on another host.
    pub fn is_closed(&self) -> bool {
        self.gate().is_some_and(|gate| !gate.exists())
    }
}

/// The error for a volume or a path whose gate is closed.
pub(super) fn closed(name: &str) -> VolumeError {
    VolumeError(format!(
        "{name} has a standby, and its data is not open on this host; \"portolan status\" shows where it is"
    ))
}

/// Makes sure that the pool can take a copy of `source`. A copy that fills it would stop the services.
pub(super) async fn make_room(pool: &Pool, source: &Path) -> Result {
    let source = source.to_owned();
    let bytes = on_thread(move || Ok(measure(&paths::open(&source)?)?)).await?;
    Box::pin(pool.reserve(bytes)).await
}

/// The name of a folder that is directly in the folder `PROJECT.ID` of a dataset.
fn name_in_dataset(folder: &Path) -> Option<&str> {
    let id = folder.parent()?.extension()?.to_str()?;
    if id.len() != 16 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    folder.file_name()?.to_str()
}

/// The path at which the owner finds what a writable subvolume has at `real`, which has no links. `None` unless that is the
/// data of a bind mount, or beside it.
pub(super) fn owners_path(real: &Path) -> Option<PathBuf> {
    let paths = real.ancestors().find(|folder| {
        let subvolume = folder.parent().and_then(name_in_dataset);
        folder.ends_with("paths") && subvolume.is_some_and(|name| name.starts_with("live-"))
    })?;
    Some(Path::new("/").join(real.strip_prefix(paths).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_volumes_that_are_bound_into_the_pool_are_recognized() {
        let gate = "/data/compose/delivered-standby/shop";
        let live = format!("{gate}/volumes/shop_db");
        let old = "/pool/shop.00000000000000ab/old/17/volumes/shop_db";
        for (kind, device, expected) in [
            ("bind", &*live, Some(Pooled::Live { gate: gate.into(), path: live.clone().into() })),
            ("bind", old, Some(Pooled::Old(old.into()))),
            ("bind", "/srv/shop.example/old/db", None),
            ("addr=192.0.2.1", &*live, None),
        ] {
            let options = [("o", kind), ("device", device)];
            let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
            assert_eq!(Pooled::of(&options), expected, "{kind} {device}");
        }
    }

    #[test]
    fn a_path_in_the_pool_leads_back_to_that_of_its_owner() {
        for (real, expected) in [
            ("/pool/shop.00000000000000ab/live-2/paths/srv/paths/a", Some("/srv/paths/a")),
            ("/pool/shop.00000000000000ab/live-2/volumes/paths/a", None),
            ("/srv/live-2/paths/a", None),
        ] {
            assert_eq!(owners_path(Path::new(real)), expected.map(PathBuf::from), "{real}");
        }
    }
}
