//! Every route with no token, a wrong one, one for a project, a reading, a writing and a managing one. Each
//! comes to a host, and over a link from another datacenter.

use portolan::http::{RouteText, routes};
use serde_json::json;

use super::fleet::Member;
use crate::datacenters::sites::Site;
use crate::endpoints::FLEET_ROUTES;
use crate::harness::{Agent, is_consul};

/// The kinds of callers. Each one may do all that those before it may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Wrong,
    Without,
    /// `token_projects` has what it may do over HTTPS.
    OneProject,
    Reading,
    Writing,
    Managing,
    /// No token on a plain port.
    Nobody,
}
use Rank::{Managing, Nobody, OneProject, Reading, Without, Writing, Wrong};

/// Each stored name has this word, and no caller without a right may see it.
const WORD: &str = "hush";

/// The lowest rank that is not refused. A route that is not named here needs a right.
fn needed(RouteText { method, path, .. }: &RouteText) -> Rank {
    let is = |all: &[&str]| all.iter().any(|start| path.starts_with(start));
    let of_the_mesh = [
        "/v1/agent/connect/",
        "/v1/health/ingress/",
        "/v1/catalog/gateway-services/",
        "/v1/config",
        "/v1/connect/",
        "/v1/discovery-chain/",
        "/v1/internal/ui/",
    ];
    let lists = [
        "/v1/catalog/",
        "/v1/health/",
        "/v1/session/",
        "/v1/coordinate/",
        "/v1/event/list",
        "/v1/agent/members",
        "/v1/agent/services",
        "/v1/agent/checks",
    ];
    match *method {
        _ if FLEET_ROUTES.contains(path) || is(&["/v1/acl/bootstrap"]) => Nobody,
        // They need a JWT, or the token of a login.
        _ if is(&["/v1/acl/login", "/v1/acl/logout"]) => Nobody,
        // It needs the right to use Docker, which the user of this test has.
        _ if is(&["/v1/internal/network-attach/"]) => Wrong,
        "OPTIONS" => Wrong,
        _ if is(&["/v1/internal/datacenters"]) => Reading,
        _ if is(&of_the_mesh)
            || is(&["/ui/", "/v1/status/", "/v1/agent/version", "/v1/acl/replication"])
            || path.ends_with("/datacenters") =>
        {
            Wrong
        }
        _ if is(&["/v1/internal/acl/authorize"]) => Without,
        _ if is(&["/v1/acl/token/self"]) => OneProject,
        _ if is(&["/v1/coordinate/node/"]) => Reading,
        _ if is(&["/v1/acl/", "/v1/snapshot"]) => Managing,
        "GET" if is(&lists) || *path == "/v1/query" => Without,
        "GET" => Reading,
        _ => Writing,
    }
}

/// What the requests name.
struct Fixture {
    node: String,
    session: String,
    query: String,
    /// The ids of a token, a policy and a role.
    records: [String; 3],
}

impl Fixture {
    async fn make(server: &Member, member: &Member, name: &str) -> Self {
        let node = member.agent.name().to_owned();
        let service =
            json!({"Name": WORD, "Check": {"CheckID": WORD, "TTL": "1h", "Status": "passing"}});
        member.ask("PUT", "/v1/agent/service/register", &service).await;
        member.ask("PUT", &format!("/v1/event/fire/{WORD}"), &json!(1)).await;
        server.ask("PUT", &format!("/v1/kv/{WORD}"), &json!(1)).await;
        let session = server.ask("PUT", "/v1/session/create", &json!({"Name": WORD})).await;
        let query = json!({"Name": format!("{WORD}-{name}"), "Service": {"Service": WORD}});
        let query = server.ask("POST", "/v1/query", &query).await;
        let token = server.token(name, "").await;
        let role = server.ask("PUT", "/v1/acl/role", &json!({"Name": name})).await;
        let [session, query, role] =
            [session, query, role].map(|it| it["ID"].as_str().unwrap().to_owned());
        Self { node, session, query, records: [token.accessor, token.policy, role] }
    }

