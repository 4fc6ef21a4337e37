//! `ports.zookeeper`: who may use it, and what `status`, the page and the metrics show.

use zookeeper_proto::{Client, CreateMode, ErrorCode};

use super::ensemble::{Ensemble, ZOOKEEPER_PORT, address_of, wait_for_port, word};
use crate::etcd::operating::{open_port, wait_for_status};
use crate::harness::{Agent, DENY_BY_DEFAULT, Role, free_address};

const USERS: &str = r#"zookeeper { sasl_users { app = "open-sesame" } }"#;

#[tokio::test]
async fn an_agent_without_a_server_refuses_the_port() {
    let role = Role::Client { join: Vec::new() };
    let mut agent = Agent::new("a1", free_address(), &role, &[ZOOKEEPER_PORT]);
    agent.start();
    assert!(!agent.wait_for_exit().await.success());
    assert!(agent.log().contains("ports.zookeeper needs a server"));
}

#[tokio::test]
async fn a_cluster_that_requires_tokens_refuses_anonymous_clients_unless_it_allows_them()
-> anyhow::Result<()> {
    for is_allowed in [false, true] {
        let option = format!("zookeeper {{ allow_anonymous = {is_allowed} }}");
        let server = Agent::dev_with(&[ZOOKEEPER_PORT, DENY_BY_DEFAULT, USERS, &option]).await;
        let address = address_of(&server);
        wait_for_port(address).await;
        let mut user = Client::connect(address).await?;
        user.add_auth("digest", b"app:open-sesame").await?;
        user.create("/private", b"", CreateMode::Ephemeral).await?;
        assert_eq!(Client::connect(address).await?.get("/private").await.is_ok(), is_allowed);
        assert_eq!(word(address, "dump").await.unwrap().contains("/private"), is_allowed);
        let shown = server.http().get("/v1/agent/self").await.text() + &server.log();
        assert!(!shown.contains("open-sesame"));
    }
    Ok(())
}

#[tokio::test]
async fn status_warns_of_an_outward_port_unless_it_needs_a_user() -> anyhow::Result<()> {
    let warning = "may read and write ZooKeeper's nodes";
    for (needs_user, code, text) in [(false, 1, warning), (true, 0, "All is well")] {
        let own = free_address();
        // No host has the second address, and nothing is sent to it.
        let [.., third, fourth] = own.octets();
        let options = format!(
            r#"addresses {{ zookeeper = "{own} 198.18.{third}.{fourth}" }} zookeeper {{ require_sasl = {needs_user} }}"#
        );
        let mut server = Agent::new("n1", own, &Role::Dev, &[ZOOKEEPER_PORT, USERS, &options]);
        server.start();
        let address = address_of(&server);
        wait_for_port(address).await;
        assert_eq!(Client::connect(address).await?.get("/").await.is_err(), needs_user);
        assert_eq!(word(address, "ruok").await.unwrap(), "imok");
        assert!(word(address, "cons").await.unwrap().contains("not in the whitelist"));
        wait_for_status(&open_port(&server), code, text).await;
        assert_eq!(server.logged(warning).is_empty(), needs_user);
    }
    Ok(())
}

#[tokio::test]
async fn status_the_page_and_the_metrics_report_the_quota() -> anyhow::Result<()> {
    let ensemble = Ensemble::start(1, &["zookeeper { quota_bytes = 1000000 }", "ui = true"]).await;
    let (http, status) = (ensemble.server(0).http(), open_port(ensemble.server(0)));
    let mut client = Client::connect(ensemble.address(0)).await?;
    client.create("/a", &vec![0; 750_000], CreateMode::Persistent).await?;
    let shown =
        wait_for_status(&status, 1, "ZooKeeper has 5 nodes and 1 session, and uses 75").await;
    assert!(shown.contains("has passed 70 %") && !shown.contains("etcd"), "{shown}");
    let page = http.get("/ui/").await.text();
    assert!(page.contains("Nodes in ZooKeeper") && page.contains("has passed 70 %"), "{page}");
    let metrics = http.get("/metrics").await.text();
    for gauge in ["nodes 5", "sessions 1", "quota_bytes 1000000", "connections 1"] {
        assert!(metrics.contains(&format!("\nportolan_zookeeper_{gauge}\n")), "{gauge}");
    }

    client.set("/a", &vec![0; 992_000]).await?;
    let refusal = client.create("/b", &[0; 10_000], CreateMode::Persistent).await.unwrap_err();
    assert_eq!(refusal.code(), Some(ErrorCode::SystemError));
    wait_for_status(&status, 2, "ZooKeeper refuses writes").await;
    client.delete("/a").await?;
    wait_for_status(&status, 0, "All is well").await;
    Ok(())
}
