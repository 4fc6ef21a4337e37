//! The `GET` endpoints of the catalog.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::model::{Answer, Instance, NodeServices, Query, Read, Service};
use dns::translation::{translate_instance, translate_node, translate_service};
use futures::future::try_join_all;

use super::discovery::{
    read_discovery, read_discovery_or_cached, read_now, selected_nodes, translated, translates,
};
use crate::call::{Call, Discovery, Outcome, wrong_answer};
use crate::error::Failure;
use crate::filter::Filter;
use crate::load::offload;
use crate::params::{ReadPlan, Selection};
use crate::wire::{CatalogServiceJson, NodeJson, NodeServiceListJson, NodeServiceMapJson};
use crate::{filter, near};

/// Maximum number of additional reads that one request sends to another datacenter at a time.
const REMOTE_READS_MAX: usize = 32;

/// `GET /v1/catalog/datacenters`: this datacenter, and then the others, the nearest first.
pub(crate) async fn datacenters(call: Call) -> Outcome {
    let plan = call.read_plan(Discovery::No)?;
    call.client().status().await?; // fails when this agent reaches no server
    let cached = call.wants_cached().then(|| call.backends.cache.datacenters(plan.wish));
    let others = call.client().datacenters().await?;
    let mut names = vec![&call.options.datacenter];
    names.extend(others.iter().map(|other| &other.name));
    Ok(call.json(&names).cached(cached))
}

/// `GET /v1/catalog/nodes`.
pub(crate) async fn nodes(call: Call) -> Outcome {
    let selection = Selection::of(&call.params);
    let (read, plan, filter) = read_discovery(&call, Query::Nodes, filter::node).await?;
    let Answer::Nodes(nodes) = &*read.answer else { wrong_answer() };
    let chosen = nodes.iter().filter(|node| selection.node(node) && filter.keeps(node));
    let mut chosen: Vec<_> = chosen.collect();
    near::sort(&call, &mut chosen, |node| &node.name).await?;
    let copies = translated(&call, &chosen, translate_node);
    let chosen = copies.as_ref().map_or(chosen, |copies| copies.iter().collect());
    let shown = || chosen.into_iter().map(|node| NodeJson::of(node)).collect::<Vec<_>>();
    Ok(call.read_json(&read, shown).consistency(&plan))
}

/// `GET /v1/catalog/services`. The filter applies to instances: a service is listed with the tags
/// of its matching instances, as in Consul 1.17 and later.
pub(crate) async fn services(mut call: Call) -> Outcome {
    let selection = Selection::of(&call.params);
    let (read, plan, filter) =
        read_discovery_or_cached(&call, Query::Services, filter::catalog_service).await?;
    let Answer::ServiceTags(tags) = &*read.answer else { wrong_answer() };
    if !selection.by_node() && filter.keeps_all() {
        return Ok(call.read_json(&read, || tags).consistency(&plan));
    }
    offload::costly().await; // reads all nodes or all services, one after the other
    // As in Consul, this needs no right to nodes. `tags` has the services that the caller may see.
    // Another datacenter gives this agent no rights of its own, so there the token still counts.
    let acting = call.acting.take();
    let mut narrowed = if filter.keeps_all() {
        services_of_nodes(&call, &selection).await?
    } else {
        let chosen = |one: &Instance| selection.node(&one.node) && filter.keeps(one);
        services_of_instances(&call, tags.keys(), &chosen).await?
    };
    narrowed.retain(|name, _| acting.is_none() || tags.contains_key(name));
    call.acting = acting;
    // Don't use `read_json` here. It shares the encoded answer between requests with the same read,
    // but this answer is the result of several reads.
    Ok(call.json(&narrowed).about(&read).consistency(&plan))
}

/// The tags of each service, by the service's name.
type ServiceTags = BTreeMap<String, BTreeSet<String>>;

async fn services_of_nodes(call: &Call, selection: &Selection) -> Result<ServiceTags, Failure> {
    let mut narrowed = ServiceTags::new();
    let queries =
        selected_nodes(call, selection).await?.into_iter().map(Query::NodeServices).collect();
    let add = |answer: &Answer| {
        let Answer::NodeServices(found) = answer else { wrong_answer() };
        for service in found.iter().flat_map(|found| &found.services) {
            narrowed.entry(service.name.clone()).or_default().extend(service.tags.iter().cloned());
        }
    };
    read_each(call, queries, add).await?;
    Ok(narrowed)
}

