//! A cluster of two servers, in which the second has no vote, but may have the only copy of a write.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::files::{count_keys, follow_advice, newest_segment, stop, wait_for, write_keys};
use crate::harness::{Agent, Role, free_address, is_consul};

/// The voter comes first.
async fn pair() -> [Agent; 2] {
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut voter = Agent::new("first", free_address(), &role, &[]);
    let role = Role::Server { expect: 0, join: vec![voter.address()] };
    let mut other = Agent::new("second", free_address(), &role, &[]);
    voter.start();
    other.start();
    count_keys(&other).await;
    [voter, other]
}

fn replace_folder(from: &Path, to: &Path) {
    drop(fs::remove_dir_all(to));
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp runs").success());
}

#[tokio::test]
async fn the_voter_heals_from_it_and_never_overwrites_its_commits() {
    if is_consul() {
        return;
    }
    let [mut voter, mut other] = pair().await;
    let image = tempfile::tempdir().unwrap();
    stop(&mut voter).await;
    replace_folder(&voter.data_dir(), image.path());
    voter.start();
    write_keys(&voter, "a", 5).await;
    assert_eq!(count_keys(&other).await, 5);

    // A damaged log: no loss is advised without the name of the non-voter.
    tokio::join!(voter.kill(), other.kill());
    fs::remove_file(newest_segment(&voter.data_dir())).unwrap();
    voter.start();
    let (_, status) = wait_for(&voter, &["status"], "accept-loss").await;
    assert!(status.contains("Start second."), "{status}");
    other.start();
    assert_eq!(count_keys(&voter).await, 5);

    // A disk that was set back, while the non-voter runs.
    voter.kill().await;
    replace_folder(image.path(), &voter.data_dir());
    voter.start();
    assert_eq!(count_keys(&voter).await, 5);
    wait_for(&voter, &["status"], "as if its disk was set back").await;

    // The same while it is off. Now both servers have writes of their own.
    tokio::join!(voter.kill(), other.kill());
    replace_folder(image.path(), &voter.data_dir());
    voter.start();
    write_keys(&voter, "b", 2).await;
    other.start();
    assert!(!other.wait_for_exit().await.success());
    let log = other.log();
    let message = log.lines().rfind(|line| line.starts_with("==>")).unwrap();
    assert!(message.contains("committed writes that the leader lacks"), "{message}");

    follow_advice(message).await;
    other.start();
    let (_, status) = wait_for(&other, &["status"], "second had committed writes").await;
    assert!(
        !status.contains("second has healed") && !status.contains("second is healing"),
        "{status}"
    );
    assert!(other.data_dir().join("damaged/only-copy").exists());
    write_keys(&other, "c", 1).await;
    assert_eq!(count_keys(&other).await, 3);
}
