//! Lets one owner act at a time, and stops the writes of an earlier one.
//!
//! The leader holds a record under its lease. A leader that has stood still does not know that its lease
//! has ended, so it adds [`Leadership::guard`] to each transaction, and passes [`Leadership::fence`] to
//! whatever else it commands.
//!
//! The fence is the index of the acquisition, which never goes back, not even with a restore. The key's
//! `lock_index` would not do: it starts again when the key is deleted.

use base::model::{Index, KvVerb};
use record::Record;

use super::collection::{Collection, StoreError};
use super::lease::{Lease, LeaseError};
use super::transaction::{Operation, Outcome};

/// The right to act, until the lease ends.
pub struct Leadership<T> {
    collection: Collection<T>,
    name: String,
    fence: Index,
}

impl<T: Record + Clone> Collection<T> {
    /// Waits until no other lease holds the record `name`, and holds it with this `value`. The caller
    /// keeps renewing the lease. If the future is dropped, the lease may hold the record until it ends.
    ///
    /// # Errors
    ///
    /// If the lease has ended, or if the store can't be reached for the acquisition.
    pub async fn lead(
        &self,
        name: &str,
        value: &T,
        lease: &Lease,
    ) -> Result<Leadership<T>, LeaseError> {
        let (mut watcher, hold) = (self.watch(), self.hold(name, value, lease.id()));
        loop {
            watcher.next().await;
            let holder = watcher.entries.get(name).and_then(|held| held.session);
            if holder.is_some_and(|holder| holder != lease.id()) {
                continue;
            }
            // A record of the same lease gets a new version too, because a restore may have brought it back.
            let acquired = self.client.transact([hold.clone().with_new_version()]).await?;
            if let Outcome::Applied(fence) = acquired {
                return Ok(Leadership { collection: self.clone(), name: name.to_owned(), fence });
            }
            lease.renew().await?;
            // The other leader may be gone before the watcher has seen it.
            watcher = self.watch();
        }
    }
}

impl<T: Record + Clone> Leadership<T> {
    /// A number that is higher than that of every earlier leader.
    pub fn fence(&self) -> Index {
        self.fence
    }

    /// The condition that this leadership still lasts.
    pub fn guard(&self) -> Operation {
        self.collection.operation(&self.name, KvVerb::CheckIndex { index: self.fence })
    }

    /// Returns when the store reports that this leadership has ended. Without the store, this waits: a
    /// leader that can't renew its lease must stop by itself.
    pub async fn lost(&self) {
        let mut watcher = self.collection.watch();
        loop {
            watcher.next().await;
            if watcher.entries.get(&self.name).is_none_or(|held| held.modify != self.fence) {
                return;
            }
        }
    }

    /// Lets the next owner lead. The lease goes on.
    ///
    /// # Errors
    ///
    /// If the store can't be reached.
    pub async fn resign(self) -> Result<(), StoreError> {
        let remove = self.collection.operation(&self.name, KvVerb::DeleteCas { index: self.fence });
        self.collection.client.transact([remove]).await?;
        Ok(())
    }
}
