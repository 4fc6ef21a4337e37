//! A server that has only its own files.

use std::fs;

use super::files::{
    count_keys, find, flip, follow_advice, newest_segment, stop, wait_for, write_keys,
};
use crate::harness::{Agent, Role, free_address, is_consul};

fn single() -> Agent {
    Agent::new("one", free_address(), &Role::Server { expect: 1, join: Vec::new() }, &[])
}

#[tokio::test]
async fn it_rebuilds_from_the_whole_copy_and_loses_writes_only_when_told() {
    if is_consul() {
        return;
    }
    let mut server = single();
    let data = server.data_dir();
    server.start();
    write_keys(&server, "a", 10).await;

    for (folder, name, text) in [("state", ".sst", "paid/"), ("raft/log", "log-", "paid/a3")] {
        stop(&mut server).await;
        let file = find(&data.join(folder), name).unwrap();
        flip(&file, text);
        let damaged = fs::read(&file).unwrap();
        server.start();
        assert_eq!(count_keys(&server).await, 10, "{folder}");
        let copy = data.join("damaged").join(file.strip_prefix(&data).unwrap());
        assert!(fs::read(copy).unwrap() == damaged, "the last damaged files are kept");
    }

    write_keys(&server, "b", 5).await;
    server.kill().await;
    flip(&newest_segment(&data), "paid/b3");
    fs::write(data.join("raft-id"), "").unwrap();
    for _ in 0..2 {
        server.start();
        assert_eq!(server.wait_for_exit().await.code(), Some(1));
    }
    let message = server.logged("are lost with their writes").pop().unwrap();
    assert!(message.contains(newest_segment(&data).to_str().unwrap()), "{message}");

    follow_advice(&message).await;
    server.start();
    assert_eq!(count_keys(&server).await, 13);
    wait_for(&server, &["status"], "it differs from its spare copy").await;
    assert!(!data.join("accept-loss").exists(), "the operator's word counts once");
    wait_for(&server, &["status"], "were given up with accept-loss").await;

    // Memory has everything.
    for path in fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path()) {
        fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
    }
    assert_eq!(server.command(&["operator", "verify"]).await.0, 2);
    wait_for(&server, &["operator", "verify"], "are whole").await;
    assert_eq!(count_keys(&server).await, 13);
}

#[tokio::test]
async fn a_panic_in_rafts_task_ends_the_process() {
    if is_consul() {
        return;
    }
    let mut server =
        single().with_failpoints().with_variable("FAILPOINTS", "vote.save.before=panic".to_owned());
    server.start();
    assert!(!server.wait_for_exit().await.success());
    assert_eq!(server.logged("a task of Raft panicked").len(), 1);
}
