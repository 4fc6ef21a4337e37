//! The paths of the gateway.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, MethodDescriptor};

/// The descriptors take memory only after the first request to the gateway.
static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(etcd_proto::DESCRIPTORS).expect("the build has made the descriptors")
});

/// Each path below `/v3/`, with its service and its method.
const PATHS: &[(&str, &str, &str)] = &[
    ("auth/authenticate", "Auth", "Authenticate"),
    ("auth/disable", "Auth", "AuthDisable"),
    ("auth/enable", "Auth", "AuthEnable"),
    ("auth/role/add", "Auth", "RoleAdd"),
    ("auth/role/delete", "Auth", "RoleDelete"),
    ("auth/role/get", "Auth", "RoleGet"),
    ("auth/role/grant", "Auth", "RoleGrantPermission"),
    ("auth/role/list", "Auth", "RoleList"),
    ("auth/role/revoke", "Auth", "RoleRevokePermission"),
    ("auth/status", "Auth", "AuthStatus"),
    ("auth/user/add", "Auth", "UserAdd"),
    ("auth/user/changepw", "Auth", "UserChangePassword"),
    ("auth/user/delete", "Auth", "UserDelete"),
    ("auth/user/get", "Auth", "UserGet"),
    ("auth/user/grant", "Auth", "UserGrantRole"),
    ("auth/user/list", "Auth", "UserList"),
    ("auth/user/revoke", "Auth", "UserRevokeRole"),
    ("cluster/member/add", "Cluster", "MemberAdd"),
    ("cluster/member/list", "Cluster", "MemberList"),
    ("cluster/member/promote", "Cluster", "MemberPromote"),
    ("cluster/member/remove", "Cluster", "MemberRemove"),
    ("cluster/member/update", "Cluster", "MemberUpdate"),
    ("election/campaign", "Election", "Campaign"),
    ("election/leader", "Election", "Leader"),
    ("election/observe", "Election", "Observe"),
    ("election/proclaim", "Election", "Proclaim"),
    ("election/resign", "Election", "Resign"),
    ("kv/compaction", "KV", "Compact"),
    ("kv/deleterange", "KV", "DeleteRange"),
    ("kv/lease/leases", "Lease", "LeaseLeases"),
    ("kv/lease/revoke", "Lease", "LeaseRevoke"),
    ("kv/lease/timetolive", "Lease", "LeaseTimeToLive"),
    ("kv/put", "KV", "Put"),
    ("kv/range", "KV", "Range"),
    ("kv/txn", "KV", "Txn"),
    ("lease/grant", "Lease", "LeaseGrant"),
    ("lease/keepalive", "Lease", "LeaseKeepAlive"),
    ("lease/leases", "Lease", "LeaseLeases"),
    ("lease/revoke", "Lease", "LeaseRevoke"),
    ("lease/timetolive", "Lease", "LeaseTimeToLive"),
    ("lock/lock", "Lock", "Lock"),
    ("lock/unlock", "Lock", "Unlock"),
    ("maintenance/alarm", "Maintenance", "Alarm"),
    ("maintenance/defragment", "Maintenance", "Defragment"),
    ("maintenance/downgrade", "Maintenance", "Downgrade"),
    ("maintenance/hash", "Maintenance", "Hash"),
    ("maintenance/hashkv", "Maintenance", "HashKV"),
    ("maintenance/snapshot", "Maintenance", "Snapshot"),
    ("maintenance/status", "Maintenance", "Status"),
    ("maintenance/transfer-leadership", "Maintenance", "MoveLeader"),
    ("watch", "Watch", "Watch"),
];

pub(crate) fn find(path: &str) -> Option<MethodDescriptor> {
    let &(_, service, method) = PATHS.iter().find(|(known, ..)| *known == path)?;
    let service = DESCRIPTORS.services().find(|known| known.name() == service)?;
    service.methods().find(|known| known.name() == method)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_has_a_method_and_every_method_of_etcd_a_path() {
        let found: Vec<_> = PATHS.iter().map(|(path, ..)| find(path).expect(path)).collect();
        for service in DESCRIPTORS.services().filter(|service| service.name() != "Health") {
            for method in service.methods() {
                assert!(found.contains(&method), "{}", method.full_name());
            }
        }
    }
}
