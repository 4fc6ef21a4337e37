//! Backups through the admin socket and through the open port, and those that the cluster makes by itself.

use std::path::Path;
use std::time::Duration;

use portolan::lifecycle::Tasks;
use zookeeper_proto::{Client, CreateMode};

use super::fleet::Member;
use super::{Alerts, start_webhook};
use crate::etcd::harness::{ETCD_PORT, Endpoint};
use crate::harness::{has_programs, is_consul, until};
use crate::zookeeper::ensemble::{ZOOKEEPER_PORT, address_of, wait_for_port};

#[tokio::test]
async fn hosts_come_back_to_a_cluster_that_is_rebuilt_from_a_backup() {
    if is_consul() {
        return;
    }
    let mut server =
        Member::prepare("s1", &["create"], &[ETCD_PORT, ZOOKEEPER_PORT]).await.started();
    server.wait_for(&["node", "ls"], "certified").await;
    let etcd = Endpoint::of(&server.agent);
    etcd.wait_until_ready().await;
    etcd.connect().await.put("shape", "round").await;
    let zookeeper = address_of(&server.agent);
    let tree = async || {
        wait_for_port(zookeeper).await;
        Client::connect(zookeeper).await.unwrap()
    };
    tree().await.create("/size", b"large", CreateMode::Persistent).await.unwrap();
    let line = server.line().await;
    let (kept, removed) =
        tokio::join!(Member::join("kept", &line, &[]), Member::join("removed", &line, &[]));
    server.run(&["kv", "put", "color", "blue"]).await;
    server.run(&["network", "create", "shop"]).await;
    let folder = tempfile::tempdir().unwrap();
    let [all, open] = ["all", "open"].map(|name| folder.path().join(name).display().to_string());
    assert!(!server.run(&["snapshot", "save", &all]).await.contains("only Consul's data"));
    assert_eq!(server.open(&["snapshot", "save", &open]).await.0, 1);
    assert!(!folder.path().join("open").exists());
    let (code, text) = server.open(&["snapshot", "save", "--partial", &open]).await;
    assert_eq!((code, text.contains("only Consul's data")), (0, true), "{text}");

    server.run(&["node", "rm", "removed"]).await;
    server.run(&["network", "rm", "shop"]).await;
    server.run(&["kv", "delete", "color"]).await;
    let (code, text) = kept.open(&["snapshot", "restore", &all]).await;
    assert_eq!((code, text.contains("only Consul's data")), (0, true), "{text}");
    assert_eq!(server.run(&["kv", "get", "color"]).await, "blue\n");
    assert!(!server.run(&["network", "ls"]).await.contains("shop"));
    server.run(&["snapshot", "restore", &all]).await;
    server.run(&["snapshot", "restore", &open]).await;
    assert!(server.run(&["network", "ls"]).await.contains("shop"));
    server.wait_for_hosts(&["kept agent -", "s1 server voter"]).await;

    let late = Member::join("late", &server.line().await, &[]).await;
    server.agent.kill().await;
    let mut new = Member::prepare("s2", &["create"], &[ETCD_PORT, ZOOKEEPER_PORT]).await;
    new.agent.move_to(server.agent.address(), &[]);
    let new = new.started();
    new.wait_for(&["node", "ls"], "certified").await;
    drop(removed);
    new.run(&["snapshot", "restore", &open]).await;
    assert_eq!(new.run(&["kv", "get", "color"]).await, "blue\n");
    new.wait_for_hosts(&["s2 server voter"]).await;
    new.run(&["snapshot", "restore", &all]).await;
    for member in [&kept, &late] {
        member.wait_for(&["kv", "get", "color"], "blue").await;
        member.wait_for(&["network", "ls"], "shop").await;
    }
    etcd.wait_until_ready().await;
    assert_eq!(etcd.connect().await.get("shape").await.unwrap().value, "round");
    assert_eq!(tree().await.get("/size").await.unwrap().0, "large");
    let _newcomer = Member::join("newcomer", &new.line().await, &[]).await;
}

/// The unit tests of the fingerprint show that each of these changes is enough.
#[tokio::test]
async fn changed_records_are_backed_up_by_themselves_and_come_back() {
    if is_consul() || !has_programs(&["restic"]) {
        return;
    }
    let tasks = Tasks::new();
    let webhook = start_webhook(Alerts::default(), &tasks).await;
    let folder = tempfile::tempdir().unwrap();
    let [target, password_file] =
        ["target", "password"].map(|name| folder.path().join(name).display().to_string());

    let mut server = Member::create("s1").await;
    let text = server.run(&["backup", "target", "set", &target]).await;
    let password = text.lines().find_map(|line| line.strip_prefix("Password: "));
    std::fs::write(&password_file, password.unwrap()).unwrap();
    server.run(&["backup", "now"]).await;

    let changes = [
        ("secret set -p shop --generate KEY", "secret ls -p shop", "KEY"),
        ("ingress set --email ann@example.test", "ingress set", "ann@example.test"),
        ("network create office --subnet 10.5.0.0/16", "network ls", "office"),
        ("acl policy create --name auditors", "acl policy ls", "auditors"),
        (&format!("alert add --name pager {webhook}"), "alert ls", "pager"),
    ];
    for (change, ..) in changes {
        server.run(&words(change)).await;
    }

    let snapshots = folder.path().join("target/cluster/snapshots");
    let before = count_snapshots(&snapshots);
    let has_another = || std::future::ready((count_snapshots(&snapshots) > before).then_some(()));
    until("the cluster is backed up", Duration::from_mins(3), has_another).await;
    server.agent.kill().await;

    let create = ["create", "-restore", &target, "-password-file", &password_file];
    let rebuilt = Member::prepare("s2", &create, &[]).await.started();
    rebuilt.wait_for(&["node", "ls"], "certified").await;
    let config = format!("-config-dir={}", rebuilt.config.path().display());
    let socket = format!("-http-addr=unix://{}", rebuilt.socket().display());
    rebuilt.run(&[&["cluster"][..], &create, &[&config, &socket]].concat()).await;
    for (_, listing, name) in changes {
        let text = rebuilt.run(&words(listing)).await;
        assert!(text.contains(name), "{listing}: {text}");
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// restic names a complete file by its hash.
fn count_snapshots(folder: &Path) -> usize {
    let files = std::fs::read_dir(folder).unwrap().flatten();
    files.filter(|file| file.file_name().len() == 64).count()
}
