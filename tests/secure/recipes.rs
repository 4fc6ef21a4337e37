//! Runs the commands of `docs/consul-recipes.md`, in the order of the page.

use super::fleet::{Member, SERVER};
use crate::harness::is_consul;

const PAGE: &str = include_str!("../../docs/consul-recipes.md");

/// Runs the `sh` blocks of a section on a host. The test takes the place of systemd, and has its own folders.
async fn follow(title: &str, host: &mut Member) {
    let section = PAGE.split("\n## ").find(|section| section.starts_with(title)).unwrap();
    let blocks = section.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    for line in blocks.flat_map(str::lines) {
        let line = line
            .replace("/var/lib/portolan", host.agent.data_dir().to_str().unwrap())
            .replace("/var/backups", host.config.path().to_str().unwrap());
        match line.split_whitespace().collect::<Vec<_>>().as_slice() {
            [] => {}
            ["portolan", words @ ..] => drop(host.run(words).await),
            ["systemctl", "stop", "portolan"] => {
                host.agent.terminate();
                host.agent.wait_for_exit().await;
            }
            ["systemctl", "start", "portolan"] => {
                host.agent.start();
                host.agent.wait_until_ready().await;
            }
            _ => panic!("the test can't run {line:?}"),
        }
    }
}

#[tokio::test]
async fn the_recipes_for_ordinary_servers_keep_the_data() {
    if is_consul() {
        return;
    }
    let mut h1 = Member::create("h1").await;
    h1.wait_for(&["kv", "put", "a", "saved"], "Success").await;
    follow("Back up", &mut h1).await;
    h1.run(&["kv", "put", "a", "later"]).await;
    follow("Restore", &mut h1).await;
    assert_eq!(h1.run(&["kv", "get", "a"]).await, "saved\n");

    let line = h1.line().await;
    let (mut h2, mut h3, mut h4) = tokio::join!(
        Member::join("h2", &line, &[SERVER]),
        Member::join("h3", &line, &[SERVER]),
        Member::join("h4", &line, &[])
    );
    h1.wait_for_hosts(&["h1 server voter", "h2 server voter", "h3 server voter", "h4 agent -"])
        .await;
    h3.agent.kill().await;
    h1.wait_for(&["members", "-status=failed|left"], "h3").await;
    h1.agent.wait_until_ready().await;
    follow("A server is lost", &mut h1).await;
    h1.wait_for_hosts(&["h1 server voter", "h2 server voter", "h4 server voter"]).await;

    h2.agent.kill().await;
    h4.agent.kill().await;
    follow("The majority is lost", &mut h1).await;
    h1.wait_for_hosts(&["h1 server voter"]).await;
    assert_eq!(h1.run(&["kv", "get", "a"]).await, "saved\n");
}
