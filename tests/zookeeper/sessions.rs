//! Sessions: the handshake, moves between servers, expiry, and interruptions that they survive.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use zookeeper_proto::{
    Client, ClientError, ConnectRequest, CreateMode, ErrorCode, EventKind, Request, xid,
};

use super::ensemble::{Ensemble, wait_for_port};
use super::watches::{get, set};
use crate::harness::until;

pub(super) const LIMIT: Duration = Duration::from_mins(1);

/// Asserts that the server closes the connection without sending anything more.
pub(super) async fn assert_closed(client: &mut Client) {
    let next = timeout(LIMIT, client.receive_raw()).await;
    assert!(matches!(next, Ok(Err(ClientError::Closed | ClientError::Io(_)))), "{next:?}");
}

/// Reconnects as real clients do, until the session answers with its ephemeral node.
async fn resume(address: SocketAddr, request: &ConnectRequest) -> Client {
    let probe = || async {
        let connected = Client::connect_with(address, request).await;
        let mut client = connected.inspect_err(|error| assert_eq!(error.code(), None)).ok()?;
        let owner = client.exists("/lock").await.ok()?.map(|stat| stat.ephemeral_owner);
        assert_eq!(owner, Some(request.session_id));
        Some(client)
    };
    until("the session is resumed", LIMIT, probe).await.0
}

#[tokio::test]
async fn handshakes_negotiate_and_only_silent_sessions_expire() {
    let ensemble = Ensemble::start(1, &[]).await;
    let address = ensemble.address(0);
    let connect = async |request| Client::connect_with(address, &request).await;
    let mut observer =
        connect(ConnectRequest { read_only: None, ..ConnectRequest::new(i32::MAX) }).await.unwrap();
    assert_eq!((observer.session().timeout_ms, observer.session().read_only), (40_000, None));
    let mut late = connect(ConnectRequest::new(12_000)).await.unwrap();

    let guess = ConnectRequest { password: Bytes::from_static(&[7; 16]), ..observer.resumption() };
    assert_eq!(connect(guess).await.unwrap_err().code(), Some(ErrorCode::SessionExpired));
    let ahead = ConnectRequest { last_zxid_seen: 1 << 60, ..observer.resumption() };
    assert!(matches!(connect(ahead).await, Err(ClientError::Closed)));

    // The session that pings is the older one, so without renewals it would end first.
    let mut alive = connect(ConnectRequest::new(-1)).await.unwrap();
    assert_eq!((alive.session().timeout_ms, alive.session().read_only), (4000, Some(false)));
    alive.create("/alive", b"", CreateMode::Ephemeral).await.unwrap();
    let mut silent = connect(ConnectRequest::new(4000)).await.unwrap();
    silent.create("/silent", b"", CreateMode::Ephemeral).await.unwrap();
    observer.call(&Request::Exists { path: "/silent".into(), watch: true }).await.unwrap();
    let event = loop {
        if let Ok(event) = timeout(Duration::from_millis(300), observer.event()).await {
            break event.unwrap();
        }
        if alive.call(&Request::Ping).await.is_err() {
            alive = connect(alive.resumption()).await.unwrap();
        }
    };
    assert_eq!(event.kind, EventKind::Deleted);
    // More than a third of the timeout has passed, so this ping can't be answered at once.
    for sent in [Request::WhoAmI, Request::Ping].map(|next| late.send(&next)) {
        assert_eq!(late.reply().await.unwrap().xid, sent);
    }
    assert_closed(&mut silent).await;
    assert_eq!(
        connect(silent.resumption()).await.unwrap_err().code(),
        Some(ErrorCode::SessionExpired)
    );
    assert!(observer.exists("/alive").await.unwrap().is_some());
    alive.call(&Request::CloseSession).await.unwrap();
    assert_closed(&mut alive).await;
    assert_eq!(observer.exists("/alive").await.unwrap(), None);
}

#[tokio::test]
async fn a_session_ends_if_its_client_closes_it_and_reads_no_replies() {
    let ensemble = Ensemble::start(1, &[]).await;
    let mut observer = Client::connect(ensemble.address(0)).await.unwrap();
    let mut hasty = Client::connect(ensemble.address(0)).await.unwrap();
    hasty.create("/lock", b"", CreateMode::Ephemeral).await.unwrap();
    observer.call(&get("/lock", true)).await.unwrap();
    for _ in 0..5 {
        hasty.send(&get("/", false));
        hasty.send(&set("/"));
    }
    hasty.send(&Request::CloseSession);
    hasty.flush().await.unwrap();
    drop(hasty);
    // The session would expire after 40 seconds.
    let event = timeout(Duration::from_secs(30), observer.event()).await;
    assert_eq!(event.expect("the session is closed").unwrap().kind, EventKind::Deleted);
}

#[tokio::test]
async fn a_session_survives_a_move_a_pause_an_election_and_a_restart() {
    let mut ensemble = Ensemble::start(3, &[]).await;
    let mut first = Client::connect(ensemble.address(0)).await.unwrap();
    first.create("/lock", b"", CreateMode::Ephemeral).await.unwrap();
    let long = first.resumption();
    let short = ConnectRequest { timeout_ms: 4000, ..long.clone() };
    let mut client = resume(ensemble.address(1), &short).await;
    assert_closed(&mut first).await;

    (0..3).for_each(|index| ensemble.server(index).pause());
    assert!(timeout(Duration::from_secs(6), client.event()).await.is_err());
    (0..3).for_each(|index| ensemble.server(index).resume());
    resume(ensemble.address(2), &long).await;

    let leader = ensemble.leader().await;
    let (survivor, third) = ((leader + 1) % 3, (leader + 2) % 3);
    resume(ensemble.address(leader), &short).await;
    ensemble.kill(leader).await;
    let mut client = resume(ensemble.address(survivor), &long).await;

    // Without a quorum, a ping overtakes the read, which never gets a stale answer.
    ensemble.kill(third).await;
    client.send(&Request::Exists { path: "/lock".into(), watch: false });
    client.send(&Request::Ping);
    assert_eq!(client.reply().await.unwrap().xid, xid::PING);
    assert_closed(&mut client).await;

    ensemble.kill(survivor).await;
    for server in &mut ensemble.cluster.servers {
        server.start();
    }
    wait_for_port(ensemble.address(survivor)).await;
    resume(ensemble.address(survivor), &long).await.delete("/lock").await.unwrap();
}
