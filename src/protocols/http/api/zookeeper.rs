//! What the HTTP API has for ZooKeeper's tree: its import, and its metrics.

use axum::http::StatusCode;
use base::model::SpaceRefusal;
use snapshot::{ImportError, SPACE_BYTES_MAX, import_tree};

use super::call::{Call, Outcome, Output};
use super::error::Failure;

/// `PUT /v1/internal/zookeeper/tree`: replaces the tree. If it has data, this needs `?overwrite`.
pub(super) async fn import(mut call: Call) -> Outcome {
    let overwrite = match call.params.get("overwrite") {
        None | Some("false") => false,
        Some("" | "true") => true,
        Some(_) => return Err(Failure::bad("overwrite must be true or false")),
    };
    let body = call.body(SPACE_BYTES_MAX, "limits").await?;
    let replica = call.common.guards.fleet()?;
    match import_tree(replica, &body, overwrite).await {
        Ok(()) => Ok(Output::empty()),
        Err(ImportError::Unavailable(why)) => Err(why.into()),
        Err(ImportError::Refused(why @ SpaceRefusal::HasData)) => {
            Err(Failure::new(StatusCode::CONFLICT, why.to_string()))
        }
        Err(ImportError::Refused(why @ SpaceRefusal::Interrupted)) => {
            Err(Failure::internal(why.to_string()))
        }
        Err(damaged) => Err(Failure::bad(damaged.to_string())),
    }
}

/// The gauges in the text format of Prometheus. A server that has neither the port nor a tree has none.
pub(super) fn metrics(call: &Call) -> String {
    let Some(usage) = *call.common.guards.zookeeper.lock() else { return String::new() };
    let gauges = [
        ("nodes", usage.nodes, "Nodes in ZooKeeper's tree."),
        ("sessions", usage.sessions, "Sessions of ZooKeeper's clients on all servers."),
        ("used_bytes", usage.used_bytes, "What ZooKeeper's tree counts for its quota."),
        ("quota_bytes", usage.quota_bytes, "The quota of ZooKeeper's tree."),
        ("connections", usage.connections, "Connections of ZooKeeper's clients to this server."),
        ("watches", usage.watches, "Watches of ZooKeeper's clients on this server."),
        (
            "outstanding_requests",
            usage.outstanding_requests,
            "Unanswered requests of those clients.",
        ),
    ];
    let lines = gauges.map(|(name, value, help)| {
        let name = format!("portolan_zookeeper_{name}");
        format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}\n")
    });
    lines.concat()
}
