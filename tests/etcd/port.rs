//! The port of etcd's API: gRPC and JSON on it, its health, and who may use it.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use etcd_proto::etcdserverpb::{PutRequest, RangeRequest};
use etcd_proto::health::health_client::HealthClient;
use etcd_proto::health::{HealthCheckRequest, HealthCheckResponse};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::{Code, Streaming};

use super::harness::{Channel, ETCD_PORT, Endpoint, one_server, three_servers};
use crate::harness::{Agent, DENY_BY_DEFAULT, Role, command, free_address, until};

const LIMIT: Duration = Duration::from_mins(1);

/// A stream that only the server's own reasons can end.
async fn quiet_stream(channel: Channel) -> Streaming<HealthCheckResponse> {
    let opened = HealthClient::new(channel).watch(HealthCheckRequest::default()).await;
    opened.expect("the stream opens").into_inner()
}

async fn end_of(mut stream: Streaming<HealthCheckResponse>) -> String {
    loop {
        match timeout(LIMIT, stream.message()).await.expect("the stream ends") {
            Ok(answer) => assert_eq!(answer, Some(HealthCheckResponse { status: 1 })),
            Err(status) => return status.message().to_owned(),
        }
    }
}

async fn until_metric(endpoint: Endpoint, line: &str) {
    let probe = || async {
        endpoint
            .http()
            .get("/metrics")
            .await
            .text()
            .lines()
            .any(|found| found == line)
            .then_some(())
    };
    until(line, LIMIT, probe).await;
}

#[tokio::test]
async fn grpc_has_limits_deadlines_and_metrics_and_takes_many_connections() {
    let mut server = one_server(&[]).await;
    let endpoint = Endpoint::of(&server);
    let channel = endpoint.connect().await;
    let huge =
        PutRequest { key: "a".into(), value: vec![0; 3 << 20].into(), ..PutRequest::default() };
    let refusal = channel.kv().put(huge).await.unwrap_err();
    assert_eq!(refusal.code(), Code::ResourceExhausted);
    assert_eq!(refusal.message(), "grpc: received message larger than max (3145736 vs. 2097152)");
    let large = "x".repeat(1 << 20);
    channel.put("a", &large).await;
    assert!(channel.get("a").await.unwrap().value == large);

    let limited = quiet_stream(channel.with_metadata("grpc-timeout", "2S")).await;
    let mut streams = Vec::new();
    for _ in 0..220 {
        streams.push(quiet_stream(endpoint.connect().await).await);
    }
    assert_eq!(end_of(limited).await, "context deadline exceeded");
    until_metric(endpoint, "portolan_etcd_calls 220").await;
    streams.truncate(1);
    for line in [
        "portolan_etcd_calls 1",
        "etcd_server_has_leader 1",
        "etcd_server_proposals_failed_total 0",
        "etcd_debugging_mvcc_keys_total 1",
        r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#,
    ] {
        until_metric(endpoint, line).await;
    }
    let metrics = endpoint.http().get("/metrics").await.text();
    for name in ["etcd_disk_wal_fsync_duration_seconds_count ", "process_resident_memory_bytes "] {
        assert_ne!(metrics.lines().find_map(|line| line.strip_prefix(name)).expect(name), "0");
    }

    server.terminate();
    assert_eq!(end_of(streams.remove(0)).await, "etcdserver: server stopped");
    assert!(server.wait_for_exit().await.success());
}

