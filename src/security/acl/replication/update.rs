//! Plans the writes by which a secondary datacenter takes a batch. A batch is untrusted input.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use base::limits::{ACL_RECORD_BYTES_MAX, TXN_OPS_MAX};
use base::model::{ACL_PREFIX, Index, KvOp, KvVerb};
use bytes::Bytes;
use client::Record as _;

use super::copies::{CopyMarks, SOURCE, Source};
use super::messages::{BATCH_BYTES, BATCH_RECORDS_MAX, Batch, Item};
use crate::grants::{NAME_BYTES_MAX, is_name};
use crate::manage::{touch, unless_changed};
use crate::records::{ANONYMOUS_ID, ANONYMOUS_SECRET, COPIES, DNS_ID, EPOCH, Entry};
use crate::records::{POLICIES, ROLES, TOKENS};
use crate::table::Table;

/// Maximum size of all copies together, in MiB. That is enough for 300,000 usual tokens.
const COPIES_MIB_MAX: usize = 128;
/// The operations that one more record and the end of a transaction may need.
const OPERATIONS_SPARE: usize = 5;

/// Why a secondary doesn't take a batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// The link is gone, or the copies of another primary are not removed yet.
    #[error("the primary datacenter has changed")]
    OtherSource,
    /// No primary sends such a batch.
    #[error("it has sent an invalid record")]
    Invalid,
    /// The copies have reached their limit.
    #[error("its tokens, policies and roles have more than {COPIES_MIB_MAX} MiB")]
    TooLarge,
}

/// A batch on its way into the store.
#[derive(Debug)]
pub struct Update {
    source: String,
    batch: Batch,
    /// The index of the table before the batch was asked for. Any server may have stored a later batch since.
    asked_at: Index,
    keeps_other_lineage: bool,
    /// How many records of the batch are done, and how many are after the planned transaction.
    done: usize,
    planned: usize,
}

/// Whether a record of this name may pass between datacenters.
pub(super) fn may_be_copied(name: &str, record: &Entry) -> bool {
    let (kind, id) = match record {
        Entry::Token(token) if token.is_local || token.accessor == DNS_ID => return false,
        Entry::Token(token)
            if (token.accessor == ANONYMOUS_ID) != (token.secret.0 == ANONYMOUS_SECRET) =>
        {
            return false;
        }
        Entry::Token(token) => (TOKENS, &token.accessor),
        Entry::Policy(policy) => (POLICIES, &policy.id),
        Entry::Role(role) => (ROLES, &role.id),
        Entry::Bootstrap => return false,
    };
    name.strip_prefix(kind) == Some(id)
        && is_name(id, NAME_BYTES_MAX)
        && !id.bytes().any(|byte| byte.is_ascii_uppercase())
}

impl Update {
    /// Takes a batch of the datacenter `source`, which was asked for when the table had the index `asked_at`.
    pub fn new(source: &str, batch: Batch, asked_at: Index) -> Self {
        Self {
            source: source.to_owned(),
            batch,
            asked_at,
            keeps_other_lineage: false,
            done: 0,
            planned: 0,
        }
    }

    /// With `true`, a primary that was built anew changes none of the earlier copies.
    #[must_use]
    pub fn keeping_other_lineage(self, keeps_other_lineage: bool) -> Self {
        Self { keeps_other_lineage, ..self }
    }

    /// Whether the whole batch is stored.
    pub fn is_done(&self) -> bool {
        self.done == self.batch.items.len()
    }

    /// Reports that the planned transaction was applied.
    pub fn advance(&mut self) {
        self.done = self.planned;
    }

    /// Plans the next transaction, which may be empty. If it is refused, another change came first.
    ///
    /// # Errors
    ///
    /// If the rest of the batch must not be stored.
    pub fn plan(&mut self, table: &Table) -> Result<Vec<KvOp>, CopyError> {
        if !table.has_link(&self.source) || table.has_outdated_copies(Some(&self.source)) {
            return Err(CopyError::OtherSource);
        } else if self.batch.items.len() > BATCH_RECORDS_MAX {
            return Err(CopyError::Invalid);
        }
        let mut writer = Writer::new(table);
        self.planned = self.done;
        while let Some(item) = self.batch.items.get(self.planned).filter(|_| writer.has_room()) {
            self.take(item, &mut writer)?;
            self.planned += 1;
        }
        let is_new = table.copies.source() != Some(&self.source) && !writer.operations.is_empty();
        if is_new || writer.has_removed {
            let source = Source { datacenter: self.source.clone(), removed_at: self.batch.index };
            writer.set(SOURCE, source.encode(None));
            writer.revokes = true;
        }
        Ok(writer.finish())
    }

