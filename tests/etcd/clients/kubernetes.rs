//! Runs `tests/peers/kubernetes` on three servers, and kills their leader in the middle.

use std::process::Stdio;

use tokio::process::Command;

use crate::etcd::harness::{Endpoint, three_servers};
use crate::harness::{free_address, skip};
use crate::real_clients::peers;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/peers/kubernetes");

#[tokio::test]
async fn kubernetes_works_although_the_leader_is_killed() {
    if !peers().join("kubernetes/bin/kube-apiserver").exists() {
        let why = "Kubernetes not fetched (tests/peers/get)";
        return skip("kubernetes_works_although_the_leader_is_killed", why);
    }
    if !crate::harness::has_programs(&["jq"]) {
        return;
    }
    let mut cluster = three_servers(&[]).await;
    let urls: Vec<_> = cluster.servers.iter().map(|server| Endpoint::of(server).url()).collect();
    // The leader may change before the middle, so the command asks for it then.
    let kills = cluster
        .servers
        .iter()
        .map(|server| format!("*{}:*) kill -9 {}; exit;;", server.address(), server.pid()));
    let between = format!(
        "for _ in $(seq 100); do case $(curl -s --noproxy '*' {}/v1/status/leader) in {} esac; sleep 0.3; done; exit 1",
        cluster.servers[0].http().address(),
        kills.collect::<Vec<_>>().join(" ")
    );
    let mut script = Command::new(SCRIPT);
    script.arg(urls.join(",")).env("ADDRESS", free_address().to_string()).env("BETWEEN", between);
    let status = script.stdin(Stdio::null()).status().await.expect("the script starts");
    assert!(status.success(), "{SCRIPT}: {status}");
    let ended: usize =
        cluster.servers.iter_mut().map(|server| usize::from(server.has_ended())).sum();
    assert_eq!(ended, 1, "only the leader has ended");
}
