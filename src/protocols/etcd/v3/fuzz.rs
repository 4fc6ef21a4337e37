//! Fuzz targets for operations from the log, and for rows from a backup.

use std::collections::BTreeMap;

use base::fuzz::{Input, Target, pieces};
use base::model::ClusterTime;
use base::space::Machine as _;
use bytes::Bytes;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use crate::auth::{AuthOperation, Change, Identity};
use crate::{Applied, Keyspace, Operation, Origin, Reply, validate};

/// The fuzz targets of this crate.
pub const TARGETS: &[Target] = &[
    Target {
        name: "etcd-operations",
        about: "operations of etcd's v3 API: none causes a panic, and the stored rows equal the state",
        memory: 64 * 1024 * 1024,
        run: |bytes| drop(apply_all(Keyspace::default(), bytes)),
        seeds: || vec![operations()],
    },
    Target {
        name: "etcd-rows",
        about: "rows of etcd's v3 API: a keyspace that has loaded them can be restored and used",
        memory: 64 * 1024 * 1024,
        run: restore,
        seeds: row_seeds,
    },
];

fn apply_all(mut keyspace: Keyspace, bytes: &[u8]) -> Keyspace {
    let mut stored: BTreeMap<_, _> = keyspace.rows().collect();
    let (mut input, mut now, mut changes) = (Input::new(bytes), ClusterTime(0), Vec::new());
    while !input.is_empty() {
        let operation = Bytes::copy_from_slice(input.piece());
        if let Ok(Operation::Write(_, _, RequestOp { request: Some(request) })) =
            base::codec::decode(&operation)
        {
            // The machine must also survive what this refuses.
            let _ = validate(&request, 128);
        }
        let reply = Reply::decode(&keyspace.apply(&operation, now, &mut changes));
        if let Ok(Applied::Written(mut outcome)) = reply.expect("a reply can be decoded").result {
            outcome.finish();
        }
        now.0 += 1000;
        while let Some(due) = keyspace.due(now) {
            let before = changes.len();
            keyspace.apply(&due, now, &mut changes);
            assert!(changes.len() > before, "a due operation changes something");
        }
    }
    for (name, value) in changes {
        match value {
            Some(value) => stored.insert(name, value),
            None => stored.remove(&name),
        };
    }
    let mut loaded = Keyspace::default();
    for (name, value) in &stored {
        loaded.load(name, value).expect("a stored row can be loaded");
    }
    assert!(keyspace.rows().eq(stored), "the stored rows equal the state");
    let numbers =
        |keyspace: &Keyspace| (keyspace.revision(), keyspace.used_bytes(), keyspace.key_count());
    assert_eq!(numbers(&loaded), numbers(&keyspace));
    loaded
}

fn restore(bytes: &[u8]) {
    let (mut input, mut keyspace) = (Input::new(bytes), Keyspace::default());
    while !input.is_empty() {
        if keyspace.load(input.piece(), input.piece()).is_err() {
            return;
        }
    }
    keyspace.restore(&Keyspace::default(), ClusterTime(0), &mut Vec::new());
    apply_all(keyspace, &operations());
}

fn operations() -> Vec<u8> {
    let origin = Origin { member: 1, quota_bytes: 4000 };
    let (key, range_end) = (|| Bytes::from_static(b"k"), || Bytes::from_static(b"z"));
    let [put, range, delete] = [
        Request::RequestPut(PutRequest {
            key: key(),
            value: key(),
            lease: 1,
            prev_kv: true,
            ..PutRequest::default()
        }),
        Request::RequestRange(RangeRequest {
            key: key(),
            range_end: range_end(),
            limit: i64::MAX,
            revision: 2,
            sort_target: 4,
            keys_only: true,
            ..RangeRequest::default()
        }),
        Request::RequestDeleteRange(DeleteRangeRequest {
            key: key(),
            range_end: range_end(),
            prev_kv: true,
        }),
    ]
    .map(|request| RequestOp { request: Some(request) });
    let compare = vec![Compare { key: key(), result: 1, ..Compare::default() }];
    let txn = TxnRequest { compare, success: vec![range, delete], failure: vec![put.clone()] };
    let write = |request| Operation::Write(Identity::Anonymous, origin, request);
    let all = [
        Operation::Grant { origin, id: 1, ttl: 6 },
        write(put.clone()),
        write(RequestOp { request: Some(Request::RequestTxn(txn)) }),
        write(put),
        Operation::Compact(3),
        Operation::Renew(vec![1, i64::MIN]),
        Operation::Revoke(Identity::Anonymous, 2),
        Operation::Alarm { member: 1, kind: 1, is_active: false },
        Operation::Auth(AuthOperation::Change(
            Identity::Anonymous,
            Change::AddRole("root".to_owned()),
        )),
    ];
    pieces(&all.each_ref().map(Operation::encode))
}

fn row_seeds() -> Vec<Vec<u8>> {
    let rows = apply_all(Keyspace::default(), &operations()).rows();
    vec![pieces(&rows.flat_map(<[Bytes; 2]>::from).collect::<Vec<_>>())]
}
