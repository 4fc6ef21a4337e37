//! Global tokens: their copies at a secondary datacenter, and that they lead to no deployment.

use std::io::Read as _;
use std::time::Duration;

use serde_json::{Value, json};

use super::sites::{LIMIT, Site};
use crate::harness::{DENY_BY_DEFAULT, MANAGEMENT_TOKEN as ROOT, Reply};
use crate::harness::{is_consul, report_time, until};
use crate::secure::fleet::Member;

const SECONDARY: &str =
    r#"primary_datacenter = "dc1" acl { enabled = true default_policy = "deny" }"#;
const COPIES_ALL: &str = "acl { enable_token_replication = true }";
const ANONYMOUS: &str = "token/00000000-0000-0000-0000-000000000002";
/// Stands in the place of a token for a request to the admin socket.
const SUDO: &str = "sudo";

struct Token {
    /// Below `/v1/acl/`.
    path: String,
    secret: String,
}

async fn send(site: &Site, token: &str, method: &str, path: &str) -> Reply {
    site.http().with_token(None).send(method, path, &[("X-Consul-Token", token)], "").await.unwrap()
}

async fn try_put(site: &Site, token: &str, path: &str, body: &Value) -> (u16, String) {
    let (client, url) =
        (base::http_client::builder(), format!("http://{}/v1/{path}", site.http().address()));
    let request = if token == SUDO {
        client.unix_socket(site.server().data_dir().join("admin.sock")).build().unwrap().put(url)
    } else {
        client.build().unwrap().put(url).bearer_auth(token)
    };
    let answer = request.body(body.to_string()).send().await.unwrap();
    (answer.status().as_u16(), answer.text().await.unwrap())
}

async fn put(site: &Site, token: &str, path: &str, body: &Value) -> Value {
    let (status, text) = try_put(site, token, path, body).await;
    assert_eq!(status, 200, "{path} {body}: {text}");
    serde_json::from_str(&text).unwrap_or_default()
}

