//! The table of methods, for gRPC and for the JSON gateway.

use crate::grpc::health;
use crate::rpc::{Method, bidirectional, server_stream, unary};
use crate::{concurrency, kv, lease, watch};

pub(crate) fn all() -> Vec<Method> {
    let mut methods = vec![
        // Keys and leases.
        unary("/etcdserverpb.KV/Range", kv::range),
        unary("/etcdserverpb.KV/Put", kv::put),
        unary("/etcdserverpb.KV/DeleteRange", kv::delete_range),
        unary("/etcdserverpb.KV/Txn", kv::txn),
        unary("/etcdserverpb.KV/Compact", kv::compact),
        unary("/etcdserverpb.Lease/LeaseGrant", lease::grant),
        unary("/etcdserverpb.Lease/LeaseRevoke", lease::revoke),
        bidirectional("/etcdserverpb.Lease/LeaseKeepAlive", lease::keep_alive),
        unary("/etcdserverpb.Lease/LeaseTimeToLive", lease::time_to_live),
        unary("/etcdserverpb.Lease/LeaseLeases", lease::leases),
        // Watches, locks and elections.
        bidirectional("/etcdserverpb.Watch/Watch", watch::watch),
        unary("/v3lockpb.Lock/Lock", concurrency::lock),
        unary("/v3lockpb.Lock/Unlock", concurrency::unlock),
        unary("/v3electionpb.Election/Campaign", concurrency::campaign),
        unary("/v3electionpb.Election/Proclaim", concurrency::proclaim),
        unary("/v3electionpb.Election/Leader", concurrency::leader),
        server_stream("/v3electionpb.Election/Observe", concurrency::observe),
        unary("/v3electionpb.Election/Resign", concurrency::resign),
        // Maintenance.
        unary("/etcdserverpb.Maintenance/Alarm", kv::alarm),
        unary("/etcdserverpb.Maintenance/Defragment", kv::defragment),
        unary("/etcdserverpb.Maintenance/Hash", kv::hash),
        unary("/etcdserverpb.Maintenance/HashKV", kv::hash_kv),
        server_stream("/etcdserverpb.Maintenance/Snapshot", crate::transfer::snapshot),
        bidirectional(crate::transfer::IMPORT_PATH, crate::transfer::import),
        // Health.
        unary("/grpc.health.v1.Health/Check", health::check),
        server_stream("/grpc.health.v1.Health/Watch", health::watch),
    ];
    methods.extend(crate::auth::methods());
    methods.extend(crate::cluster::methods());
    methods
}
