//! Reads the data that answers are made from.

use std::future::Future;

use base::model::{Consistency, Index, Query, Read, ReadOptions, Unavailable};
use client::Client;

/// Reads the catalog. Tests replace the cluster by fixed data (`test_catalog`).
pub(super) trait Catalog: Send + Sync + 'static {
    /// Reads with the consistency that the options of the DNS server require.
    fn read(&self, query: Query) -> impl Future<Output = Result<Read, Unavailable>> + Send;

    /// The index that [`Catalog::read`] would return for `query`, which must ask for the health of
    /// a service. Getting the index is much cheaper than reading.
    fn index(&self, query: &Query) -> impl Future<Output = Result<Index, Unavailable>> + Send;

    /// The same index as [`Catalog::index`], or `None` if this process would have to wait for the
    /// index.
    fn index_now(&self, query: &Query) -> Option<Index>;
}

/// The catalog of the cluster.
#[derive(Clone)]
pub(super) struct ClusterCatalog {
    client: Client,
    consistency: Consistency,
}

impl ClusterCatalog {
    pub(super) fn new(client: Client, consistency: Consistency) -> Self {
        Self { client, consistency }
    }
}

impl Catalog for ClusterCatalog {
    async fn read(&self, query: Query) -> Result<Read, Unavailable> {
        let options = ReadOptions { consistency: self.consistency, ..ReadOptions::default() };
        self.client.read(query, options).await
    }

    async fn index(&self, query: &Query) -> Result<Index, Unavailable> {
        self.client.changed(query, self.consistency).await
    }

    fn index_now(&self, query: &Query) -> Option<Index> {
        self.client.changed_now(query, self.consistency)
    }
}
