//! Short-lived clients. Each has a new connection, a new session or lease, and a key with a new name, so that
//! whatever a server keeps of them shows in its memory.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Result;
use tokio::time::Instant;

use super::load::{Client, Connection};
use super::protocol::{Protocol, TTL_SECONDS, in_time};

/// A client comes after this many writes of one writer.
const WRITES_PER_SESSION: u32 = 5;
/// When a key has to be gone. Each change of the leader may prolong its session.
const EXPIRY_LIMIT: Duration = Duration::from_mins(2);

#[derive(Clone, Copy)]
enum Ending {
    Release,
    Delete,
    Expiry,
}

/// Runs one such client after another until the load stops.
pub(super) async fn come_and_go<P: Protocol>(client: Client) {
    let endings = [Ending::Release, Ending::Delete, Ending::Release, Ending::Expiry];
    let mut reader = Connection::<P>::new(client.clone());
    let mut ticks = client.load.ticks(client.load.write_period * WRITES_PER_SESSION);
    let mut recent = VecDeque::new();
    for (number, ending) in endings.into_iter().cycle().enumerate() {
        ticks.tick().await;
        if client.load.is_stopping.get() {
            return;
        }
        let key = format!("/soak-{}-held-{number}", P::NAME);
        if let Ok(holder) = in_time(P::connect(client.server(number))).await
            && hold_and_end(holder, &mut reader, &key, ending).await.is_ok()
        {
            client.totals.sessions.update(|count| count + 1);
        }
        recent.push_back((Instant::now(), key));
        while let Some((_, key)) = recent.pop_front_if(|(at, _)| at.elapsed() > EXPIRY_LIMIT) {
            assert_eq!(reader.read(&key).await.count, 0, "{key} has outlived its session");
        }
    }
}

async fn hold_and_end<P: Protocol>(
    mut holder: P,
    reader: &mut Connection<P>,
    key: &str,
    ending: Ending,
) -> Result<()> {
    let began = Instant::now();
    in_time(holder.hold(key)).await?;
    let exists = reader.read(key).await.count == 1;
    let may_have_expired = began.elapsed().as_secs() >= u64::from(TTL_SECONDS / 2);
    assert!(exists || may_have_expired, "the creation of {key} is lost");
    match ending {
        Ending::Release => in_time(holder.release()).await?,
        Ending::Delete => in_time(holder.delete(key)).await?,
        Ending::Expiry => return Ok(()),
    }
    assert_eq!(reader.read(key).await.count, 0, "the removal of {key} is lost");
    Ok(())
}
