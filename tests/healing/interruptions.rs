//! A second fault in the middle of a healing: a crash, or a snapshot that is damaged on its way.

use std::fs;

use super::cluster::three;
use super::files::{LIMIT, count_keys, find, flip, newest_segment, write_keys};
use crate::failpoints::send_command;
use crate::harness::{Agent, Role, free_address, setting, until};

/// Leaves all three stopped, and five new writes only on the first.
async fn damage_one_of_two_copies(servers: [&mut Agent; 3], name: &str) {
    let [whole, damaged, lagging] = servers;
    lagging.kill().await;
    write_keys(whole, name, 5).await;
    tokio::join!(whole.kill(), damaged.kill());
    flip(&newest_segment(&damaged.data_dir()), &format!("paid/{name}1"));
}

/// Waits until the server has heard the lagging one, and denies it the vote.
async fn wait_for_doubt(damaged: &Agent) {
    let doubts = || async {
        let metrics = damaged.http().try_get("/metrics").await.ok()?;
        metrics.text().contains("state=\"waiting\"").then_some(())
    };
    until("the server waits for the whole one", LIMIT, doubts).await;
}

/// Only the program of the tests has failpoints.
fn is_other_program() -> bool {
    setting("PORTOLAN_TEST_BINARY").is_some()
}

#[tokio::test]
async fn a_crash_at_any_step_of_a_repair_forgets_no_loss() {
    if is_other_program() {
        return;
    }
    let [mut whole, mut damaged, mut lagging] = three(&[]).await;
    let points = raft::failpoint::POINTS.iter().filter(|point| point.name.starts_with("repair."));
    for (point, keys) in points.zip((5..).step_by(5)) {
        damage_one_of_two_copies([&mut whole, &mut damaged, &mut lagging], point.name).await;
        damaged = damaged.with_variable("FAILPOINTS", format!("{}=abort", point.name));
        damaged.start();
        assert_eq!(damaged.wait_for_exit().await.code(), None, "{point:?}");

        damaged = damaged.with_variable("FAILPOINTS", format!("{}=off", point.name));
        damaged.start();
        lagging.start();
        wait_for_doubt(&damaged).await;
        whole.start();
        assert_eq!(
            [count_keys(&damaged).await, count_keys(&lagging).await],
            [keys; 2],
            "{point:?}"
        );
    }
}

#[tokio::test]
async fn the_receiver_refuses_a_bad_snapshot_and_gets_another() {
    const POINT: &str = "snapshot.receive.before_finish";
    if is_other_program() {
        return;
    }
    let often =
        r#"raft_snapshot_threshold = 40 raft_snapshot_interval = "1s" raft_trailing_logs = 1"#;
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut leader = Agent::new("leader", free_address(), &role, &[often]);
    leader.start();
    write_keys(&leader, "a", 40).await;
    until("there is a snapshot", LIMIT, || async { leader.logged("snapshot taken").pop() }).await;
    // The log is purged before this write is answered.
    write_keys(&leader, "a", 2).await;

    let role = Role::Joining { join: vec![leader.address()] };
    let mut late = Agent::new("late", free_address(), &role, &[])
        .with_failpoints()
        .with_variable("FAILPOINTS", format!("{POINT}=pause"));
    late.start();
    let arrived = || async {
        let file = find(&late.data_dir().join("raft/snapshots"), "OPTIONS")?;
        fs::read_to_string(&file).ok()?.contains("RocksDB").then_some(file)
    };
    // The word is in a comment, so only the checksum of the file can show this.
    flip(&until("the snapshot arrives", LIMIT, arrived).await.0, "RocksDB");
    let socket = late.data_dir().with_file_name("failpoints");
    assert_eq!(send_command(&socket, &format!("{POINT}=off")), "ok");

    assert_eq!(count_keys(&late).await, 40);
    assert_eq!(late.logged("refused a snapshot of the leader").len(), 1);
}
