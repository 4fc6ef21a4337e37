//! Many clients at once. `make long NAME=bench BENCH=--zookeeper-api` measures the same cases at their full size.

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use zookeeper_proto::{Client, ClientError, ConnectRequest, CreateMode, ErrorCode};

use super::ensemble::Ensemble;
use crate::etcd::harness::{ETCD_PORT, Endpoint};
use crate::harness::{Http, until};

const LIMIT: Duration = Duration::from_mins(1);
const SESSIONS: usize = 200;
/// Concurrent writers of each protocol.
const WRITERS: usize = 4;

/// Connects, creates the session's node if the session is new, and checks that the session owns it.
/// An election may close the connection at any step, so all steps are retried.
async fn owner(address: SocketAddr, request: ConnectRequest) -> Client {
    let attempt = || async {
        let mut client = Client::connect_with(address, &request).await?;
        let id = client.session().session_id;
        let path = format!("/{id}");
        if request.session_id == 0 {
            client.create(&path, b"", CreateMode::Ephemeral).await?;
        }
        assert_eq!(client.exists(&path).await?.map(|stat| stat.ephemeral_owner), Some(id));
        Ok::<_, ClientError>(client)
    };
    let probe = || async {
        let outcome = timeout(LIMIT, attempt()).await.expect("the server answers or closes");
        outcome.inspect_err(|error| assert_ne!(error.code(), Some(ErrorCode::SessionExpired))).ok()
    };
    until("a client has its session", LIMIT, probe).await.0
}

#[tokio::test]
async fn all_sessions_of_a_killed_leader_move_at_once_and_keep_their_nodes() {
    let mut ensemble = Ensemble::start(3, &["zookeeper { max_connections_per_client = 0 }"]).await;
    ensemble.cluster.wait_for_voters().await;
    let leader = ensemble.leader().await;
    let mut others = ensemble.addresses();
    let first = others.remove(leader);
    let clients = join_all((0..SESSIONS).map(|_| owner(first, ConnectRequest::new(40_000)))).await;

    ensemble.kill(leader).await;
    let moves = clients.iter().zip(others.iter().cycle());
    let moved = join_all(moves.map(|(client, next)| owner(*next, client.resumption()))).await;
    for (before, after) in clients.iter().zip(&moved) {
        assert_eq!(before.session().session_id, after.session().session_id);
    }
}

async fn create_lease(http: &Http) -> String {
    let created = http.put_ok("/v1/session/create", r#"{"TTL":"5s","NodeChecks":[]}"#).await;
    created["ID"].as_str().expect("a session has an id").to_owned()
}

/// Renews a lease until a younger one without renewals has ended.
async fn outlive_a_lease(http: &Http) {
    let renew = format!("/v1/session/renew/{}", create_lease(http).await);
    let abandoned = format!("/v1/session/info/{}", create_lease(http).await);
    let probe = || async {
        let has_ended = http.get(&abandoned).await.text() == "[]";
        http.put_ok(&renew, "").await;
        has_ended.then_some(())
    };
    until("the lease without renewals ends", LIMIT, probe).await;
}

#[tokio::test]
async fn three_protocols_write_together_and_a_renewed_lease_stays() {
    let ensemble = Ensemble::start(1, &[ETCD_PORT, "session_ttl_min = \"1s\""]).await;
    let (http, endpoint) =
        (ensemble.cluster.http_clients().remove(0), Endpoint::of(ensemble.server(0)));
    endpoint.wait_until_ready().await;
    let is_done = Cell::new(false);
    // All protocols use the same name, and each must read back its own value.
    let writer = async |number: usize| {
        let (key, etcd) = (format!("/key{number}"), endpoint.connect().await);
        let mut client = Client::connect(ensemble.address(0)).await.unwrap();
        client.create(&key, b"", CreateMode::Persistent).await.unwrap();
        let path = format!("/v1/kv{key}");
        for round in 1..i32::MAX {
            let [first, second, third] = ["a", "b", "c"].map(|name| format!("{name}{round}"));
            let (stat, _, _) = tokio::join!(
                client.set(&key, first.as_bytes()),
                etcd.put(&key, &second),
                http.put_ok(&path, &third)
            );
            assert_eq!(stat.unwrap().version, round);
            assert_eq!(client.get(&key).await.unwrap().0, first);
            assert_eq!(etcd.get(&key).await.unwrap().value, second);
            assert_eq!(http.get(&format!("{path}?raw")).await.text(), third);
            if is_done.get() {
                break;
            }
        }
    };
    let lease = async {
        outlive_a_lease(&http).await;
        is_done.set(true);
    };
    let writers = timeout(LIMIT * 2, join_all((0..WRITERS).map(&writer)));
    tokio::join!(writers, lease).0.expect("every write is answered");
}
