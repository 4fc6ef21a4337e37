//! What a node must remember even if it loses its log and its state, and what seldom changes.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use support::tasks::blocking;

use crate::damage::Damage;
use crate::error::Fault;
use crate::limits::INCIDENTS_MAX;
use crate::options::NodeId;
use crate::small_file;
use crate::types::Members;

/// Damage that a node has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// The file, and what was wrong with it.
    pub damage: Damage,
    /// When it was found, in seconds since 1970.
    pub time: u64,
    /// Whether the node has replaced what it had lost.
    pub is_healed: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    /// The newest membership, and this node's number in it.
    pub(crate) members: Members,
    pub(crate) node: NodeId,
    /// The oldest comes first.
    pub(crate) incidents: Vec<Incident>,
    /// Whether the copy of the damaged files may have something that the node lacks.
    pub(super) needs_copy: bool,
    /// Whether the operator was asked about the present loss. Their word for a recovery or a backup must not count
    /// at a start, where it would give up servers that are only late.
    pub(super) has_asked: bool,
    /// Why the next start must use none of the node's data.
    pub(crate) rejection: Option<Damage>,
}

impl History {
    /// Adds an incident, unless that file is known to be damaged.
    #[expect(clippy::disallowed_methods, reason = "the time is only shown to operators")]
    pub(crate) fn add(&mut self, damage: Damage) {
        if self.incidents.iter().any(|known| !known.is_healed && known.damage.file == damage.file) {
            return;
        }
        tracing::warn!(
            file = damage.file,
            what = damage.what,
            "found damage; this disk may need replacing"
        );

        let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        self.incidents.push(Incident { damage, time, is_healed: false });
        self.incidents.drain(..self.incidents.len().saturating_sub(INCIDENTS_MAX));
    }

    /// Says in the open incidents that the writes after the entry `kept` are given up.
    pub(super) fn note_loss(&mut self, kept: u64) {
        tracing::warn!(kept, "going on without the later entries, as the operator has accepted");
        for Incident { damage, .. } in
            self.incidents.iter_mut().filter(|incident| !incident.is_healed)
        {
            damage.what = format!(
                "writes after entry {kept} were given up with accept-loss; {}",
                damage.what
            );
        }
    }

    /// Marks the incidents that `is_healed` selects.
    pub(super) fn heal(&mut self, is_healed: impl Fn(&Damage) -> bool) {
        for incident in &mut self.incidents {
            if !incident.is_healed && is_healed(&incident.damage) {
                tracing::info!(file = incident.damage.file, "healed the damage");
                incident.is_healed = true;
            }
        }
    }

    /// The membership, unless it is from before the node got this number.
    pub(crate) fn members_for(&self, node: NodeId) -> Members {
        if self.node == node { self.members.clone() } else { Members::default() }
    }
}

/// The history and its file. Readers never wait for the disk.
pub(crate) struct HistoryFile {
    path: PathBuf,
    content: Mutex<History>,
    /// What the file has. This is locked while the file is written.
    stored: Mutex<Option<History>>,
}

impl HistoryFile {
    pub(super) fn new(path: PathBuf, stored: Option<History>) -> HistoryFile {
        HistoryFile {
            path,
            content: Mutex::new(stored.clone().unwrap_or_default()),
            stored: Mutex::new(stored),
        }
    }

    pub(crate) fn get(&self) -> History {
        self.content.lock().clone()
    }

    /// Changes the history, and returns when that is on disk. This blocks the thread.
    pub(super) fn store(&self, change: impl FnOnce(&mut History)) -> Result<(), Fault> {
        change(&mut self.content.lock());
        let mut stored = self.stored.lock();
        let content = self.get();
        if stored.as_ref() != Some(&content) {
            let written = small_file::replace(&self.path, &small_file::encode(&content));
            written.map_err(|error| Fault::at(&self.path, error))?;
            *stored = Some(content);
        }
        Ok(())
    }

    /// Like [`HistoryFile::store`], for a task. After a failure, the next read-back writes the file.
    pub(crate) async fn update(self: &Arc<Self>, change: impl FnOnce(&mut History)) {
        change(&mut self.content.lock());
        let this = Arc::clone(self);
        if let Ok(Err(fault)) = blocking(move || this.store(|_| ())).await {
            tracing::warn!(%fault, "could not store the history of this server");
        }
    }

    /// Reads the file back, and replaces it if it is damaged.
    pub(super) fn mend(&self) -> Result<Option<Damage>, Fault> {
        let mut stored = self.stored.lock();
        let damage = match small_file::read::<History>(&self.path) {
            Ok(Some(found)) => {
                *stored = Some(found);
                None
            }
            Ok(None) => Some(Damage::at(&self.path, "it is missing")),
            Err(error) => Some(error.into_damage()?),
        };
        if damage.is_some() {
            *stored = None;
        }
        drop(stored);
        self.store(|_| ()).map(|()| damage)
    }
}

#[cfg(test)]
mod tests {
    use support::pins::Pins;

    #[test]
    fn encoded_types_keep_their_bytes() {
        Pins::default().with::<super::History>().check("src/healing/formats.pins");
    }
}
