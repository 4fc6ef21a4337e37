//! Which hosts become members, and which become servers.

use super::fleet::{Member, SERVER, without_secret};
use crate::harness::{Load, Outcome, is_consul};

#[tokio::test]
async fn only_an_administrator_adds_a_fourth_server_or_a_host_without_the_secret() {
    if is_consul() {
        return;
    }
    let first = Member::create("h1").await;
    let line = first.line().await;
    let (_second, third) =
        tokio::join!(Member::join("h2", &line, &[SERVER]), Member::join("h3", &line, &[SERVER]));
    let servers = ["h1 server voter", "h2 server voter", "h3 server voter"];
    first.wait_for_hosts(&servers).await;
    let load = Load::start(1, &[first.agent.address()]);

    let eager = Member::join("h4", &line, &[SERVER]).await;
    let guest = Member::prepare("h5", &["join", without_secret(&line)], &[]).await.started();
    assert_ne!(eager.wait_for(&["status"], "portolan node promote h4").await, 0);
    assert_ne!(guest.wait_for(&["status"], "portolan node approve h5").await, 0);
    guest.wait_for(&["kv", "put", "a", "b"], "Success").await;
    first.wait_for_hosts(&[&servers[..], &["h4 agent -", "h5 agent -"]].concat()).await;
    let (code, text) = first.admin(&["node", "promote", "h5"]).await;
    assert_eq!((code, text.contains("node approve")), (1, true), "{text}");

    first.run(&["node", "approve", "h5"]).await;
    guest.wait_until_confirmed().await;
    for host in ["h4", "h5"] {
        first.run(&["node", "promote", host]).await;
    }
    first.run(&["node", "demote", "h3"]).await;
    let hosts = ["h3 agent -", "h4 server voter", "h5 server voter"];
    guest.wait_for_hosts(&[&servers[..2], &hosts].concat()).await;
    assert!(!third.agent.data_dir().join("state").exists(), "an agent keeps the secrets");
    assert_eq!(third.admin(&["node", "rm", "h1"]).await.0, 1);
    third.wait_for(&["kv", "put", "a", "c"], "Success").await;

    let report = load.stop().await;
    assert_eq!(report.count(Outcome::Refused), 0, "{}", report.summary());
    report.verify(&[guest.agent.address(), eager.agent.address()]).await;
}

#[tokio::test]
async fn a_cluster_comes_back_after_all_its_hosts_were_killed() {
    if is_consul() {
        return;
    }
    let first = Member::create("h1").await;
    let line = first.line().await;
    let (second, third, agent) = tokio::join!(
        Member::join("h2", &line, &[SERVER]),
        Member::join("h3", &line, &[SERVER]),
        Member::join("h4", &line, &[])
    );
    let hosts = ["h1 server voter", "h2 server voter", "h3 server voter", "h4 agent -"];
    first.wait_for_hosts(&hosts).await;
    agent.run(&["kv", "put", "color", "blue"]).await;
    let mut all = [first, second, third, agent];
    for member in &mut all {
        member.agent.kill().await;
    }
    std::fs::remove_file(all[1].agent.data_dir().join("identity.json")).unwrap();
    // The server that has lost its key is needed for the quorum.
    for member in &mut all[1..] {
        member.agent.start();
    }
    all[3].wait_for(&["kv", "get", "color"], "blue").await;
    all[0].agent.start();
    all[3].wait_for(&["status"], "All is well").await;
}

#[tokio::test]
async fn a_server_that_has_just_died_does_not_count_for_a_demotion() {
    if is_consul() {
        return;
    }
    let first = Member::create("h1").await;
    let line = first.line().await;
    let (second, mut third) =
        tokio::join!(Member::join("h2", &line, &[SERVER]), Member::join("h3", &line, &[SERVER]));
    first.wait_for_hosts(&["h1 server voter", "h2 server voter", "h3 server voter"]).await;
    third.agent.kill().await;
    let (code, text) = first.admin(&["node", "demote", "h2"]).await;
    assert_eq!((code, text.contains("remove those that are gone first")), (1, true), "{text}");

    // The host is installed anew.
    let new = Member::prepare("h3", &["join", &line], &[]).await.started();
    new.wait_for(&["status"], "portolan node demote NAME").await;
    first.run(&["node", "demote", "h3"]).await;
    new.wait_until_confirmed().await;
    first.run(&["node", "promote", "h3"]).await;
    first.wait_for_hosts(&["h1 server voter", "h2 server voter", "h3 server voter"]).await;
    // This one leads.
    second.run(&["node", "demote", "h1"]).await;
    second.wait_for_hosts(&["h1 agent -", "h2 server voter", "h3 server voter"]).await;
}

#[tokio::test]
async fn a_founder_with_an_empty_folder_starts_no_second_cluster() {
    if is_consul() {
        return;
    }
    let mut first = Member::create("h1").await;
    let line = first.line().await;
    let (second, _third) =
        tokio::join!(Member::join("h2", &line, &[SERVER]), Member::join("h3", &line, &[SERVER]));
    let servers = ["h1 server voter", "h2 server voter", "h3 server voter"];
    second.wait_for_hosts(&servers).await;
    second.run(&["kv", "put", "a", "kept"]).await;

    first.agent.kill().await;
    std::fs::remove_dir_all(first.agent.data_dir()).unwrap();
    first.agent.start();
    assert_eq!(first.wait_for(&["status"], "portolan node approve h1").await, 2);
    assert_eq!(first.agent.logged("formed a new cluster").len(), 1);

    first.wait_for(&["node", "rm", "h1"], "on another server").await;

    // The advice leads back to three servers.
    second.wait_for(&["node", "approve", "h1"], "lost its data folder").await;
    let (_, advice) = second.admin(&["node", "approve", "h1"]).await;
    for id in advice.split([' ', ',', '.']).filter(|word| word.parse::<uuid::Uuid>().is_ok()) {
        second.run(&["node", "rm", id]).await;
    }
    assert!(second.admin(&["status"]).await.1.contains("add a third"));
    first.agent.kill().await;
    let again = Member::join("h1", &second.line().await, &[]).await;
    second.run(&["node", "promote", "h1"]).await;
    second.wait_for_hosts(&servers).await;
    again.wait_for(&["kv", "get", "-stale", "a"], "kept").await;
}
