//! A datacenter in which servers and agents of the release `42155b5` still run.

use serde_json::json;

use crate::harness::{Agent, Role, free_address, program, released, until};

use super::sites::{LIMIT, Site};

#[tokio::test]
async fn links_wait_for_the_last_server_and_old_agents_keep_working() {
    let Some(release) = released("42155b5") else {
        return;
    };
    let mut mixed = Site::prepare("dc1", 3, &[]);
    let old = mixed.cluster.servers.remove(2).with_program(release.clone());
    mixed.cluster.servers.push(old);
    let ((), other) = tokio::join!(mixed.restart(), Site::start("dc2", &[]));
    let role = Role::Client { join: mixed.cluster.addresses() };
    let mut old_agent = Agent::new("old", free_address(), &role, &[]).with_program(release);
    old_agent.start();
    let new_agent = mixed.agent("new", &[]).await;
    old_agent.wait_until_ready().await;

    let line = other.invite().await;
    let [here, there] = [&mixed, &other].map(|site| site.server().address().to_string());
    let attempts: [(&Site, &[&str]); 4] = [
        (&mixed, &["datacenter", "invite"]),
        (&mixed, &["datacenter", "link", &line]),
        (&mixed, &["join", "-wan", &there]),
        (&other, &["join", "-wan", &here]),
    ];
    for (site, words) in attempts {
        let (code, text) = site.command(words).await;
        assert!(code != 0 && text.to_lowercase().contains("upgrade"), "{words:?}: {text}");
    }
    assert_eq!(other.http().get("/v1/catalog/datacenters").await.json(), json!(["dc2"]));
    for agent in mixed.cluster.servers.iter().chain([&old_agent, &new_agent]) {
        assert_eq!(agent.http().get("/v1/catalog/datacenters").await.json(), json!(["dc1"]));
        assert_eq!(agent.http().get("/v1/kv/a?dc=dc2").await.text(), "No path to datacenter");
    }

    let mut upgraded = mixed.cluster.servers.remove(2).with_program(program());
    upgraded.terminate();
    upgraded.wait_for_exit().await;
    mixed.cluster.servers.push(upgraded);
    mixed.restart().await;
    // The refusal has not used up the invitation.
    let link =
        || async { (mixed.command(&["datacenter", "link", &line]).await.0 == 0).then_some(()) };
    until("the upgraded site links", LIMIT, link).await;
    mixed.wait_until_reaches("dc2").await;
    other.wait_until_reaches("dc1").await;

    new_agent.http().put_ok("/v1/kv/a?dc=dc2", "there").await;
    old_agent.wait_until_ready().await;
    old_agent.http().put_ok("/v1/kv/a", "here").await;
    // An old agent knows no other datacenter, and must not write into its own instead.
    assert_eq!(old_agent.http().put("/v1/kv/a?dc=dc2", "").await.text(), "No path to datacenter");
    assert_eq!(other.http().get("/v1/kv/a?raw").await.text(), "there");
    assert_eq!(other.http().get("/v1/kv/a?raw&dc=dc1").await.text(), "here");

    old_agent.http().put_ok("/v1/agent/service/register", r#"{"Name":"web"}"#).await;
    let found = || async {
        let instances = other.http().get("/v1/catalog/service/web?dc=dc1").await;
        instances.text().contains(r#""Node":"old""#).then_some(())
    };
    until("dc2 finds the service of the old agent", LIMIT, found).await;
}
