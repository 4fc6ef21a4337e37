//! A client that exceeds a limit or breaks the protocol harms no other client.

use tokio::time::timeout;
use zookeeper_proto::CreateMode::Persistent;
use zookeeper_proto::{Client, ErrorCode, OpResult, Request, Response, SetWatches};

use super::ensemble::Ensemble;
use super::sessions::{LIMIT, assert_closed};
use super::watches::{get, set};
use crate::harness::until;

async fn assert_logged(ensemble: &Ensemble, text: &str) {
    until(text, LIMIT, || async { ensemble.server(0).logged(text).pop() }).await;
}

#[tokio::test]
async fn a_bad_request_ends_only_its_connection_and_the_log_says_why() {
    let options =
        "zookeeper { max_request_bytes = 4096, max_watches = 1, max_connections_per_client = 8 }";
    let ensemble = Ensemble::start(1, &[options]).await;
    let address = ensemble.address(0);
    let mut bystander = Client::connect(address).await.unwrap();
    let mut client = Client::connect(address).await.unwrap();
    let session = client.resumption();
    let resume = async || Client::connect_with(address, &session).await.unwrap();

    assert_eq!(client.create("/large", &[0; 4096], Persistent).await.unwrap_err().code(), None);
    assert_logged(&ensemble, "/large").await;
    for (frame, cause) in [(&[0, 0, 0, 1, 0][..], "ends in the middle"), (&[255; 4], "is negative")]
    {
        client = resume().await;
        client.send(&set("/"));
        client.send_raw(frame);
        client.reply().await.unwrap().result.unwrap();
        assert_closed(&mut client).await;
        assert_logged(&ensemble, cause).await;
    }

    client = resume().await;
    let reconfig = Request::Reconfig {
        joining: String::new(),
        leaving: "1".into(),
        members: String::new(),
        config_id: -1,
    };
    assert!(client.call(&reconfig).await.unwrap_err().code().is_some());
    assert_logged(&ensemble, "reconfig is not supported").await;
    assert_eq!(
        client.call(&Request::Unknown(500)).await.unwrap_err().code(),
        Some(ErrorCode::Unimplemented)
    );
    assert_closed(&mut client).await;

    client = resume().await;
    // The watches of a client that reconnects may exceed the limit for a request.
    let watches = SetWatches {
        relative_zxid: i64::MAX,
        data: vec!["/".into(); 1000],
        ..SetWatches::default()
    };
    client.call(&Request::SetWatches(Box::new(watches))).await.unwrap();
    client.call(&get("/", true)).await.unwrap();
    assert_eq!(
        client.call(&get("/zookeeper", true)).await.unwrap_err().code(),
        Some(ErrorCode::SystemError)
    );
    client.send(&Request::SetWatches(Box::new(SetWatches {
        exist: vec!["/a".into()],
        ..SetWatches::default()
    })));
    assert_closed(&mut client).await;

    let mut crowd = Vec::new();
    while let Ok(another) = Client::connect(address).await {
        crowd.push(another);
        assert!(crowd.len() < 8);
    }
    assert_logged(&ensemble, "limit of 8 connections").await;
    drop(crowd);
    until("there is room again", LIMIT, || async { Client::connect(address).await.ok() }).await;
    assert_eq!(bystander.children("/").await.unwrap(), ["zookeeper"]);
}

#[tokio::test]
async fn a_slow_reader_is_held_back_and_gets_every_reply() {
    let ensemble = Ensemble::start(1, &[]).await;
    let mut other = Client::connect(ensemble.address(0)).await.unwrap();
    let mut slow = Client::connect(ensemble.address(0)).await.unwrap();
    other.create("/large", &vec![1; 1_000_000], Persistent).await.unwrap();
    let many = Request::MultiRead(vec![get("/large", false); 100]);
    assert_eq!(other.call(&many).await.unwrap_err().code(), Some(ErrorCode::BadArguments));
    let two = Request::MultiRead(vec![get("/none", false), get("/", false)]);
    let Response::Multi(results) = other.call(&two).await.unwrap() else { panic!("no results") };
    assert!(matches!(results[..], [OpResult::Failed(ErrorCode::NoNode), OpResult::Data(..)]));

    // The replies are more than the kernel buffers, and the writes more than one batch takes.
    for _ in 0..100 {
        slow.send(&get("/large", false));
    }
    for _ in 0..5000 {
        slow.send(&set("/"));
    }
    // Like kazoo, the client reads nothing while it sends.
    let long = get(&format!("/{}", "a".repeat(1_000_000)), false);
    for _ in 0..16 {
        slow.send(&long);
    }
    timeout(LIMIT, slow.flush()).await.expect("the server reads on").unwrap();
    slow.reply().await.unwrap();
    assert_eq!(other.set("/", b"").await.unwrap().version, 1);
    for _ in 1..100 {
        slow.reply().await.unwrap().result.unwrap();
    }
    for version in 2..5002 {
        let result = slow.reply().await.unwrap().result;
        assert!(
            matches!(result, Ok(Response::Stat(stat)) if stat.version == version),
            "{result:?}"
        );
    }
}
