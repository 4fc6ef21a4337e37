//! Reads and changes the records of volumes for an administrator.

use std::time::Duration;

use base::model::{Feature, Unavailable};
use base::time;
use client::Raw;
use fleet_types::keys;
use fleet_types::volumes::{Conversion, Transfer, Transfers, VolumeChange, VolumeView, view};
use futures::future::BoxFuture;
use planner::transfers::{apply, remappable};
use tokio::time::{sleep, timeout};

use super::write::operations;
use crate::admin::{Admin, AdminError};
use crate::project_store::set_keys_aside;
use crate::store;

/// How often a command begins anew if others change the record at the same moment.
const ATTEMPTS_MAX: usize = 20;
/// How long a cancellation waits for the leader to end the transfer, and the pause between its reads.
const END_MAX: Duration = Duration::from_secs(10);
const END_PAUSE: Duration = Duration::from_millis(50);

impl Admin {
    /// The named volumes of all hosts.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn volumes(&self) -> Result<Vec<VolumeView>, AdminError> {
        Ok(view::volumes(&self.state().await?))
    }

    /// The transfers. This reads no other record.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn transfers(&self) -> Result<Transfers, Unavailable> {
        let all = store::records::<Transfers>(&self.client, keys::TRANSFER).list().await?;
        Ok(all.into_values().next().map_or_default(|stored| stored.value))
    }

    /// Carries out a command, and returns the transfer that it is about.
    ///
    /// # Errors
    ///
    /// If the command is refused, or the store can't be reached.
    pub fn change_volumes<'a>(
        &'a self,
        change: &'a VolumeChange,
    ) -> BoxFuture<'a, Result<Option<Transfer>, AdminError>> {
        Box::pin(async move {
            if matches!(change, VolumeChange::Convert(_)) {
                self.require_conversions()?;
            }
            let transfer = self.attempt_volume_change(change).await?;
            if let VolumeChange::Cancel(id) = change {
                // Without a leader, the mark stays, and the next one ends the transfer.
                drop(timeout(END_MAX, self.await_end(*id)).await);
            }
            Ok(transfer)
        })
    }

    /// The leader of an earlier release would take a conversion for a move.
    pub(crate) fn require_conversions(&self) -> Result<(), AdminError> {
        if self.client.supports(Feature::NewestVolumes) {
            return Ok(());
        }
        Err(AdminError::Refused("a conversion needs this release on all servers".to_owned()))
    }

    /// Only the leader ends a transfer. Until it has, the next command for these volumes would be refused.
    async fn await_end(&self, id: u64) {
        let is_over = |all: Transfers| all.open().all(|transfer| transfer.id != id);
        while !self.transfers().await.is_ok_and(is_over) {
            sleep(END_PAUSE).await;
        }
    }

    async fn attempt_volume_change(
        &self,
        change: &VolumeChange,
    ) -> Result<Option<Transfer>, AdminError> {
        let all = store::records::<Raw>(&self.client, "");
        for _ in 0..ATTEMPTS_MAX {
            let records = all.list().await?;
            let state = store::decode(&records, (self.servers)());
            if let Some(key) = state.unreadable.first() {
                let why = format!("a newer version wrote {key}; upgrade this server");
                return Err(AdminError::Refused(why));
            }
            // Other programs read JSON's numbers with 53 bits.
            let new = (time::random() >> 11, time::wall_seconds());
            let (mut update, mut transfer) = apply(&state, change, new)?;
            // The leader of an earlier release would remove the containers, and leave their volumes behind.
            let takes_replicas = transfer.as_ref().is_some_and(|begun| !begun.replicas.is_empty());
            if takes_replicas && !self.client.supports(Feature::Standby) {
                let why = "a move with anonymous volumes needs this release on all servers";
                return Err(AdminError::Refused(why.to_owned()));
            }
            if let (VolumeChange::Begin(_), Some(begun)) =
                (change, update.transfers.list.last_mut())
            {
                let blob = |project: &str, id: &str| {
                    Some(&records.get(&format!("{}{project}/{id}", keys::BLOB))?.value)
                };
                begun.remappable = remappable(&state, begun, blob);
                transfer = Some(begun.clone());
            }
            if let VolumeChange::Convert(Conversion { project, keys: Some(prefix), .. }) = change {
                set_keys_aside(&self.client, project, prefix).await?;
            }
            let operations = operations(&update, &all, |key| records.get(key));
            if matches!(change, VolumeChange::Try(_))
                || self.client.transact(operations).await?.is_applied()
            {
                return Ok(transfer);
            }
        }
        Err(AdminError::Refused("others change volumes at the same time; try again".to_owned()))
    }
}
