//! Keeps records in the store for as long as their owner lives.
//!
//! A lease is a session that deletes its keys when it ends. It lasts for two TTLs after its last renewal.
//! Unless its host has an identity, it also ends when its node is removed from the catalog.

use std::time::Duration;

use base::model::{Behavior, Command, Reply, SessionId, SessionSpec, Unavailable};
use tokio::time::sleep;
use uuid::Uuid;

use super::handle::Client;

/// What a new lease is for.
#[derive(Clone, Copy, Debug)]
pub struct LeaseOptions<'a> {
    /// A few words for the list of sessions.
    pub purpose: &'a str,
    /// The host that owns it. Without an identity, it must be in the catalog.
    pub node: &'a str,
    /// Half of the time for which the lease lasts without a renewal, in whole seconds.
    pub ttl: Duration,
}

/// A lease. Dropping it does not end it, so that the next start of the program can resume it.
#[derive(Clone)]
pub struct Lease {
    client: Client,
    id: SessionId,
    ttl: Duration,
}

/// Why the caller has no lease.
#[derive(Debug, thiserror::Error)]
pub enum LeaseError {
    /// The store did not answer. An existing lease may still last.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The store gives none, as to a node that is not registered yet.
    #[error("the store refuses a lease: {0:?}")]
    Refused(Box<Reply>),
    /// The lease has ended, and its records are gone.
    #[error("the lease has ended")]
    Ended,
}

impl Lease {
    /// Creates a lease.
    ///
    /// # Errors
    ///
    /// If the store refuses it or can't be reached.
    pub async fn create(client: &Client, options: LeaseOptions<'_>) -> Result<Self, LeaseError> {
        let LeaseOptions { purpose, node, ttl } = options;
        let id =
            if client.has_identity() { SessionId::new_lease() } else { SessionId(Uuid::new_v4()) };
        let spec = SessionSpec {
            name: purpose.to_owned(),
            behavior: Behavior::Delete,
            ttl_ms: u64::try_from(ttl.as_millis()).ok(),
            ttl_text: format!("{}s", ttl.as_secs()),
            ..SessionSpec::new(id, node.to_owned())
        };
        match client.write(Command::SessionCreate(spec)).await?.reply {
            Reply::Session(id) => Ok(Self { client: client.clone(), id, ttl }),
            other => Err(LeaseError::Refused(Box::new(other))),
        }
    }

    /// Renews the lease `earlier` if it still lasts, and else creates one.
    ///
    /// # Errors
    ///
    /// As for [`Self::create`].
    pub async fn resume(
        client: &Client,
        earlier: Option<SessionId>,
        options: LeaseOptions<'_>,
    ) -> Result<Self, LeaseError> {
        match earlier.filter(|id| id.is_lease() == client.has_identity()) {
            Some(id) if client.renew(id).await?.is_some() => {
                Ok(Self { client: client.clone(), id, ttl: options.ttl })
            }
            _ => Self::create(client, options).await,
        }
    }

    /// Identifies the lease in [`Collection::hold`](super::Collection::hold) and [`Self::resume`].
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// Whether the host has got an identity since. Its owner should move the records to a new lease then,
    /// because Consul's API can end this one.
    pub fn is_outdated(&self) -> bool {
        self.client.has_identity() && !self.id.is_lease()
    }

    /// The time between two renewals. It is shorter than the TTL, so each one is early enough.
    pub fn renew_interval(&self) -> Duration {
        self.ttl * 3 / 5
    }

    /// Renews the lease once.
    ///
    /// # Errors
    ///
    /// If it has ended, or if the store can't be reached.
    pub async fn renew(&self) -> Result<(), LeaseError> {
        self.client.renew(self.id).await?.map(drop).ok_or(LeaseError::Ended)
    }

    /// Renews the lease until that fails, and returns why. The future may be dropped at any time.
    pub async fn keep(&self) -> LeaseError {
        loop {
            sleep(self.renew_interval()).await;
            if let Err(error) = self.renew().await {
                return error;
            }
        }
    }

    /// Ends the lease, with all its records.
    ///
    /// # Errors
    ///
    /// If the store can't be reached. The lease then ends by itself.
    pub async fn end(self) -> Result<(), Unavailable> {
        self.client.write(Command::SessionDestroy(self.id)).await.map(drop)
    }
}
