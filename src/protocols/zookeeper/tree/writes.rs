//! The writes of clients. Each makes all its checks, in ZooKeeper's order, before it changes anything.

use base::model::ClusterTime;
use zookeeper_proto::{Acl, Create, CreateKind, CreateMode, ErrorCode, Id, Op};

use crate::edit::Edit;
use crate::limits::{COUNTED_NODES_MAX, EPHEMERALS_MAX, LIMIT_REACHED, NODES_MAX, REPLY_BYTES_MAX};
use crate::node::{BUILT_IN, Lifetime, Node, Versions, parent_of};
use crate::quota::{self, Usage};
use crate::tree::{check_data, check_path};
use crate::{Batch, NodeChange, Outcome, SessionKey, Write, Written, acl};

/// ZooKeeper's longest TTL, which is about 34 years.
const TTL_MILLIS_MAX: i64 = (1 << 40) - 1;

struct Caller {
    session: SessionKey,
    ids: Vec<Id>,
    time: i64,
}

fn next_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected == -1 || expected == current {
        Ok(current.wrapping_add(1))
    } else {
        Err(ErrorCode::BadVersion)
    }
}

fn checked_parent(path: &str) -> Result<&str, ErrorCode> {
    parent_of(path).filter(|_| !path.contains('\0')).ok_or(ErrorCode::BadArguments)
}

/// What ends the new node, and whether it is sequential.
fn mode(create: &Create, session: i64) -> Result<(Option<Lifetime>, bool), ErrorCode> {
    let mode = CreateMode::from_flags(create.flags).ok_or(ErrorCode::BadArguments)?;
    // The opcode makes a container, whatever the flags say.
    let lifetime = match (create.kind, mode.is_ttl()) {
        (CreateKind::Plain | CreateKind::WithStat, false) => {
            mode.is_ephemeral().then_some(Lifetime::Session(session))
        }
        (CreateKind::Container, false) => Some(Lifetime::Container(None)),
        (CreateKind::Ttl(ttl @ 1..=TTL_MILLIS_MAX), true) => {
            Some(Lifetime::Ttl { millis: ttl.unsigned_abs(), deadline: ClusterTime(0) })
        }
        _ => return Err(ErrorCode::BadArguments),
    };
    Ok((lifetime, mode.is_sequential()))
}

