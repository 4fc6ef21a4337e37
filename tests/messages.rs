//! What commands and logs say about common mistakes.

use std::time::Duration;

use crate::harness::{Agent, Shape, beside_others, command, free_address, is_consul, until};

const LIMIT: Duration = Duration::from_mins(1);

/// Repeats a command at an agent until it prints this text. Returns its exit code and its output.
async fn until_printed(agent: &Agent, word: &str, text: &str) -> (i32, String) {
    let address = format!("-http-addr={}:8500", agent.address());
    let look = || async {
        Some(command(&[word, &address], &[]).await).filter(|(_, out)| out.contains(text))
    };
    until(&format!("{word} prints {text:?}"), LIMIT, look).await.0
}

#[tokio::test]
async fn status_says_why_an_agent_has_not_joined() {
    if is_consul() {
        return;
    }
    let _turn = beside_others().await;
    let server = Agent::dev().await;
    let (first, own) = (server.address(), free_address());
    // Servers often have their own address in the list too, and that one answers.
    let shape = Shape::Server { expect: 3, join: vec![own, first] };
    let mut agent = Agent::new("h2", own, &shape, &[r#"datacenter = "east""#]);
    agent.start();
    let why = "the cluster is in datacenter \"dc1\", the joining agent in \"east\". Start that \
               agent with -datacenter=dc1";
    let (code, out) = until_printed(&agent, "status", why).await;
    assert_eq!((code, out.lines().count()), (2, 2), "{out}");
    assert!(agent.logged("-datacenter=dc1")[0].contains("WARN"));
}

#[tokio::test]
async fn a_member_that_was_replaced_under_its_name_is_listed_once() {
    if is_consul() {
        return;
    }
    let _turn = beside_others().await;
    let server = Agent::dev().await;
    let shape = Shape::Client { join: vec![server.address()] };
    let [mut old, mut new] = ["h2", "H2"].map(|name| Agent::new(name, free_address(), &shape, &[]));
    old.start();
    old.serving().await;
    old.kill().await;
    until_printed(&server, "members", "failed").await;
    new.start();
    let (_, out) = until_printed(&server, "members", "H2").await;
    assert!(!out.contains("h2"), "{out}");
    until_printed(&server, "status", "All is well").await;
}

#[tokio::test]
async fn a_sidecar_in_a_request_is_warned_about() {
    if is_consul() {
        return;
    }
    let _turn = beside_others().await;
    let agent = Agent::dev().await;
    for (connect, warns) in [
        (r#""Connect": {"SidecarService": {}}"#, true),
        (r#""connect": {"sidecar_service": {"port": 1}}"#, true),
        (r#""Connect": {"SidecarService": null}"#, false),
    ] {
        let body = format!(r#"{{"Name": "web", {connect}}}"#);
        let reply = agent.http().put("/v1/agent/service/register", &body).await;
        let warning = reply.header("x-portolan-warning").unwrap_or_default();
        assert_eq!((reply.status, warning.contains("sidecar")), (200, warns), "{connect}");
    }
}
