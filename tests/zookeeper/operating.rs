//! What operators of `portolan zookeeper` use besides the lines: observers, `reconfig`, probes and copies.

use std::fs;

use tokio::process::Command;
use zookeeper_proto::{Client, ErrorCode, Request};

use super::process::{LIMIT, Server, participants};
use crate::harness::{Http, until};

#[tokio::test]
async fn an_observer_joins_by_itself_reads_locally_and_takes_over() {
    let [mut a, mut b] = std::array::from_fn(Server::new);
    // With this limit, the observer doesn't give its leader up during the test.
    let keys = ["standaloneEnabled=false\nsyncLimit=100\n", &participants(&[&a])].concat();
    a.start(&keys.replace("syncLimit=100", "")).create("/kept").await;
    let observing = [keys, b.line("observer")].concat();
    assert!(b.start(&observing).has("/kept").await);
    let mut client = Client::connect(b.address()).await.unwrap();
    a.pause();
    assert!(client.exists("/kept").await.unwrap().is_some());

    a.kill().await;
    let alone = participants(&[&b]);
    assert!(b.stop().await.start(&alone).has("/kept").await);
    assert!(Client::connect_with(b.address(), &client.resumption()).await.is_err());
    a.start(&observing).fails_with("has replaced this ensemble").await;
}

#[tokio::test]
async fn empty_servers_fill_from_one_that_has_kept_running() {
    let [mut a, mut b, mut copy] = std::array::from_fn(Server::new);
    let lines = participants(&[&a, &b]);
    a.start(&lines);
    b.start(&lines).create("/kept").await;
    assert!(a.has("/kept").await);
    b.logs("ready to serve").await;
    b.stop().await;
    let parts = [b.path("portolan"), b.path("wal"), copy.path("")];
    assert!(Command::new("cp").arg("-a").args(parts).status().await.unwrap().success());
    fs::remove_file(copy.path("portolan/raft/log")).unwrap();
    assert!(b.wipe().start(&lines).has("/kept").await);

    // If the copy called the others, it would learn that its ensemble is replaced.
    copy.start("").create("/trial").await;
    assert!(copy.has("/kept").await && !a.has("/trial").await);
}

#[tokio::test]
async fn reconfig_needs_the_right_and_rewrites_the_file() {
    let [mut a, mut b] = std::array::from_fn(Server::new);
    let keys = "standaloneEnabled=false\nreconfigEnabled=true\ndynamicConfigFile=dynamic\n\
        DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=";
    fs::write(a.path("dynamic"), participants(&[&a])).unwrap();
    fs::write(b.path("dynamic"), participants(&[&a, &b])).unwrap();
    a.start(keys).create("/kept").await;
    b.start(keys).answers("srvr", "Mode: observer").await;
    let joining = format!("{};{}", participants(&[&b]).trim(), b.address());
    let request = Request::Reconfig {
        joining: joining.clone(),
        leaving: String::new(),
        members: String::new(),
        config_id: -1,
    };
    let mut client = Client::connect(a.address()).await.unwrap();
    assert_eq!(client.call(&request).await.unwrap_err().code(), Some(ErrorCode::NoAuth));
    client.add_auth("digest", b"super:test").await.unwrap();
    client.call(&request).await.unwrap();
    let is_written = || async {
        fs::read_to_string(a.path("dynamic")).ok().filter(|text| text.contains(&joining))
    };
    until("the file has the new line", LIMIT, is_written).await;
    assert!(a.stop().await.start(keys).has("/kept").await);
    a.answers("mntr", "zk_quorum_size\t2\n").await;
}

#[tokio::test]
async fn probes_and_metrics_have_ports() {
    let mut server = Server::new(0);
    let host = server.host;
    let keys = format!(
        "db.autocreate=false\nadmin.enableServer=true\nadmin.serverAddress={host}\nmetricsProvider.httpHost={host}\n\
         metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
    );
    server.start(&keys).logs(":8080").await;
    let admin = Http::new((host, 8080).into());
    assert!(admin.get("/commands/ruok").await.text().contains("not currently serving"));
    fs::write(server.path("initialize"), "").unwrap();
    server.create("/first").await;
    let is_ok = || async {
        admin.get("/commands/ruok").await.text().contains(r#""error" : null"#).then_some(())
    };
    until("the probe passes", LIMIT, is_ok).await;
    assert!(admin.get("/commands/mntr").await.text().contains(r#""ephemerals_count" : 0"#));
    assert_eq!(admin.get("/commands/dump").await.status, 404);
    assert!(
        Http::new((host, 7000).into())
            .get("/metrics")
            .await
            .text()
            .contains("\nephemerals_count 0\n")
    );
}
