//! Runs Debian's Python clients: the libraries `etcd3`, `etcd3gw` and `etcd`, and Patroni with both APIs.

use std::path::Path;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use crate::clients::patroni::{Store, fail_over};
use crate::etcd::harness::{Endpoint, three_servers};
use crate::harness::{Cluster, skip};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/etcd/clients/libraries.py");
const SCRIPT_LIMIT: Duration = Duration::from_mins(3);

/// Reports the test as skipped if a module is missing.
fn has_modules(modules: &[&str]) -> bool {
    let folder = Path::new("/usr/lib/python3/dist-packages");
    let missing = modules.iter().find(|module| !folder.join(module).exists());
    if let Some(module) = missing {
        skip("etcd::clients::python", &format!("no {module} here (tests/peers/get --clients)"));
    }
    missing.is_none()
}

#[tokio::test]
async fn libraries_run_their_common_calls() {
    if !has_modules(&["etcd", "etcd3", "etcd3gw"]) {
        return;
    }
    let cluster = three_servers(&[]).await;
    let follower = cluster.servers[cluster.followers().await[0]].address();
    let mut python = Command::new("/usr/bin/python3");
    python.arg(SCRIPT).arg(follower.to_string()).env_clear().kill_on_drop(true);
    let status = timeout(SCRIPT_LIMIT, python.status()).await.expect("the script ends in time");
    assert!(status.expect("Python starts").success());
}

#[tokio::test]
async fn patroni_fails_over_with_v3() {
    if !has_modules(&["etcd", "patroni"]) {
        return;
    }
    let mut cluster = three_servers(&[]).await;
    let (stores, endpoint) = (stores("etcd3", &cluster).await, Endpoint::of(&cluster.servers[0]));
    let stored_primary = async || {
        let key = endpoint.connect().await.get("/service/fleet/leader").await;
        String::from_utf8_lossy(&key.expect("the key exists").value).into_owned()
    };
    fail_over(&mut cluster, &stores, stored_primary).await;
}

#[tokio::test]
async fn patroni_fails_over_with_v2() {
    if !has_modules(&["etcd", "patroni"]) {
        return;
    }
    let mut cluster = three_servers(&[]).await;
    let (stores, endpoint) = (stores("etcd", &cluster).await, Endpoint::of(&cluster.servers[0]));
    let stored_primary = async || {
        let key = endpoint.http().get("/v2/keys/service/fleet/leader?quorum=true").await.json();
        key["node"]["value"].as_str().expect("the key exists").to_owned()
    };
    fail_over(&mut cluster, &stores, stored_primary).await;
}

/// The stores of two members, which know all servers and ask the leader first.
async fn stores(api: &str, cluster: &Cluster) -> [Store; 2] {
    let mut hosts: Vec<_> =
        cluster.servers.iter().map(|server| Endpoint::of(server).0.to_string()).collect();
    hosts.swap(0, cluster.leader().await);
    // Patroni divides this time among the servers.
    let store = Store { section: format!("{api}: {{hosts: {hosts:?}}}"), retry_seconds: 9 };
    [store.clone(), store]
}
