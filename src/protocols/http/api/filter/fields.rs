//! The fields of each type of record that a filter can select, under Consul's names.
//!
//! As in Consul, a filter can't select indexes or the definitions of checks. Source: Consul HTTP
//! API, section "Filtering" of each endpoint. `Interval`, `Timeout` and `ExposedPort` exist since
//! Consul 1.10.

use base::model::{Check, Instance, Node, Service, ServiceAddress, Weights};

use super::bind::Field::{self, Bool, Computed, Integer, StringMap, Strings, Text};
use super::bind::{record, record_list, record_map};
use super::mesh::{connect, proxy};
use crate::wire::duration;

/// The fields of a node.
pub(crate) fn node(name: &str) -> Option<Field<Node>> {
    Some(match name {
        "ID" => Text(|node| &node.id),
        "Node" => Text(|node| &node.name),
        "Address" => Text(|node| &node.address),
        "Datacenter" => Text(|node| &node.datacenter),
        "TaggedAddresses" => StringMap(|node| &node.tagged_addresses),
        "Meta" => StringMap(|node| &node.meta),
        _ => return None,
    })
}

/// The fields of a service instance, for lists of the instances of a node or an agent.
pub(crate) fn service(name: &str) -> Option<Field<Service>> {
    Some(match name {
        "Kind" => Text(|service| &service.kind),
        "ID" => Text(|service| &service.id),
        "Service" => Text(|service| &service.name),
        "Tags" => Strings(|service| &service.tags),
        "Address" => Text(|service| &service.address),
        "TaggedAddresses" => record_map(|service| &service.tagged_addresses, address),
        "Meta" => StringMap(|service| &service.meta),
        "Port" => Integer(|service| service.port.into()),
        "Weights" => record(|service| &service.weights, weights),
        "EnableTagOverride" => Bool(|service| service.enable_tag_override),
        "Proxy" => proxy(|service| &service.proxy),
        "Connect" => connect(|service| &service.connect),
        _ => return None,
    })
}

/// The fields of a service instance and of its node, for `/v1/catalog/service`.
pub(crate) fn catalog_service(name: &str) -> Option<Field<Instance>> {
    Some(match name {
        "ID" => Text(|one| &one.node.id),
        "Node" => Text(|one| &one.node.name),
        "Address" => Text(|one| &one.node.address),
        "Datacenter" => Text(|one| &one.node.datacenter),
        "TaggedAddresses" => StringMap(|one| &one.node.tagged_addresses),
        "NodeMeta" => StringMap(|one| &one.node.meta),
        "ServiceKind" => Text(|one| &one.service.kind),
        "ServiceID" => Text(|one| &one.service.id),
        "ServiceName" => Text(|one| &one.service.name),
        "ServiceTags" => Strings(|one| &one.service.tags),
        "ServiceAddress" => Text(|one| &one.service.address),
        "ServiceTaggedAddresses" => record_map(|one| &one.service.tagged_addresses, address),
        "ServiceWeights" => record(|one| &one.service.weights, weights),
        "ServiceMeta" => StringMap(|one| &one.service.meta),
        "ServicePort" => Integer(|one| one.service.port.into()),
        "ServiceEnableTagOverride" => Bool(|one| one.service.enable_tag_override),
        "ServiceProxy" => proxy(|one| &one.service.proxy),
        "ServiceConnect" => connect(|one| &one.service.connect),
        _ => return None,
    })
}

/// The fields of a check.
pub(crate) fn check(name: &str) -> Option<Field<Check>> {
    Some(match name {
        "Node" => Text(|check| &check.node),
        "CheckID" => Text(|check| &check.id),
        "Name" => Text(|check| &check.name),
        "Status" => Text(|check| check.status.as_str()),
        "Notes" => Text(|check| &check.notes),
        "Output" => Text(|check| &check.output),
        "ServiceID" => Text(|check| &check.service_id),
        "ServiceName" => Text(|check| &check.service_name),
        "ServiceTags" => Strings(|check| &check.service_tags),
        "Type" => Text(|check| check.kind.as_str()),
        "Interval" => Computed(|check| duration(check.definition.interval_ms).unwrap_or_default()),
        "Timeout" => Computed(|check| duration(check.definition.timeout_ms).unwrap_or_default()),
        "ExposedPort" => Integer(|_| 0),
        _ => return None,
    })
}

/// The fields of a service instance with its node and checks, for `/v1/health/service`.
pub(crate) fn instance(name: &str) -> Option<Field<Instance>> {
    Some(match name {
        "Node" => record(|one| &*one.node, node),
        "Service" => record(|one| &*one.service, service),
        "Checks" => record_list(|one| &one.checks, check),
        _ => return None,
    })
}

fn address(name: &str) -> Option<Field<ServiceAddress>> {
    Some(match name {
        "Address" => Text(|found| &found.address),
        "Port" => Integer(|found| found.port.into()),
        _ => return None,
    })
}

fn weights(name: &str) -> Option<Field<Weights>> {
    Some(match name {
        "Passing" => Integer(|weights| weights.passing.into()),
        "Warning" => Integer(|weights| weights.warning.into()),
        _ => return None,
    })
}
