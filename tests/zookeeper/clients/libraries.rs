//! Runs the recipes of kazoo and Curator. Each script pauses midway, while the leader is killed.

use tokio::process::Command;

use super::console::Console;
use super::servers::leader_first;
use crate::zookeeper::ensemble::Ensemble;
use crate::zookeeper::real::Release;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/zookeeper/clients");

#[tokio::test]
async fn kazoo_keeps_its_lock_election_and_barrier() {
    let Some(release) = Release::find() else { return };
    run(release.python(), "recipes.py").await;
}

#[tokio::test]
async fn curator_keeps_its_latch_cache_and_services() {
    let Some(release) = Release::find() else { return };
    run(release.java(), "Recipes.java").await;
}

async fn run(mut interpreter: Command, script: &str) {
    let mut cluster = Ensemble::start(3, &[]).await.cluster;
    interpreter.arg(format!("{FOLDER}/{script}")).arg(leader_first(&cluster).await.join(","));
    let leader = cluster.leader().await;
    let mut console = Console::start(&mut interpreter);
    console.wait_for(&["kill the first server"]).await;
    cluster.servers[leader].kill().await;
    console.send("killed").await;
    console.wait_for(&["all recipes work"]).await;
}
