//! Nodes and service instances as JSON. Consul's endpoints show the same record in different forms,
//! and there is a type for each form.

use std::collections::BTreeMap;

use base::model::{Instance, Node, NodeServices, Service, ServiceAddress, Weights};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::check::CheckJson;

/// A node. Empty maps are `null`, as in Consul.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NodeJson<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: Option<&'a BTreeMap<String, String>>,
    meta: Option<&'a BTreeMap<String, String>>,
    create_index: u64,
    modify_index: u64,
}

impl<'a> NodeJson<'a> {
    /// Converts the node.
    pub(crate) fn of(node: &'a Node) -> Self {
        Self {
            id: &node.id,
            node: &node.name,
            address: &node.address,
            datacenter: &node.datacenter,
            tagged_addresses: non_empty(&node.tagged_addresses),
            meta: non_empty(&node.meta),
            create_index: node.create.0,
            modify_index: node.modify.0,
        }
    }
}

/// Returns `None` for an empty map, which is then written as `null`.
pub(super) fn non_empty<K, V>(map: &BTreeMap<K, V>) -> Option<&BTreeMap<K, V>> {
    (!map.is_empty()).then_some(map)
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WeightsJson {
    passing: u16,
    warning: u16,
}

impl WeightsJson {
    fn of(weights: Weights) -> Self {
        Self { passing: weights.passing, warning: weights.warning }
    }
}

/// A service's tagged addresses.
struct AddressesJson<'a>(&'a BTreeMap<String, ServiceAddress>);

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct AddressJson<'a> {
    address: &'a str,
    port: u16,
}

impl AddressesJson<'_> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for AddressesJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(
            self.0.iter().map(|(tag, found)| {
                (tag, AddressJson { address: &found.address, port: found.port })
            }),
        )
    }
}

/// Parses settings that are stored as JSON text. Returns `otherwise` if the text is empty or
/// invalid.
fn stored_json(text: &str, otherwise: Value) -> Value {
    if text.is_empty() { otherwise } else { serde_json::from_str(text).unwrap_or(otherwise) }
}

/// A proxy's settings. Consul shows `MeshGateway` and `Expose` even if they are not set.
fn proxy(service: &Service) -> Value {
    let mut shown = stored_json(&service.proxy, json!({}));
    if let Value::Object(fields) = &mut shown {
        for name in ["MeshGateway", "Expose"] {
            fields.entry(name).or_insert_with(|| json!({}));
        }
    }
    shown
}

/// A service's own mesh settings.
fn connect(service: &Service) -> Value {
    stored_json(&service.connect, json!({}))
}

/// A service instance as part of another object, such as a node or a health result.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ServiceJson<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    kind: &'a str,
    #[serde(rename = "ID")]
    id: &'a str,
    service: &'a str,
    tags: Option<&'a [String]>,
    address: &'a str,
    #[serde(skip_serializing_if = "AddressesJson::is_empty")]
    tagged_addresses: AddressesJson<'a>,
    meta: Option<&'a BTreeMap<String, String>>,
    port: u16,
    weights: WeightsJson,
    enable_tag_override: bool,
    proxy: Value,
    connect: Value,
    create_index: u64,
    modify_index: u64,
}

impl<'a> ServiceJson<'a> {
    /// Converts the instance.
    pub(crate) fn of(service: &'a Service) -> Self {
        Self {
            kind: &service.kind,
            id: &service.id,
            service: &service.name,
            tags: Some(&service.tags),
            address: &service.address,
            tagged_addresses: AddressesJson(&service.tagged_addresses),
            meta: non_empty(&service.meta),
            port: service.port,
            weights: WeightsJson::of(service.weights),
            enable_tag_override: service.enable_tag_override,
            proxy: proxy(service),
            connect: connect(service),
            create_index: service.create.0,
            modify_index: service.modify.0,
        }
    }
}

/// A service instance as its own agent shows it under `/v1/agent`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AgentServiceJson<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    kind: &'a str,
    #[serde(rename = "ID")]
    id: &'a str,
    service: &'a str,
    tags: &'a [String],
    meta: &'a BTreeMap<String, String>,
    port: u16,
    address: &'a str,
    #[serde(skip_serializing_if = "AddressesJson::is_empty")]
    tagged_addresses: AddressesJson<'a>,
    weights: WeightsJson,
    enable_tag_override: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    content_hash: &'a str,
    #[serde(skip_serializing_if = "Value::is_null")]
    proxy: Value,
    #[serde(skip_serializing_if = "Value::is_null")]
    connect: Value,
}