fn reading(name: &str, key: &str) -> Value {
    json!({"Name": name, "Rules": format!(r#"key "{key}" {{ policy = "read" }}"#)})
}

fn global(policy: &str) -> Value {
    json!({"Policies": [{"Name": policy}]})
}

fn local(policy: &str) -> Value {
    json!({"Policies": [{"Name": policy}], "Local": true})
}

async fn create(site: &Site, token: &str, body: &Value) -> Token {
    let made = put(site, token, "acl/token", body).await;
    let path = format!("token/{}", made["AccessorID"].as_str().unwrap());
    Token { path, secret: made["SecretID"].as_str().unwrap().to_owned() }
}

async fn delete(site: &Site, token: &Token) {
    assert_eq!(send(site, ROOT, "DELETE", &format!("/v1/acl/{}", token.path)).await.text(), "true");
}

async fn reads(site: &Site, secret: &str, key: &str) -> bool {
    let reply = send(site, secret, "GET", &format!("/v1/kv/{key}")).await;
    assert!(matches!(reply.status, 403 | 404), "{}", reply.text());
    reply.status == 404
}

async fn wait_for_right(site: &Site, secret: &str, key: &str, wanted: bool) -> Duration {
    let probe = || async { (reads(site, secret, key).await == wanted).then_some(()) };
    until(&format!("the right to {key} is {wanted}"), LIMIT, probe).await.1
}

/// Waits for a problem with this text, or for a complete copy.
async fn wait_for_problem(site: &Site, wanted: Option<&str>) -> Value {
    let probe = || async {
        let state = send(site, "", "GET", "/v1/acl/replication").await.json();
        let is_reached = match (state["LastErrorMessage"].as_str(), wanted) {
            (Some(problem), Some(wanted)) => problem.contains(wanted),
            (problem, _) => problem == wanted && state["ReplicatedIndex"] != 0,
        };
        is_reached.then_some(state)
    };
    until(&format!("the problem is {wanted:?}"), LIMIT, probe).await.0
}

async fn start(servers: usize, fragments: &[&str]) -> (Site, Site) {
    let mut secondary = Site::prepare("dc2", servers, fragments);
    let (primary, ()) = tokio::join!(Site::start("dc1", &[DENY_BY_DEFAULT]), secondary.launch());
    (primary, secondary)
}

#[tokio::test]
async fn copies_follow_the_primary_outlast_it_and_end_with_the_link() {
    if is_consul() {
        return;
    }
    let (mut dc1, mut dc2) = start(1, &[SECONDARY, COPIES_ALL]).await;
    // Without a link, the option changes nothing.
    let first = put(&dc2, "anonymous", "acl/bootstrap", &json!({})).await;
    let first = first["SecretID"].as_str().unwrap();
    put(&dc2, first, "acl/policy", &reading("app", "own")).await;
    let own = create(&dc2, first, &global("app")).await;
    put(&dc1, ROOT, "acl/policy", &reading("app", "a")).await;
    let (unused, of_dc1) =
        (create(&dc1, ROOT, &global("app")).await, create(&dc1, ROOT, &local("app")).await);

    dc2.link(&dc1).await;
    wait_for_problem(&dc2, Some("acl.tokens.replication is not set")).await;
    put(&dc2, ROOT, "agent/token/replication", &json!({"Token": ROOT})).await;
    assert_eq!(wait_for_problem(&dc2, None).await["ReplicationType"], "tokens");
    assert!(!reads(&dc2, &of_dc1.secret, "a").await);
    assert!(
        try_put(&dc2, SUDO, "acl/bootstrap", &json!({}))
            .await
            .1
            .contains("primary datacenter, dc1")
    );

    put(&dc2, ROOT, "acl/policy", &reading("shared", "b")).await;
    let (passed, of_dc2) =
        (create(&dc2, SUDO, &global("shared")).await, create(&dc2, ROOT, &local("shared")).await);
    assert!(reads(&dc2, &passed.secret, "b").await && reads(&dc1, &passed.secret, "b").await);
    assert!(reads(&dc2, &of_dc2.secret, "b").await && !reads(&dc1, &of_dc2.secret, "b").await);
    let remote = send(&dc1, ROOT, "GET", &format!("/v1/acl/{}?dc=dc2", of_dc2.path)).await;
    assert_eq!(remote.json()["SecretID"], of_dc2.secret);
    delete(&dc2, &passed).await;
    assert!(!reads(&dc2, &passed.secret, "b").await);

    let snapshot = dc1.http().get("/v1/snapshot").await.body;
    let new = create(&dc1, ROOT, &global("app")).await;
    assert!(reads(&dc2, &new.secret, "a").await);
    let restore = format!("/v1/snapshot?token={ROOT}");
    assert_eq!(dc1.http().send_bytes("PUT", &restore, snapshot).await.status, 200);
    wait_for_right(&dc2, &new.secret, "a", false).await;

    dc1.kill().await;
    dc2.kill().await;
    dc2.launch().await;
    assert!(reads(&dc2, &unused.secret, "a").await && !reads(&dc2, &unused.secret, "own").await);
    let state = wait_for_problem(&dc2, Some("dc1")).await;
    assert!(!state.to_string().contains("is not set"), "{state}");
    let (_, status) = dc2.command(&["status", "-token", ROOT]).await;
    assert!(status.contains("not copied"), "{status}");
    assert!(try_put(&dc2, SUDO, "acl/token", &global("shared")).await.1.contains("-local"));
    let rescue = create(&dc2, SUDO, &local("global-management")).await;

    let (code, text) = dc2.command(&["datacenter", "unlink", "dc1"]).await;
    assert!(code == 1 && text.contains("dc1 is the primary datacenter"), "{text}");
    dc2.run(&["datacenter", "unlink", "-yes", "dc1"]).await;
    assert!(!reads(&dc2, ROOT, "a").await && !reads(&dc2, &of_dc2.secret, "b").await);
    assert!(reads(&dc2, &own.secret, "own").await && reads(&dc2, &rescue.secret, "a").await);
}

#[tokio::test]
async fn without_replication_a_token_is_copied_on_use_and_a_new_leader_revokes_it() {
    if is_consul() {
        return;
    }
    let (dc1, mut dc2) = start(3, &[SECONDARY]).await;
    dc1.join_wan(&dc2).await;
    let mut scoped = reading("there", "a");
    scoped["Datacenters"] = json!(["dc2"]);
    put(&dc1, ROOT, "acl/policy", &scoped).await;
    put(&dc1, ROOT, "acl/role", &json!({"Name": "team", "Policies": [{"Name": "there"}]})).await;
    let token = create(&dc1, ROOT, &json!({"Roles": [{"Name": "team"}]})).await;
    for path in ["tokens", &token.path] {
        assert!(
            send(&dc2, ROOT, "GET", &format!("/v1/acl/{path}"))
                .await
                .text()
                .contains(&token.secret)
        );
    }
    assert!(reads(&dc2, &token.secret, "a").await && !reads(&dc1, &token.secret, "a").await);
    assert!(!reads(&dc2, "", "a").await);
    put(&dc1, ROOT, &format!("acl/{ANONYMOUS}"), &global("there")).await;
    report_time(
        "a change arrives",
        wait_for_right(&dc2, "", "a", true).await,
        Duration::from_secs(1),
    );

    let all_vote = || async {
        let servers = send(&dc2, ROOT, "GET", "/v1/operator/raft/configuration").await.text();
        (servers.matches(r#""Voter":true"#).count() == 3).then_some(())
    };
    until("all servers vote", LIMIT, all_vote).await;
    let leader = dc2.cluster.leader().await;
    dc2.cluster.servers[leader].kill().await;
    delete(&dc1, &token).await;
    let is_refused = || async {
        (send(&dc2, &token.secret, "GET", "/v1/kv/a").await.status == 403).then_some(())
    };
    until("the token is refused", LIMIT, is_refused).await;
}

#[tokio::test]
async fn a_first_token_that_was_deleted_before_the_link_works_nowhere() {
    if is_consul() {
        return;
    }
    let (dc1, dc2) = start(1, &[DENY_BY_DEFAULT]).await;
    let heir = create(&dc1, ROOT, &global("global-management")).await;
    let first = send(&dc1, ROOT, "GET", "/v1/acl/token/self").await.json();
    let path = format!("/v1/acl/token/{}", first["AccessorID"].as_str().unwrap());
    assert_eq!(send(&dc1, &heir.secret, "DELETE", &path).await.text(), "true");
    assert!(reads(&dc2, ROOT, "a").await);
    dc2.link(&dc1).await;
    wait_for_right(&dc2, ROOT, "a", false).await;
    assert!(!reads(&dc1, ROOT, "a").await);
}

/// Starts the servers again with another primary.
async fn with_primary(mut site: Site, primary: &str) -> Site {
    site.kill().await;
    let option = format!("primary_datacenter = \"{primary}\"");
    let servers = site.cluster.servers.into_iter().map(|server| server.with_fragment(&option));
    Site::of(&site.name, servers.collect()).started().await
}

#[tokio::test]
async fn a_secondary_becomes_the_primary_and_the_former_one_follows_its_deletions() {
    if is_consul() {
        return;
    }
    let replication = format!(r#"acl {{ tokens {{ replication = "{ROOT}" }} }}"#);
    let options = [DENY_BY_DEFAULT, COPIES_ALL, &replication];
    let (mut dc1, dc2) = tokio::join!(Site::start("dc1", &options), Site::start("dc2", &options));
    put(&dc1, ROOT, "acl/policy", &reading("app", "a")).await;
    let kept = create(&dc1, ROOT, &global("app")).await;
    let revoked = create(&dc1, ROOT, &global("app")).await;
    let line = dc1.invite().await;
    put(&dc2, SUDO, "internal/datacenter-link?unless-primary", &json!({"Line": line})).await;
    assert!(dc1.run(&["datacenter", "ls"]).await.contains("No datacenter is linked"));
    let text = dc2.run(&["datacenter", "link", &line]).await;
    assert!(text.contains("will be the primary datacenter of dc2"), "{text}");
    wait_for_problem(&dc2, None).await;
    let first = async |site| send(site, ROOT, "GET", "/v1/acl/token/self").await.json();
    assert_eq!(first(&dc2).await["AccessorID"], first(&dc1).await["AccessorID"]);

    let has_warning = || async {
        let (_, status) = dc2.command(&["status"]).await;
        status.contains("finds no service in datacenter dc1").then_some(())
    };
    until("status reports DNS", LIMIT, has_warning).await;
    put(&dc2, ROOT, "agent/token/dns", &json!({"Token": ROOT})).await;
    assert_eq!(has_warning().await, None);

    dc1.kill().await;
    let dc2 = with_primary(dc2, "dc2").await;
    let has_adopted = || async {
        let state = send(&dc2, ROOT, "GET", "/v1/acl/replication").await.json();
        (state["SourceDatacenter"] == "").then_some(())
    };
    until("the copies are adopted", LIMIT, has_adopted).await;
    delete(&dc2, &revoked).await;

    let dc1 = with_primary(dc1, "dc2").await;
    wait_for_right(&dc1, &revoked.secret, "a", false).await;
    wait_for_right(&dc1, &kept.secret, "a", true).await;
    dc2.run(&["datacenter", "unlink", "dc1"]).await;
    assert!(reads(&dc2, &kept.secret, "a").await && !reads(&dc2, &revoked.secret, "a").await);
}

/// A secure datacenter with tokens, and with a global token that deploys.
async fn secure(name: &str) -> (Site, Token, tempfile::TempDir) {
    let own = format!("-datacenter={name}");
    let member = Member::prepare(
        name,
        &["create", &own],
        &["ports { https = 8501 }", SECONDARY, COPIES_ALL],
    )
    .await
    .started();
    member.wait_for(&["node", "ls"], "certified").await;
    let site = Site::of(name, vec![member.agent]);
    put(&site, SUDO, "acl/policy", &json!({"Name": "ci", "Rules": r#"deploy = "write""#})).await;
    let token = create(&site, SUDO, &global("ci")).await;
    (site, token, member.config)
}

async fn deploys(site: &Site, token: &Token) -> bool {
    let client = base::http_client::builder().danger_accept_invalid_certs(true).build().unwrap();
    let url = format!("https://{}:8501/v1/internal/compose/projects", site.server().address());
    let status = client.get(url).bearer_auth(&token.secret).send().await.unwrap().status().as_u16();
    assert!(matches!(status, 200 | 403), "{status}");
    status == 200
}

/// Checks that a manager of tokens gets none that deploys. `query` may name another datacenter.
async fn assert_confined(site: &Site, manager: &Token, query: &str, deployer: &Token) {
    for path in ["acl/tokens", "query"] {
        let listed = send(site, &manager.secret, "GET", &format!("/v1/{path}{query}")).await.text();
        assert!(listed.contains("hidden") && !listed.contains(&deployer.secret), "{listed}");
    }
    for (path, body) in [
        ("token".to_owned(), local("ci")),
        (deployer.path.clone(), global("ci")),
        (format!("{}/clone", deployer.path), json!({})),
    ] {
        let (status, text) =
            try_put(site, &manager.secret, &format!("acl/{path}{query}"), &body).await;
        assert!(status == 403 && text.contains("deployment"), "{path}: {text}");
    }
}

async fn snapshot_has(site: &Site, caller: &Token, wanted: &Token) -> bool {
    let (packed, mut plain) =
        (send(site, &caller.secret, "GET", "/v1/snapshot?partial").await.body, Vec::new());
    flate2::read::GzDecoder::new(packed.as_slice()).read_to_end(&mut plain).unwrap();
    String::from_utf8_lossy(&plain).contains(&wanted.secret)
}

#[tokio::test]
async fn nothing_that_another_datacenter_knows_leads_to_a_deployment() {
    if is_consul() {
        return;
    }
    let ((dc1, ci1, _folder1), (dc2, ci2, _folder2)) = tokio::join!(secure("dc1"), secure("dc2"));
    let manager = create(&dc1, SUDO, &global("global-management")).await;
    put(&dc2, SUDO, "agent/token/replication", &json!({"Token": manager.secret})).await;
    dc2.link(&dc1).await;
    wait_for_problem(&dc2, None).await;
    assert!(!dc2.server().log().contains("dc1: No path"), "{}", dc2.server().log());
    let late = create(&dc1, SUDO, &global("ci")).await;
    for (site, other, deployer) in [(&dc1, &dc2, &ci1), (&dc2, &dc1, &ci2)] {
        assert!(deploys(site, deployer).await && !deploys(site, &late).await);
        assert_eq!(send(other, &deployer.secret, "GET", "/v1/kv/a").await.text(), "ACL not found");
        let sent =
            send(site, &deployer.secret, "GET", &format!("/v1/kv/a?dc={}", other.name)).await;
        assert!(sent.text().contains("anonymous"), "{}", sent.text());

        let trusted = create(site, SUDO, &local("global-management")).await;
        put(
            site,
            &trusted.secret,
            "acl/policy",
            &json!({"Name": "new", "Rules": r#"deploy = "write""#}),
        )
        .await;
        assert!(deploys(site, &create(site, &trusted.secret, &local("new")).await).await);
        assert!(
            snapshot_has(site, &trusted, deployer).await
                && !snapshot_has(site, &manager, deployer).await
        );

        let query = json!({"Name": "q", "Token": deployer.secret, "Service": {"Service": "web"}})
            .to_string();
        site.http()
            .send("POST", "/v1/query", &[("X-Consul-Token", &trusted.secret)], &query)
            .await
            .unwrap();
        let remote = format!("?dc={}", site.name);
        assert_confined(site, &manager, "", deployer).await;
        assert_confined(other, &manager, &remote, deployer).await;
        assert_confined(other, &trusted, &remote, deployer).await;
        let heir = create(site, &manager.secret, &local("global-management")).await;
        assert_confined(site, &heir, "", deployer).await;
    }
}
