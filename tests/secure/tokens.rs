//! Tokens in a running cluster: turning them on, revoking them, and what hosts may do without them.

use std::time::Duration;

use base::model::{Command, Deregistration, KvVerb, Query, ReadOptions};
use client::{Credential, Request, Response, Secret};
use futures::future::join_all;
use hickory_proto::rr::RecordType;
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::fleet::{LIMIT, Member, SERVER, gossip_key};
use super::peer::Peer;
use super::requests::{operation, write};
use crate::harness::{Transport, command, dns_query, is_consul, print_uncaptured, until};

const APP: &str = r#"key_prefix "app/" { policy = "write" } service "web" { policy = "write" }
    node_prefix "" { policy = "read" } event_prefix "" { policy = "read" } agent_prefix "" { policy = "write" }"#;
const WEB: &str = r#"{"Name": "web", "Port": 80}"#;

async fn srv(member: &Member, service: &str) -> Option<usize> {
    let name = format!("{service}.service.consul.");
    Some(
        dns_query(member.agent.address(), &name, RecordType::SRV, Transport::Udp)
            .await?
            .answers()
            .len(),
    )
}

async fn wait_for_srv(member: &Member, service: &str, count: usize) {
    let has = || async { (srv(member, service).await == Some(count)).then_some(()) };
    until(&format!("{service} has {count} records"), LIMIT, has).await;
}

/// Waits until so many reads wait at the server.
async fn wait_for_waiters(server: &Member, count: u64) {
    let host = Peer::new(server, None, Some(server)).await;
    let waits = || async {
        let Ok(Response::Status(status)) = host.send(&Request::Status).await else { return None };
        (status.waiters as u64 >= count).then_some(())
    };
    until("the reads wait", LIMIT, waits).await;
}

#[tokio::test]
async fn turning_tokens_on_names_the_callers_and_keeps_dns_and_hosts_working() {
    if is_consul() {
        return;
    }
    let server = Member::create("s1").await;
    let agent = Member::join("a1", &server.line().await, &[]).await;
    assert_eq!(agent.send("", "GET", "/v1/acl/tokens", "").await.status, 401);
    let app = server.token("app", APP).await;
    agent.send(&app.secret, "PUT", "/v1/agent/service/register", WEB).await;
    agent.send("", "PUT", "/v1/kv/old/job", "1").await;
    server.send("stale", "GET", "/v1/health/service/db", "").await;
    wait_for_srv(&agent, "web", 1).await;

    let listed = server.run(&["secure", "-acl", "-dry-run"]).await;
    let has_row =
        |words: [&str; 3]| listed.lines().any(|row| words.iter().all(|word| row.contains(word)));
    assert!(has_row(["a1", "none", "PUT /v1/kv/old/job"]), "{listed}");
    assert!(has_row(["s1", "unknown", "GET /v1/health/service/db"]), "{listed}");
    assert!(!listed.contains("service/register") && !listed.contains("stale"), "{listed}");

    // These reads begin while tokens don't count.
    let path =
        format!("/v1/kv/app/a?index={}", agent.send("", "GET", "/v1/kv/app/a", "").await.index());
    let switch = async {
        wait_for_waiters(&server, 2).await;
        server.run(&["secure", "-acl", "-yes"]).await;
        agent.wait_for_deny().await;
        server.run(&["kv", "put", "app/a", "secret"]).await;
    };
    let (without, with, ()) = tokio::join!(
        agent.send("", "GET", &path, ""),
        agent.send(&app.secret, "GET", &path, ""),
        switch
    );
    assert_eq!((without.status, with.status), (403, 200), "{}", without.text());
    assert_eq!(with.header("x-consul-default-acl-policy"), Some("allow"), "it has begun before");

    let second = r#"{"ID": "second", "Name": "web", "Port": 81}"#;
    assert_eq!(
        agent.send(&app.secret, "PUT", "/v1/agent/service/register", second).await.status,
        200
    );
    wait_for_srv(&agent, "web", 2).await;
    wait_for_srv(&server, "web", 2).await;
    let services = agent.send(&app.secret, "GET", "/v1/catalog/services?cached", "").await;
    assert_eq!(services.json(), json!({"web": []}));
    assert_eq!(services.header("x-consul-results-filtered-by-acls"), Some("true"));
    for member in [&server, &agent] {
        assert_eq!(member.admin(&["status"]).await.0, 0, "{}", member.admin(&["status"]).await.1);
    }
    assert_a_backup_lacks_no_tokens_unasked(&server, &agent).await;
    let refused = agent.send(&app.secret, "PUT", "/v1/kv/other", "").await.text();
    let lacks = format!(
        "token with AccessorID '{}' lacks permission 'key:write' on \"other\"",
        app.accessor
    );
    assert_eq!(refused, format!("Permission denied: {lacks}"));

    assert_a_restore_keeps_tokens_on(&server).await;
    assert_hosts_need_a_token_for_data(&server, &agent, &app.secret).await;
    assert_no_default_leads_to_a_secret(&server).await;
    server.run(&["secure", "-no-acl", "-yes"]).await;
    let is_open =
        || async { (agent.send("", "GET", "/v1/kv/app/a", "").await.status == 200).then_some(()) };
    until("no token is needed", LIMIT, is_open).await;
}

