//! The changes of one operation. They are made at once and noted, so that a `multi` can undo them.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::model::ClusterTime;
use base::space::RowChange;

use crate::node::{Node, parent_of};
use crate::quota::Usage;
use crate::tree::State;
use crate::{Event, EventKind, NodeChange, Tree, rows};

/// A node before and after a change.
struct Step {
    old: Option<Node>,
    new: Option<Node>,
}

pub(crate) struct Edit<'a> {
    pub tree: &'a mut Tree,
    pub now: ClusterTime,
    pub rows: &'a mut Vec<RowChange>,
    /// The number of nodes that were counted for new quotas.
    pub counted: usize,
    before: State,
    steps: Vec<Step>,
    events: Vec<Event>,
}

impl<'a> Edit<'a> {
    pub(crate) fn new(tree: &'a mut Tree, now: ClusterTime, rows: &'a mut Vec<RowChange>) -> Self {
        Self {
            before: tree.state,
            tree,
            now,
            rows,
            counted: 0,
            steps: Vec::new(),
            events: Vec::new(),
        }
    }

    pub(crate) fn next_zxid(&mut self) -> i64 {
        self.tree.state.zxid = self.tree.zxid().saturating_add(1);
        self.tree.zxid()
    }

    pub(crate) fn put(&mut self, node: Node) {
        let old = self.tree.put(&node);
        self.steps.push(Step { old, new: Some(node) });
    }

    pub(crate) fn announce(&mut self, kind: EventKind) {
        self.events.push(Event { zxid: self.tree.zxid(), kind });
    }

    pub(crate) fn announce_node(&mut self, change: NodeChange, node: &Node) {
        self.announce(EventKind::Node {
            change,
            path: node.path().into(),
            acl: Arc::clone(&node.acl),
        });
    }

    /// Deletes a node that has no children.
    pub(crate) fn remove(&mut self, path: &str) {
        let Some(node) = self.tree.take(path) else { return };
        let freed = Usage { count: -1, bytes: -i64::from(node.data_length()) };
        self.announce_node(NodeChange::Deleted, &node);
        self.steps.push(Step { old: Some(node), new: None });
        if let Some(mut parent) =
            parent_of(path).and_then(|parent| self.tree.nodes.get(parent)).cloned()
        {
            parent.children -= 1;
            parent.pzxid = self.tree.zxid();
            parent.schedule_container(self.now, self.tree.state.policy.container_delay_ms);
            self.announce_node(NodeChange::ChildrenChanged, &parent);
            self.put(parent);
        }
        self.charge(path, freed);
    }

    /// Undoes the changes of nodes, and their events, if `work` fails.
    pub(crate) fn atomically<T, E>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        let (steps, events) = (self.steps.len(), self.events.len());
        let result = work(self);
        if result.is_err() {
            self.events.truncate(events);
            for step in self.steps.drain(steps..).rev() {
                match step.old {
                    Some(old) => self.tree.put(&old),
                    None => step.new.and_then(|new| self.tree.take(new.path())),
                };
            }
        }
        result
    }

    /// Publishes the events, and adds the rows that differ from those before the operation.
    pub(crate) fn finish(self) {
        let mut changed = BTreeMap::new();
        for Step { old, new } in &self.steps {
            if let Some(node) = old.as_ref().or(new.as_ref()) {
                changed.entry(node.key()).or_insert((old.as_ref(), None)).1 = new.as_ref();
            }
        }
        for (key, (old, new)) in changed {
            rows::add_differences(key, old, new, self.rows);
        }
        if self.tree.state != self.before {
            self.rows.push(rows::state(self.tree.state));
        }
        self.tree.events.extend(self.events, self.now);
    }
}
