//! Backups through the admin socket and through the open port.

use zookeeper_proto::{Client, CreateMode};

use super::fleet::Member;
use crate::etcd::harness::{ETCD_PORT, Endpoint};
use crate::harness::is_consul;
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
    let (code, text) = server.open(&["snapshot", "save", &open]).await;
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
