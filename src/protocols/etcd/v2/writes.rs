//! The rules of writes. A request first becomes an [`Event`] or a failure, and only then changes the tree.

use std::sync::Arc;

use base::model::ClusterTime;
use base::space::RowChange;
use bytes::Bytes;

use crate::limits::{DEPTH_MAX, EXPIRIES_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX};
use crate::{Action, Code, Event, Failure, Method, Node, Path, Tree, Write, rows};

impl Tree {
    pub(crate) fn write(
        &mut self,
        write: &Write,
        quota: u64,
        now: ClusterTime,
        changes: &mut Vec<RowChange>,
    ) -> Result<Arc<Event>, Failure> {
        let event = self.plan(write, now)?;
        if event.action.removes() {
            return Ok(self.delete(event, changes));
        }
        let index = event.index();
        let missing = event
            .node
            .path
            .ancestors()
            .rev()
            .take_while(|path| !path.is_root() && self.nodes.get(path).is_none());
        // The copy keeps a folder from holding the memory of a longer key.
        let missing = missing.map(|path| Path(Bytes::copy_from_slice(&path.0)));
        let mut nodes: Vec<_> = missing
            .map(|path| Node { path, created: index, modified: index, ..Node::default() })
            .collect();
        // In etcd, a new time to live doesn't change the index of a folder. Only its event has the new one.
        let folder = event.previous.as_ref().filter(|previous| previous.is_folder());
        nodes.push(Node {
            modified: folder.map_or(index, |folder| folder.modified),
            ..event.node.clone()
        });

        let freed = event.previous.as_ref().map_or(0, |previous| previous.size());
        let growth = nodes.iter().map(Node::size).sum::<u64>().saturating_sub(freed);
        if growth > 0 && self.used_bytes() + growth > quota {
            return Err(Code::Internal.because("etcdserver: no space"));
        }
        changes.extend(nodes.into_iter().map(|node| self.save(node)));
        Ok(self.record(event, changes))
    }

    pub(crate) fn expire(&mut self, now: ClusterTime, changes: &mut Vec<RowChange>) {
        for _ in 0..EXPIRIES_MAX {
            let due = self.deadlines.first().filter(|(deadline, _)| *deadline <= now);
            let Some(node) = due.and_then(|(_, path)| self.nodes.get(path)) else { break };
            self.delete(self.removal(Action::Expire, Arc::clone(node), now), changes);
        }
    }

    fn delete(&mut self, event: Event, changes: &mut Vec<RowChange>) -> Arc<Event> {
        let mut next = Some(event.node.path.clone());
        while let Some(path) = next {
            self.remove(&path);
            changes.push((rows::node_name(&path), None));
            next = self.nodes.first_below(&event.node.path).map(|node| node.path.clone());
        }
        self.record(event, changes)
    }

    fn removal(&self, action: Action, previous: Arc<Node>, time: ClusterTime) -> Event {
        let value = previous.value.as_ref().map(|_| Bytes::new());
        let node =
            Node { value, modified: self.index() + 1, expiry: None, ..Node::clone(&previous) };
        Event { action, node, previous: Some(previous), refresh: false, time }
    }

    fn plan(&self, write: &Write, time: ClusterTime) -> Result<Event, Failure> {
        let (action, index) = (write.action(), self.index() + 1);
        let path = write.target(index)?;
        if path.is_root() && action != Action::CompareAndDelete {
            return Err(Code::RootReadOnly.because("/"));
        }
        let mut node = Node {
            path,
            value: (!write.folder).then(|| write.value.clone()),
            created: index,
            modified: index,
            expiry: write.ttl.map(|ttl| ttl.start(time)),
        };
        let may_create = action == Action::Create || (action == Action::Set && !write.refresh);
        let previous = match self.nodes.find(&node.path) {
            Err(failure) if may_create && failure.code == Code::KeyNotFound => {
                return Ok(Event { action, node, previous: None, refresh: false, time });
            }
            found => found?,
        };
        self.check_existing(write, &previous)?;
        if action.removes() {
            return Ok(self.removal(action, previous, time));
        }
        if action != Action::Set {
            node.created = previous.created;
            node.value = previous.value.as_ref().map(|_| write.value.clone());
        }
        if write.refresh && !node.is_folder() {
            node.value.clone_from(&previous.value);
        }
        Ok(Event { action, node, previous: Some(previous), refresh: write.refresh, time })
    }

    fn check_existing(&self, write: &Write, node: &Node) -> Result<(), Failure> {
        let code = match (write.action(), &node.value) {
            (Action::Create, _) => Code::KeyExists,
            (_, Some(value)) => return compare(write, value, node.modified),
            (Action::Update, None) if write.value.is_empty() => return Ok(()),
            (Action::Delete, None) if write.recursive => return Ok(()),
            (Action::Delete, None) if write.folder => match self.nodes.first_below(&node.path) {
                Some(_) => Code::FolderNotEmpty,
                None => return Ok(()),
            },
            (_, None) => Code::NotFile,
        };
        Err(code.because(node.path.key()))
    }
}

impl Write {
    /// The path that this request changes if it gets `index`.
    ///
    /// # Errors
    ///
    /// If the key or a value is too large.
    pub fn target(&self, index: u64) -> Result<Path, Failure> {
        let path = match self.method {
            Method::Post => Path::new(&[&self.key, format!("/{index:020}").as_bytes()].concat()),
            Method::Put | Method::Delete => Path::new(&self.key),
        };
        if path.0.len() > KEY_BYTES_MAX || path.ancestors().count() > DEPTH_MAX {
            return Err(Code::InvalidField.because(format!(
                "a key has at most {KEY_BYTES_MAX} bytes and {DEPTH_MAX} levels"
            )));
        }
        if self.value.len().max(self.previous_value.len()) > VALUE_BYTES_MAX {
            return Err(
                Code::InvalidField.because(format!("a value has at most {VALUE_BYTES_MAX} bytes"))
            );
        }
        Ok(path)
    }
}

fn compare(write: &Write, value: &[u8], index: u64) -> Result<(), Failure> {
    let mut differences = Vec::new();
    if !write.previous_value.is_empty() && write.previous_value != value {
        differences.push([b"[", &*write.previous_value, b" != ", value, b"]"].concat());
    }
    if write.previous_index != 0 && write.previous_index != index {
        differences.push(format!("[{} != {index}]", write.previous_index).into_bytes());
    }
    if differences.is_empty() {
        Ok(())
    } else {
        Err(Code::CompareFailed.because(differences.join(&b' ')))
    }
}