impl<'a> AgentServiceJson<'a> {
    /// Converts the instance. An empty `content_hash` is not shown.
    pub(crate) fn of(service: &'a Service, content_hash: &'a str) -> Self {
        Self {
            kind: &service.kind,
            id: &service.id,
            service: &service.name,
            tags: &service.tags,
            meta: &service.meta,
            port: service.port,
            address: &service.address,
            tagged_addresses: AddressesJson(&service.tagged_addresses),
            weights: WeightsJson::of(service.weights),
            enable_tag_override: service.enable_tag_override,
            content_hash,
            proxy: if service.proxy.is_empty() { Value::Null } else { proxy(service) },
            connect: stored_json(&service.connect, Value::Null),
        }
    }
}

/// A service instance as `/v1/catalog/service` shows it: one flat object that also has the node's
/// fields.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct CatalogServiceJson<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    node: &'a str,
    address: &'a str,
    datacenter: &'a str,
    tagged_addresses: Option<&'a BTreeMap<String, String>>,
    node_meta: Option<&'a BTreeMap<String, String>>,
    service_kind: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: &'a [String],
    service_address: &'a str,
    #[serde(skip_serializing_if = "AddressesJson::is_empty")]
    service_tagged_addresses: AddressesJson<'a>,
    service_weights: WeightsJson,
    service_meta: &'a BTreeMap<String, String>,
    service_port: u16,
    service_enable_tag_override: bool,
    service_proxy: Value,
    service_connect: Value,
    create_index: u64,
    modify_index: u64,
}

impl<'a> CatalogServiceJson<'a> {
    /// Converts the instance.
    pub(crate) fn of(instance: &'a Instance) -> Self {
        let (node, service) = (&instance.node, &instance.service);
        Self {
            id: &node.id,
            node: &node.name,
            address: &node.address,
            datacenter: &node.datacenter,
            tagged_addresses: non_empty(&node.tagged_addresses),
            node_meta: non_empty(&node.meta),
            service_kind: &service.kind,
            service_id: &service.id,
            service_name: &service.name,
            service_tags: &service.tags,
            service_address: &service.address,
            service_tagged_addresses: AddressesJson(&service.tagged_addresses),
            service_weights: WeightsJson::of(service.weights),
            service_meta: &service.meta,
            service_port: service.port,
            service_enable_tag_override: service.enable_tag_override,
            service_proxy: proxy(service),
            service_connect: connect(service),
            create_index: service.create.0,
            modify_index: service.modify.0,
        }
    }
}

/// A node and a map of its service instances by id, for `/v1/catalog/node`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NodeServiceMapJson<'a> {
    node: NodeJson<'a>,
    services: BTreeMap<&'a str, ServiceJson<'a>>,
}

impl<'a> NodeServiceMapJson<'a> {
    /// Converts the node.
    pub(crate) fn of(found: &'a NodeServices) -> Self {
        let services = found.services.iter().map(|one| (one.id.as_str(), ServiceJson::of(one)));
        Self { node: NodeJson::of(&found.node), services: services.collect() }
    }
}

/// A node and a list of its service instances, for `/v1/catalog/node-services`. Both fields are
/// `null` for an unknown node.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NodeServiceListJson<'a> {
    node: Option<NodeJson<'a>>,
    services: Option<Vec<ServiceJson<'a>>>,
}

impl<'a> NodeServiceListJson<'a> {
    /// Converts the node.
    pub(crate) fn of(found: Option<&'a NodeServices>) -> Self {
        let list = |found: &'a NodeServices| {
            found.services.iter().map(|one| ServiceJson::of(one)).collect()
        };
        Self { node: found.map(|found| NodeJson::of(&found.node)), services: found.map(list) }
    }
}

/// A service instance with its node and its checks.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct InstanceJson<'a> {
    node: NodeJson<'a>,
    service: ServiceJson<'a>,
    checks: Option<Vec<CheckJson<'a>>>,
}

impl<'a> InstanceJson<'a> {
    /// Converts the instance for the health endpoints.
    pub(crate) fn of(instance: &'a Instance) -> Self {
        Self {
            node: NodeJson::of(&instance.node),
            service: ServiceJson::of(&instance.service),
            checks: Some(instance.checks.iter().map(|check| CheckJson::of(check)).collect()),
        }
    }

