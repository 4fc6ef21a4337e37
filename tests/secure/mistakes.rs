//! Each mistake with a line, a key file or a clock gets a message with its cause and its cure.

use std::path::Path;
use std::process::Command;

use super::fleet::Member;
use crate::harness::{is_consul, skip};

#[tokio::test]
async fn a_line_that_does_not_fit_is_named() {
    if is_consul() {
        return;
    }
    let (server, foreign) = tokio::join!(Member::create("s1"), Member::create("s1"));
    let (old, other) = (server.line().await, foreign.line().await);
    let line = server.line_with(&["-rotate"]).await;
    let (head, secret) = line.rsplit_once('.').unwrap();
    let (place, other_head) = (head.rsplit_once(',').unwrap().0, other.rsplit_once('.').unwrap().0);
    let other_authority = format!("{place},{}.{secret}", other_head.rsplit_once(',').unwrap().1);
    let other_cluster = format!("{},{}", server.agent.address(), other.split_once(',').unwrap().1);
    for (name, line, cause) in [
        ("a1", &old, "does not accept the secret"),
        ("a2", &other_authority, "not those of the cluster that has printed"),
        ("a3", &other_cluster, "key"),
    ] {
        let member = Member::prepare(name, &["join", line], &[]).await.started();
        assert_ne!(member.wait_for(&["status"], cause).await, 0);
        member.wait_for(&["status"], "portolan cluster token").await;
        let shown = member.ask("GET", "/v1/agent/self", &serde_json::Value::Null).await;
        assert_eq!(
            shown["DebugConfig"]["LimitsLocalUsers"], true,
            "{name} is open before it has joined"
        );
    }
}

#[tokio::test]
async fn a_lost_or_damaged_key_and_a_clone_are_named() {
    if is_consul() {
        return;
    }
    let server = Member::create("s1").await;
    let line = server.line().await;
    let mut host = Member::join("a1", &line, &[]).await;
    let mut clone = Member::prepare("a2", &["join", &line], &[]).await;
    let folders = [&host, &clone].map(|member| member.agent.data_dir());
    assert!(Command::new("cp").arg("-a").args(&folders).status().unwrap().success());
    clone.agent.start();
    assert_ne!(clone.wait_for(&["status"], "is a clone, empty its data folder").await, 0);
    clone.agent.kill().await;
    server.wait_for_hosts(&["a1 agent -", "s1 server voter"]).await;

    host.agent.kill().await;
    let file = folders[0].join("identity.json");
    let saved = std::fs::read_to_string(&file).unwrap();
    let changed = saved.replace("\"key\": \"", "\"key\": \"x");
    for (text, cause) in [
        (saved.trim_end_matches('}'), "is damaged"),
        ("", "is damaged"),
        (&changed, "not that of its key"),
    ] {
        std::fs::write(&file, text).unwrap();
        host.agent.start();
        assert!(!host.agent.wait_for_exit().await.success());
        let message = host.agent.logged("identity.json").pop().unwrap();
        assert!(message.contains(cause) && message.contains("Restore it"), "{message}");
    }
    std::fs::remove_file(&file).unwrap();
    host.agent.start();
    assert_ne!(host.wait_for(&["status"], "has lost its file identity.json").await, 0);
    assert_eq!(server.wait_for(&["status"], "host a1: it has no identity").await, 2);
    host.agent.kill().await;
    std::fs::write(&file, saved).unwrap();
    host.agent.start();
    host.wait_until_confirmed().await;
    server.wait_for(&["status"], "All is well").await;
}

#[tokio::test]
async fn a_host_whose_clock_is_years_off_works_and_is_named() {
    if is_consul() {
        return;
    }
    let library =
        format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    if !Path::new(&library).exists() {
        return skip("a wrong clock", "libfaketime is missing");
    }
    let server = Member::create("s1").await;
    let line = server.line().await;
    // A host that had ended would be a worse problem than a wrong clock, as soon as the others noticed it.
    let mut members = Vec::new();
    for (name, offset) in [("early", "-20y"), ("late", "+20y")] {
        let Member { agent, config } = Member::prepare(name, &["join", &line], &[]).await;
        let agent = agent
            .with_variable("LD_PRELOAD", library.clone())
            .with_variable("FAKETIME", offset.to_owned())
            .with_variable("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned());
        let member = Member { agent, config }.started();
        member.wait_until_confirmed().await;
        member.run(&["kv", "put", "a", "b"]).await;
        assert_eq!(member.wait_for(&["status"], "timedatectl set-ntp").await, 1);
        members.push(member);
    }
}
