//! ZooKeeper's tree in a cluster of agents: its backups, and the servers that it lists.

use std::time::Duration;

use tempfile::TempDir;
use tokio::net::TcpStream;
use zookeeper_proto::{Client, CreateMode};

use super::ensemble::{Ensemble, ZOOKEEPER_PORT, address_of};
use crate::etcd::operating::{admin_socket, files_of, open_port, snapshot};
use crate::harness::{Agent, Cluster, Role, free_address, is_consul, until};
use crate::secure::fleet::Member;

const LIMIT: Duration = Duration::from_mins(1);

#[tokio::test]
async fn only_a_full_backup_has_and_replaces_the_tree() -> anyhow::Result<()> {
    if is_consul() {
        return Ok(());
    }
    let (folder, mut ensemble) = (TempDir::new()?, Ensemble::start(1, &[]).await);
    let [early, full, consul] =
        ["early", "full", "consul"].map(|name| folder.path().join(name).display().to_string());
    let (admin, open) = (admin_socket(ensemble.server(0)), open_port(ensemble.server(0)));
    snapshot(&admin, "save", &early).await;
    let mut client = Client::connect(ensemble.address(0)).await?;
    client.create("/a", b"1", CreateMode::Persistent).await?;
    client.create("/a/", b"", CreateMode::PersistentSequential).await?;
    client.create("/lock", b"", CreateMode::Ephemeral).await?;
    assert!(!snapshot(&admin, "save", &full).await.contains("ZooKeeper"));
    assert!(
        snapshot(&open, "save --partial", &consul).await.contains("ZooKeeper's API was left out")
    );
    assert_eq!(files_of(&full), ["meta.json", "state.bin", "zookeeper.bin", "SHA256SUMS"]);
    assert_eq!([files_of(&early).len(), files_of(&consul).len()], [3, 3]);
    assert!(snapshot(&admin, "inspect", &full).await.contains("\nzookeeper.bin "));

    let last = client.set("/a", b"2").await?;
    snapshot(&open, "restore", &consul).await;
    assert!(snapshot(&open, "restore", &full).await.contains("ZooKeeper's API was left out"));
    assert!(snapshot(&admin, "restore", &early).await.contains("has no zookeeper.bin"));
    assert_eq!(client.get("/a").await?.0, "2");

    assert_eq!(snapshot(&admin, "restore", &full).await, "Restored snapshot\n");
    assert!(client.get("/a").await.is_err());
    // After a graceful stop, the server starts from its rows and not from the log.
    ensemble.server(0).terminate();
    ensemble.cluster.servers[0].wait_for_exit().await;
    ensemble.restart(0).await;
    assert!(Client::connect_with(ensemble.address(0), &client.resumption()).await.is_err());
    let mut client = Client::connect(ensemble.address(0)).await?;
    assert_eq!(client.get("/a").await?.0, "1");
    assert_eq!(client.exists("/lock").await?, None);
    assert!(client.last_zxid() > last.mzxid);
    assert_eq!(client.create("/a/", b"", CreateMode::PersistentSequential).await?, "/a/0000000001");
    Ok(())
}

#[tokio::test]
async fn a_cluster_that_is_rebuilt_from_its_backup_has_the_tree() -> anyhow::Result<()> {
    if is_consul() || !crate::harness::has_programs(&["restic"]) {
        return Ok(());
    }
    let options = [ZOOKEEPER_PORT, "zookeeper { allow_anonymous = true }"];
    let connect = |address| {
        until("a session opens", LIMIT, move || async move { Client::connect(address).await.ok() })
    };
    let mut lost = Member::prepare("s1", &["create"], &options).await.started();
    lost.wait_for(&["node", "ls"], "certified").await;
    let (mut client, _) = connect(address_of(&lost.agent)).await;
    client.create("/a", b"1", CreateMode::Persistent).await?;
    client.create("/lock", b"", CreateMode::Ephemeral).await?;
    let saved = client.get("/a").await?;
    let folder = TempDir::new()?;
    let [target, file] =
        ["target", "password"].map(|name| folder.path().join(name).display().to_string());
    let text = lost.run(&["backup", "target", "set", &target]).await;
    std::fs::write(&file, text.lines().find_map(|line| line.strip_prefix("Password: ")).unwrap())?;
    lost.run(&["backup", "now"]).await;
    lost.agent.kill().await;

    let create = ["create", "-restore", &target, "-password-file", &file];
    let rebuilt = Member::prepare("s2", &create, &options).await.started();
    rebuilt.wait_for(&["node", "ls"], "certified").await;
    let config = format!("-config-dir={}", rebuilt.config.path().display());
    let socket = format!("-http-addr=unix://{}/admin.sock", rebuilt.agent.data_dir().display());
    rebuilt.run(&[&["cluster"][..], &create, &[&config, &socket]].concat()).await;
    let (mut client, _) = connect(address_of(&rebuilt.agent)).await;
    assert_eq!(client.get("/a").await?, saved);
    assert_eq!(client.exists("/lock").await?, None);
    Ok(())
}

#[tokio::test]
async fn the_configuration_lists_a_server_without_the_port() -> anyhow::Result<()> {
    if is_consul() {
        return Ok(());
    }
    let join = [(); 2].map(|()| free_address());
    let role = Role::Server { expect: 2, join: join.to_vec() };
    let cluster = Cluster::start_all(vec![
        Agent::new("s1", join[0], &role, &[ZOOKEEPER_PORT]),
        Agent::new("s2", join[1], &role, &[]),
    ])
    .await;
    let [open, portless] = [0, 1].map(|index| address_of(&cluster.servers[index]));

    let connect = || async { Client::connect(open).await.ok() };
    let (mut client, _) = until("a session opens", LIMIT, connect).await;
    let config = String::from_utf8(client.get("/zookeeper/config").await?.0.to_vec())?;
    assert!(config.contains(&format!("={}:8300:8301:participant\n", join[1])), "{config}");
    assert!(TcpStream::connect(portless).await.is_err());
    Ok(())
}
