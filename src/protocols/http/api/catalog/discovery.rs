//! What the `GET` endpoints of the catalog and of health have in common: they validate the
//! parameters, parse the filter, and read the data.

use std::collections::BTreeSet;

use base::model::{Answer, Consistency, Query, Read, ReadOptions, Unavailable};

use crate::cache::{CacheControl, Refresh};
use crate::call::{Call, Discovery, wrong_answer};
use crate::error::Failure;
use crate::filter;
use crate::filter::Filter;
use crate::params::{ReadPlan, Selection};

/// Reads the data for a catalog or health endpoint. Also returns the client's `?filter=`, which can
/// select the given `fields`.
///
/// Parameters are validated before the data is read. As in Consul, an error answer has index
/// headers, unless the parameters for consistency, waiting or caching are invalid.
pub(crate) async fn read_discovery<T: 'static>(
    call: &Call,
    query: Query,
    fields: filter::Fields<T>,
) -> Result<(Read, ReadPlan, Filter<T>), Failure> {
    let (plan, filter) = read_parameters(call, fields).await?;
    let read = call.read(query, &plan).await.map_err(|why| Failure::from(why).indexed())?;
    filter.prepare().await;
    Ok((read, plan, filter))
}

/// Like [`read_discovery`], but with `?cached` the data may come from the cache.
pub(crate) async fn read_discovery_or_cached<T: 'static>(
    call: &Call,
    query: Query,
    fields: filter::Fields<T>,
) -> Result<(Read, ReadPlan, Filter<T>), Failure> {
    if !call.wants_cached() {
        return read_discovery(call, query, fields).await;
    }
    let (plan, filter) = read_parameters(call, fields).await?;
    let read = call.read_cached(query, Refresh::Background, &plan).await;
    let (read, cached) = read.map_err(|why| Failure::from(why).indexed())?;
    filter.prepare().await;
    Ok((read, ReadPlan { cached: Some(cached), ..plan }, filter))
}

/// Validates the parameters, in the order in which Consul does.
async fn read_parameters<T: 'static>(
    call: &Call,
    fields: filter::Fields<T>,
) -> Result<(ReadPlan, Filter<T>), Failure> {
    let plan = call.read_plan(Discovery::Yes)?;
    let filter = Filter::of(call, fields).await.map_err(Failure::indexed)?;
    Ok((plan, filter))
}

/// Whether the client gets the WAN addresses of nodes and services.
pub(super) fn translates(call: &Call) -> bool {
    call.is_remote() && call.common.guards.translates_addresses
}

/// Copies of `items` with their WAN addresses; `None` if the client gets them as they are. Call this after the
/// filter, which sees the addresses as they are stored.
pub(crate) fn translated<T: Clone>(
    call: &Call,
    items: &[&T],
    translate: fn(&mut T),
) -> Option<Vec<T>> {
    translates(call).then(|| {
        let mut copies: Vec<T> = items.iter().copied().cloned().collect();
        copies.iter_mut().for_each(translate);
        copies
    })
}

/// Returns the names of the nodes that match `?node-meta=`, in lower case.
///
/// First read the answer that you want to reduce to these nodes, then call this. Both reads usually
/// use the same server, so the list of nodes is not older than the answer.
pub(crate) async fn selected_nodes(
    call: &Call,
    selection: &Selection,
) -> Result<BTreeSet<String>, Failure> {
    let read = read_now(call, Query::Nodes).await.map_err(|why| Failure::from(why).indexed())?;
    let Answer::Nodes(nodes) = &*read.answer else { wrong_answer() };
    let chosen = nodes.iter().filter(|node| selection.node(node));
    Ok(chosen.map(|node| node.name.to_lowercase()).collect())
}

/// Reads additional data for a request, after its main read. Any server may answer, and the read
/// doesn't wait for a change.
pub(crate) async fn read_now(call: &Call, query: Query) -> Result<Read, Unavailable> {
    let options = ReadOptions { consistency: Consistency::Stale, after: None, wait: None };
    let plan = ReadPlan { options, word: "stale", wish: CacheControl::default(), cached: None };
    call.read(query, &plan).await
}
