//! Runs one session of `zkCli.sh`. The expected answers are those of the real ZooKeeper.

use super::console::Console;
use super::servers::leader_first;
use crate::zookeeper::ensemble::Ensemble;
use crate::zookeeper::real::Release;

/// Commands, each with a part of its answer. Some commands print nothing.
type Script = &'static [(&'static str, &'static str)];

const BEFORE: Script = &[
    ("create /app first", "Created /app"),
    ("create -e /app/me", "Created /app/me"),
    ("create -s /app/job- x", "Created /app/job-0000000001"),
    ("create -c /box", "Created /box"),
    ("create -t 6000000 /brief", "Created /brief"),
    ("set -v 5 /app x", "version No is not valid : /app"),
    ("get -s -w /app", "ephemeralOwner = 0x0\ndataLength = 5\nnumChildren = 2"),
    ("ls /app", "[job-0000000001, me]"),
    ("addauth digest ann:secret", ""),
    ("whoami", "digest: ann"),
    ("create /own private auth::cdrwa", "Created /own"),
    ("getAcl /own", "'digest,'ann:7RJfAeIvrl4zdj6sS2fXrQHDvHM=\n: cdrwa"),
    ("create /closed x world:anyone:c", "Created /closed"),
    ("setquota -n 5 /box", ""),
    ("create /box/a abc", "Created /box/a"),
    ("addWatch /box", ""),
    ("sync /", "Sync is OK"),
];

const AFTER: Script = &[
    ("getEphemerals /", "[/app/me]"),
    ("get /own", "private"),
    ("get /closed", "Insufficient permission : /closed"),
    ("listquota /box", "Output stat for /box count=2,bytes=3"),
    ("delquota /box", ""),
    ("set /app second", "type:NodeDataChanged path:/app"),
    ("create /box/b", "type:NodeCreated path:/box/b"),
    ("removewatches /box -a", "type:PersistentWatchRemoved path:/box"),
    ("create -s /app/job- x", "Created /app/job-0000000002"),
    ("delete /app", "Node not empty: /app"),
    ("deleteall /app", ""),
    ("ls /", "[box, brief, closed, own, zookeeper]"),
    ("quit", "state:Closed"),
];

/// A command fails each time that the client loses a server or tries the dead one.
const ATTEMPTS_MAX: usize = 20;

#[tokio::test]
async fn session_keeps_its_nodes_watches_and_login() {
    let Some(release) = Release::find() else { return };
    let mut cluster = Ensemble::start(3, &[]).await.cluster;
    let mut console = Console::start(&mut release.cli(&leader_first(&cluster).await.join(",")));
    console.wait_for(&["state:SyncConnected"]).await;
    run(&mut console, BEFORE).await;

    let leader = cluster.leader().await;
    cluster.servers[leader].kill().await;
    for _ in 0..ATTEMPTS_MAX {
        console.send("get /app").await;
        if console.wait_for(&["first", "ConnectionLoss"]).await == "first" {
            break;
        }
    }
    run(&mut console, AFTER).await;
}

async fn run(console: &mut Console, script: Script) {
    for &(command, answer) in script {
        console.send(command).await;
        console.wait_for(&[answer]).await;
    }
}
