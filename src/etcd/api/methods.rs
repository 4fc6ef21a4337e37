//! The table of methods, for gRPC and for the JSON gateway.

use crate::grpc::health;
use crate::rpc::{Method, bidirectional, server_stream, unary};

pub(crate) fn all() -> Vec<Method> {
    let mut methods = vec![
        // Keys and leases.
        // Watches, locks and elections.
        // Members.
        // Maintenance.
        // Health.
        unary("/grpc.health.v1.Health/Check", health::check),
        server_stream("/grpc.health.v1.Health/Watch", health::watch),
    ];
    methods.extend(crate::auth::methods());
    methods
}
