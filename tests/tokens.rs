//! `acl.enabled` in a cluster that is not secure: the token of DNS, and a revocation.

use std::time::Duration;

use hickory_proto::rr::RecordType;

use crate::harness::{
    Agent, Cluster, DENY_BY_DEFAULT, MANAGEMENT_TOKEN, Role, Transport, back_off, command,
    create_token, dns_query, free_address, is_consul, skip, until,
};

const LIMIT: Duration = Duration::from_mins(1);
const DNS_TOKEN: &str = "dddddddd-dddd-dddd-dddd-dddddddddddd";

async fn wait_for_records(agent: &Agent, count: usize) {
    let has = || async {
        let name = "web.service.consul.";
        let found = dns_query(agent.address(), name, RecordType::SRV, Transport::Udp).await?;
        (found.answers().len() == count).then_some(())
    };
    until(&format!("DNS has {count} records"), LIMIT, has).await;
}

#[tokio::test]
async fn status_says_that_dns_needs_a_token() {
    if is_consul() {
        return skip("the token of DNS", "Consul has no command `status`");
    }
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut server = Agent::new("s1", free_address(), &role, &[DENY_BY_DEFAULT]);
    server.start();
    server.wait_until_ready().await;
    let web =
        r#"{"Node": "h1", "Address": "192.0.2.1", "Service": {"Service": "web", "Port": 80}}"#;
    server.http().put_ok("/v1/catalog/register", web).await;

    wait_for_records(&server, 0).await;
    let address = server.http().address().to_string();
    let login = [("CONSUL_HTTP_ADDR", address.as_str()), ("CONSUL_HTTP_TOKEN", MANAGEMENT_TOKEN)];
    let (code, text) = command(&["status"], &login).await;
    assert!(code != 0 && text.contains("DNS finds no service"), "{text}");

    let rules = r#"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#;
    create_token(&server, DNS_TOKEN, rules).await;
    assert_eq!(command(&["acl", "set-agent-token", "dns", DNS_TOKEN], &login).await.0, 0);
    wait_for_records(&server, 1).await;
}

#[tokio::test]
async fn a_follower_that_lags_gives_no_key_to_a_deleted_token() {
    let cluster = Cluster::start_with(&[DENY_BY_DEFAULT]).await;
    for round in 0..5 {
        let index = cluster.leader().await;
        let leader = &cluster.servers[index];
        let follower = &cluster.servers[(index + 1) % 3];
        let secret = format!("dddddddd-dddd-dddd-dddd-{round:012}");
        create_token(leader, &secret, r#"key "serving" { policy = "read" }"#).await;
        let http = follower.http();
        let get = async |path: &str| http.get(&format!("{path}?token={secret}")).await;
        assert_eq!(get("/v1/kv/serving").await.status, 200);
        assert_eq!(get("/v1/kv/other").await.status, 403);
        let token = get("/v1/acl/token/self").await.json();
        let path = format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap());

        // The follower finds the deletion and the read at the same moment.
        follower.pause();
        assert_eq!(leader.http().send("DELETE", &path, &[], "").await.unwrap().status, 200);
        let resume = async {
            back_off().await;
            follower.resume();
        };
        let (reply, ()) = tokio::join!(get("/v1/kv/serving"), resume);
        assert_eq!(reply.status, 403, "{}", reply.text());
    }
}
