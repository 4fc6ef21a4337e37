//! Answers the requests that read the tree or concern watches.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use zookeeper_proto::{
    Acl, ErrorCode, EventKind, Id, OpResult, Request, Response, SetWatches, Stat,
};
use zookeeper_tree::Tree;
use zookeeper_tree::limits::LIMIT_REACHED;

use crate::ending::{Ending, shortened};
use crate::limits::MULTI_READ_BYTES_MAX;
use crate::mailbox::{Mailbox, Notification};
use crate::server::Shared;
use crate::watches::Kind;

/// One connection's view of the locked tree. The hub has advanced to its state.
pub(super) struct Reader<'a> {
    pub(super) shared: &'a Shared,
    pub(super) tree: &'a Tree,
    pub(super) mailbox: &'a Mailbox,
    pub(super) client: SocketAddr,
    pub(super) ids: &'a [Id],
}

pub(super) fn sets_watch(request: &Request) -> bool {
    match request {
        Request::Exists { watch, .. }
        | Request::GetData { watch, .. }
        | Request::GetChildren { watch, .. }
        | Request::GetChildren2 { watch, .. } => *watch,
        Request::AddWatch { .. } | Request::SetWatches(_) => true,
        _ => false,
    }
}

impl Reader<'_> {
    pub(super) fn answer(&self, request: &Request) -> Result<Response, ErrorCode> {
        let (hub, session) = (&self.shared.hub, self.mailbox.session);
        let selected = |code| Kind::selected_by(code).ok_or(ErrorCode::MarshallingError);
        let found = |is_set: bool| is_set.then_some(Response::Empty).ok_or(ErrorCode::NoWatcher);
        match request {
            Request::Exists { path, watch } => self.exists(path, *watch).map(Response::Stat),
            Request::GetData { path, watch } => {
                self.data(path, *watch).map(|(data, stat)| Response::Data(data, stat))
            }
            Request::GetChildren { path, watch } => {
                Ok(Response::Children(self.children(path, *watch)?.0))
            }
            Request::GetChildren2 { path, watch } => {
                self.children(path, *watch).map(|(names, stat)| Response::Children2(names, stat))
            }
            Request::GetAcl { path } => {
                let (acl, mut stat) = self.tree.acl(path, self.ids)?;
                self.shared.config.overlay(path, &mut stat);
                Ok(Response::Acl(acl, stat))
            }
            Request::GetAllChildrenNumber { path } => {
                self.tree.descendant_count(path, self.ids).map(Response::Count)
            }
            Request::GetEphemerals { prefix } => {
                Ok(Response::Children(self.tree.ephemerals(session.id, prefix)))
            }
            Request::MultiRead(reads) => self.multi_read(reads),
            Request::Sync { path } => Ok(Response::Path(path.clone())),
            Request::AddWatch { path, mode } => {
                let kinds = match mode {
                    0 => Kind::PERSISTENT,
                    1 => &[Kind::Recursive],
                    _ => return Err(ErrorCode::MarshallingError),
                };
                self.watch(kinds, path).and(Ok(Response::WatchAdded))
            }
            Request::CheckWatches { path, kind } => {
                found(hub.contains(session, selected(*kind)?, path))
            }
            Request::RemoveWatches { path, kind } => {
                // A client that removes a one-shot watch keeps its persistent ones (ZOOKEEPER-4471).
                let was_one_shot = match kind {
                    1 => hub.remove(session, &[Kind::Children], path),
                    2 => hub.remove(session, &[Kind::Data], path),
                    _ => false,
                };
                found(was_one_shot || hub.remove(session, selected(*kind)?, path))
            }
            // Clients ignore an error here, and would wait for events that never come.
            Request::SetWatches(watches) => {
                self.set_watches(watches).inspect_err(|_| self.mailbox.end(Ending::TooManyWatches))
            }
            _ => Err(ErrorCode::Unimplemented),
        }
    }

    fn watch(&self, kinds: &[Kind], path: &str) -> Result<(), ErrorCode> {
        if self.shared.hub.add(self.mailbox.session, kinds, path, self.shared.options.watches_max) {
            return Ok(());
        }
        let path = shortened(path);
        self.shared.log.refused(
            self.client,
            format_args!("a watch of {path:?} would exceed the limit of watches"),
        );
        Err(LIMIT_REACHED)
    }

    fn exists(&self, path: &str, watch: bool) -> Result<Stat, ErrorCode> {
        if path.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        if watch {
            self.watch(&[Kind::Data], path)?;
        }
        let mut stat = self.tree.stat(path).ok_or(ErrorCode::NoNode)?;
        self.shared.config.overlay(path, &mut stat);
        Ok(stat)
    }

    fn data(&self, path: &str, watch: bool) -> Result<(Option<Bytes>, Stat), ErrorCode> {
        let (data, mut stat) = self.tree.data(path, self.ids)?;
        if watch {
            self.watch(&[Kind::Data], path)?;
        }
        let config = self.shared.config.overlay(path, &mut stat);
        Ok((config.or_else(|| data.map(Bytes::copy_from_slice)), stat))
    }

    fn children(&self, path: &str, watch: bool) -> Result<(Vec<String>, Stat), ErrorCode> {
        let (names, mut stat) = self.tree.children(path, self.ids)?;
        if watch {
            self.watch(&[Kind::Children], path)?;
        }
        self.shared.config.overlay(path, &mut stat);
        Ok((names.map(str::to_owned).collect(), stat))
    }

    fn multi_read(&self, reads: &[Request]) -> Result<Response, ErrorCode> {
        let (mut results, mut bytes) = (Vec::new(), 0);
        for read in reads {
            results.push(match self.answer(read) {
                Ok(Response::Data(data, stat)) => {
                    bytes += data.as_ref().map_or(0, Bytes::len);
                    OpResult::Data(data, stat)
                }
                Ok(Response::Children(names)) => {
                    bytes +=
                        names.iter().map(|name| size_of::<String>() + name.len()).sum::<usize>();
                    OpResult::Children(names)
                }
                other => OpResult::Failed(other.err().unwrap_or(ErrorCode::BadArguments)),
            });
            if bytes > MULTI_READ_BYTES_MAX {
                self.shared.log.refused(
                    self.client,
                    format_args!("a multiRead asks for more than {MULTI_READ_BYTES_MAX} bytes"),
                );
                return Err(ErrorCode::BadArguments);
            }
        }
        Ok(Response::Multi(results))
    }

    /// Sets the watches of an earlier connection. A one-shot watch whose change the client has missed fires instead.
    fn set_watches(&self, watches: &SetWatches) -> Result<Response, ErrorCode> {
        // These events show no more than `exists`, which needs no right.
        let (seen, acl) = (watches.relative_zxid, Arc::from(Acl::open()));
        let resume = |watch, path: &str, missed| {
            let Some(kind) = missed else { return self.watch(&[watch], path) };
            let (zxid, path, acl) = (self.tree.zxid(), path.into(), Arc::clone(&acl));
            self.mailbox.notify(&Arc::new(Notification { zxid, kind, path, acl }));
            Ok(())
        };
        for path in &watches.data {
            let missed = self.tree.stat(path).map_or(Some(EventKind::Deleted), |stat| {
                (stat.mzxid > seen || self.shared.config.has_changed(path, seen))
                    .then_some(EventKind::DataChanged)
            });
            resume(Kind::Data, path, missed)?;
        }
        for path in &watches.exist {
            resume(Kind::Data, path, self.tree.stat(path).and(Some(EventKind::Created)))?;
        }
        for path in &watches.child {
            let missed = self.tree.stat(path).map_or(Some(EventKind::Deleted), |stat| {
                (stat.pzxid > seen).then_some(EventKind::ChildrenChanged)
            });
            resume(Kind::Children, path, missed)?;
        }
        for path in &watches.persistent {
            self.watch(Kind::PERSISTENT, path)?;
        }
        for path in &watches.recursive {
            self.watch(&[Kind::Recursive], path)?;
        }
        Ok(Response::Empty)
    }
}
