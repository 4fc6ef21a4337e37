//! Counts nodes, services and instances. Source: Consul HTTP API, "Operator: Usage".

use std::collections::{BTreeMap, BTreeSet};

use base::model::{Answer, Index, Query, ReadOptions, SERVER_SERVICE, Service};
use serde::Serialize;
use serde_json::json;

use super::discovery::read_now;
use super::read::read_each;
use crate::call::{Call, Discovery, Outcome, wrong_answer};
use crate::error::Failure;
use crate::load::offload;

const NATIVE: &str = "connect-native";
const MESH_KINDS: [&str; 6] = [
    "api-gateway",
    NATIVE,
    "connect-proxy",
    "ingress-gateway",
    "mesh-gateway",
    "terminating-gateway",
];

/// The counts of one datacenter.
#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Usage {
    services: usize,
    service_instances: usize,
    connect_service_instances: BTreeMap<&'static str, usize>,
    billable_service_instances: usize,
    nodes: usize,
    #[serde(skip)]
    index: Index,
}

impl Usage {
    fn add(&mut self, service: &Service) {
        let is_plain = service.kind.is_empty();
        let is_native = is_plain && !service.connect_service.is_empty();
        let kind = if is_native { NATIVE } else { &service.kind };
        if let Some(count) = self.connect_service_instances.get_mut(kind) {
            *count += 1;
        }
        self.service_instances += 1;
        self.billable_service_instances += usize::from(is_plain && service.name != SERVER_SERVICE);
    }
}

/// `GET /v1/operator/usage`.
pub(crate) async fn usage(mut call: Call) -> Outcome {
    let plan = call.read_plan(Discovery::No)?;
    // The rule `operator` is enough. Another datacenter gives this agent no rights, so there the token still filters.
    call.acting = None;
    // Both branches are cancel safe, because they change nothing.
    let read = tokio::select! {
        read = call.read(Query::Services, &plan) => read?,
        read = call.read(Query::Nodes, &plan), if plan.options.after.is_some() => read?,
    };
    let first = count(&call).await?;
    let index = first.index;
    let mut all = BTreeMap::from([(call.datacenter().to_owned(), first)]);
    let mut missing = Vec::new();
    if call.params.has("global") {
        let others = call.backends.client.datacenters().await?;
        let mut names: Vec<_> = others.into_iter().map(|other| other.name).collect();
        names.push(call.options.datacenter.clone());
        names.retain(|name| !all.contains_key(name));
        for name in names {
            call.move_to(&name)?;
            match count(&call).await {
                Ok(usage) => drop(all.insert(name, usage)),
                Err(_unreachable_or_denied) => missing.push(name),
            }
        }
    }
    let shown = json!({
        "Usage": all,
        "Index": index.shown(),
        "LastContact": u64::try_from(read.last_contact.as_nanos()).unwrap_or_default(),
        "KnownLeader": read.known_leader,
        "ConsistencyLevel": plan.word,
    });
    let output = call.json(&shown).about_state(index, read.known_leader, read.last_contact);
    if missing.is_empty() {
        return Ok(output);
    }
    Ok(output.warning(&format!(
        "these datacenters are down or refuse the token: {}",
        missing.join(", ")
    )))
}

async fn count(call: &Call) -> Result<Usage, Failure> {
    if call.is_remote() {
        // The other datacenter checks the rule `operator` for this read.
        call.client().read(Query::Autopilot, ReadOptions::default()).await?;
    }
    offload::costly().await;
    // The index is read before the instances, so that the caller's next blocking read misses no change.
    let of_services = read_now(call, Query::Services).await?.index;
    let read = read_now(call, Query::Nodes).await?;
    let Answer::Nodes(nodes) = &*read.answer else { wrong_answer() };
    let mut usage = Usage {
        connect_service_instances: MESH_KINDS.map(|kind| (kind, 0)).into(),
        nodes: nodes.len(),
        index: read.index.max(of_services),
        ..Usage::default()
    };
    let mut names = BTreeSet::new();
    let queries = nodes.iter().map(|node| Query::NodeServices(node.name.clone())).collect();
    let add = |answer: &Answer| {
        let Answer::NodeServices(found) = answer else { wrong_answer() };
        for service in found.iter().flat_map(|found| &found.services) {
            names.insert(service.name.to_lowercase());
            usage.add(service);
        }
    };
    read_each(call, queries, add).await?;
    Ok(Usage { services: names.len(), ..usage })
}
