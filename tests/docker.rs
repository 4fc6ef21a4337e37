//! Runs Docker's own overlay network with our servers as its store, and kills the leader midway.
//!
//! It needs root, `tests/peers/get --docker`, and a kernel with network namespaces. Without one of
//! them it is reported as skipped.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

use tempfile::TempDir;
use tokio::process::Command;

use crate::etcd::harness::{ETCD_PORT, Endpoint};
use crate::harness::{Agent, Cluster, Role, is_consul, skip, until};
use crate::real_clients::peers;
use crate::zookeeper::ensemble::{ZOOKEEPER_PORT, address_of, wait_for_port};

/// Where the servers listen, as the engines see them.
const SERVERS: [Ipv4Addr; 3] =
    [Ipv4Addr::new(10, 99, 0, 254), Ipv4Addr::new(10, 99, 0, 253), Ipv4Addr::new(10, 99, 0, 252)];
/// How long the engines may take until the first container runs.
const BETWEEN_LIMIT: Duration = Duration::from_mins(3);
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/peers/docker-overlay");

/// The bridge and the two hosts. Dropping this removes them.
struct Hosts {
    folder: TempDir,
}

impl Hosts {
    /// Creates the hosts, or returns why that is impossible here.
    async fn create() -> Result<Self, String> {
        let wanted = [peers().join("usr/sbin/dockerd"), peers().join("usr/bin/docker")];
        if let Some(missing) = wanted.iter().find(|path| !path.exists()) {
            return Err(format!("no {} (tests/peers/get --docker)", missing.display()));
        }
        let tools = "command -v containerd runc busybox ip nsenter && [ $(id -u) = 0 ]";
        let tools = Command::new("sh").args(["-c", tools]).output().await.expect("sh starts");
        if !tools.status.success() {
            return Err("not root, or no containerd, runc, busybox or ip here".to_owned());
        }
        let hosts = Self { folder: TempDir::new().expect("a temporary folder") };
        let created = hosts.script(&["net"], "").await;
        if created.status.success() { Ok(hosts) } else { Err(output_text(&created)) }
    }

    async fn script(&self, args: &[&str], between: &str) -> Output {
        let mut command = Command::new(SCRIPT);
        command.args(args).env("DIR", self.folder.path()).env("BETWEEN", between);
        command.stdin(Stdio::null()).output().await.expect("the script starts")
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        let mut clean = std::process::Command::new(SCRIPT);
        let cleaned = clean.arg("clean").env("DIR", self.folder.path()).status();
        cleaned.expect("the script starts");
    }
}

fn output_text(output: &Output) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
    format!("{}\n{}", text(&output.stdout), text(&output.stderr))
}

#[tokio::test]
async fn containers_connect_over_the_overlay() {
    let hosts = match Hosts::create().await {
        Ok(hosts) => hosts,
        Err(why) => return skip("containers_connect_over_the_overlay", &why),
    };
    let _cluster = Cluster::start_at(&SERVERS, &[]).await;
    let result = hosts.script(&[&format!("consul://{}:8500", SERVERS[0])], "").await;
    assert!(result.status.success(), "{}", output_text(&result));
    println!("{}", output_text(&result));
}

#[tokio::test]
async fn containers_connect_although_the_leader_is_killed() {
    let hosts = match Hosts::create().await {
        Ok(hosts) => hosts,
        Err(why) => return skip("containers_connect_although_the_leader_is_killed", &why),
    };
    let mut cluster = Cluster::start_at(&SERVERS, &[]).await;
    // An engine accepts only one address, so it gets a follower, which is not killed.
    let store = cluster.followers().await[0];
    let store = format!("consul://{}:8500", cluster.servers[store].address());
    connect_and_kill_leader(&hosts, &mut cluster, &store).await;
}

/// Docker uses etcd's v2 API. It gets all servers, so it may lose the one that it talks to.
#[tokio::test]
async fn containers_connect_through_etcd_although_the_leader_is_killed() {
    let hosts = match Hosts::create().await {
        Ok(hosts) => hosts,
        Err(why) => {
            return skip("containers_connect_through_etcd_although_the_leader_is_killed", &why);
        }
    };
    let mut cluster = start_with_port("etcd", ETCD_PORT).await;
    let endpoints = SERVERS.map(Endpoint::at);
    for endpoint in endpoints {
        endpoint.wait_until_ready().await;
    }
    let store = format!("etcd://{}", endpoints.map(|endpoint| endpoint.0.to_string()).join(","));
    connect_and_kill_leader(&hosts, &mut cluster, &store).await;
}

/// No container runs here: Docker 20.10.5 panics when one starts, also with the real ZooKeeper.
#[tokio::test]
async fn networks_are_shared_through_zookeeper_although_the_leader_is_killed() {
    let hosts = match Hosts::create().await {
        Ok(hosts) => hosts,
        Err(why) => {
            return skip(
                "networks_are_shared_through_zookeeper_although_the_leader_is_killed",
                &why,
            );
        }
    };
    let mut cluster = start_with_port("zookeeper", ZOOKEEPER_PORT).await;
    let mut addresses = Vec::new();
    for address in cluster.servers.iter().map(address_of) {
        wait_for_port(address).await;
        addresses.push(address.to_string());
    }
    connect_and_kill_leader(&hosts, &mut cluster, &format!("zk://{}", addresses.join(","))).await;
}

/// Starts the servers with another protocol's port, at the addresses that the engines reach.
async fn start_with_port(protocol: &str, port: &str) -> Cluster {
    let role = Role::Server { expect: SERVERS.len(), join: SERVERS.to_vec() };
    let servers = SERVERS.iter().zip(["c1", "c2", "c3"]).map(|(address, name)| {
        let listen = format!(r#"addresses {{ {protocol} = "{address}" }}"#);
        Agent::new(name, *address, &role, &[port, &listen])
    });
    Cluster::start_all(servers.collect()).await
}

/// Runs the script, and kills the leader between the starts of the two containers.
async fn connect_and_kill_leader(hosts: &Hosts, cluster: &mut Cluster, store: &str) {
    let (reached, resume) =
        (hosts.folder.path().join("reached"), hosts.folder.path().join("go-on"));
    let between = format!(
        "touch {}; for _ in $(seq 600); do [ -e {1} ] && exit; sleep 0.1; done; exit 1",
        reached.display(),
        resume.display()
    );
    let killing = async {
        until("the first container runs", BETWEEN_LIMIT, || exists(&reached)).await;
        let leader = cluster.leader().await;
        assert_ne!(store, format!("consul://{}:8500", cluster.servers[leader].address()));
        cluster.servers[leader].kill().await;
        if is_consul() {
            // Consul's followers reject requests until there is a new leader, while ours hold them.
            cluster.leader().await;
        }
        std::fs::write(&resume, "").expect("the file is created");
    };
    let args = [store];
    let script = async {
        let result = hosts.script(&args, &between).await;
        assert!(result.status.success(), "{}", output_text(&result));
        println!("{}", output_text(&result));
    };
    tokio::join!(script, killing);
}

async fn exists(path: &Path) -> Option<()> {
    tokio::fs::try_exists(path).await.is_ok_and(|exists| exists).then_some(())
}
