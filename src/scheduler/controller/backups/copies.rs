//! The server's work for a service whose copies have their own volumes. [`backup_planner`] explains its restore.

use std::collections::BTreeMap;

use backup_planner::{outdated_keys, start_from_copy};
use engines::backups::{Result, failure};
use fleet_types::State;
use fleet_types::backups::copies_to_save;

use super::handle::Backups;
use crate::project_store::set_keys_aside;

/// How often a write begins anew if others change its records at the same moment.
const ATTEMPTS_MAX: usize = 20;

impl Backups {
    /// Fails unless these copies may still be paused. Roles can change while a host fills its working copy.
    pub(super) async fn confirm_copies(&self, copies: &BTreeMap<String, u32>) -> Result {
        let state = self.read().await?.state;
        for (name, number) in copies {
            let allowed = copies_to_save(&state, name).unwrap_or_default();
            if allowed.iter().all(|copy| copy.number != *number) {
                return Err(failure(format!(
                    "the roles or the health of {name} have changed meanwhile"
                )));
            }
        }
        Ok(())
    }

    pub(super) async fn start_from_copy(&self, name: &str, number: u32) -> Result {
        for _ in 0..ATTEMPTS_MAX {
            let records = self.read().await?;
            let mut after = records.state.clone();
            start_from_copy(&mut after, name, number);
            if self.save_state(&records, &after).await? {
                return Ok(());
            }
        }
        Err(failure("others change the project at the same time"))
    }

    /// Renames the keys of a stopped service, which also ends their locks. Returns a sentence on where they are.
    pub(super) async fn set_keys_aside(&self, state: &State, name: &str) -> Result<Option<String>> {
        let Some(prefix) = outdated_keys(state, name).map_err(failure)? else { return Ok(None) };
        let project = name.split('/').next().unwrap_or_default();
        let folder = set_keys_aside(&self.admin.client, project, &prefix).await.map_err(failure)?;
        Ok(folder.map(|folder| format!("The earlier keys of {name} stay below {folder}/.")))
    }
}