    /// Converts the instance for the result of a prepared query, where empty lists are `null`.
    pub(crate) fn of_query_result(instance: &'a Instance) -> Self {
        let mut shown = Self::of(instance);
        let is_filled = |tags: &&[String]| !tags.is_empty();
        shown.service.tags = shown.service.tags.filter(is_filled);
        shown.checks = shown.checks.filter(|checks| !checks.is_empty());
        for check in shown.checks.iter_mut().flatten() {
            check.service_tags = check.service_tags.filter(is_filled);
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use base::model::{Check, Index};

    use super::*;
    use crate::json as wire;

    fn text<T: Serialize>(value: &T) -> String {
        String::from_utf8(wire::bytes(value, false)).unwrap()
    }

    fn instance() -> Instance {
        let node = Node {
            name: "n2".into(),
            address: "1.2.3.4".into(),
            datacenter: "dc1".into(),
            create: Index(66),
            modify: Index(66),
            ..Node::default()
        };
        let service = Service {
            node: "n2".into(),
            id: "db".into(),
            name: "db".into(),
            tags: vec!["X".into()],
            port: 5,
            create: Index(66),
            modify: Index(67),
            ..Service::default()
        };
        Instance { node: Arc::new(node), service: Arc::new(service), checks: Vec::new() }
    }

    #[test]
    fn the_catalog_shows_an_instance_with_its_nodes_fields() {
        assert_eq!(
            text(&CatalogServiceJson::of(&instance())),
            concat!(
                r#"{"ID":"","Node":"n2","Address":"1.2.3.4","Datacenter":"dc1","#,
                r#""TaggedAddresses":null,"NodeMeta":null,"ServiceKind":"","ServiceID":"db","#,
                r#""ServiceName":"db","ServiceTags":["X"],"ServiceAddress":"","#,
                r#""ServiceWeights":{"Passing":1,"Warning":1},"ServiceMeta":{},"ServicePort":5,"#,
                r#""ServiceEnableTagOverride":false,"ServiceProxy":{"MeshGateway":{},"#,
                r#""Expose":{}},"ServiceConnect":{},"CreateIndex":66,"ModifyIndex":67}"#,
            )
        );
    }

    #[test]
    fn health_shows_node_service_and_checks() {
        assert_eq!(
            text(&InstanceJson::of(&instance())),
            concat!(
                r#"{"Node":{"ID":"","Node":"n2","Address":"1.2.3.4","Datacenter":"dc1","#,
                r#""TaggedAddresses":null,"Meta":null,"CreateIndex":66,"ModifyIndex":66},"#,
                r#""Service":{"ID":"db","Service":"db","Tags":["X"],"Address":"","Meta":null,"#,
                r#""Port":5,"Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,"#,
                r#""Proxy":{"MeshGateway":{},"Expose":{}},"Connect":{},"CreateIndex":66,"#,
                r#""ModifyIndex":67},"Checks":[]}"#,
            )
        );
    }

    #[test]
    fn a_prepared_query_shows_empty_lists_as_null() {
        let mut bare = instance();
        bare.service = Arc::new(Service { tags: Vec::new(), ..Service::clone(&bare.service) });
        let shown = text(&InstanceJson::of_query_result(&bare));
        assert!(
            shown.contains(r#""Tags":null"#) && shown.ends_with(r#""Checks":null}"#),
            "{shown}"
        );
        bare.checks.push(Arc::new(Check::default()));
        let shown = text(&InstanceJson::of_query_result(&bare));
        assert!(shown.contains(r#""ServiceTags":null"#), "{shown}");
    }

    #[test]
    fn the_agent_shows_fields_in_another_order() {
        let mut service = Service::clone(&instance().service);
        let address = ServiceAddress { address: "1.2.3.4".into(), port: 8 };
        service.tagged_addresses.insert("lan".into(), address);
        assert_eq!(
            text(&AgentServiceJson::of(&service, "e30c")),
            concat!(
                r#"{"ID":"db","Service":"db","Tags":["X"],"Meta":{},"Port":5,"Address":"","#,
                r#""TaggedAddresses":{"lan":{"Address":"1.2.3.4","Port":8}},"#,
                r#""Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,"#,
                r#""ContentHash":"e30c"}"#,
            )
        );
    }

    #[test]
    fn services_of_an_unknown_node_are_null() {
        assert_eq!(text(&NodeServiceListJson::of(None)), r#"{"Node":null,"Services":null}"#);
    }
}