impl Edit<'_> {
    pub(crate) fn write_batch(&mut self, batch: Batch, time: i64) -> Vec<Written> {
        let caller = Caller { session: batch.session, ids: batch.ids, time };
        let written = batch.writes.into_iter().map(|write| {
            let result = self.write(write, &caller);
            Written { zxid: self.tree.zxid(), result }
        });
        written.collect()
    }

    fn write(&mut self, write: Write, caller: &Caller) -> Result<Outcome, ErrorCode> {
        self.tree.check_session(caller.session)?;
        self.next_zxid();
        match write {
            Write::One(change) => self.change(change, caller),
            Write::Multi(_) if write.reply_bytes() > REPLY_BYTES_MAX => {
                Err(ErrorCode::BadArguments)
            }
            Write::Multi(changes) => Ok(self.multi(changes, caller)),
            Write::Close => {
                self.end_session(caller.session.id);
                Ok(Outcome::Done)
            }
        }
    }

    fn multi(&mut self, changes: Vec<Op>, caller: &Caller) -> Outcome {
        let outcomes = self.atomically(|edit| {
            let changes = changes.into_iter().enumerate();
            changes
                .map(|(index, change)| edit.change(change, caller).map_err(|error| (index, error)))
                .collect()
        });
        outcomes.map_or_else(|(index, error)| Outcome::MultiFailed { index, error }, Outcome::Multi)
    }

    fn change(&mut self, change: Op, caller: &Caller) -> Result<Outcome, ErrorCode> {
        match change {
            Op::Create(create) => self.create(create, caller),
            Op::Delete { path, version } => self.delete(&path, version, caller),
            Op::SetData { path, data, version } => {
                self.set_data(&path, data.as_deref(), version, caller)
            }
            Op::SetAcl { path, acl, version } => self.set_acl(&path, acl, version, caller),
            Op::Check { path, version } => {
                check_path(&path)?;
                let node = self.tree.permitted(&path, Acl::READ, &caller.ids)?;
                next_version(node.versions.version, version).map(|_| Outcome::Done)
            }
        }
    }

    /// A write that needs no more room always passes.
    fn check_room(&self, old: Option<&Node>, new: &Node) -> Result<(), ErrorCode> {
        check_data(new.data())?;
        let growth = new.size().saturating_sub(old.map_or(0, Node::size));
        let owned = new.owner().and_then(|owner| self.tree.indexes.ephemeral_counts.get(&owner));
        let has_most_nodes = self.tree.node_count() >= NODES_MAX
            || owned.is_some_and(|count| *count >= EPHEMERALS_MAX);
        let is_full = (growth > 0 && self.tree.used_bytes() + growth > self.tree.quota())
            || (old.is_none() && has_most_nodes);
        if is_full { Err(LIMIT_REACHED) } else { Ok(()) }
    }

    fn create(&mut self, create: Create, caller: &Caller) -> Result<Outcome, ErrorCode> {
        let (lifetime, is_sequential) = mode(&create, caller.session.id)?;
        let parent = checked_parent(&create.path)?;
        let acl = acl::resolve(create.acl, &caller.ids)?;
        let mut parent = self.tree.permitted(parent, Acl::CREATE, &caller.ids)?.clone();
        let path = if is_sequential {
            format!("{}{:010}", create.path, parent.created)
        } else {
            create.path
        };
        check_path(&path)?;
        if self.tree.nodes.get(&path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if parent.owner().is_some() {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let (zxid, time) = (self.tree.zxid(), caller.time);
        let versions = Versions {
            czxid: zxid,
            mzxid: zxid,
            ctime: time,
            mtime: time,
            version: 0,
            aversion: 0,
        };
        let mut node =
            Node::new(&path, create.data.as_deref(), self.tree.indexes.acls.share(&acl), versions);
        node.lifetime = lifetime.map(Box::new);
        node.restart_ttl(self.now);
        let added = Usage { count: 1, bytes: node.data_length().into() };
        self.tree.check_quota(&path, added)?;
        self.check_room(None, &node)?;
        let counted = quota::counted_by(&path);
        if counted.is_some() && self.counted > COUNTED_NODES_MAX {
            return Err(LIMIT_REACHED);
        }

        parent.children += 1;
        parent.created = parent.created.wrapping_add(1);
        parent.pzxid = zxid;
        let stat = node.stat();
        self.announce_node(NodeChange::Created, &node);
        self.announce_node(NodeChange::ChildrenChanged, &parent);
        self.put(node);
        self.put(parent);
        if let Some(subject) = counted {
            self.recount(subject);
        }
        self.charge(&path, added);
        Ok(Outcome::Created(path, stat))
    }

    fn delete(&mut self, path: &str, version: i32, caller: &Caller) -> Result<Outcome, ErrorCode> {
        if BUILT_IN.contains(&path) {
            return Err(ErrorCode::BadArguments);
        }
        self.tree.permitted(checked_parent(path)?, Acl::DELETE, &caller.ids)?;
        let node = self.tree.nodes.get(path).ok_or(ErrorCode::NoNode)?;
        next_version(node.versions.version, version)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        self.remove(path);
        Ok(Outcome::Done)
    }

    fn set_data(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        caller: &Caller,
    ) -> Result<Outcome, ErrorCode> {
        check_path(path)?;
        let old = self.tree.permitted(path, Acl::WRITE, &caller.ids)?;
        let mut node = old.with_data(data);
        let added = Usage { count: 0, bytes: (node.data_length() - old.data_length()).into() };
        self.tree.check_quota(path, added)?;
        let version = next_version(old.versions.version, version)?;
        self.check_room(Some(old), &node)?;
        node.versions =
            Versions { mzxid: self.tree.zxid(), mtime: caller.time, version, ..old.versions };
        node.restart_ttl(self.now);
        let stat = node.stat();
        self.announce_node(NodeChange::DataChanged, &node);
        self.put(node);
        self.charge(path, added);
        Ok(Outcome::Stat(stat))
    }

    fn set_acl(
        &mut self,
        path: &str,
        acl: Vec<Acl>,
        version: i32,
        caller: &Caller,
    ) -> Result<Outcome, ErrorCode> {
        check_path(path)?;
        let acl = acl::resolve(acl, &caller.ids)?;
        let old = self.tree.permitted(path, Acl::ADMIN, &caller.ids)?;
        let mut node = old.clone();
        node.versions.aversion = next_version(old.versions.aversion, version)?;
        node.acl = self.tree.indexes.acls.share(&acl);
        self.check_room(Some(old), &node)?;
        let stat = node.stat();
        self.put(node);
        Ok(Outcome::Stat(stat))
    }
}
