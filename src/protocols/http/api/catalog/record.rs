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

/// Checks that a node's id is a UUID. The error is Consul's text.
pub(crate) fn validate_node_id(id: &str) -> Result<(), String> {
    if id.len() != 36 {
        return Err("Bad node ID: uuid string is wrong length".to_owned());
    }
    if Uuid::try_parse(id).is_ok() {
        return Ok(());
    }
    let dashed = [8, 13, 18, 23].iter().all(|at| id.as_bytes().get(*at) == Some(&b'-'));
    match id.chars().find(|c| *c != '-' && !c.is_ascii_hexdigit()) {
        Some(c) if dashed => Err(format!("Bad node ID: {}", invalid_byte(c))),
        _ => Err("Bad node ID: uuid is improperly formatted".to_owned()),
    }
}
