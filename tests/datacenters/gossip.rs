//! Events and gossip keys across links.

use serde_json::{Value, json};

use super::sites::{LIMIT, Site};
use crate::harness::{is_consul, until};

const OLD: &str = "AAAAAAAAAAAAAAAAAAAAAA==";
const NEW: &str = "AQEBAQEBAQEBAQEBAQEBAQ==";
const OTHER: &str = "AgICAgICAgICAgICAgICAg==";

async fn start(name: &str, key: &str) -> Site {
    Site::start(name, &[&format!("encrypt = \"{key}\"")]).await
}

/// The name and the keys of each pool.
async fn pools(site: &Site, query: &str) -> Value {
    let reply = site.http().get(&format!("/v1/operator/keyring{query}")).await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    let pool = |row: &Value| {
        let name = if row["WAN"] == true { "WAN" } else { row["Datacenter"].as_str().unwrap() };
        (name.to_owned(), row["Keys"].clone())
    };
    Value::Object(reply.json().as_array().unwrap().iter().map(pool).collect())
}

#[tokio::test]
async fn events_reach_any_linked_site_and_keys_only_those_that_share_one() {
    if is_consul() {
        return;
    }
    let (first, mut second, mut apart) =
        tokio::join!(start("dc1", OLD), start("dc2", OLD), start("dc3", OTHER));
    first.join_wan(&second).await;
    apart.link(&second).await;
    first.wait_until_reaches("dc3").await;

    let fired = first.http().put_ok("/v1/event/fire/deploy?dc=dc3", "v2").await;
    let is_listed = || async {
        (apart.http().get("/v1/event/list").await.json()[0]["ID"] == fired["ID"]).then_some(())
    };
    until("dc3 lists the event", LIMIT, is_listed).await;
    for site in [&first, &second] {
        assert_eq!(site.http().get("/v1/event/list").await.text(), "[]");
    }
    assert_eq!(first.http().put("/v1/event/fire/portolan:restored?dc=dc2", "").await.status, 403);
    assert_eq!(
        first.http().put("/v1/event/fire/e?dc=dc9", "").await.text(),
        "No path to datacenter"
    );

    assert_eq!(pools(&first, "").await, json!({"WAN": {OLD: 2}, "dc1": {OLD: 1}, "dc2": {OLD: 1}}));
    for (flag, key) in [("-install", NEW), ("-use", NEW), ("-remove", OLD)] {
        first.run(&["keyring", flag, key]).await;
    }
    assert_eq!(pools(&apart, "").await, json!({"WAN": {OTHER: 1}, "dc3": {OTHER: 1}}));
    // An invited site has no part in the keys, so its failure doesn't matter.
    apart.kill().await;
    assert_eq!(
        pools(&second, "").await,
        json!({"WAN": {NEW: 2}, "dc1": {NEW: 1}, "dc2": {NEW: 1}})
    );

    second.kill().await;
    let failed = first.http().get("/v1/operator/keyring").await;
    assert!(failed.status == 500 && failed.text().contains("dc2 (LAN) error"), "{}", failed.text());
    assert_eq!(pools(&first, "?local-only=true").await, json!({"dc1": {NEW: 1}}));
    second.restart().await;
    first.wait_until_reaches("dc2").await;
}
