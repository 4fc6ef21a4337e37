//! `acl.enabled` in a cluster that is not secure: the upgrade from a release without tokens, and a revocation.

use std::time::Duration;

use hickory_proto::rr::RecordType;

use crate::harness::{
    Agent, Cluster, DENY_BY_DEFAULT, Http, MANAGEMENT_TOKEN, Role, Transport, back_off, command,
    create_token, dns_query, free_address, is_consul, released, skip, until,
};

const LIMIT: Duration = Duration::from_mins(1);
const DNS_TOKEN: &str = "dddddddd-dddd-dddd-dddd-dddddddddddd";

async fn wait_for_status(http: &Http, path: &str, status: u16) {
    let has = || async { http.try_get(path).await.ok().filter(|it| it.status == status) };
    until(&format!("{path} has the status {status}"), LIMIT, has).await;
}

async fn wait_for_records(agent: &Agent, count: usize) {
    let has = || async {
        let name = "web.service.consul.";
        let found = dns_query(agent.address(), name, RecordType::SRV, Transport::Udp).await?;
        (found.answers().len() == count).then_some(())
    };
    until(&format!("DNS has {count} records"), LIMIT, has).await;
}

#[tokio::test]
async fn tokens_wait_for_the_last_server_and_old_agents_keep_their_services() {
    if is_consul() {
        return skip("tokens in a mixed cluster", "the earlier release can't join Consul");
    }
    let Some(release) = released("2d4a3ae") else { return };
    let join = vec![free_address(), free_address()];
    let role = Role::Server { expect: 1, join: Vec::new() };
    let mut new = Agent::new("new", join[0], &role, &[]);
    let role = Role::Joining { join: join.clone() };
    let mut old = Agent::new("old", join[1], &role, &[]).with_program(release.clone());
    let mut host =
        Agent::new("host", free_address(), &Role::Client { join }, &[]).with_program(release);
    for agent in [&mut new, &mut old, &mut host] {
        agent.start();
        agent.wait_until_ready().await;
    }
    new.http().put_ok("/v1/kv/a", "1").await;
    new.kill().await;
    let mut new = new.with_fragment(DENY_BY_DEFAULT);
    new.start();

    // An upgraded server never lets a caller pass that its configuration forbids.
    let stranger = new.http().with_token(None);
    wait_for_status(&old.http(), "/v1/kv/a", 200).await;
    wait_for_status(&stranger, "/v1/kv/a", 403).await;
    let refused = new.http().put("/v1/acl/policy", r#"{"Name": "p"}"#).await.text();
    assert!(refused.contains("upgrade"), "{refused}");

    old.kill().await;
    let mut old = old.with_program(crate::harness::program()).with_fragment(DENY_BY_DEFAULT);
    old.start();
    wait_for_status(&new.http(), "/v1/kv/a", 200).await;
    wait_for_status(&old.http().with_token(None), "/v1/kv/a", 403).await;
    host.http().put_ok("/v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#).await;
    wait_for_records(&host, 1).await;
    assert_eq!(host.http().get("/v1/kv/a").await.status / 100, 5, "an old agent has no token");

    wait_for_records(&new, 0).await;
    let address = new.http().address().to_string();
    let login = [("CONSUL_HTTP_ADDR", address.as_str()), ("CONSUL_HTTP_TOKEN", MANAGEMENT_TOKEN)];
    let (code, text) = command(&["status"], &login).await;
    assert!(code != 0 && text.contains("DNS finds no service"), "{text}");
    let rules = r#"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#;
    create_token(&new, DNS_TOKEN, rules).await;
    assert_eq!(command(&["acl", "set-agent-token", "dns", DNS_TOKEN], &login).await.0, 0);
    wait_for_records(&new, 1).await;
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
