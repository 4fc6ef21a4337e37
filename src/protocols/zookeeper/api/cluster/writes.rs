//! Gathers the writes of all connections into few commands.

use std::sync::Arc;

use base::space::Replicated;
use base::time;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use zookeeper_tree::{Batch, Operation, Policy, Reply, Tree};

use super::queue::Queue;
use crate::ending::Ending;
use crate::limits::COMMAND_BYTES;
use crate::mailbox::Mailbox;

/// Maximum number of commands under way. With more, each would carry fewer writes at the same cost.
const IN_FLIGHT_MAX: usize = 3;

type Submission = (Arc<Mailbox>, Batch);

#[derive(Default)]
pub(crate) struct Writes(Queue<Submission>);

impl Writes {
    /// Queues a batch. Commands may overtake each other, so the connection must wait for the results in its mailbox.
    pub(crate) fn submit(&self, mailbox: &Arc<Mailbox>, batch: Batch, weight: usize) {
        self.0.push((Arc::clone(mailbox), batch), weight);
    }

    pub(crate) async fn run(&self, tree: &dyn Replicated<Tree>, policy: Policy) {
        let mut commands = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(()) = commands.next() => {}
                gathered = self.0.take(COMMAND_BYTES), if commands.len() < IN_FLIGHT_MAX => {
                    commands.push(commit(tree, policy, gathered));
                }
            }
        }
    }
}

/// A failure ends the connections, because that is how the protocol says "the outcome is unknown".
async fn commit(tree: &dyn Replicated<Tree>, policy: Policy, gathered: Vec<Submission>) {
    let (mailboxes, batches): (Vec<_>, Vec<_>) =
        gathered.into_iter().filter(|(mailbox, _)| mailbox.check().is_ok()).unzip();
    if batches.is_empty() {
        return;
    }
    let operation =
        Operation::Write { time: time::wall_millis().cast_signed(), policy, batches }.encode();
    let ending = match tree.write(operation).await.map(|reply| Reply::decode(&reply)) {
        Ok(Some(Reply::Written(results))) if results.len() == mailboxes.len() => {
            for (mailbox, written) in mailboxes.iter().zip(results) {
                mailbox.finish_writes(written);
            }
            return;
        }
        Ok(_) => Ending::InvalidReply,
        Err(error) => error.into(),
    };
    for mailbox in mailboxes {
        mailbox.end(ending.clone());
    }
}