async fn services_of_instances(
    call: &Call,
    names: impl Iterator<Item = &String>,
    chosen: &(dyn Fn(&Instance) -> bool + Sync),
) -> Result<ServiceTags, Failure> {
    let mut narrowed = ServiceTags::new();
    let queries = names.cloned().map(Query::CatalogService).collect();
    let add = |answer: &Answer| {
        let Answer::Instances(found) = answer else { wrong_answer() };
        for one in found.iter().filter(|one| chosen(one)) {
            let tags = narrowed.entry(one.service.name.clone()).or_default();
            tags.extend(one.service.tags.iter().cloned());
        }
    };
    read_each(call, queries, add).await?;
    Ok(narrowed)
}

/// Passes the answer of each query to `take`. Several reads share one round trip to another datacenter.
pub(super) async fn read_each(
    call: &Call,
    queries: Vec<Query>,
    mut take: impl FnMut(&Answer),
) -> Result<(), Failure> {
    for batch in queries.chunks(if call.is_remote() { REMOTE_READS_MAX } else { 1 }) {
        let reads: Vec<_> = batch.iter().map(|query| read_now(call, query.clone())).collect();
        for read in try_join_all(reads).await.map_err(|why| Failure::from(why).indexed())? {
            take(&read.answer);
        }
    }
    Ok(())
}

/// `GET /v1/catalog/service/<name>`.
pub(crate) async fn service(call: Call) -> Outcome {
    let selection = Selection::of(&call.params);
    let name = call.required("Missing service name")?.to_owned();
    let query = Query::CatalogService(name);
    let found = read_discovery_or_cached(&call, query, filter::catalog_service).await?;
    instances(&call, &selection, found).await
}

/// `GET /v1/catalog/connect/<service>`: the instances that accept mesh traffic for a service. These
/// are the service's proxies, and the instances that support the mesh protocol without a proxy.
pub(crate) async fn connect(call: Call) -> Outcome {
    let selection = Selection::of(&call.params);
    let name = call.required("Missing service name")?.to_owned();
    let found = read_discovery(&call, Query::ConnectService(name), filter::catalog_service).await?;
    instances(&call, &selection, found).await
}

async fn instances(
    call: &Call,
    selection: &Selection,
    (read, plan, filter): (Read, ReadPlan, Filter<Instance>),
) -> Outcome {
    let Answer::Instances(instances) = &*read.answer else { wrong_answer() };
    let chosen = instances.iter().filter(|one| {
        selection.node(&one.node) && selection.service(&one.service) && filter.keeps(one)
    });
    let mut chosen: Vec<_> = chosen.collect();
    near::sort(call, &mut chosen, |one| &one.node.name).await?;
    let copies = translated(call, &chosen, translate_instance);
    let chosen = copies.as_ref().map_or(chosen, |copies| copies.iter().collect());
    let shown = || chosen.into_iter().map(CatalogServiceJson::of).collect::<Vec<_>>();
    Ok(call.read_json(&read, shown).consistency(&plan))
}

/// `GET /v1/catalog/node/<name or id>`: `null` for an unknown node.
pub(crate) async fn node(call: Call) -> Outcome {
    let name = call.required("Missing node name")?.to_owned();
    let (read, plan, filter) =
        read_discovery(&call, Query::NodeServices(name), filter::service).await?;
    let Answer::NodeServices(found) = &*read.answer else { wrong_answer() };
    let found = found.as_ref().map(|found| matching_services(&call, found, &filter));
    let shown = || found.as_deref().map(NodeServiceMapJson::of);
    Ok(call.read_json(&read, shown).consistency(&plan))
}

/// `GET /v1/catalog/node-services/<name or id>`.
pub(crate) async fn node_services(call: Call) -> Outcome {
    let name = call.required("Missing node name")?.to_owned();
    let (read, plan, filter) =
        read_discovery(&call, Query::NodeServices(name), filter::service).await?;
    let Answer::NodeServices(found) = &*read.answer else { wrong_answer() };
    let found = found.as_ref().map(|found| matching_services(&call, found, &filter));
    let shown = || NodeServiceListJson::of(found.as_deref());
    Ok(call.read_json(&read, shown).consistency(&plan))
}

/// Returns the node with only those service instances that match the filter, as the client gets them.
fn matching_services<'a>(
    call: &Call,
    found: &'a NodeServices,
    filter: &Filter<Service>,
) -> Cow<'a, NodeServices> {
    if filter.keeps_all() && !translates(call) {
        return Cow::Borrowed(found);
    }
    let kept = found.services.iter().filter(|one| filter.keeps(one)).map(Arc::clone);
    let mut shown = NodeServices { node: Arc::clone(&found.node), services: kept.collect() };
    if translates(call) {
        translate_node(&mut shown.node);
        shown.services.iter_mut().for_each(translate_service);
    }
    Cow::Owned(shown)
}
