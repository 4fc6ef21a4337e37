//! Every route, as every kind of caller.

use portolan::http::{RouteText, routes};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpStream, UnixStream};

use super::fleet::{Member, SERVER, without_secret};
use crate::endpoints::{FLEET_ROUTES, is_open};
use crate::harness::is_consul;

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