/// The anonymous token and an agent's default token may write tokens here.
async fn assert_no_default_leads_to_a_secret(server: &Member) {
    let root = server.token("root", r#"acl = "write" query_prefix "" { policy = "write" }"#).await;
    let query = json!({"Name": "q", "Token": root.secret, "Service": {"Service": "web"}});
    server.ask("POST", "/v1/query", &query).await;
    server.run(&["acl", "token", "update", "-id=anonymous", "-policy-name=root"]).await;
    let guest = Peer::new(server, Some(gossip_key(&server.line().await)), None).await;
    let backup = Request::Read(Query::Backup, ReadOptions::default());
    let refused = format!("{:?}", guest.send(&backup).await);
    assert!(refused.contains("no right to tokens"), "{refused}");
    for default in ["", &root.secret] {
        server.ask("PUT", "/v1/agent/token/default", &json!({"Token": default})).await;
        for path in ["/v1/acl/token/self", "/v1/query", "/v1/query/q/explain", "/v1/acl/tokens"] {
            let text = server.send("", "GET", path, "").await.text();
            assert!(!text.contains(&root.secret), "{path}: {text}");
        }
        assert_eq!(server.send("", "GET", "/v1/snapshot", "").await.status, 403);
    }
    assert!(server.send(&root.secret, "GET", "/v1/query", "").await.text().contains(&root.secret));
}

async fn assert_a_backup_lacks_no_tokens_unasked(server: &Member, agent: &Member) {
    let job = server.token("backup", r#"acl = "write""#).await.secret;
    for (member, query, status) in [(server, "", 200), (agent, "", 400), (agent, "?partial", 200)] {
        let answer = member.send(&job, "GET", &format!("/v1/snapshot{query}"), "").await;
        assert_eq!(answer.status, status, "{query}");
    }
}

async fn assert_a_restore_keeps_tokens_on(server: &Member) {
    let file = server.config.path().join("all.snap").display().to_string();
    server.run(&["snapshot", "save", &file]).await;
    let later = server.token("later", APP).await;
    server.run(&["snapshot", "restore", &file]).await;
    assert_eq!(server.send(&later.secret, "GET", "/v1/kv/app/a", "").await.text(), "ACL not found");
    assert_eq!(server.send("", "GET", "/v1/kv/app/a", "").await.status, 403);

    // The job of a Consul user has a token, and needs the tokens back.
    let job = format!("-token={}", server.token("job", r#"acl = "write""#).await.secret);
    let client = server.token("client", APP).await;
    assert_eq!(server.open(&["snapshot", "save", "--partial", &job, &file]).await.0, 0);
    server.ask("DELETE", &format!("/v1/acl/token/{}", client.accessor), &json!({})).await;
    assert_eq!(server.open(&["snapshot", "restore", &job, &file]).await.0, 0);
    assert_eq!(server.send(&client.secret, "GET", "/v1/kv/app/a", "").await.status, 200);
    let (code, text) = server.open(&["kv", "get", "-recurse"]).await;
    assert!(code == 0 && text.contains("Access control may hide"), "{text}");
}

/// A program on a host, with its certificate or with only the gossip key, talks to the servers' port.
async fn assert_hosts_need_a_token_for_data(server: &Member, agent: &Member, token: &str) {
    let line = server.line().await;
    let (host, guest) = (
        Peer::new(server, None, Some(agent)).await,
        Peer::new(server, Some(gossip_key(&line)), None).await,
    );
    let read = |query| Request::Read(query, ReadOptions::default());
    let remove = |node: &str| {
        write(&Command::Deregister(Deregistration {
            node: node.to_owned(),
            service: Some("x".to_owned()),
            check: None,
        }))
    };
    let token = Credential::Token(Secret(token.to_owned()));
    let key = |key: &str| read(Query::Kv(key.to_owned()));
    for (request, for_host, for_guest) in [
        (key("app/a"), false, false),
        (key("app/a").on_behalf_of(&Credential::Dns), false, false),
        (key("app/a").on_behalf_of(&token), true, true),
        (write(&Command::Kv(operation("app/a", KvVerb::Delete))), false, false),
        (read(Query::Backup), false, false),
        (read(Query::KvTree("\0acl/".to_owned())), false, false),
        (read(Query::KvTree("\0acl/".to_owned())).on_behalf_of(&token), false, false),
        (Request::Transfer(None), false, false),
        (remove("a1"), true, false),
        (remove("s1"), false, false),
    ] {
        for (peer, may) in [(&host, for_host), (&guest, for_guest)] {
            let answer = peer.send(&request).await;
            assert_eq!(
                matches!(answer, Ok(Response::Read(_) | Response::Written(_))),
                may,
                "{request:?}: {answer:?}"
            );
        }
    }
    let keys = format!("{:?}", host.send(&read(Query::KvTree(String::new()))).await);
    let nodes =
        format!("{:?}", guest.send(&read(Query::Nodes).on_behalf_of(&Credential::Dns)).await);
    assert!(keys.contains("Kv([])") && nodes.contains("Nodes([])"), "{keys} {nodes}");
}

#[tokio::test]
async fn a_new_token_works_everywhere_at_once_and_a_deleted_one_ends_each_wait() {
    if is_consul() {
        return;
    }
    let trace = r#"log_level = "trace""#;
    let first = Member::create("s1").await;
    let line = first.line().await;
    let (of_server, of_agent) = ([SERVER, trace], [trace]);
    let (second, agent) =
        tokio::join!(Member::join("s2", &line, &of_server), Member::join("a1", &line, &of_agent));
    first.run(&["secure", "-acl", "-yes"]).await;
    agent.wait_for_deny().await;
    let mut secrets = Vec::new();
    for round in 0..10 {
        let token = first.token(&format!("p{round}"), APP).await.secret;
        let asked = [
            (&second, "/v1/agent/self"),
            (&agent, "/v1/agent/self"),
            (&second, "/v1/kv/app/?keys&stale"),
        ];
        for answer in
            join_all(asked.map(|(member, path)| member.send(&token, "GET", path, ""))).await
        {
            assert_ne!(answer.status, 403, "{}", answer.text());
        }
        secrets.push(token);
    }

    let app = first.token("app", APP).await;
    agent.send(&app.secret, "PUT", "/v1/agent/service/register", WEB).await;
    wait_for_srv(&agent, "web", 1).await;
    let hash = agent.send(&app.secret, "GET", "/v1/agent/service/web", "").await;
    let by_hash =
        format!("/v1/agent/service/web?hash={}", hash.header("x-consul-contenthash").unwrap());
    let far = "index=999999";
    let mut waits = vec![(&agent, by_hash), (&agent, "/v1/event/list?index=1".to_owned())];
    for member in [&first, &second, &agent] {
        member.send(&app.secret, "GET", "/v1/health/service/web?cached", "").await;
        waits.push((member, format!("/v1/kv/app/a?{far}&token={}", app.secret)));
        waits.push((member, format!("/v1/health/service/web?cached&{far}")));
        waits.push((member, format!("/v1/acl/token/self?{far}")));
    }
    let waiting =
        join_all(waits.iter().map(|(member, path)| member.send(&app.secret, "GET", path, "")));
    let monitor = agent.send(&app.secret, "GET", "/v1/agent/monitor", "");
    let mut all = std::pin::pin!(futures::future::join(waiting, monitor));
    assert!(timeout(Duration::from_secs(1), &mut all).await.is_err(), "nothing waits");
    first.ask("DELETE", &format!("/v1/acl/token/{}", app.accessor), &json!({})).await;
    let began = Instant::now();
    let (answers, _) = timeout(Duration::from_secs(10), all).await.expect("a read goes on");
    print_uncaptured(&format!(
        "all waits of a deleted token have ended after {:.0?}",
        began.elapsed()
    ));
    for (answer, (_, path)) in answers.iter().zip(&waits) {
        assert_eq!((answer.status, answer.text().as_str()), (403, "ACL not found"), "{path}");
    }

    let orphan = first.token("gone", APP).await;
    first.ask("DELETE", &format!("/v1/acl/policy/{}", orphan.policy), &json!({})).await;
    let refused = agent.send(&orphan.secret, "GET", "/v1/kv/app/a", "").await.text();
    assert!(refused.ends_with("Its policy \"gone\" was deleted"), "{refused}");
    secrets.extend([app.secret.clone(), orphan.secret]);
    for member in [&second, &agent] {
        let shown = [
            member.agent.log(),
            member.run(&["info"]).await,
            member.ask("GET", "/v1/agent/metrics", &json!({})).await.to_string(),
        ];
        assert!(!secrets.iter().any(|secret| shown.iter().any(|text| text.contains(secret))));
    }
}

#[tokio::test]
async fn without_servers_an_agent_keeps_its_tokens_and_follows_its_down_policy() {
    if is_consul() {
        return;
    }
    let mut server = Member::create("s1").await;
    let line = server.line().await;
    let policy = |word: &str| {
        format!(
            r#"acl {{ down_policy = "{word}" token_ttl = "1s" tokens {{ agent_recovery = "spare" }} }}
        performance {{ rpc_hold_timeout = "200ms" }}"#
        )
    };
    let [extend, deny, allow] = ["extend-cache", "deny", "allow"].map(policy);
    let (extend, deny, allow) = ([extend.as_str()], [deny.as_str()], [allow.as_str()]);
    let (mut extend, deny, allow) = tokio::join!(
        Member::join("a1", &line, &extend),
        Member::join("a2", &line, &deny),
        Member::join("a3", &line, &allow)
    );
    let (seen, unseen) =
        (server.token("seen", APP).await.secret, server.token("unseen", APP).await.secret);
    server.run(&["secure", "-acl", "-yes"]).await;
    let status = async |member: &Member, token: &str| {
        member.send(token, "GET", "/v1/agent/self", "").await.status
    };
    for member in [&extend, &deny, &allow] {
        member.wait_for_deny().await;
        assert_eq!(status(member, &seen).await, 200);
    }
    let set = extend
        .send(&seen, "PUT", "/v1/agent/token/default", &json!({"Token": seen}).to_string())
        .await;
    assert_eq!((set.status, status(&extend, "").await), (200, 200));

    server.agent.kill().await;
    until("the policy denies", LIMIT, || async {
        (status(&deny, &seen).await == 403).then_some(())
    })
    .await;
    until("the policy allows", LIMIT, || async {
        (status(&allow, "any").await == 200).then_some(())
    })
    .await;
    assert_eq!(
        [
            status(&extend, &seen).await,
            status(&extend, &unseen).await,
            status(&deny, "spare").await
        ],
        [200, 403, 200]
    );
    let why = deny.send(&seen, "GET", "/v1/agent/self", "").await.text();
    assert!(why.contains("acl.down_policy"), "{why}");

    // No option of this agent says that tokens count.
    extend.agent.kill().await;
    extend.agent.start();
    let http = extend.agent.http();
    let (first, _) =
        until("the agent answers", LIMIT, || async { http.try_get("/v1/agent/self").await.ok() })
            .await;
    assert_eq!(first.status, 403);
    server.agent.start();
    until("the saved token works", LIMIT, || async {
        (status(&extend, "").await == 200).then_some(())
    })
    .await;
    let address = extend.agent.http().address().to_string();
    let (code, text) = command(&["status"], &[("CONSUL_HTTP_ADDR", &address)]).await;
    assert!(code != 0 && text.contains("this token sees only a part"), "{text}");
}