    /// A path and a body that get as far as the decision.
    fn request(&self, RouteText { method, path, .. }: &RouteText) -> (String, String) {
        let [token, policy, role] = &self.records;
        let rest = match *path {
            "/v1/session/node/" => "s1",
            "/v1/health/state/" => "any",
            "/v1/query/" => &self.query,
            "/v1/acl/token/" => token,
            "/v1/acl/policy/" => policy,
            "/v1/acl/role/" => role,
            "/v1/acl/policy/name/" => "global-management",
            "/v1/agent/token/" => "replication",
            "/v1/agent/join/" => "127.0.0.1:1",
            _ if path.starts_with("/v1/session/") && path.ends_with('/') => &self.session,
            _ if path.contains("/node") && path.ends_with('/') => &self.node,
            _ if path.ends_with('/') => WORD,
            _ => "",
        };
        let body = match *path {
            _ if *method == "GET" => return (format!("{path}{rest}"), String::new()),
            "/v1/txn" => json!([{"KV": {"Verb": "set", "Key": WORD}}]),
            "/v1/catalog/register" => json!({"Node": "other", "Address": "192.0.2.1"}),
            "/v1/catalog/deregister" => json!({"Node": "other"}),
            "/v1/query" | "/v1/query/" => json!({"Name": "other", "Service": {"Service": WORD}}),
            "/v1/coordinate/update" => {
                json!({"Node": self.node, "Coord": {"Vec": [0, 0, 0, 0, 0, 0, 0, 0]}})
            }
            "/v1/agent/service/register" => json!({"Name": "other"}),
            "/v1/agent/check/register" => json!({"Name": "other", "TTL": "1h"}),
            "/v1/agent/check/update/" => json!({"Status": "passing"}),
            "/v1/acl/binding-rule" | "/v1/acl/binding-rule/" => json!({"BindType": "role"}),
            "/v1/internal/acl/authorize" => json!([]),
            _ => json!({}),
        };
        (format!("{path}{rest}?enable=false"), body.to_string())
    }
}

fn rules(level: &str) -> String {
    let named = ["agent", "event", "key", "node", "query", "service", "session"];
    let named = named.map(|kind| format!("{kind}_prefix \"\" {{ policy = \"{level}\" }}"));
    format!("operator = \"{level}\"\nkeyring = \"{level}\"\n{}", named.join("\n"))
}

