//! Every route, as every kind of caller.

use portolan::http::{RouteText, routes};
use tempfile::TempDir;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpStream, UnixStream};

use super::fleet::{LIMIT, Member, SERVER, without_secret};
use crate::endpoints::{FLEET_ROUTES, is_open};
use crate::harness::{Agent, Role, free_address, is_consul, skip, until};

/// The routes that a user without the right to use Docker may only read.
const OF_OPERATORS: [&str; 9] = [
    "/v1/agent/join/",
    "/v1/agent/leave",
    "/v1/agent/force-leave/",
    "/v1/agent/reload",
    "/v1/agent/token/",
    "/v1/operator/",
    "/v1/internal/network",
    "/v1/internal/verify",
    "/v1/snapshot",
];

/// The routes that such a user may not use at all, because they write, or show keys, labels or the output of checks.
const OF_CLIENTS: [&str; 24] = [
    "/v1/agent/check",
    "/v1/agent/health/",
    "/v1/agent/maintenance",
    "/v1/agent/monitor",
    "/v1/agent/service",
    "/v1/catalog/connect/",
    "/v1/catalog/deregister",
    "/v1/catalog/node-services/",
    "/v1/catalog/node/",
    "/v1/catalog/register",
    "/v1/catalog/service",
    "/v1/coordinate/update",
    "/v1/event/",
    "/v1/health/checks/",
    "/v1/health/connect/",
    "/v1/health/node/",
    "/v1/health/service/",
    "/v1/health/state/",
    "/v1/kv/",
    "/v1/operator/keyring",
    "/v1/query",
    "/v1/session/",
    "/v1/snapshot",
    "/v1/txn",
];

