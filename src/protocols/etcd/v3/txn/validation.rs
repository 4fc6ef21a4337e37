//! The checks of a request that need no state. They run before the request enters the log.

use std::collections::{BTreeMap, BTreeSet};

use etcd_proto::Error;
use etcd_proto::etcdserverpb::TxnRequest;
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::request_op::Request;

/// The deepest nesting of transactions. The decoder of the log accepts a little more.
const DEPTH_MAX: usize = 48;

/// The operations that run if the conditions of `txn` have this result.
pub(super) fn branch(txn: &TxnRequest, succeeded: bool) -> impl Iterator<Item = &Request> {
    let operations = if succeeded { &txn.success } else { &txn.failure };
    operations.iter().filter_map(|operation| operation.request.as_ref())
}

pub(super) fn both_branches(txn: &TxnRequest) -> impl Iterator<Item = &Request> {
    branch(txn, true).chain(branch(txn, false))
}

/// Checks the form of a request. `operations_max` is etcd's `--max-txn-ops`.
///
/// # Errors
///
/// The first error in the order in which etcd checks.
pub fn validate(request: &Request, operations_max: usize) -> Result<(), Error> {
    check_fields(request, operations_max, 0)?;
    if let Request::RequestTxn(txn) = request {
        Writes::of(txn, true)?;
        Writes::of(txn, false)?;
    }
    Ok(())
}

fn refuse_if(is_invalid: bool, error: Error) -> Result<(), Error> {
    if is_invalid { Err(error) } else { Ok(()) }
}

fn check_fields(request: &Request, operations_max: usize, depth: usize) -> Result<(), Error> {
    match request {
        Request::RequestRange(range) => {
            refuse_if(range.key.is_empty(), Error::EmptyKey)?;
            refuse_if(SortOrder::try_from(range.sort_order).is_err(), Error::InvalidSortOption)?;
            refuse_if(SortTarget::try_from(range.sort_target).is_err(), Error::InvalidSortOption)
        }
        Request::RequestPut(put) => {
            refuse_if(put.key.is_empty(), Error::EmptyKey)?;
            refuse_if(put.ignore_value && !put.value.is_empty(), Error::ValueProvided)?;
            refuse_if(put.ignore_lease && put.lease != 0, Error::LeaseProvided)
        }
        Request::RequestDeleteRange(delete) => refuse_if(delete.key.is_empty(), Error::EmptyKey),
        Request::RequestTxn(txn) => {
            let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
            refuse_if(count > operations_max || depth >= DEPTH_MAX, Error::TooManyOps)?;
            refuse_if(
                txn.compare.iter().any(|condition| condition.key.is_empty()),
                Error::EmptyKey,
            )?;
            txn.success.iter().chain(&txn.failure).try_for_each(|operation| {
                let request = operation.request.as_ref().ok_or(Error::KeyNotFound)?;
                check_fields(request, operations_max - count, depth + 1)
            })
        }
    }
}

/// The keys that a branch may change.
///
/// Like etcd, this overlooks a deletion without an end, and one in a later nested transaction than the
/// put. Clients rely on the first to replace all keys. So a key can change twice in one revision.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deleted_keys: BTreeSet<&'a [u8]>,
    /// The end of each range by its start. No range contains another, so the ends ascend too.
    deleted_ranges: BTreeMap<&'a [u8], &'a [u8]>,
}

impl<'a> Writes<'a> {
    fn of(txn: &'a TxnRequest, succeeded: bool) -> Result<Self, Error> {
        let mut writes = Self::default();
        let (mut puts, mut nested) = (Vec::new(), Vec::new());
        for request in branch(txn, succeeded) {
            match request {
                Request::RequestDeleteRange(delete) => {
                    writes.delete(&delete.key, &delete.range_end);
                }
                Request::RequestPut(put) => puts.push(&put.key),
                Request::RequestTxn(txn) => nested.push(txn),
                Request::RequestRange(_) => {}
            }
        }
        for txn in nested {
            let (success, failure) = (Self::of(txn, true)?, Self::of(txn, false)?);
            success.puts.union(&failure.puts).try_for_each(|key| writes.put(key))?;
            writes.deleted_keys.extend(success.deleted_keys.union(&failure.deleted_keys));
            for (start, end) in success.deleted_ranges.into_iter().chain(failure.deleted_ranges) {
                writes.delete(start, end);
            }
        }
        puts.into_iter().try_for_each(|key| writes.put(key))?;
        Ok(writes)
    }

    /// The highest end of the deleted ranges that start at `key` or before it.
    fn deleted_until(&self, key: &'a [u8]) -> &'a [u8] {
        self.deleted_ranges.range::<&[u8], _>(..=key).next_back().map_or(&[], |(_, end)| end)
    }

    fn put(&mut self, key: &'a [u8]) -> Result<(), Error> {
        let is_deleted = self.deleted_keys.contains(key) || key < self.deleted_until(key);
        refuse_if(is_deleted || !self.puts.insert(key), Error::DuplicateKey)
    }

    fn delete(&mut self, start: &'a [u8], end: &'a [u8]) {
        if end.is_empty() {
            self.deleted_keys.insert(start);
        } else if end > start.max(self.deleted_until(start)) {
            while let Some((&inner, &inner_end)) =
                self.deleted_ranges.range::<&[u8], _>(start..).next()
                && inner_end <= end
            {
                self.deleted_ranges.remove(inner);
            }
            self.deleted_ranges.insert(start, end);
        }
    }
}