    fn take(
        &self,
        Item { name, hash, record }: &Item,
        writer: &mut Writer<'_>,
    ) -> Result<(), CopyError> {
        let (copies, Batch { index, lineage, .. }) = (&writer.table.copies, &self.batch);
        let old = copies.marks.get(name);
        let is_overtaken = |at: Index, from: Index| at > self.asked_at && from > *index;
        let is_other_lineage = old.is_some_and(|old| old.record.lineage != *lineage);
        if copies.ledger.hash(name) == *hash
            || old.is_some_and(|old| is_overtaken(old.modify, old.record.copied_at))
            || (is_other_lineage && self.keeps_other_lineage)
        {
            return Ok(());
        }
        let Some(record) = record else {
            match old {
                Some(old) if is_other_lineage => writer.abandon(name, old.record),
                Some(_) => writer.delete(name),
                None => {}
            }
            return Ok(());
        };
        let source = copies.source.as_ref().filter(|_| old.is_none() && name.starts_with(TOKENS));
        if source.is_some_and(|source| is_overtaken(source.modify, source.record.removed_at)) {
            return Ok(()); // a later batch may have removed this very token
        }
        let bytes = record.encode().1.len();
        // A record that was imported from Consul may be longer than one that is written here.
        if !may_be_copied(name, record) || bytes > 2 * ACL_RECORD_BYTES_MAX {
            return Err(CopyError::Invalid);
        } else if copies.bytes > COPIES_MIB_MAX << 20
            && old.is_none_or(|old| bytes > old.record.bytes)
        {
            return Err(CopyError::TooLarge);
        }
        let marks = CopyMarks {
            hash: *hash,
            lineage: *lineage,
            copied_at: *index,
            bytes,
            is_orphan: false,
        };
        writer.set(name, record.encode_with(&marks).1);
        writer.revokes |= old.is_some()
            || name.strip_prefix(TOKENS).is_none_or(|accessor| {
                accessor == ANONYMOUS_ID || writer.table.own.tokens.contains_key(accessor)
            });
        Ok(())
    }
}

impl Table {
    /// Whether there are copies from a datacenter that was unlinked, or whose place a linked `primary` has taken.
    pub fn has_outdated_copies(&self, primary: Option<&str>) -> bool {
        let primary = primary.filter(|name| self.has_link(name));
        self.copies.source().is_some_and(|source| {
            !self.has_link(source) || primary.is_some_and(|primary| primary != source)
        })
    }

    /// The next transaction that removes such copies; empty if there are none.
    pub fn remove_outdated_copies(&self, primary: Option<&str>) -> Vec<KvOp> {
        if !self.has_outdated_copies(primary) {
            return Vec::new();
        }
        let mut writer = Writer::new(self);
        // Tokens go first, so that none outlives a policy that denies.
        let mut left = self.copies.marks.iter().rev().filter(|(_, marks)| !marks.record.is_orphan);
        while let Some((name, marks)) = left.next().filter(|_| writer.has_room()) {
            writer.abandon(name, marks.record);
        }
        if writer.operations.is_empty() {
            writer.remove(SOURCE);
        }
        writer.finish()
    }
}

/// Builds one transaction.
pub(super) struct Writer<'a> {
    table: &'a Table,
    operations: Vec<KvOp>,
    bytes: usize,
    pub(super) revokes: bool,
    has_removed: bool,
    used: OnceCell<BTreeSet<String>>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(table: &'a Table) -> Self {
        Self {
            table,
            operations: Vec::new(),
            bytes: 0,
            revokes: false,
            has_removed: false,
            used: OnceCell::new(),
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.operations.len() + OPERATIONS_SPARE <= TXN_OPS_MAX && self.bytes < BATCH_BYTES
    }

    pub(super) fn push(&mut self, folder: &str, name: &str, verb: KvVerb) {
        self.operations.push(KvOp { key: [ACL_PREFIX, folder, name].concat(), verb });
    }

    pub(super) fn set(&mut self, name: &str, value: Bytes) {
        self.bytes += value.len();
        self.push(COPIES, name, KvVerb::Set { value, flags: 0 });
    }

    /// Writes an own record.
    pub(super) fn set_own(&mut self, (name, value): (String, Bytes)) {
        self.bytes += value.len();
        self.push("", &name, KvVerb::Set { value, flags: 0 });
        self.revokes = true;
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.push(COPIES, name, KvVerb::Delete);
        (self.revokes, self.has_removed) = (true, true);
    }

    fn is_used(&self, name: &str) -> bool {
        !name.starts_with(TOKENS)
            && self.used.get_or_init(|| self.table.used_by_own()).contains(name)
    }

    /// Follows a deletion at the primary. An own record in whose place the copy has counted must not come back.
    fn delete(&mut self, name: &str) {
        let table = self.table;
        if self.is_used(name) {
            tracing::warn!(
                name,
                "the primary datacenter has deleted a record that local tokens use"
            );
        }
        self.remove(name);
        let counts = name
            .strip_prefix(TOKENS)
            .is_some_and(|id| id == ANONYMOUS_ID || table.own_token(id).is_some())
            || name.strip_prefix(POLICIES).is_some_and(|id| table.own_policy(id).is_some())
            || name.strip_prefix(ROLES).is_some_and(|id| table.own_role(id).is_some());
        if !counts && table.own.get(name).is_some() {
            self.push("", name, KvVerb::Delete);
        }
    }

    /// Ends a copy that nobody has deleted. It stays as an orphan if own tokens depend on it.
    fn abandon(&mut self, name: &str, marks: CopyMarks) {
        match self.table.copies.records.get(name).filter(|_| self.is_used(name)) {
            Some(record) => {
                self.set(name, record.encode_with(&CopyMarks { is_orphan: true, ..marks }).1);
            }
            None => self.remove(name),
        }
    }

    pub(super) fn finish(mut self) -> Vec<KvOp> {
        if self.revokes {
            self.push("", EPOCH, touch());
        }
        if !self.operations.is_empty() {
            self.operations.push(unless_changed(self.table));
        }
        self.operations
    }
}
