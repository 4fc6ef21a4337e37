//! The recent changes of the tree.

use std::sync::Arc;

use base::model::ClusterTime;
use base::space::RowChange;
use serde::{Deserialize, Serialize};

use crate::limits::{EVENTS_MAX, HISTORY_BYTES_MAX, WINDOW};
use crate::{Code, Failure, Node, Tree, rows};

/// What has happened to a node. Its JSON form is the name in the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// It was created or replaced without a condition.
    Set,
    /// It was created.
    Create,
    /// It was changed.
    Update,
    /// It was changed after a comparison.
    CompareAndSwap,
    /// It was deleted.
    Delete,
    /// It was deleted after a comparison.
    CompareAndDelete,
    /// Its time to live has ended.
    Expire,
}

impl Action {
    /// Whether the node is gone.
    pub fn removes(self) -> bool {
        matches!(self, Self::Delete | Self::CompareAndDelete | Self::Expire)
    }
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// What has happened.
    pub action: Action,
    /// The node after the change. A removed file has an empty value.
    pub node: Node,
    /// The node before the change.
    pub previous: Option<Arc<Node>>,
    /// Whether only the time to live has changed. Waiting clients skip such events.
    pub refresh: bool,
    /// When it has happened.
    pub time: ClusterTime,
}

impl Event {
    /// The index of the tree after this change.
    pub fn index(&self) -> u64 {
        self.node.modified
    }

    /// Whether all paths below the node are affected too.
    pub fn removes_folder(&self) -> bool {
        self.action.removes() && self.node.is_folder()
    }

    /// The memory that the event keeps in use, in bytes.
    pub fn size(&self) -> u64 {
        self.node.size() + self.previous.as_ref().map_or(0, |node| node.size())
    }
}

impl Tree {
    /// The events from `index` on.
    ///
    /// # Errors
    ///
    /// If some of them are no longer kept.
    pub fn events_from(&self, index: u64) -> Result<impl Iterator<Item = &Arc<Event>>, Failure> {
        self.check_after(self.counters.cleared, index)?;
        Ok(self.events.range(self.events.partition_point(|event| event.index() < index)..))
    }

    /// Checks that a new request may wait from `index` on.
    ///
    /// # Errors
    ///
    /// If that is too long ago.
    pub fn check_window(&self, index: u64) -> Result<(), Failure> {
        self.check_after(self.counters.cleared.max(self.index().saturating_sub(WINDOW)), index)
    }

    fn check_after(&self, cleared: u64, index: u64) -> Result<(), Failure> {
        if index <= cleared {
            let first = cleared + 1;
            let cause = format!("the requested history has been cleared [{first}/{index}]");
            return Err(Code::HistoryCleared.because(cause).at(self.index()));
        }
        Ok(())
    }

    pub(crate) fn record(&mut self, event: Event, changes: &mut Vec<RowChange>) -> Arc<Event> {
        let event = Arc::new(event);
        self.counters.index = event.index();
        self.event_bytes += event.size();
        self.events.push_back(Arc::clone(&event));
        while self.events.len() > EVENTS_MAX || self.event_bytes > HISTORY_BYTES_MAX {
            changes.extend(self.drop_oldest_event());
        }
        changes.extend([rows::event(&event), rows::counters(self.counters)].map(rows::written));
        event
    }

    pub(crate) fn drop_oldest_event(&mut self) -> Option<RowChange> {
        let event = self.events.pop_front()?;
        self.event_bytes -= event.size();
        self.counters.cleared = event.index();
        Some((rows::event_name(&event), None))
    }
}
