//! What `join -wan` requires of the other side, and the options that join or open the port.

use std::net::TcpListener;

use serde_json::json;

use super::sites::{LIMIT, Site};
use crate::harness::{Agent, Role, free_address, until};
use crate::tls::files::{Authority, until_logged};

const KEY: &str = r#"encrypt = "cG9ydG9sYW4gdGVzdCBrZXkgbnVtYmVyIG9uZSAhISE=""#;
const OTHER_KEY: &str = r#"encrypt = "cG9ydG9sYW4gdGVzdCBrZXkgbnVtYmVyIHR3byAhISE=""#;
const VERIFY: &str = "verify_incoming = true verify_outgoing = true verify_server_hostname = true";

async fn assert_join_fails(site: &Site, address: &str, cause: &str) {
    let (code, text) = site.command(&["join", "-wan", address]).await;
    assert!(code != 0 && text.contains(cause), "{} joins {address}: {text}", site.name);
}

async fn assert_refused_both_ways(one: &Site, other: &Site, cause: &str) {
    for (from, to) in [(one, other), (other, one)] {
        assert_join_fails(from, &to.server().address().to_string(), cause).await;
    }
    for site in [one, other] {
        assert_eq!(site.http().get("/v1/catalog/datacenters").await.json(), json!([site.name]));
    }
}

#[tokio::test]
async fn a_join_needs_the_gossip_key_and_the_right_port() {
    let (own, same) = (Site::start("dc1", &[KEY]).await, Site::start("dc2", &[KEY]).await);
    for (fragments, cause) in [
        (&[OTHER_KEY][..], "no gossip key in common"),
        (&[], "no gossip key in common"),
        (&[KEY, r#"serf_wan_allowed_cidrs = ["192.0.2.0/24"]"#], "serf_wan_allowed_cidrs"),
    ] {
        assert_refused_both_ways(&own, &Site::start("dc3", fragments).await, cause).await;
    }
    for port in [8300, 8301, 8500] {
        let address = format!("{}:{port}", same.server().address());
        assert_join_fails(&own, &address, "Links need the port serf_wan").await;
    }
    own.join_wan(&same).await;
}

#[tokio::test]
async fn a_join_needs_the_certificate_of_a_server_of_that_datacenter() {
    let (ca, foreign) = (Authority::new("ours"), Authority::new("other"));
    let start = async |datacenter: &str, issuer: &Authority, name: &str, key: &str| {
        Site::start(datacenter, &[key, VERIFY, &ca.option(), &issuer.issue(name, name, 9)]).await
    };
    let own = start("dc1", &ca, "server.dc1.consul", KEY).await;
    for (issuer, name, key, cause) in [
        (&foreign, "server.dc2.consul", KEY, "unknown authority"),
        (&ca, "client.dc2.consul", KEY, "server.dc2.consul"),
        (&ca, "server.dc2.consul", OTHER_KEY, "no gossip key in common"),
    ] {
        assert_refused_both_ways(&own, &start("dc2", issuer, name, key).await, cause).await;
    }
    assert_refused_both_ways(&own, &Site::start("dc2", &[KEY]).await, "has no cert_file").await;
    let mut other = start("dc2", &ca, "server.dc2.consul", KEY).await;
    own.join_wan(&other).await;

    // A secure cluster replaces its gossip key by itself, which must not end the link.
    other.kill().await;
    let keyring = other.cluster.servers[0].data_dir().join("serf/local.keyring");
    assert!(keyring.exists());
    std::fs::write(keyring, json!([OTHER_KEY.split('"').nth(1)]).to_string()).unwrap();
    other.restart().await;
    other.wait_until_reaches("dc1").await;
}

#[tokio::test]
async fn the_gossip_key_alone_does_not_join_a_secure_cluster() {
    let (secure, open) = (Site::start("dc1", &[KEY]).await, Site::start("dc2", &[KEY]).await);
    let socket = format!("-http-addr=unix://{}/admin.sock", secure.server().data_dir().display());
    secure.run(&["secure", "-yes", &socket]).await;
    let address = secure.server().address().to_string();
    assert_join_fails(&open, &address, "a secure cluster is linked with").await;
    open.link(&secure).await;
}

#[tokio::test]
async fn a_server_without_the_port_joins_one_that_opens_it_late_and_forgets_it_when_it_is_gone() {
    let late = Site::prepare("dc2", 1, &[]);
    let address = late.cluster.addresses()[0];
    let taken = TcpListener::bind((address, 8302)).unwrap();
    let mut late = late.started().await;
    until_logged(late.server(), "Address already in use").await;
    let options = format!(
        r#"retry_join_wan = ["{address}"] retry_interval_wan = "100ms" ports {{ serf_wan = -1 }}
        reconnect_timeout_wan = "1s""#
    );
    let own = Site::start("dc1", &[&options]).await;
    drop(taken);
    late.wait_until_reaches("dc1").await;
    own.wait_until_reaches("dc2").await;
    TcpListener::bind((own.server().address(), 8302)).expect("the port is off");

    late.kill().await;
    let is_alone = || async {
        (own.http().get("/v1/catalog/datacenters").await.json() == json!(["dc1"])).then_some(())
    };
    until("dc1 forgets dc2", LIMIT, is_alone).await;
}

#[tokio::test]
async fn a_server_joins_at_its_start_and_announces_its_address_for_links() {
    let address = free_address();
    let other = Site::start("dc2", &[&format!(r#"serf_wan = "{address}""#)]).await;
    let own = Site::start("dc1", &[&format!(r#"start_join_wan = ["{address}"]"#)]).await;
    own.wait_until_reaches(&other.name).await;
    let members = own.run(&["members", "-wan"]).await;
    assert!(members.contains(&format!("{address}:8302")), "{members}");
}

#[tokio::test]
async fn a_server_stops_if_it_cannot_do_what_its_options_require() {
    let (nobody, busy) = (free_address(), free_address());
    let _taken = TcpListener::bind((busy, 8302)).unwrap();
    let retry = r#"retry_max_wan = 2 retry_interval_wan = "10ms" retry_join_wan"#;
    for (options, cause) in [
        (format!(r#"start_join_wan = ["{nobody}"]"#), "no address of start_join_wan"),
        (format!(r#"{retry} = ["{nobody}"]"#), "no address of retry_join_wan"),
        (format!(r#"serf_wan = "{busy}""#), "(serf_wan): Address already in use"),
    ] {
        // It never has a leader, which must not delay the failure.
        let role = Role::Joining { join: Vec::new() };
        let mut server = Agent::new("s1", free_address(), &role, &[&options]);
        server.start();
        assert!(!server.wait_for_exit().await.success());
        assert!(server.log().contains(cause), "{}", server.log());
    }
}
