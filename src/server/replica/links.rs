//! Passes the requests for other datacenters to the links of this server.

use std::sync::Arc;

use base::model::Unavailable;
use client::{Links, Response};

use super::handle::Replica;

impl Replica {
    /// From this call on, `links` gets the requests for other datacenters. Links usually hold the replica,
    /// so their owner sets `None` when it stops.
    pub fn set_links(&self, links: Option<Arc<dyn Links>>) {
        *self.inner.links.lock() = links;
    }

    pub(super) fn links(&self) -> Result<Arc<dyn Links>, Unavailable> {
        self.inner.links.lock().clone().ok_or(Unavailable::NoPath)
    }

    pub(super) fn datacenters(&self) -> Response {
        let all = self.links().map(|links| links.datacenters()).unwrap_or_default();
        Response::Encoded(serde_json::to_vec(&all).expect("its maps have text as keys").into())
    }
}