#[tokio::test]
async fn the_gateway_answers_streams_both_ways_and_refuses_foreign_pages() {
    let server = one_server(&[r#"etcd { cors = ["http://good.test"] }"#]).await;
    let endpoint = Endpoint::of(&server);
    let value = BASE64_STANDARD.encode(vec![7; 200_000]);
    for key in ["YQ==", "Yg==", "Yw=="] {
        assert_eq!(
            endpoint.post("/v3beta/kv/put", &json!({"key": key, "value": value})).await.status,
            200
        );
    }
    let list = json!({"success": [{"requestRange": {"key": "AA==", "range_end": "AA=="}}]});
    let listed = &endpoint.post("/v3/kv/txn", &list).await.json()["responses"][0]["response_range"];
    assert!(listed["count"] == "3" && listed["kvs"][2]["value"] == value);
    let refused = endpoint.post("/v3/kv/lease/revoke", &json!({"ID": 7})).await;
    let text = "etcdserver: requested lease not found";
    assert_eq!(
        (refused.status, refused.json()),
        (404, json!({"error": text, "code": 5, "message": text}))
    );
    assert_eq!(endpoint.http().get("/v3/kv/range").await.status, 405);
    assert_eq!(endpoint.http().get("/version").await.json()["etcdserver"], "3.5.27");
    for (origin, want) in [("good", "Allow-Origin: http://good.test"), ("other", "403 Forbidden")] {
        let head = format!(
            "GET /version HTTP/1.0\r\nHost: localhost\r\nOrigin: http://{origin}.test\r\n\r\n"
        );
        assert!(endpoint.http().raw(head.as_bytes()).await.unwrap().contains(want), "{origin}");
    }

    let (reader, mut writer) = TcpStream::connect(endpoint.0).await.unwrap().into_split();
    let mut lines = BufReader::new(reader).lines();
    let head = "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
    writer.write_all(head.as_bytes()).await.unwrap();
    let mut until_line = async |part: &str| {
        while !timeout(LIMIT, lines.next_line()).await.unwrap().unwrap().unwrap().contains(part) {}
    };
    for id in [5, 6] {
        let create = json!({"create_request": {"key": "YQ==", "watch_id": id}}).to_string();
        writer.write_all(format!("{:x}\r\n{create}\r\n", create.len()).as_bytes()).await.unwrap();
        until_line(&format!(r#""watch_id":"{id}","created":true}}}}"#)).await;
    }
    writer.write_all(b"0\r\n\r\n").await.unwrap();
    endpoint.post("/v3/kv/deleterange", &json!({"key": "YQ=="})).await;
    for _ in 0..2 {
        until_line(r#""events":[{"type":"DELETE","kv":{"key":"YQ==","mod_revision":"5"}}]"#).await;
    }
    drop((lines, writer));
    until_metric(endpoint, "portolan_etcd_calls 0").await;
}

#[tokio::test]
async fn without_a_leader_only_local_reads_and_probes_succeed() {
    let mut cluster = three_servers(&[]).await;
    let last = cluster.followers().await[0];
    let endpoint = Endpoint::of(&cluster.servers[last]);
    let (channel, http) = (endpoint.connect().await, endpoint.http());
    endpoint.wait_until_ready().await;
    let strict = channel.with_metadata("hasleader", "true");
    let (ending, _staying) =
        (quiet_stream(strict.clone()).await, quiet_stream(channel.clone()).await);
    for step in [1, 2] {
        cluster.servers[(last + step) % 3].kill().await;
    }
    assert_eq!(end_of(ending).await, "etcdserver: no leader");
    until_metric(endpoint, "portolan_etcd_calls 1").await;
    let local = RangeRequest { key: "a".into(), serializable: true, ..RangeRequest::default() };
    assert_eq!(
        strict.kv().range(local.clone()).await.unwrap_err().message(),
        "etcdserver: no leader"
    );
    channel.kv().range(local).await.unwrap();
    for (path, status, text) in [
        ("/health", 503, r#"{"health":"false","reason":"RAFT NO LEADER"}"#),
        ("/health?serializable=true", 200, r#"{"health":"true","reason":""}"#),
        ("/livez?verbose", 200, "[+]serializable_read ok\nok"),
        ("/livez/linearizable_read", 404, "404 page not found"),
        ("/readyz?exclude=linearizable_read", 200, "ok"),
        (
            "/readyz/linearizable_read",
            503,
            "[-]linearizable_read failed: etcdserver: request timed out",
        ),
    ] {
        let reply = http.get(path).await;
        assert_eq!((reply.status, reply.text().trim_end()), (status, text), "{path}");
    }
}

#[tokio::test]
async fn a_cluster_that_requires_tokens_refuses_anonymous_clients_unless_it_allows_them() {
    for is_allowed in [false, true] {
        let option = format!("etcd {{ allow_anonymous = {is_allowed} }}");
        let server = one_server(&[DENY_BY_DEFAULT, &option]).await;
        let endpoint = Endpoint::of(&server);
        let range = RangeRequest { key: "a".into(), ..RangeRequest::default() };
        let answers = [
            endpoint.connect().await.kv().range(range).await.is_ok(),
            endpoint.post("/v3/kv/put", &json!({"key": "YQ=="})).await.status == 200,
            endpoint.http().get("/v2/keys/").await.status == 200,
        ];
        assert_eq!(answers, [is_allowed; 3]);
    }
}

#[tokio::test]
async fn status_warns_of_an_outward_port_until_it_needs_a_user() {
    let address = free_address();
    // No host has the second address, and nothing is sent to it.
    let [.., third, fourth] = address.octets();
    let options = format!(
        r#"addresses {{ etcd = "{address} 198.18.{third}.{fourth}" }} etcd {{ enable_v2 = false host_whitelist = ["{address}"] }}"#
    );
    let mut server = Agent::new("n1", address, &Role::Dev, &[ETCD_PORT, &options]);
    server.start();
    let (endpoint, flag) = (Endpoint::of(&server), format!("-http-addr={address}:8500"));
    endpoint.wait_until_ready().await;
    let foreign = endpoint.http().raw(b"GET /version HTTP/1.0\r\nHost: other.test\r\n\r\n").await;
    assert!(foreign.unwrap().contains("421 Misdirected"));
    let warning = "may read and write etcd's keys";
    let warns = async || command(&["status", &flag], &[]).await.1.contains(warning);
    until("status warns", LIMIT, || async { warns().await.then_some(()) }).await;
    for (path, body) in [
        ("user/add", json!({"name": "root", "options": {"no_password": true}})),
        ("user/grant", json!({"user": "root", "role": "root"})),
        ("enable", json!({})),
    ] {
        assert_eq!(endpoint.post(&format!("/v3/auth/{path}"), &body).await.status, 200);
    }
    until("the warning ends", LIMIT, || async { (!warns().await).then_some(()) }).await;
    assert_eq!(server.logged(warning).len(), 1);
}
