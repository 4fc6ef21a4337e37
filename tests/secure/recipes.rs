//! Runs the recipes for the cluster's state in `docs/backups.md`, and those for lost servers in `docs/high-availability.md`.

use super::fleet::{Member, SERVER};
use crate::harness::is_consul;

const BACKUPS: &str = include_str!("../../docs/backups.md");
const RECOVERY: &str = include_str!("../../docs/high-availability.md");

/// Runs the `sh` blocks of a section on a host. The test takes the place of systemd, and has its own folders.
async fn follow(page: &str, title: &str, host: &mut Member) {
    let (_, rest) = page.split_once(&format!("\n## {title}\n")).expect("the page has the section");
    let section = rest.split_once("\n##").map_or(rest, |(section, _)| section);
    let blocks = section.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let lines: Vec<_> = blocks.flat_map(str::lines).collect();
    assert!(!lines.is_empty(), "the section {title:?} has no commands");
    for line in lines {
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
    follow(BACKUPS, "Back up the cluster", &mut h1).await;
    h1.run(&["kv", "put", "a", "later"]).await;
    follow(BACKUPS, "Restore the cluster", &mut h1).await;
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
    follow(RECOVERY, "Replace a lost server", &mut h1).await;
    h1.wait_for_hosts(&["h1 server voter", "h2 server voter", "h4 server voter"]).await;

    h2.agent.kill().await;
    h4.agent.kill().await;
    follow(RECOVERY, "Recover from a lost quorum", &mut h1).await;
    h1.wait_for_hosts(&["h1 server voter"]).await;
    assert_eq!(h1.run(&["kv", "get", "a"]).await, "saved\n");
}
