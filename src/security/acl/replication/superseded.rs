//! Plans the removal of a secondary's own global tokens that belong to its primary. Otherwise they would stay valid
//! here after the primary has revoked them. Their secrets go on working as copies, if the primary has them.
//!
//! Global tokens that were imported from a snapshot of a secondary Consul datacenter are such tokens. A snapshot counts
//! as a secondary's if it lacks the mark of `acl bootstrap`. With `enable_token_replication`, these tokens end after
//! the first full copy, unless the primary has them. If the primary has none of them, they count as the secondary's
//! own.
//!
//! A copy also replaces an own global token that has the same secret. The token for `acl.tokens.initial_management`
//! lasts only until the first copy.

use base::model::{KvOp, KvVerb};
use client::{Record as _, Secret};

use super::copies::PROGRESS;
use super::update::Writer;
use crate::records::{ANONYMOUS_ID, TOKENS, Token};
use crate::table::Table;

impl Table {
    /// The transaction which records that the first token with this secret lasts only until the primary answers.
    pub fn mark_provisional(&self, secret: &Secret) -> Vec<KvOp> {
        let mut progress = self.copies.progress.clone();
        let mut writer = Writer::new(self);
        if progress.provisional.as_ref() != Some(secret) {
            progress.provisional = Some(secret.clone());
            writer.set(PROGRESS, progress.encode(None));
        }
        writer.finish()
    }

    /// The secret of the configured first token, while that is an own global token. The primary may have it too.
    pub fn own_first_token(&self) -> Option<Secret> {
        let token = &self.own.by_secret.get(self.settings().first_token.as_ref()?)?.stored.record;
        (!self.stays_here(&token.secret.0)).then(|| token.secret.clone())
    }

    fn is_shared(&self, token: &Token) -> bool {
        self.shared.hash(&[TOKENS, &token.accessor].concat()) != 0
    }

    /// The accessors of the own tokens that the primary replaces. `adopted` is that of its last batch.
    pub fn superseded_tokens(&self, adopted: Option<u64>) -> Vec<&str> {
        let Some(copies) = self.live_copies() else { return Vec::new() };
        let was_primary = self.linked.as_ref().is_some_and(|own| Some(own.lineage) == adopted);
        let is_superseded = |token: &Token| {
            if token.accessor == ANONYMOUS_ID {
                return was_primary && token.has_grants();
            }
            let copy = copies.by_secret.get(&token.secret);
            was_primary
                || self.copies.progress.provisional.as_ref() == Some(&token.secret)
                || copy.is_some_and(|copy| copy.stored.record.accessor != token.accessor)
        };
        let own = self.own.tokens.values().map(|known| &known.stored.record);
        let superseded = own.filter(|token| is_superseded(token) && self.is_shared(token));
        superseded.map(|token| token.accessor.as_str()).collect()
    }

    /// The next transaction that removes such tokens; empty if there are none.
    pub fn remove_superseded_tokens(&self, adopted: Option<u64>) -> Vec<KvOp> {
        self.remove_own_tokens(self.superseded_tokens(adopted))
    }

    /// The accessors of the own tokens that Consul had copied from its primary, which may have revoked them since.
    /// They belong to our primary only if that has one of them. Those come last, so that they show it until the end.
    pub fn imported_copies(&self) -> Vec<&str> {
        let shared = self.imported_copies.iter().filter(|name| self.shared.hash(name) != 0);
        let accessors = shared.filter_map(|name| name.strip_prefix(TOKENS));
        let (kept, revoked): (Vec<_>, Vec<_>) =
            accessors.partition(|accessor| self.copies.records.tokens.contains_key(*accessor));
        if kept.is_empty() { kept } else { [revoked, kept].concat() }
    }

    /// The next transaction that removes them. It is for the moment when all tokens of the primary are copied.
    pub fn remove_imported_copies(&self) -> Vec<KvOp> {
        self.remove_own_tokens(self.imported_copies())
    }

    fn remove_own_tokens(&self, accessors: Vec<&str>) -> Vec<KvOp> {
        let mut writer = Writer::new(self);
        for accessor in accessors {
            if !writer.has_room() {
                break;
            }
            if !self.copies.records.tokens.contains_key(accessor) {
                tracing::warn!(
                    accessor,
                    "removing an own global token; its secret works only if the primary datacenter has it"
                );
            }
            writer.push(TOKENS, accessor, KvVerb::Delete);
            writer.revokes = true;
        }
        writer.finish()
    }
}
