//! Consul's rules for the records that the catalog's API and transactions write.

use base::model::Service;
use uuid::Uuid;

use crate::session::invalid_byte;

/// Checks a service's metadata against Consul's limits. The error is Consul's text.
pub(crate) fn validate_metadata(service: &Service, node: &str) -> Result<(), String> {
    definitions::service_metadata(&service.meta).map_err(|why| {
        format!("Invalid Service Meta for node {node} and serviceID {}: {why}", service.id)
    })
}

/// A node's id is not a UUID. The texts are Consul's.
#[derive(Debug, thiserror::Error)]
#[error("Bad node ID: {why}")]
pub(crate) struct BadNodeId {
    /// The reason alone, which a lookup reports in another sentence.
    pub(crate) why: String,
}

/// Checks that a node's id is a UUID.
pub(crate) fn validate_node_id(id: &str) -> Result<(), BadNodeId> {
    if id.len() != 36 {
        return Err(BadNodeId { why: "uuid string is wrong length".to_owned() });
    }
    if Uuid::try_parse(id).is_ok() {
        return Ok(());
    }
    let dashed = [8, 13, 18, 23].iter().all(|at| id.as_bytes().get(*at) == Some(&b'-'));
    match id.chars().find(|c| *c != '-' && !c.is_ascii_hexdigit()) {
        Some(c) if dashed => Err(BadNodeId { why: invalid_byte(c) }),
        _ => Err(BadNodeId { why: "uuid is improperly formatted".to_owned() }),
    }
}