#[tokio::test]
async fn only_the_admin_socket_of_a_server_answers_the_routes_of_administrators() {
    if is_consul() {
        return;
    }
    let first = Member::create("s1").await;
    let line = first.line().await;
    let guest = Member::prepare("g1", &["join", without_secret(&line)], &[]).await.started();
    let (second, agent, other) = tokio::join!(
        Member::join("s2", &line, &[SERVER]),
        Member::join("a1", &line, &[]),
        Member::join("a2", &line, &[])
    );
    guest.wait_for(&["status"], "node approve g1").await;

    let mut all: Vec<_> = routes().collect();
    // The agent ends after this one, so each caller has its own.
    all.sort_by_key(|route| route.path == "/v1/agent/leave");
    let mut wrong = Vec::new();
    for (member, has_socket) in
        [(&guest, true), (&agent, false), (&other, true), (&second, false), (&first, true)]
    {
        let is_administrator = has_socket && member.agent.name() == "s1";
        for route in &all {
            let is_fleet = FLEET_ROUTES.contains(&route.path);
            assert_ne!(is_fleet, is_open(route), "who may send {} {}?", route.method, route.path);
            let answer = if has_socket {
                send(UnixStream::connect(member.socket()).await.unwrap(), route).await
            } else {
                send(TcpStream::connect(member.agent.http().address()).await.unwrap(), route).await
            };
            // The permissions of Docker's socket guard this one.
            let is_guarded = route.path == "/v1/internal/network-attach/";
            if !is_guarded && is_refusal(&answer) != (is_fleet && !is_administrator) {
                wrong.push((member.agent.name(), route.method, route.path, answer));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
async fn a_local_user_without_docker_only_reads_about_hosts() {
    if is_consul() || !nix::unistd::geteuid().is_root() {
        return skip("local user", "it needs Portolan, and root to act as another user");
    }
    let start = async |name, words: &[&str]| {
        let Member { agent, config } = Member::prepare(name, words, &[]).await;
        let engine = format!("unix://{}/no-docker.sock", config.path().display());
        let member = Member { agent: agent.with_variable("DOCKER_HOST", engine), config }.started();
        member.wait_until_confirmed().await;
        until_reload_is(&member, 403).await;
        member
    };
    let mut server = start("s1", &["create"]).await;
    let mut agent = start("a1", &["join", &server.line().await]).await;
    for member in [&agent, &server] {
        for route in routes() {
            let RouteText { method, path, .. } = route;
            let is_refused = FLEET_ROUTES.contains(&path)
                || (method != "OPTIONS" && OF_CLIENTS.iter().any(|start| path.starts_with(start)))
                || (method != "GET" && path.contains("/acl/") && path != "/v1/acl/login")
                || (method != "GET" && OF_OPERATORS.iter().any(|start| path.starts_with(start)));
            let answer = send(connect_as_nobody(member).await.unwrap(), &route).await;
            assert_eq!(is_refusal(&answer), is_refused, "{method} {path}: {answer:?}");
        }
    }

    // The agent runs as root, and another machine may be able to give it a check.
    let url = format!("http://{}/v1/agent/leave", agent.agent.http().address());
    let check = serde_json::json!({"Name": "c", "HTTP": url, "Method": "PUT", "Interval": "1s"});
    agent.send("", "PUT", "/v1/agent/check/register", &check.to_string()).await;
    agent.wait_for(&["status"], "403 Forbidden").await;
    agent.send("", "PUT", "/v1/agent/check/deregister/c", "").await;

    let (code, text) = server.admin(&["secure", "-no-local-users", "-yes"]).await;
    assert!(code == 1 && text.contains("portolan-clients"), "{text}");

    // The limit holds after a start without a server.
    server.agent.kill().await;
    agent.agent.kill().await;
    until_reload_is(&agent.started(), 403).await;
}

#[tokio::test]
async fn a_conversion_closes_the_port_for_local_users() {
    if is_consul() || !nix::unistd::geteuid().is_root() {
        return skip("local user", "it needs Portolan, and root to act as another user");
    }
    let config = TempDir::new().unwrap();
    let key = r#"encrypt = "cG9ydG9sYW4gdGVzdCBrZXkgbnVtYmVyIG9uZSAhISE=""#;
    let agent =
        Agent::new("s1", free_address(), &Role::Server { expect: 1, join: Vec::new() }, &[key]);
    let engine = format!("unix://{}/no-docker.sock", config.path().display());
    let mut server = Member { agent: agent.with_variable("DOCKER_HOST", engine), config }.started();
    server.agent.wait_until_ready().await;
    let read = routes().find(|route| route.path == "/v1/kv/").unwrap();
    assert_eq!(send(connect_as_nobody(&server).await.unwrap(), &read).await.0, 404);

    assert!(server.run(&["secure", "-yes"]).await.contains("portolan-clients"));
    assert_eq!(send(connect_as_nobody(&server).await.unwrap(), &read).await.0, 403);
    assert!(server.run(&["status", "-json"]).await.contains(r#""TrafficUndecided": true"#));
    server.run(&["secure", "-traffic=false", "-yes"]).await;
    assert!(server.run(&["status", "-json"]).await.contains(r#""TrafficUndecided": false"#));
}

async fn connect_as_nobody(member: &Member) -> Option<TcpStream> {
    member.agent.http().connect_as_nobody().await
}

async fn until_reload_is(member: &Member, status: u16) {
    let route = routes().find(|route| route.path == "/v1/agent/reload").unwrap();
    let probe = || async {
        (send(connect_as_nobody(member).await?, &route).await.0 == status).then_some(())
    };
    until(&format!("a user's reload gets {status}"), LIMIT, probe).await;
}

/// Consul also has status 403 for a token or a policy that doesn't exist.
fn is_refusal((status, text): &(u16, String)) -> bool {
    *status == 403 && !text.ends_with("ACL not found")
}

/// Returns the status, and with 403 also the text.
async fn send(mut stream: impl AsyncRead + AsyncWrite + Unpin, route: &RouteText) -> (u16, String) {
    let name = if route.path.ends_with('/') { "x" } else { "" };
    let RouteText { method, path, .. } = route;
    let request =
        format!("{method} {path}{name} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let (mut stream, mut text) = (BufReader::new(stream), String::new());
    stream.read_line(&mut text).await.unwrap();
    let status = text.split(' ').nth(1).and_then(|status| status.parse().ok()).expect(path);
    if status == 403 {
        stream.read_to_string(&mut text).await.unwrap();
    }
    (status, text)
}
