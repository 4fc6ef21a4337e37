//! Requests that only read.

use etcd_proto::Error;
use etcd_proto::etcdserverpb::request_op::Request;

use super::compare::Comparison;
use super::validation::{both_branches, branch};
use super::walk::{PIECE_KEYS, Readable};
use super::{Outcome, Scan, Step};
use crate::auth::Identity;
use crate::{Keyspace, Position};

/// A range, or a transaction of ranges, at the revision that was current when it began.
pub struct Query<'a> {
    request: &'a Request,
    readable: Readable,
    comparison: Comparison,
}

impl<'a> Query<'a> {
    /// Whether `request` can be a query. As in etcd, a nested transaction goes through the log.
    pub fn accepts(request: &Request) -> bool {
        all_operations(request, |request| matches!(request, Request::RequestRange(_)))
    }

    /// Whether the client accepts stale data for all ranges.
    pub fn is_serializable(request: &Request) -> bool {
        all_operations(
            request,
            |request| matches!(request, Request::RequestRange(range) if range.serializable),
        )
    }

    /// Begins a request that [`Self::accepts`] has accepted.
    ///
    /// # Errors
    ///
    /// The user lacks a permission.
    pub fn new(
        keyspace: &Keyspace,
        identity: &Identity,
        request: &'a Request,
    ) -> Result<Self, Error> {
        keyspace.authorize(identity, request)?;
        Ok(Self {
            request,
            readable: keyspace.readable(),
            comparison: Comparison::new(keyspace.next_position()),
        })
    }

    /// Evaluates a short piece of the conditions. After the last one, it returns the scans to run.
    ///
    /// # Errors
    ///
    /// A revision is compacted or in the future.
    pub fn advance(&mut self, keyspace: &Keyspace) -> Result<Option<Outcome>, Error> {
        let revision = self.readable.current;
        let position = Position::after(revision);
        let txn = match self.request {
            Request::RequestRange(range) => {
                // Only outside of transactions does etcd accept every negative revision.
                self.readable.check(range.revision.max(0))?;
                let scans = vec![Scan::new(range, position)];
                return Ok(Some(Outcome::new(revision, Step::Range { revision }, scans)));
            }
            Request::RequestTxn(txn) => txn,
            Request::RequestPut(_) | Request::RequestDeleteRange(_) => {
                return Err(Error::NotCapable);
            }
        };
        let mut budget = PIECE_KEYS;
        let Some(succeeded) = self.comparison.advance(&txn.compare, keyspace, &mut budget)? else {
            return Ok(None);
        };
        let mut scans = Vec::new();
        for request in branch(txn, succeeded) {
            let Request::RequestRange(range) = request else { return Err(Error::NotCapable) };
            self.readable.check(range.revision)?;
            scans.push(Scan::new(range, position));
        }
        let steps = scans.iter().map(|_| Step::Range { revision }).collect();
        Ok(Some(Outcome::new(revision, Step::Txn { succeeded, steps }, scans)))
    }
}

fn all_operations(request: &Request, test: impl Fn(&Request) -> bool) -> bool {
    match request {
        Request::RequestTxn(txn) => both_branches(txn).all(test),
        _ => test(request),
    }
}
