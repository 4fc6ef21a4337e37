//! The answers of a primary datacenter to its secondaries.

use std::collections::BTreeSet;

use super::ledger::{FIRST_OF_TOKENS, Hashes, Ledger, bucket_of, hash_of};
use super::messages::{
    BATCH_BYTES, BATCH_RECORDS_MAX, Batch, Comparison, CopyRequest, Item, Lookup,
};
use super::update::may_be_copied;
use crate::messages::{Change, Told};
use crate::records::{Entry, POLICIES, ROLES, TOKENS};
use crate::rules::Level;
use crate::table::Table;

impl CopyRequest {
    /// The level of the rule `acl` that this needs.
    pub(crate) fn needs(&self) -> Option<Level> {
        let Self::Compare(Comparison { sums, .. }) = self else { return None };
        Some(if sums.len() > usize::from(FIRST_OF_TOKENS) { Level::Write } else { Level::Read })
    }
}

impl Table {
    /// An own record, if secondaries may have it.
    fn shared_record(&self, name: &str) -> Option<Entry> {
        self.own.get(name).filter(|record| {
            may_be_copied(name, record)
                && !matches!(record, Entry::Token(token) if self.is_kept_from_links(&token.secret.0))
        })
    }

    /// Updates the hash of an own record. A cluster that has never had a link keeps none.
    pub(crate) fn share(&mut self, name: &str) {
        let Some(linked) = &self.linked else { return };
        let hash =
            self.shared_record(name).map(|record| hash_of(linked.lineage, &record.encode().1));
        self.shared.set(name, hash);
    }

    pub(crate) fn share_all(&mut self) {
        self.shared = Ledger::default();
        for name in self.own.names().collect::<Vec<_>>() {
            self.share(&name);
        }
    }

    /// Whether a request has no reason to wait.
    pub fn has_news_for(&self, request: &CopyRequest) -> bool {
        match request {
            CopyRequest::Compare(comparison) => self.differing(comparison).next().is_some(),
            CopyRequest::Look(_) => true,
            CopyRequest::Epoch(known) => *known != Some(self.epoch_mark),
        }
    }

    /// The buckets that differ, each with the secondary's sum.
    fn differing(&self, comparison: &Comparison) -> impl Iterator<Item = (u8, u64)> {
        let sums = (0..=u8::MAX).zip(comparison.sums.iter().copied());
        sums.filter(|(bucket, sum)| self.shared.sum(*bucket) != *sum)
    }

    pub(crate) fn answer_secondary(&self, request: &CopyRequest) -> Told {
        if self.copies.progress.adopted.is_some() && self.has_copies() {
            return Told::Invalid(
                "it is still adopting the tokens of the former primary".to_owned(),
            );
        }
        let Some(mut builder) = Builder::new(self) else {
            return Told::Invalid("its tokens are not prepared for links yet".to_owned());
        };
        match request {
            CopyRequest::Compare(comparison) => builder.compare(comparison),
            CopyRequest::Look(lookup) => builder.look(lookup),
            CopyRequest::Epoch(_) => {}
        }
        Told::Copies(builder.batch)
    }

    /// Adds the changed record to the result of a secondary's change, so that it works there at once.
    pub fn with_copies(&self, change: &Change, told: Told) -> Told {
        let changed = match (change, &told) {
            (_, Told::Tokens(all)) => all.first().map(|token| (TOKENS, &token.record.accessor)),
            (_, Told::Policies(all)) => all.first().map(|policy| (POLICIES, &policy.record.id)),
            (_, Told::Roles(all)) => all.first().map(|role| (ROLES, &role.record.id)),
            (Change::DeleteToken(id), Told::Done) => Some((TOKENS, id)),
            (Change::DeletePolicy(id), Told::Done) => Some((POLICIES, id)),
            (Change::DeleteRole(id), Told::Done) => Some((ROLES, id)),
            _ => None,
        };
        let (Some((kind, id)), Some(mut builder)) = (changed, Builder::new(self)) else {
            return told;
        };
        builder.add_with_dependencies(&[kind, &id.to_ascii_lowercase()].concat(), &Hashes::new());
        Told::Changed(Box::new(told), builder.batch)
    }
}

struct Builder<'a> {
    table: &'a Table,
    batch: Batch,
    bytes: usize,
    added: BTreeSet<String>,
}

impl<'a> Builder<'a> {
    fn new(table: &'a Table) -> Option<Self> {
        let lineage = table.linked.as_ref()?.lineage;
        let batch = Batch {
            index: table.index(),
            epoch: table.epoch_mark,
            lineage,
            adopted: table.copies.progress.replaced(),
            ..Batch::default()
        };
        Some(Self { table, batch, bytes: 0, added: BTreeSet::new() })
    }

    /// Returns whether there was room.
    fn add(&mut self, name: &str, record: Option<Entry>) -> bool {
        if self.batch.items.len() >= BATCH_RECORDS_MAX || self.bytes >= BATCH_BYTES {
            self.batch.is_full = true;
            return false;
        }
        self.bytes += name.len() + record.as_ref().map_or(0, |record| record.encode().1.len());
        let hash = if record.is_some() { self.table.shared.hash(name) } else { 0 };
        self.batch.items.push(Item { name: name.to_owned(), hash, record });
        true
    }

    fn add_with_dependencies(&mut self, name: &str, known: &Hashes) {
        let table = self.table;
        for name in table.own.dependencies(name).into_iter().chain([name.to_owned()]) {
            let is_known = known.get(&name) == Some(&table.shared.hash(&name));
            if !is_known && !self.batch.is_full && self.added.insert(name.clone()) {
                self.add(&name, table.shared_record(&name));
            }
        }
    }

    fn look(&mut self, Lookup { secrets, known }: &Lookup) {
        let table = self.table;
        let found = secrets.iter().take(Lookup::SECRETS_MAX).filter_map(|secret| {
            let name = [TOKENS, &table.own.by_secret.get(secret)?.stored.record.accessor].concat();
            (table.shared.hash(&name) != 0).then_some(name)
        });
        let found: BTreeSet<_> = found.collect();
        for (name, hash) in known {
            if *hash != 0 && name.starts_with(TOKENS) && !found.contains(name) {
                self.add(name, None);
            }
        }
        for name in &found {
            self.add_with_dependencies(name, known);
        }
    }

    fn compare(&mut self, comparison: &Comparison) {
        let (table, empty) = (self.table, Hashes::new());
        for (bucket, sum) in table.differing(comparison) {
            let theirs = comparison.listed.get(&bucket).or((sum == 0).then_some(&empty));
            let ours = table.shared.hashes(bucket).unwrap_or(&empty);
            if self.batch.is_full
                || !theirs.is_some_and(|theirs| self.add_differences(ours, theirs))
            {
                self.batch.differing.push(bucket);
            }
        }
    }

    /// Returns whether the batch makes the two buckets equal.
    fn add_differences(&mut self, ours: &Hashes, theirs: &Hashes) -> bool {
        let table = self.table;
        let mut gone = theirs.keys().filter(|name| !ours.contains_key(*name));
        let mut is_equal = gone.all(|name| self.add(name, None));
        for (name, _) in ours.iter().filter(|(name, hash)| theirs.get(*name) != Some(*hash)) {
            // A token that arrives before a policy that denies would have too many rights.
            let is_late = |needed: &String| self.batch.differing.contains(&bucket_of(needed));
            let has_to_wait = table.own.dependencies(name).iter().any(is_late);
            is_equal &= !has_to_wait && self.add(name, table.shared_record(name));
        }
        is_equal
    }
}
