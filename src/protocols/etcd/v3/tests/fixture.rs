//! A keyspace with its stored rows and a clock, and short forms of requests.

use std::collections::BTreeMap;

use base::model::ClusterTime;
use base::space::{Machine as _, RowChange};
use bytes::Bytes;
use etcd_proto::Error;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use crate::auth::Identity;
use crate::{Applied, DEFAULT_QUOTA_BYTES, Keyspace, Operation, Origin, Outcome, Query, Reply};

#[derive(Default)]
pub(super) struct Fixture {
    pub(super) keyspace: Keyspace,
    pub(super) stored: BTreeMap<Bytes, Bytes>,
    pub(super) now: ClusterTime,
    pub(super) quota: Option<u64>,
}

impl Fixture {
    fn store(&mut self, changes: Vec<RowChange>) {
        for (name, value) in changes {
            match value {
                Some(value) => self.stored.insert(name, value),
                None => self.stored.remove(&name),
            };
        }
    }

    pub(super) fn apply(&mut self, operation: &Operation) -> Result<Applied, Error> {
        let mut changes = Vec::new();
        let reply = self.keyspace.apply(&operation.encode(), self.now, &mut changes);
        assert!(reply.len() < base::limits::COMMAND_BYTES_MAX);
        self.store(changes);
        Reply::decode(&reply).expect("a reply").result
    }

    fn origin(&self) -> Origin {
        Origin { member: 7, quota_bytes: self.quota.unwrap_or(DEFAULT_QUOTA_BYTES) }
    }

    pub(super) fn grant(&mut self, id: i64, ttl: i64) -> Result<(), Error> {
        self.apply(&Operation::Grant { origin: self.origin(), id, ttl }).map(drop)
    }

    /// Runs a request without reading its large results.
    pub(super) fn begin(&mut self, request: Request) -> Result<Outcome, Error> {
        if Query::accepts(&request) {
            let mut query = Query::new(&self.keyspace, &Identity::Anonymous, &request)?;
            loop {
                if let Some(outcome) = query.advance(&self.keyspace)? {
                    return Ok(outcome);
                }
            }
        }
        let request = RequestOp { request: Some(request) };
        match self.apply(&Operation::Write(Identity::Anonymous, self.origin(), request))? {
            Applied::Written(outcome) => Ok(outcome),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn finish(&self, mut outcome: Outcome) -> Result<Outcome, Error> {
        while !outcome.is_complete() {
            outcome.advance(&self.keyspace)?;
            outcome.trim();
        }
        outcome.finish();
        Ok(outcome)
    }

    pub(super) fn run(&mut self, request: Request) -> Outcome {
        self.begin(request).and_then(|outcome| self.finish(outcome)).expect("the request succeeds")
    }

    pub(super) fn compact(&mut self) {
        self.apply(&Operation::Compact(self.keyspace.revision())).expect("a compaction");
    }

    /// Does the leader's work, and returns the number of its operations.
    pub(super) fn settle(&mut self) -> usize {
        let mut count = 0;
        while let Some(operation) = self.keyspace.due(self.now) {
            let mut changes = Vec::new();
            self.keyspace.apply(&operation, self.now, &mut changes);
            assert!(!changes.is_empty() && count < 100, "the leader would never rest");
            self.store(changes);
            count += 1;
        }
        count
    }

    pub(super) fn restore_over(&mut self, replaced: &Keyspace) {
        let mut changes = Vec::new();
        self.keyspace.restore(replaced, self.now, &mut changes);
        self.store(changes);
    }

    /// Continues with a machine that has loaded the stored rows.
    pub(super) fn restart(&mut self) {
        let mut loaded = Keyspace::default();
        for (name, value) in &self.stored {
            loaded.load(name, value).expect("a stored row");
        }
        assert!(
            self.keyspace.rows().eq(self.stored.clone()) && loaded.rows().eq(self.stored.clone())
        );
        let numbers = |keyspace: &Keyspace| {
            (keyspace.revision(), keyspace.used_bytes(), keyspace.key_count())
        };
        assert_eq!(numbers(&loaded), numbers(&self.keyspace));
        self.keyspace = loaded;
    }
}

pub(super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(super) fn put(key: &str, value: &str) -> Request {
    Request::RequestPut(PutRequest {
        key: bytes(key),
        value: bytes(value),
        ..PutRequest::default()
    })
}

pub(super) fn range(key: &str, end: &str) -> Request {
    Request::RequestRange(RangeRequest {
        key: bytes(key),
        range_end: bytes(end),
        ..RangeRequest::default()
    })
}

pub(super) fn delete(key: &str, end: &str) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest {
        key: bytes(key),
        range_end: bytes(end),
        prev_kv: true,
    })
}

pub(super) fn txn(compare: Vec<Compare>, success: Vec<Request>, failure: Vec<Request>) -> Request {
    let wrap = |all: Vec<Request>| {
        all.into_iter().map(|request| RequestOp { request: Some(request) }).collect()
    };
    Request::RequestTxn(TxnRequest { compare, success: wrap(success), failure: wrap(failure) })
}

pub(super) fn all_of(requests: impl IntoIterator<Item = Request>) -> Request {
    txn(Vec::new(), requests.into_iter().collect(), Vec::new())
}
