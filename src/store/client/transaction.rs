//! Changes several records together, or none of them.

use base::model::{Command, Index, KvOp, KvVerb, Reply, TxnOp, Unavailable};
use base::time;

use super::handle::Client;

/// One change or condition in a transaction. A [`Collection`](super::Collection) makes them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "an operation has no effect until it is in a transaction"]
pub struct Operation(pub(super) KvOp);

impl Operation {
    /// Gives the record a new version even if its value stays the same. Then a watcher reports it, and
    /// a condition on the old version fails.
    pub fn with_new_version(mut self) -> Self {
        if let KvVerb::Set { flags, .. } | KvVerb::Cas { flags, .. } | KvVerb::Lock { flags, .. } =
            &mut self.0.verb
        {
            *flags = time::random() >> 1; // earlier versions add 1
        }
        self
    }
}

/// How a transaction has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All operations took effect. The records that have changed have this version.
    Applied(Index),
    /// A condition did not hold, or a lease has ended. Nothing has changed.
    Refused,
}

impl Outcome {
    /// Whether the operations took effect.
    pub fn is_applied(self) -> bool {
        self != Self::Refused
    }
}

impl Client {
    /// Carries out all operations in their order, or none if one is refused.
    ///
    /// # Errors
    ///
    /// See [`Client::write`].
    pub async fn transact(
        &self,
        operations: impl IntoIterator<Item = Operation>,
    ) -> Result<Outcome, Unavailable> {
        let operations = operations.into_iter().map(|operation| TxnOp::Kv(operation.0)).collect();
        let written = self.write(Command::Txn(operations)).await?;
        if let Reply::Txn(Ok(_)) = written.reply {
            return Ok(Outcome::Applied(written.index));
        }
        tracing::debug!(reply = ?written.reply, "the store refused a transaction");
        Ok(Outcome::Refused)
    }
}
