//! Reads and writes the records.
//!
//! Each server looks at its own replica several times a second. A `Watcher` would need a quorum, and would count
//! as a blocking read in clusters that have no link.

use std::sync::Arc;

use base::model::{
    Answer, Consistency, DATACENTERS_PREFIX, Feature, Query, RESERVED_PREFIX, ReadOptions,
    Unavailable,
};
use client::{Collection, Operation, Record};
use futures::FutureExt as _;

use crate::error::LinkError;
use crate::records::{Format, KEY, LINKS, Link, OwnKey, Records};
use crate::state::{Inner, State};
use crate::wire::LinkKey;

/// How often a change begins anew if others change the records at the same moment.
const ATTEMPTS_MAX: usize = 20;

fn all_records() -> Query {
    Query::KvTree(DATACENTERS_PREFIX.to_owned())
}

impl Inner {
    pub(crate) fn collection<T: Record>(&self, kind: &str) -> Collection<T> {
        let prefix = DATACENTERS_PREFIX.trim_start_matches(RESERVED_PREFIX);
        Collection::new(&self.client, &format!("{prefix}{kind}"))
    }

    /// Reads the records from this server's replica, if they have changed.
    pub(crate) fn reload(&self, state: &mut State) {
        let changed = self.client.changed_now(&all_records(), Consistency::Stale);
        let Some(index) = changed.filter(|_| changed != state.records.index) else { return };
        let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
        if let Some(Ok(read)) = self.client.read(all_records(), options).now_or_never()
            && let Answer::Kv(entries) = &*read.answer
        {
            let records = Records::decode(&self.options.datacenter, index, entries);
            if records.has_newer && !state.records.has_newer {
                tracing::warn!("{}", LinkError::NewerRecord);
            }
            state.records = Arc::new(records);
        }
    }

    /// Updates the table if this server's replica has other records.
    pub(crate) fn update_if_changed(&self) {
        let changed = self.client.changed_now(&all_records(), Consistency::Stale);
        if changed.is_some() && changed != self.records().index {
            self.update();
        }
    }

    /// The records with all acknowledged changes. This needs a quorum.
    pub(crate) async fn refresh(&self) -> Result<Arc<Records>, Unavailable> {
        self.client.changed(&all_records(), Consistency::Linearizable).await?;
        self.update();
        Some(self.records()).filter(|records| records.index.is_some()).ok_or(Unavailable::NoLeader)
    }

    pub(crate) fn check_version(&self, records: &Records) -> Result<(), LinkError> {
        if records.has_newer {
            return Err(LinkError::NewerRecord);
        }
        // The key was stored when all servers had the version.
        let is_supported = records.key.is_some() || self.client.supports(Feature::Datacenters);
        if is_supported { Ok(()) } else { Err(LinkError::OldServers) }
    }

    /// Writes what `plan` makes of the present records, and begins anew after a conflict.
    pub(crate) async fn change(
        &self,
        plan: impl Fn(&Records) -> Result<Vec<Operation>, LinkError>,
    ) -> Result<Arc<Records>, LinkError> {
        for _ in 0..ATTEMPTS_MAX {
            let records = self.refresh().await?;
            let operations = plan(&records)?;
            if operations.is_empty() {
                return Ok(records);
            }
            self.check_version(&records)?;
            if self.client.transact(operations).await?.is_applied() {
                return Ok(self.refresh().await?);
            }
        }
        Err(LinkError::Contended)
    }

    /// Changes a link if it still pins this key. Needs no quorum if `edit` changes nothing.
    pub(crate) async fn edit_link(
        &self,
        name: &str,
        key: &str,
        edit: impl Fn(&mut Link),
    ) -> Result<(), LinkError> {
        let plan = |records: &Records| {
            let stored = records.links.get(name).filter(|stored| stored.value.key == key)?;
            let mut link = stored.value.clone();
            edit(&mut link);
            (link != stored.value).then(|| self.collection(LINKS).save(name, Some(stored), &link))
        };
        if plan(&self.records()).is_some() {
            self.change(|records| Ok(Vec::from_iter(plan(records)))).await?;
        }
        Ok(())
    }

    /// The key of this datacenter. The first call stores it.
    pub(crate) async fn own_key(&self) -> Result<LinkKey, LinkError> {
        if let Some(key) = &self.records().key {
            return Ok(key.clone());
        }
        let record = OwnKey { format: Format, secret: self.proposed_key.clone() };
        let save = || self.collection(KEY).save("", None, &record);
        let records = self.change(|records| Ok(Vec::from_iter(records.key.is_none().then(save))));
        records.await?.key.clone().ok_or(LinkError::Contended)
    }
}
