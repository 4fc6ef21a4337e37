//! Leaves each global token to one datacenter, so that its deletion there ends it everywhere.

use std::sync::Arc;

use acl::{Actor, Change, Table};
use base::model::{Feature, KvOp, Unavailable};
use client::Secret;

use super::records::ATTEMPTS_MAX;
use crate::replica::handle::Inner;

impl Inner {
    /// The secret of the configured first token, if this datacenter has to have it as an own token. A secondary
    /// makes it only for the time until its primary answers.
    pub(super) async fn first_token(self: &Arc<Self>) -> Result<Option<Secret>, Unavailable> {
        let tokens = &self.access.tokens;
        let configured = tokens.table.read().settings().first_token.clone();
        let Some(secret) = configured.filter(|_| tokens.is_on()) else { return Ok(None) };
        self.barrier().await?;
        let is_needless = |table: &Table| table.has_copies() || table.has_secret(&secret);
        if is_needless(&tokens.table.read()) {
            return Ok(None);
        }
        let is_secondary = tokens.primary.lock().upgrade().is_some();
        if is_secondary && self.supports(Feature::Tokens) {
            self.transact_all(|table| table.mark_provisional(&secret)).await?;
        }
        Ok(Some(secret))
    }

    /// Makes this datacenter the primary.
    pub(super) async fn adopt_copies(self: &Arc<Self>) -> Result<(), Unavailable> {
        self.transact_all(Table::adopt_copies).await?;
        tracing::info!("this datacenter is the primary, and has adopted the copied tokens");
        let first = self.first_token().await?;
        self.change_tokens(Actor::Server, &Change::Prepare(first)).await.map(drop)
    }

    /// Removes the own tokens that the primary replaces. `adopted` is that of its last batch.
    pub(super) async fn remove_superseded_tokens(
        self: &Arc<Self>,
        adopted: Option<u64>,
    ) -> Result<(), Unavailable> {
        let table = &self.access.tokens.table;
        // The record of the first link says which tokens stay here.
        if table.read().is_newly_linked() {
            self.prepare_tokens().await?;
        }
        if table.read().superseded_tokens(adopted).is_empty() {
            return Ok(());
        }
        self.transact_all(|table| table.remove_superseded_tokens(adopted)).await
    }

    /// Applies the transactions of `plan` until it has no more. Other changes get their turn in between.
    pub(super) async fn transact_all(
        self: &Arc<Self>,
        plan: impl Fn(&Table) -> Vec<KvOp>,
    ) -> Result<(), Unavailable> {
        let tokens = &self.access.tokens;
        let mut conflicts = 0;
        while conflicts < ATTEMPTS_MAX {
            let _turn = tokens.turn.lock().await;
            self.barrier().await?;
            let operations = plan(&tokens.table.read());
            if operations.is_empty() {
                return Ok(());
            }
            if !self.transact(operations).await? {
                conflicts += 1;
            }
        }
        Err(Unavailable::TooMany("changes of tokens at the same time".to_owned()))
    }
}
