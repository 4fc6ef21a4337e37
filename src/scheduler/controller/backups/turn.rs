//! Lets one server at a time do some work. The holder keeps rewriting a record, so no clocks are compared.

use std::time::Duration;

use base::time;
use client::Collection;
use engines::backups::{Result, failure};
use tokio::time::sleep;

use super::handle::Backups;
use crate::store;

pub(super) const TURN: &str = "backup/turn/";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// A turn that was not renewed for so long is free.
const SILENCE_MAX: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(250);

/// The random number of the holder, and a count of its renewals.
type Turn = (u64, u64);

impl Backups {
    /// Waits until no other work with this name runs. The work is given up if another one has taken its turn.
    pub(super) async fn in_turn<T>(
        &self,
        name: &str,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let turns = store::records::<Turn>(&self.admin.client, TURN);
        let holder = time::random();
        self.take_turn(&turns, name, holder).await?;
        let renewals = async {
            loop {
                sleep(RENEWAL_INTERVAL).await;
                // While the store doesn't answer, nobody else can take the turn.
                let Ok(stored) = turns.get(name).await else { continue };
                let Some(own) = stored.filter(|stored| stored.value.0 == holder) else { return };
                drop(
                    self.admin
                        .client
                        .transact([turns.save(name, Some(&own), &(holder, own.value.1 + 1))])
                        .await,
                );
            }
        };
        let result = tokio::select! {
            result = work => result,
            () = Box::pin(renewals) => Err(failure("another command has taken this work over")),
        };
        if let Ok(Some(own)) = turns.get(name).await
            && own.value.0 == holder
        {
            drop(self.admin.client.transact([turns.remove_unchanged(name, &own)]).await); // it also ends by itself
        }
        result
    }

    async fn take_turn(&self, turns: &Collection<Turn>, name: &str, holder: u64) -> Result {
        let mut seen = None;
        let mut since = time::now();
        loop {
            let stored = turns.get(name).await.map_err(failure)?;
            let present = stored.as_ref().map(|stored| stored.value);
            if std::mem::replace(&mut seen, present) != present {
                since = time::now();
            }
            if present.is_none() || since.elapsed() > SILENCE_MAX {
                let taking = turns.save(name, stored.as_ref(), &(holder, 0));
                if self.admin.client.transact([taking]).await.map_err(failure)?.is_applied() {
                    return Ok(());
                }
            }
            sleep(PAUSE).await;
        }
    }
}
