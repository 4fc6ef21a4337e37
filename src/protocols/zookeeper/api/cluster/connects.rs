//! Opens and moves many sessions with one command.

use base::space::Replicated;
use base::time;
use tokio::sync::oneshot;
use tokio::time::Instant;
use zookeeper_tree::{Connect, ConnectRefusal, Operation, Reply, SessionKey, Tree};

use super::queue::Queue;
use crate::ending::Ending;
use crate::limits::COMMAND_SESSIONS_MAX;

/// The session, and when its command was sent. Its timeout began no earlier.
type Outcome = Result<(SessionKey, Instant), Ending>;

#[derive(Default)]
pub(crate) struct Connects(Queue<(Connect, oneshot::Sender<Outcome>)>);

impl Connects {
    /// Opens or moves a session, and waits until this server's tree shows that.
    pub(crate) async fn connect(&self, request: Connect) -> Outcome {
        let (sender, outcome) = oneshot::channel();
        self.0.push((request, sender), 1);
        outcome.await.unwrap_or(Err(Ending::InvalidReply))
    }

    pub(crate) async fn run(&self, tree: &dyn Replicated<Tree>) {
        loop {
            let mut gathered = self.0.take(COMMAND_SESSIONS_MAX).await;
            // The barrier waits out an election. A client that has given up by then may be at another server, and
            // its session must not be taken from there.
            let has_leader = tree.barrier().await;
            gathered.retain(|(_, sender)| !sender.is_closed());
            let (requests, senders): (Vec<_>, Vec<_>) = gathered.into_iter().unzip();
            let outcomes = match has_leader {
                Ok(()) if requests.is_empty() => continue,
                Ok(()) => commit(tree, requests).await,
                Err(error) => Err(error.into()),
            };
            let outcomes = outcomes.unwrap_or_else(|ending| vec![Err(ending); senders.len()]);
            for (sender, outcome) in senders.into_iter().zip(outcomes) {
                drop(sender.send(outcome));
            }
        }
    }
}

async fn commit(
    tree: &dyn Replicated<Tree>,
    requests: Vec<Connect>,
) -> Result<Vec<Outcome>, Ending> {
    let sent = time::now();
    let reply = tree.write_urgently(Operation::Connect(requests).encode()).await?;
    let Some(Reply::Connected(results)) = Reply::decode(&reply) else {
        return Err(Ending::InvalidReply);
    };
    tree.barrier().await?;
    let ending = |refusal| match refusal {
        ConnectRefusal::Expired => Ending::SessionEnded,
        ConnectRefusal::TooManySessions => Ending::TooManySessions,
    };
    Ok(results.into_iter().map(|result| result.map(|key| (key, sent)).map_err(ending)).collect())
}
