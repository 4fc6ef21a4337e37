//! The alerts about the quotas of etcd and ZooKeeper reach a webhook. Only a secure cluster sends alerts.

use std::sync::Arc;

use parking_lot::Mutex;
use portolan::lifecycle::Tasks;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use zookeeper_proto::{Client, CreateMode};

use super::fleet::{LIMIT, Member};
use crate::etcd::harness::{ETCD_PORT, Endpoint};
use crate::harness::{is_consul, until};
use crate::zookeeper::ensemble::{ZOOKEEPER_PORT, address_of, wait_for_port};

pub(crate) type Alerts = Arc<Mutex<Vec<Value>>>;

/// Returns the URL of a webhook that adds the alerts of each message to `alerts`.
pub(crate) async fn start_webhook(alerts: Alerts, tasks: &Tasks) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let webhook = axum::Router::new().fallback(move |body: String| {
        let message: Value = serde_json::from_str(&body).unwrap();
        alerts.lock().extend_from_slice(message["alerts"].as_array().unwrap());
        std::future::ready(())
    });
    tasks.spawn_until_shutdown(async { axum::serve(listener, webhook).await.unwrap() });
    url
}

async fn expect_alert(alerts: &Alerts, kind: &str, severity: &str, text: &str) {
    let find = || alerts.lock().iter().find(|alert| alert["kind"] == kind).cloned();
    let what = format!("the webhook gets {kind}");
    let (alert, _) = until(&what, LIMIT, || std::future::ready(find())).await;
    assert!(alert["state"] == "firing" && alert["severity"] == severity, "{alert}");
    assert!(alert["text"].as_str().unwrap().contains(text), "{alert}");
}

#[tokio::test]
async fn a_webhook_gets_the_warning_and_the_alarm_of_a_quota() {
    if is_consul() {
        return;
    }
    let (alerts, tasks) = (Alerts::default(), Tasks::new());
    let url = start_webhook(Arc::clone(&alerts), &tasks).await;
    let settings = [
        ETCD_PORT,
        "etcd { quota_bytes = 1000000 }",
        ZOOKEEPER_PORT,
        "zookeeper { quota_bytes = 1000000 }",
    ];
    let server = Member::prepare("s1", &["create"], &settings).await.started();
    server.wait_for(&["node", "ls"], "certified").await;
    let endpoint = Endpoint::of(&server.agent);
    endpoint.wait_until_ready().await;
    server.run(&["alert", "add", &url]).await;

    wait_for_port(address_of(&server.agent)).await;
    let mut tree = Client::connect(address_of(&server.agent)).await.unwrap();
    tree.create("/large", &vec![0; 992_000], CreateMode::Persistent).await.unwrap();

    // With less than a tenth of the quota free, the later alarm doesn't end by itself.
    endpoint.connect().await.put("large", &"x".repeat(950_000)).await;
    expect_alert(&alerts, "etcd_nearly_full", "warning", "has passed 70 %").await;
    let put = json!({"key": "YQ==", "value": "A".repeat(100_000)});
    assert!(endpoint.post("/v3/kv/put", &put).await.text().contains("space exceeded"));
    expect_alert(&alerts, "etcd_full", "critical", "refuses writes").await;
    expect_alert(&alerts, "zookeeper_full", "critical", "ZooKeeper refuses writes").await;
}
