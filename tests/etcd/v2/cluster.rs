//! The v2 API on several servers, and at its limits.

use futures::{StreamExt as _, stream};

use super::requests::{Waiting, expect};
use crate::etcd::harness::{Endpoint, Release, one_server, three_servers};

#[tokio::test]
async fn waits_see_other_servers_and_the_history_survives_a_restart() {
    let Some(release) = Release::v3_4() else { return };
    let mut cluster = three_servers(&[]).await;
    let followers = cluster.followers().await;
    let [first, second] = [0, 1].map(|number| Endpoint::of(&cluster.servers[followers[number]]));
    let etcdctl = release.etcdctl(first).v2().with(&["--no-sync"]);
    assert_eq!(etcdctl.ok(&["member", "list"]).await.matches("isLeader=false").count(), 2);
    assert_eq!(etcdctl.ok(&["set", "/folder/key", "one"]).await, "one");

    let mut waiting = Waiting::begin(second, "/folder/key", "waitIndex=5").await;
    assert_eq!(expect(&second.http(), 200, "GET /stats/store").await.json()["watchers"], 1);
    etcdctl.ok(&["updatedir", "--ttl=1", "/folder"]).await;
    let expiry = waiting.next().await.unwrap();
    assert_eq!([&expiry["action"], &expiry["node"]["key"]], ["expire", "/folder"]);
    assert_eq!(waiting.next().await, None);
    expect(&first.http(), 404, "GET /keys/folder?quorum=true").await;

    cluster.servers[followers[1]].kill().await;
    cluster.servers[followers[1]].start();
    second.wait_until_ready().await;
    let mut stream = Waiting::begin(second, "/folder/key", "waitIndex=1&stream=true").await;
    assert_eq!(stream.next().await.unwrap()["node"]["value"], "one");
    assert_eq!(stream.next().await, Some(expiry));
}

#[tokio::test]
async fn large_trees_are_listed_and_limits_are_reported() {
    let server = one_server(&["etcd { quota_bytes = 2500000 }"]).await;
    let http = &Endpoint::of(&server).http();
    let post = |_| async move { drop(expect(http, 201, "POST /keys/queue value=job").await) };
    stream::iter(0..1100).for_each_concurrent(20, post).await;
    let listing = expect(http, 200, "GET /keys/queue").await.json();
    assert_eq!(listing["node"]["nodes"].as_array().unwrap().len(), 1100);
    let cleared = expect(http, 400, "GET /keys/queue?wait=true&waitIndex=5").await.json();
    assert_eq!(cleared["cause"], "the requested history has been cleared [104/5]");

    expect(http, 201, &format!("PUT /keys{}", "/d".repeat(256))).await;
    expect(http, 400, &format!("PUT /keys{}", "/e".repeat(257))).await;
    assert_eq!(
        expect(http, 200, "GET /keys/d?recursive=true").await.text().matches("key").count(),
        256
    );
    let value = "v".repeat(1536 * 1024);
    expect(http, 400, &format!("PUT /keys/one value={value}v")).await;
    expect(http, 201, &format!("PUT /keys/one value={value}")).await;
    expect(http, 500, &format!("PUT /keys/two value={value}")).await;
    expect(http, 200, "DELETE /keys/one").await;
    expect(http, 201, &format!("PUT /keys/two value={value}")).await;
}