#[tokio::test]
async fn each_token_gives_only_its_rights_on_each_route() {
    if is_consul() {
        return;
    }
    let server = Member::create("s1").await;
    let line = server.line().await;
    let (agent, other, far) = tokio::join!(
        Member::join("a1", &line, &[]),
        Member::join("a2", &line, &[]),
        Site::start("far", &[])
    );
    let managing = server.ask("PUT", "/v1/acl/bootstrap", &json!({})).await;
    let callers = [
        (Wrong, "0b7f2a4e-58c1-4c7e-9d0a-3f6e1b2c4d5e".to_owned()),
        (Without, String::new()),
        (OneProject, server.token("shop", r#"deploy "shop" { policy = "write" }"#).await.secret),
        (Reading, server.token("reading", &rules("read")).await.secret),
        (Writing, server.token("writing", &rules("write")).await.secret),
        (Managing, managing["SecretID"].as_str().unwrap().to_owned()),
    ];

    let mut all: Vec<_> = routes().collect();
    // What removes a record comes after its other routes, and the agent ends after the last one.
    all.sort_by_key(|it| {
        let removes = ["deregister", "destroy"].iter().any(|word| it.path.contains(word));
        let is_service = it.path == "/v1/agent/service/deregister/";
        (it.path == "/v1/agent/leave", is_service, removes || it.method == "DELETE")
    });
    far.run(&["datacenter", "link", &server.invitation().await]).await;
    far.wait_until_reaches("dc1").await;
    let mut wrong = link_without_tokens(&server, far.server(), &all).await;
    server.run(&["secure", "-acl", "-yes"]).await;
    wrong.extend(link_with_tokens(&server, far.server(), &all, &callers).await);
    server.run(&["datacenter", "unlink", "far"]).await;
    // The last caller of each host stops it.
    for (member, last) in [(&other, Writing), (&agent, Managing), (&server, Managing)] {
        member.wait_for_deny().await;
        let fixture = Fixture::make(&server, member, member.agent.name()).await;
        for (route, (rank, token)) in
            all.iter().flat_map(|it| callers.iter().map(move |caller| (it, caller)))
        {
            if route.path == "/v1/agent/leave" && *rank >= Writing && *rank != last {
                continue;
            }
            let (status, text) = send(&member.agent, token, route, fixture.request(route)).await;
            if !is_right(route, *rank, status, &text) {
                wrong.push(format!(
                    "{} {rank:?} {} {}: {status} {text}",
                    member.agent.name(),
                    route.method,
                    route.path
                ));
            }
            assert!(status == 200 || token.is_empty() || !text.contains(token), "{text}");
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn is_right(route: &RouteText, rank: Rank, status: u16, text: &str) -> bool {
    let is_refused = status == 403 || (route.path == "/v1/txn" && status == 409);
    // These routes have no data, and say so to each caller that has any token.
    let is_absent = route.path.starts_with("/v1/acl/") && status == 410;
    let shows_too_much = rank < Reading && status == 200 && text.contains(WORD);
    // The permissions of Docker's socket guard this route, and only root surely has them.
    let is_guarded =
        route.path == "/v1/internal/network-attach/" && !nix::unistd::geteuid().is_root();
    (is_refused == (rank < needed(route)) || is_absent || is_guarded) && !shows_too_much
}

/// Sends a request for `dc1` to an agent of another datacenter. Returns `None` for a route that ignores `dc`, and
/// for one that rightly refuses to leave its datacenter.
async fn send_over_link(
    far: &Agent,
    token: &str,
    route: &RouteText,
    fixture: &Fixture,
) -> Option<(u16, String)> {
    let is = |all: &[&str]| all.iter().any(|start| route.path.starts_with(start));
    if route.method == "OPTIONS"
        || !is(&["/v1/"])
        || is(&["/v1/agent/", "/v1/event/list", "/v1/operator/keyring"])
    {
        return None;
    }
    let (path, mut body) = fixture.request(route);
    let path = format!("{}?dc=dc1", path.trim_end_matches("?enable=false"));
    let path = if is(&["/v1/operator/raft/peer"]) { format!("{path}&id=unknown") } else { path };
    if route.method == "PUT" && is(&["/v1/catalog/"]) {
        body = body.replacen('{', r#"{"Datacenter": "dc1","#, 1);
    }
    let (status, text) = send(far, token, route, (path, body)).await;
    if is(&["/v1/internal/"]) && !is(&["/v1/internal/acl/", "/v1/internal/ui/"]) {
        assert!(matches!(status, 400 | 403), "{} crosses a link: {status} {text}", route.path);
        return None;
    }
    Some((status, text))
}

/// While tokens don't count, a link has the rights of a local user. Returns the answers that differ.
async fn link_without_tokens(server: &Member, far: &Agent, all: &[RouteText]) -> Vec<String> {
    let (fixture, mut wrong) = (Fixture::make(server, server, "open").await, Vec::new());
    for route @ RouteText { method, path, .. } in all {
        let Some((status, text)) = send_over_link(far, "", route, &fixture).await else { continue };
        let is_of_operators =
            *method != "GET" && (path.starts_with("/v1/operator/") || *path == "/v1/snapshot");
        let is_right = if is_of_operators {
            status == 403
        } else if path.contains("/acl/") && needed(route) > Wrong {
            status != 200 || text == "[]"
        } else {
            status != 403
        };
        wrong.extend((!is_right).then(|| format!("link {method} {path}: {status} {text}")));
    }
    wrong
}

/// Tokens don't count at `far`, so only `server` can refuse. Returns the wrong answers.
async fn link_with_tokens(
    server: &Member,
    far: &Agent,
    all: &[RouteText],
    callers: &[(Rank, String)],
) -> Vec<String> {
    let (fixture, mut wrong) = (Fixture::make(server, server, "link").await, Vec::new());
    for route @ RouteText { method, path, .. } in all {
        for (rank, token) in callers {
            let Some((status, text)) = send_over_link(far, token, route, &fixture).await else {
                continue;
            };
            if !is_right(route, *rank, status, &text) {
                wrong.push(format!("link {rank:?} {method} {path}: {status} {text}"));
            }
        }
    }
    wrong
}

/// Returns the status, and the body unless it has no end.
async fn send(
    agent: &Agent,
    token: &str,
    route: &RouteText,
    (path, body): (String, String),
) -> (u16, String) {
    let url = format!("http://{}{path}", agent.http().address());
    let client = base::http_client::builder().build().unwrap();
    let request = client.request(route.method.parse().unwrap(), url).bearer_auth(token).body(body);
    let answer = request.send().await.expect(&path);
    let status = answer.status().as_u16();
    let is_endless = status == 200 && (path.ends_with("/monitor") || path.ends_with("/stream"));
    (status, if is_endless { String::new() } else { answer.text().await.unwrap() })
}
