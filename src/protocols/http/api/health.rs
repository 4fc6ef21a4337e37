//! `/v1/health`: checks, and instances with their checks, of the whole cluster.
//! Source: Consul HTTP API, "Health".

use std::sync::Arc;

use base::model::{Answer, Check, Instance, Query, Read};
use dns::translation::translate_instance;

use super::call::{Call, Outcome, wrong_answer};
use super::catalog::{read_discovery, read_discovery_or_cached, selected_nodes, translated};
use super::filter::{self, Filter};
use super::near;
use super::params::{ReadPlan, Selection};
use super::wire::{CheckJson, InstanceJson};

/// `GET /v1/health/node/<node>`.
pub(super) async fn node(call: Call) -> Outcome {
    let name = call.required("Missing node name")?.to_owned();
    checks(call, Query::NodeChecks(name)).await
}

/// `GET /v1/health/checks/<service>`.
pub(super) async fn service_checks(call: Call) -> Outcome {
    let name = call.required("Missing service name")?.to_owned();
    checks(call, Query::ServiceChecks(name)).await
}

/// `GET /v1/health/state/<state>`.
pub(super) async fn state(call: Call) -> Outcome {
    let state = call.required("Missing check state")?.to_owned();
    checks(call, Query::ChecksInState(state)).await
}

async fn checks(call: Call, query: Query) -> Outcome {
    let selection = Selection::of(&call.params);
    let (read, plan, filter) = read_discovery(&call, query, filter::check).await?;
    let Answer::Checks(found) = &*read.answer else { wrong_answer() };
    let mut chosen: Vec<&Arc<Check>> = found.iter().filter(|check| filter.keeps(check)).collect();
    if selection.by_node() {
        let nodes = selected_nodes(&call, &selection).await?;
        chosen.retain(|check| nodes.contains(&check.node.to_lowercase()));
    }
    near::sort(&call, &mut chosen, |check| &check.node).await?;
    let shown = || chosen.into_iter().map(|check| CheckJson::of(check)).collect::<Vec<_>>();
    Ok(call.read_json(&read, shown).consistency(&plan))
}

/// `GET /v1/health/service/<service>`: instances with their own checks and those of their node.
pub(super) async fn service(call: Call) -> Outcome {
    let selection = Selection::with_health(&call.params)?;
    let name = call.required("Missing service name")?.to_owned();
    let found =
        read_discovery_or_cached(&call, Query::HealthService(name), filter::instance).await?;
    instances(&call, &selection, found).await
}

/// `GET /v1/health/connect/<service>`: the instances that accept mesh traffic for a service, which
/// are its proxies and the instances that speak the mesh's protocol themselves.
pub(super) async fn connect(call: Call) -> Outcome {
    let selection = Selection::with_health(&call.params)?;
    let name = call.required("Missing service name")?.to_owned();
    let found = read_discovery(&call, Query::ConnectService(name), filter::instance).await?;
    instances(&call, &selection, found).await
}

async fn instances(
    call: &Call,
    selection: &Selection,
    (read, plan, filter): (Read, ReadPlan, Filter<Instance>),
) -> Outcome {
    let Answer::Instances(instances) = &*read.answer else { wrong_answer() };
    let chosen = instances.iter().filter(|one| selection.instance(one) && filter.keeps(one));
    let mut chosen: Vec<_> = chosen.collect();
    near::sort(call, &mut chosen, |one| &one.node.name).await?;
    let copies = translated(call, &chosen, translate_instance);
    let chosen = copies.as_ref().map_or(chosen, |copies| copies.iter().collect());
    let shown = || chosen.into_iter().map(InstanceJson::of).collect::<Vec<_>>();
    Ok(call.read_json(&read, shown).consistency(&plan).backend())
}
