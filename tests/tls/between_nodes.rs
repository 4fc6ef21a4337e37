//! A cluster from the usual files of Consul's users, and hosts that it must refuse.

use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::files::{Authority, LIMIT, over_https, until_logged};
use crate::harness::{
    Agent, Cluster, DENY_BY_DEFAULT, Role, command, create_token, free_address, until,
};

const VERIFY: &str = "verify_incoming = true verify_outgoing = true verify_server_hostname = true";
const KEY: &str = "encrypt = \"cG9ydG9sYW4gdGVzdCBrZXkgbnVtYmVyIG9uZSAhISE=\"";

async fn identity(agent: &Agent) -> Value {
    agent
        .http()
        .try_get("/v1/agent/self")
        .await
        .map_or(Value::Null, |it| it.json()["Identity"].take())
}

async fn until_role(agent: &Agent, role: &str) {
    let probe = || async {
        let own = identity(agent).await;
        (own["Role"] == role && own["Confirmed"] == true).then_some(())
    };
    until(&format!("{} is a confirmed {role}", agent.name()), LIMIT, probe).await;
}

/// The clients of Consul depend on that.
async fn assert_any_user_reads_keys(agent: &Agent) {
    let mut stream = agent.http().connect_as_nobody().await.unwrap();
    stream.write_all(b"GET /v1/kv/serving?raw HTTP/1.0\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with("yes"), "{}: {answer}", agent.name());
}

fn start(name: &str, role: &Role, fragments: &[&str]) -> Agent {
    let mut agent = Agent::new(name, free_address(), role, fragments);
    agent.start();
    agent
}

#[tokio::test]
async fn certificates_of_the_authority_make_servers_and_agents_and_nothing_else_does() {
    let (ca, other) = (Authority::new("ours"), Authority::new("other"));
    let (trust, server) = (ca.option(), ca.issue("server", "server.dc1.consul", 9));
    let client = ca.issue("client", "client.dc1.consul", 9);
    let foreign = other.issue("server", "server.dc1.consul", 9);
    let allow = "auto_encrypt { allow_tls = true }";
    let cluster = Cluster::start_with(&[KEY, VERIFY, &trust, &server, allow]).await;
    let join = cluster.addresses();
    let (agent, joining) = (Role::Client { join: join.clone() }, Role::Joining { join });
    let auto = r#"auto_encrypt { tls = true dns_san = ["a.test"] } ports { https = 8501 }"#;
    let mut members = [
        start("own", &agent, &[KEY, VERIFY, &trust, &client]),
        start("auto", &agent, &[KEY, &trust, auto]),
    ];
    let fourth = start("fourth", &joining, &[KEY, VERIFY, &trust, &server, allow]);
    let refused = [
        (start("plain", &agent, &[KEY]), "does not use TLS"),
        (start("bare", &agent, &[KEY, &trust, "verify_outgoing = true"]), "has no certificate"),
        (start("foreign", &agent, &[KEY, VERIFY, &trust, &foreign]), "unknown authority"),
    ];
    for server in cluster.servers.iter().chain([&fourth]) {
        until_role(server, "server").await;
    }
    for member in &mut members {
        until_role(member, "agent").await;
        member.wait_until_ready().await;
    }
    if nix::unistd::geteuid().is_root() {
        for agent in members.iter().chain([&fourth]) {
            assert_any_user_reads_keys(agent).await;
        }
    }
    for (host, why) in refused {
        let probe = || async { cluster.servers.iter().find_map(|it| it.logged(why).pop()) };
        until(why, LIMIT, probe).await;
        assert_eq!(identity(&host).await["Role"], Value::Null, "{}", host.name());
    }

    let address = format!("-http-addr={}:8500", members[1].address());
    std::fs::write(ca.path("cluster.pem"), command(&["tls", "ca", "show", &address], &[]).await.1)
        .unwrap();
    for name in ["", "-tls-server-name=a.test"] {
        let flags = format!("-ca-file={} {name} serving", ca.path("cluster.pem"));
        assert_eq!(over_https(&members[1], "kv get", &flags).await, (0, "yes\n".to_owned()));
    }

    let posing = start("posing", &joining, &[KEY, VERIFY, &trust, &client]);
    until_role(&posing, "agent").await;
    let peers = cluster.servers[0].http().get("/v1/operator/raft/configuration").await.text();
    assert!(!peers.contains("posing"), "{peers}");
}

#[tokio::test]
async fn an_agent_trusts_only_the_name_of_a_server_and_needs_no_gossip_key() {
    let ca = Authority::new("ours");
    let (trust, own) = (ca.option(), ca.issue("own", "client.dc1.consul", 9));
    let mut server = Agent::dev_with(&[VERIFY, &trust, &own]).await;
    until_role(&server, "server").await;
    let role = Role::Client { join: vec![server.address()] };
    let client = ca.issue("client", "client.dc1.consul", 9);
    let mut agent = start("own", &role, &[VERIFY, &trust, &client]);
    let auto = start("auto", &role, &[&trust, "auto_encrypt { tls = true }"]);
    until_logged(&agent, "not for the name server.dc1.consul").await;
    ca.issue("own", "server.dc1.consul", 9);
    until_role(&agent, "agent").await;
    agent.wait_until_ready().await;
    until_logged(&auto, "auto_encrypt.allow_tls is off").await;
    assert!(!server.has_ended());
}

#[tokio::test]
async fn with_acls_only_a_token_for_the_node_gets_a_certificate() {
    let ca = Authority::new("ours");
    let (trust, own) = (ca.option(), ca.issue("own", "server.dc1.consul", 9));
    let allow = "auto_encrypt { allow_tls = true }";
    let server = Agent::dev_with(&[VERIFY, &trust, &own, allow, DENY_BY_DEFAULT]).await;
    let secret = "11111111-1111-1111-1111-111111111111";
    create_token(&server, secret, r#"node "right" { policy = "write" }"#).await;
    let role = Role::Client { join: vec![server.address()] };
    let auto = "auto_encrypt { tls = true }";
    let token = format!(r#"acl {{ tokens {{ agent = "{secret}" }} }}"#);
    let right = start("right", &role, &[&trust, auto, &token]);
    let refused =
        [start("wrong", &role, &[&trust, auto, &token]), start("bare", &role, &[&trust, auto])];
    until_logged(&right, "this host has a new certificate").await;
    for agent in &refused {
        until_logged(agent, "lacks permission 'node:write'").await;
        assert!(!agent.log().contains("new certificate") && !agent.log().contains(secret));
    }
}
