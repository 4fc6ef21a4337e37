//! Short ways to write requests.

use zookeeper_proto::{Acl, Create, CreateKind, CreateMode, Id, Op, Request};

pub(super) fn node(path: &str, data: &str) -> Create {
    Create::new(path, data.as_bytes(), CreateMode::Persistent)
}

pub(super) fn create(path: &str, data: &str) -> Request {
    Request::Write(Op::Create(node(path, data)))
}

pub(super) fn creation(path: &str, flags: i32, kind: CreateKind) -> Op {
    Op::Create(Create { flags, kind, ..node(path, "") })
}

/// Creates a node that everybody may use, with one more entry in its ACL.
pub(super) fn create_for(path: &str, scheme: &str, id: &str) -> Request {
    let mut create = node(path, "");
    create.acl.push(Acl { perms: Acl::READ, id: Id::new(scheme, id) });
    Request::Write(Op::Create(create))
}

pub(super) fn set(path: &str) -> Request {
    Request::Write(Op::SetData { path: path.to_owned(), data: Some("new".into()), version: -1 })
}

pub(super) fn delete(path: &str) -> Request {
    Request::Write(Op::Delete { path: path.to_owned(), version: -1 })
}

pub(super) fn get(path: &str, watch: bool) -> Request {
    Request::GetData { path: path.to_owned(), watch }
}

pub(super) fn add_watch(path: &str, mode: i32) -> Request {
    Request::AddWatch { path: path.to_owned(), mode }
}

/// Sets a quota on a child of the root, as `zkCli.sh` does.
pub(super) fn set_quota(path: &str, limits: &str) -> Vec<Request> {
    let folder = format!("/zookeeper/quota{path}");
    vec![
        create(&folder, ""),
        create(&format!("{folder}/zookeeper_limits"), limits),
        create(&format!("{folder}/zookeeper_stats"), "count=0,bytes=0"),
    ]
}

/// The reads of a path that set no watch.
pub(super) fn reads(path: &str) -> Vec<Request> {
    let (path, watch) = (|| path.to_owned(), false);
    vec![
        Request::Exists { path: path(), watch },
        Request::GetData { path: path(), watch },
        Request::GetChildren2 { path: path(), watch },
        Request::GetAcl { path: path() },
        Request::GetAllChildrenNumber { path: path() },
        Request::GetEphemerals { prefix: path() },
        Request::Sync { path: path() },
    ]
}
