//! Reads the data that answers are made from.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use base::model::{Consistency, Index, Query, Read, ReadOptions, Unavailable};
use client::{Client, Credential, Executed};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::translation::Scope;

/// Minimum time between two warnings about missing rights.
const WARNING_PAUSE: Duration = Duration::from_secs(100);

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

    /// Like [`Catalog::read`], in another datacenter.
    fn read_in(
        &self,
        datacenter: &str,
        query: Query,
    ) -> impl Future<Output = Result<Read, Unavailable>> + Send;

    /// Runs a prepared query with its failover. `None` stands for this datacenter.
    fn execute(
        &self,
        datacenter: Option<&str>,
        name: String,
    ) -> impl Future<Output = Result<Executed, Unavailable>> + Send;

    /// Which addresses of other datacenters the clients get.
    fn remote_scope(&self) -> Scope;
}

/// The catalog of the cluster.
#[derive(Clone)]
pub(super) struct ClusterCatalog {
    pub(super) client: Client,
    pub(super) consistency: Consistency,
    /// The credential for requests that may reach other datacenters; `None` for that of `client`.
    pub(super) remote_credential: Option<Credential>,
    pub(super) remote_scope: Scope,
    last_warning: Arc<Mutex<Option<Instant>>>,
}

impl ClusterCatalog {
    pub(super) fn new(client: Client, consistency: Consistency) -> Self {
        Self {
            client,
            consistency,
            remote_credential: None,
            remote_scope: Scope::Lan,
            last_warning: Arc::default(),
        }
    }

    /// Tells the operator about missing rights, because a client only gets NXDOMAIN or SERVFAIL.
    fn warn_of_rights(
        &self,
        datacenter: Option<&str>,
        client: &Client,
        error: Option<&Unavailable>,
    ) {
        let problem = match error {
            Some(Unavailable::Denied(_)) => "the token of DNS was refused",
            None if client.was_filtered() => "access control hides a name from DNS",
            _ => return,
        };
        let mut last = self.last_warning.lock();
        if last.is_some_and(|last| last.elapsed() < WARNING_PAUSE) {
            return;
        }
        *last = Some(Instant::now());
        drop(last);
        tracing::warn!(
            datacenter,
            "{problem}. For names of another datacenter, set acl.tokens.dns to a token that it knows, or let \
             its anonymous token read the service and its nodes"
        );
    }

    fn client_for(&self, datacenter: Option<&str>) -> Client {
        let client = match &self.remote_credential {
            Some(credential) => self.client.on_behalf_of(credential.clone()),
            None => self.client.clone(),
        };
        match datacenter {
            Some(name) => client.in_datacenter(name),
            None => client,
        }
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

    async fn read_in(&self, datacenter: &str, query: Query) -> Result<Read, Unavailable> {
        let options = ReadOptions { consistency: self.consistency, ..ReadOptions::default() };
        let client = self.client_for(Some(datacenter));
        let read = client.read(query, options).await;
        self.warn_of_rights(Some(datacenter), &client, read.as_ref().err());
        read
    }

    async fn execute(
        &self,
        datacenter: Option<&str>,
        name: String,
    ) -> Result<Executed, Unavailable> {
        let client = self.client_for(datacenter);
        let executed = client.execute(name, false, self.consistency).await;
        self.warn_of_rights(datacenter, &client, executed.as_ref().err());
        executed
    }

    fn remote_scope(&self) -> Scope {
        self.remote_scope
    }
}
