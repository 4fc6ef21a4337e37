//! What is left to a host after `node rm`.

use std::time::Duration;

use base::model::{Command, KvVerb};
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::fleet::{LIMIT, Member, SERVER, gossip_key, without_secret};
use super::peer::Peer;
use super::requests::{operation, write};
use crate::harness::{is_consul, until};

/// How long after the command a removed host may still do anything.
const REMOVAL_TIME: Duration = Duration::from_secs(2);

#[tokio::test]
async fn a_removed_host_can_do_nothing_after_two_seconds() {
    if is_consul() {
        return;
    }
    let first = Member::create("s1").await;
    let line = first.line().await;
    let (second, third, awake, asleep, absent) = tokio::join!(
        Member::join("s2", &line, &[SERVER]),
        Member::join("s3", &line, &[SERVER]),
        Member::join("awake", &line, &[]),
        Member::join("asleep", &line, &[]),
        Member::join("absent", &line, &[])
    );
    let servers = ["s1 server voter", "s2 server voter", "s3 server voter"];
    let agents = ["absent agent -", "asleep agent -", "awake agent -"];
    first.wait_for_hosts(&[agents, servers].concat()).await;
    let key = Some(gossip_key(&line));
    let with_certificate = Peer::new(&second, key, Some(&awake)).await;
    let with_key = Peer::new(&second, key, None).await;
    let deletion = write(&Command::Kv(operation("a", KvVerb::Delete)));
    for peer in [&with_certificate, &with_key] {
        peer.send(&deletion).await.unwrap();
    }
    let mut open = with_certificate.open(3).await.unwrap();

    absent.agent.pause();
    let deadline = Instant::now() + REMOVAL_TIME;
    first.run(&["node", "rm", "awake"]).await;
    let closed = timeout_at(deadline, open.reader.read(&mut [0])).await;
    assert!(matches!(closed, Ok(Ok(0) | Err(_))), "the connection is open: {closed:?}");
    sleep_until(deadline).await;
    for peer in [&with_certificate, &with_key] {
        assert!(peer.send(&deletion).await.is_err());
    }
    for member in [&first, &second, &third, &asleep] {
        let file = member.agent.data_dir().join("serf/local.keyring");
        assert!(!std::fs::read_to_string(file).unwrap().contains(gossip_key(&line)));
    }
    assert_is_out(&awake).await;

    asleep.agent.pause();
    second.run(&["node", "rm", "asleep"]).await;
    asleep.agent.resume();
    assert_is_out(&asleep).await;

    // This member has slept through two gossip keys.
    absent.agent.resume();
    absent.wait_for(&["kv", "put", "a", "b"], "Success").await;
    let mut of_raft = Peer::new(&first, None, Some(&third)).await.open(1).await.unwrap();
    first.run(&["node", "rm", "s3"]).await;
    let closed = timeout_at(Instant::now() + REMOVAL_TIME, of_raft.reader.read(&mut [0])).await;
    assert!(matches!(closed, Ok(Ok(0) | Err(_))), "the connection is open: {closed:?}");
    assert_is_out(&third).await;

    let is_well = || async { Some(absent.admin(&["members", "-status=alive"]).await.1) };
    let has_three = || async { is_well().await.filter(|text| text.lines().count() == 4) };
    until("the others are alive", LIMIT, has_three).await;
    assert!(!first.run(&["catalog", "nodes"]).await.contains("awake"));
    let late = Member::prepare("late", &["join", without_secret(&line)], &[]).await.started();
    late.wait_for(&["status"], "portolan cluster token").await;
}

async fn assert_is_out(member: &Member) {
    let (code, text) = member.open(&["kv", "put", "a", "of a removed host"]).await;
    assert_ne!(code, 0, "{text}");
    assert_ne!(member.wait_for(&["status"], "removed from the cluster").await, 0);
}
