//! How one member replaces a cluster that has lost its majority.

use std::collections::BTreeMap;
use std::path::Path;

use base::time;
use node::identity;
use server::replica::{self, RecoverError, RecoverMode, RecoverOptions};

/// Maximum number of earlier incarnations that a roster names.
const REPLACED_MAX: usize = 64;

pub(crate) fn is_majority(some: usize, all: usize) -> bool {
    some * 2 > all
}

/// Gives a cluster a new incarnation, and adds the present one to those that it has replaced.
pub(crate) fn begin_incarnation(incarnation: &mut u64, replaced: &mut Vec<u64>) {
    replaced.insert(0, std::mem::replace(incarnation, time::random().max(1)));
    replaced.truncate(REPLACED_MAX);
}

/// Whether a cluster with this list has replaced an incarnation. One that is not formed yet has the number 0.
pub(crate) fn replaces(replaced: &[u64], incarnation: u64) -> bool {
    incarnation != 0 && replaced.contains(&incarnation)
}

/// Makes a stopped member the only one in its log, and returns the number of the others. The caller must
/// have stored the new incarnation. After an interruption, a second call completes the change.
pub(crate) async fn keep_only(folder: &Path, number: u64) -> Result<usize, RecoverError> {
    if !identity::has_log(folder) || !folder.join("state").exists() {
        return Ok(0);
    }
    let id = format!("{number:x}");
    let options =
        |mode| RecoverOptions { data_dir: folder.to_owned(), survivors: BTreeMap::new(), mode };
    let others = replica::recover(&options(RecoverMode::DryRun), &id).await?.before.len() - 1;
    if others > 0 {
        replica::recover(&options(RecoverMode::Write), &id).await?;
    }
    Ok(others)
}
