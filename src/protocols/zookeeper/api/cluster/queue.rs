//! A queue whose reader takes many items at once.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

pub(super) struct Queue<T> {
    /// The items with their weights.
    items: Mutex<VecDeque<(T, usize)>>,
    filled: Notify,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { items: Mutex::default(), filled: Notify::new() }
    }
}

impl<T> Queue<T> {
    pub(super) fn push(&self, item: T, weight: usize) {
        self.items.lock().push_back((item, weight));
        self.filled.notify_one();
    }

    /// Waits for an item, and adds the next ones up to the weight `limit`. Cancel safe.
    pub(super) async fn take(&self, limit: usize) -> Vec<T> {
        while self.items.lock().is_empty() {
            self.filled.notified().await;
        }
        // Connections that are ready to run add their items first.
        tokio::task::yield_now().await;
        let (mut items, mut total) = (self.items.lock(), 0);
        let excess = items.iter().position(|(_, weight)| {
            total += weight;
            total > limit
        });
        let count = excess.map_or(items.len(), |count| count.max(1));
        items.drain(..count).map(|(item, _)| item).collect()
    }
}
