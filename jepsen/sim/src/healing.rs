//! Checks that all damage has healed, that no other fault has passed for damage, and that an odd replica is found.

use std::time::Duration;

use base::model::{Answer, Consistency, Query, ReadOptions, Verification};
use tokio::time::sleep;

use crate::check;
use crate::nemesis::Nemesis;
use crate::server::name;
use crate::shared::SharedState;

/// A key that every seed has written.
const KEY: &str = "serves/1";
const PATIENCE: Duration = Duration::from_secs(20);

/// Whether a seed ends with a replica that differs.
pub(crate) fn has_odd_replica(seed: u64) -> bool {
    seed % 6 == 1
}

/// Checks the findings of a cluster without faults.
pub(crate) async fn check_findings(shared: &SharedState, nemesis: &Nemesis) -> Result<(), String> {
    for (number, (replica, _)) in shared.running_servers() {
        if replica.is_refilling() {
            return Err(format!("server {number} still lacks entries"));
        }
        for finding in replica.findings().await.found {
            let was_damaged =
                nemesis.damaged.iter().any(|damaged| name(*damaged) == finding.server);
            if !was_damaged || !finding.is_healed() {
                return Err(format!("a false or lasting alarm: {finding}"));
            }
        }
    }
    Ok(())
}

/// Compares the replicas, and reads all files back.
pub(crate) async fn verify(shared: &SharedState) -> Result<Verification, String> {
    let (_, (replica, _)) = shared.running_servers().swap_remove(0);
    replica.verify().await.map_err(|error| format!("verify: {error}"))
}

/// Takes a key from one replica in a way that no checksum shows. That server must get it back.
pub(crate) async fn check_odd_replica(
    shared: &SharedState,
    nemesis: &mut Nemesis,
) -> Result<(), String> {
    let (odd, (replica, _)) = shared.running_servers().swap_remove(0);
    if replica.status().servers.iter().filter(|server| server.voter).count() < 3 {
        return Ok(());
    }
    nemesis.lose_key(odd, KEY).await?;
    sleep(Duration::from_secs(6)).await;

    let verified = verify(shared).await?;
    match &verified.found[..] {
        [finding] if finding.server == name(odd) => {
            *nemesis.counts.entry("odd_replicas_found".to_owned()).or_default() += 1;
        }
        // A leader that keeps few entries sends a snapshot, which replaces the odd data before it is compared.
        [] if has_key(shared, odd).await => {}
        _ => return Err(format!("server {odd} has lost a key, but: {verified:?}")),
    }

    sleep(Duration::from_secs(1)).await;
    nemesis.heal_all().await?;
    check::wait_until_converged(shared, PATIENCE).await?;
    sleep(Duration::from_secs(2)).await;
    check_findings(shared, nemesis).await
}

/// Whether a server's own data has [`KEY`].
async fn has_key(shared: &SharedState, server: u64) -> bool {
    let mut running = shared.running_servers().into_iter();
    let Some((_, (replica, _))) = running.find(|(number, _)| *number == server) else {
        return false;
    };

    let own = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    let read = replica.read(Query::Kv(KEY.to_owned()), own).await;
    read.is_ok_and(|read| matches!(&*read.answer, Answer::Kv(entries) if !entries.is_empty()))
}
