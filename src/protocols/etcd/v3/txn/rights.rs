//! The permissions that a request needs. An operation needs the same ones inside a transaction as outside.

use std::collections::BTreeSet;

use etcd_proto::Error;
use etcd_proto::etcdserverpb::request_op::Request;

use super::validation::both_branches;
use crate::Keyspace;
use crate::auth::Identity;

impl Keyspace {
    pub(crate) fn authorize(&self, identity: &Identity, request: &Request) -> Result<(), Error> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        let mut leases = BTreeSet::new();
        self.authorize_keys(identity, request, &mut leases)?;
        leases.into_iter().try_for_each(|id| self.authorize_lease(identity, id))
    }

    /// A user may use or revoke a lease only with the permission to write all of its keys.
    pub(crate) fn authorize_lease(&self, identity: &Identity, id: i64) -> Result<(), Error> {
        if self.auth.check_admin(identity).is_ok() {
            return Ok(());
        }
        self.lease_keys(id, &[])
            .try_for_each(|version| self.auth.check_write(identity, version.key(), &[]))
    }

    fn authorize_keys(
        &self,
        identity: &Identity,
        request: &Request,
        leases: &mut BTreeSet<i64>,
    ) -> Result<(), Error> {
        let write = |key: &[u8], range_end: &[u8], also_reads: bool| {
            self.auth.check_write(identity, key, range_end)?;
            if also_reads { self.auth.check_read(identity, key, range_end) } else { Ok(()) }
        };
        match request {
            Request::RequestRange(range) => {
                self.auth.check_read(identity, &range.key, &range.range_end)
            }
            Request::RequestPut(put) => {
                leases.insert(put.lease);
                write(&put.key, &[], put.prev_kv)
            }
            Request::RequestDeleteRange(delete) => {
                write(&delete.key, &delete.range_end, delete.prev_kv)
            }
            Request::RequestTxn(txn) => {
                for condition in &txn.compare {
                    self.auth.check_read(identity, &condition.key, &condition.range_end)?;
                }
                both_branches(txn)
                    .try_for_each(|request| self.authorize_keys(identity, request, leases))
            }
        }
    }
}
