//! Moves data from the real etcd to our servers, and back.

use std::path::Path;

use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use serde_json::Value;
use tempfile::TempDir;

use super::harness::{Endpoint, Etcdctl, Release, one_server};
use crate::harness::{command, is_consul};

const ROOT: &str = "--user=root:secret";
const CHEAP_PASSWORDS: &str = "--bcrypt-cost=4";

async fn run_all(etcdctl: &Etcdctl, lines: &[&str]) {
    for line in lines {
        etcdctl.ok(&line.split(' ').collect::<Vec<_>>()).await;
    }
}

async fn import(to: Endpoint, words: &[&str], (code, text): (i32, &str)) {
    let found =
        command(&[&["etcd", "import"], words].concat(), &[("ETCDCTL_ENDPOINTS", &to.url())]).await;
    assert!(found.0 == code && found.1.contains(text), "{words:?}: {found:?}");
}

/// Writes enough for a tree of three levels, history on both sides of a compaction, a lease and users.
/// Returns the id of the lease.
async fn fill(etcdctl: &Etcdctl, endpoint: Endpoint) -> String {
    run_all(
        etcdctl,
        &["put a 1", "put a 2", "put gone x", "put a 3", "del gone", "compact 4 --physical"],
    )
    .await;
    let channel = endpoint.connect().await;
    for batch in 0..3 {
        let put = |number| {
            let (key, value) = (format!("many/{batch}/{number}").into(), vec![number; 1500].into());
            RequestOp {
                request: Some(Request::RequestPut(PutRequest {
                    key,
                    value,
                    ..PutRequest::default()
                })),
            }
        };
        channel
            .kv()
            .txn(TxnRequest { success: (0..100).map(put).collect(), ..TxnRequest::default() })
            .await
            .unwrap();
    }
    channel.put("large", &"x".repeat(300_000)).await;
    let lease = etcdctl.ok(&["lease", "grant", "9000"]).await.split(' ').nth(1).unwrap().to_owned();
    etcdctl.ok(&["put", "leased", "x", "--lease", &lease]).await;
    run_all(
        etcdctl,
        &[
            "user add root:secret",
            "user add ann:word",
            "role add reader",
            "role grant-permission reader read a",
        ],
    )
    .await;
    run_all(etcdctl, &["user grant-role ann reader", "auth enable"]).await;
    lease
}

/// Checks the compaction, the lease, the events and the rights. Returns the hash, and the keys now and in the past.
async fn observe(etcdctl: &Etcdctl, lease: &str) -> Vec<Value> {
    let (root, ann) = (etcdctl.with(&[ROOT]), etcdctl.with(&["--user=ann:word"]));
    assert_eq!(ann.ok(&["get", "a"]).await, "a\n3");
    assert!(ann.fails(&["get", "large"]).await.contains("permission denied"));
    assert!(root.fails(&["get", "a", "--rev=3"]).await.contains("compacted"));
    let left = root.ok(&["lease", "timetolive", lease, "--keys"]).await;
    assert!(left.contains("TTL(9000s)") && left.contains("[leased]"), "{left}");
    let mut watch = root.spawn(&["watch", "gone", "--rev=4"]);
    for line in ["PUT", "gone", "x", "DELETE", "gone"] {
        assert_eq!(watch.line().await, line);
    }
    let mut seen = vec![root.json(&["endpoint", "hashkv"]).await[0]["HashKV"]["hash"].take()];
    for revision in ["--rev=0", "--rev=4"] {
        let mut range = root.json(&["get", "", "--prefix", revision]).await;
        seen.extend([range["header"]["revision"].take(), range["kvs"].take()]);
    }
    seen
}

async fn offline(tool: &Path, words: &[&str]) -> String {
    let output =
        tokio::process::Command::new(tool).arg("snapshot").args(words).output().await.unwrap();
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

async fn move_in_and_out(real: &Release, tool: &str) {
    let folder = TempDir::new().unwrap();
    let [inward, outward, data] =
        ["in", "out", "data"].map(|name| folder.path().join(name).display().to_string());
    let (source, mut server) = tokio::join!(real.start(&[CHEAP_PASSWORDS]), one_server(&[]));
    let (theirs, endpoint) = (real.etcdctl(source.endpoint()), Endpoint::of(&server));
    let lease = fill(&theirs, source.endpoint()).await;
    let expected = observe(&theirs, &lease).await;
    theirs.with(&[ROOT]).ok(&["snapshot", "save", &inward]).await;

    import(endpoint, &[&inward], (0, "Imported revision 11 with")).await;
    import(endpoint, &["--overwrite", &inward], (1, "user name is empty")).await;
    import(endpoint, &["--overwrite", "--user=ann:word", &inward], (1, "permission denied")).await;
    import(endpoint, &[ROOT, &inward], (1, "--overwrite replaces")).await;
    server.kill().await;
    server.start();
    endpoint.wait_until_ready().await;
    let ours = real.etcdctl(endpoint);
    assert!(observe(&ours, &lease).await == expected, "the import has changed keys");

    let refused = ours.fails(&["--user=ann:word", "snapshot", "save", &outward]).await;
    assert!(refused.contains("permission denied"), "{refused}");
    ours.ok(&[ROOT, "snapshot", "save", &outward]).await;
    assert!(offline(&real.program(tool), &["status", &outward]).await.contains(", 11, "));
    offline(&real.program(tool), &["restore", &outward, "--data-dir", &data]).await;
    let target = real.start(&["--data-dir", &data]).await;
    let theirs = real.etcdctl(target.endpoint());
    assert!(observe(&theirs, &lease).await == expected, "the export has changed keys");
    // etcd now takes our trees apart.
    run_all(
        &theirs.with(&[ROOT]),
        &["del many --prefix", "put b 1", "compact 13 --physical", "defrag"],
    )
    .await;
}

#[tokio::test]
async fn data_moves_from_etcd_3_5_and_back() {
    let Some(real) = Release::v3_5().filter(|_| !is_consul()) else { return };
    Box::pin(move_in_and_out(&real, "etcdutl")).await;
}

#[tokio::test]
async fn data_moves_from_etcd_3_4_and_back() {
    let Some(real) = Release::v3_4().filter(|_| !is_consul()) else { return };
    Box::pin(move_in_and_out(&real, "etcdctl")).await;
}

#[tokio::test]
async fn only_a_sound_file_overwrites_and_the_revision_never_falls() {
    let Some(real) = Release::v3_5().filter(|_| !is_consul()) else { return };
    let (folder, server) = (TempDir::new().unwrap(), one_server(&[]).await);
    let [file, data] = ["file", "data"].map(|name| folder.path().join(name).display().to_string());
    let endpoint = Endpoint::of(&server);
    let (ours, channel) = (real.etcdctl(endpoint), endpoint.connect().await);
    channel.put("a", &"x".repeat(600_000)).await;
    ours.ok(&["snapshot", "save", &file]).await;
    let seen = channel.put("later", "x").await;

    let sound = std::fs::read(&file).unwrap();
    // The pages of the last buckets come after the first records were sent.
    let (mut damaged, end) = (sound.clone(), sound.len() - 32);
    damaged[end - 2 * 4096] ^= 1;
    for (content, flags, why) in [
        (&b"hello"[..], &[][..], "no snapshot of etcd"),
        (&sound[..end / 2], &[], "incomplete"),
        (&damaged, &[], "checksum is wrong"),
        (&damaged[..end], &["--skip-hash-check"], "of the file is damaged"),
        (&sound[..end], &[], "has no checksum"),
    ] {
        std::fs::write(&file, content).unwrap();
        import(endpoint, &[flags, &["--overwrite", &file]].concat(), (1, why)).await;
        assert!(channel.get("later").await.is_some());
    }
    import(endpoint, &[&file, "--overwrite", "--skip-hash-check"], (0, "the revision is raised"))
        .await;
    assert!(channel.get("later").await.is_none());

    ours.ok(&["snapshot", "save", &file]).await;
    let restore =
        ["restore", &file, "--data-dir", &data, "--bump-revision=1000", "--mark-compacted"];
    offline(&real.program("etcdutl"), &restore).await;
    import(
        endpoint,
        &["--overwrite", "--skip-hash-check", &format!("{data}/member/snap/db")],
        (0, "1 key version,"),
    )
    .await;
    let target = real.start(&["--data-dir", &data]).await;
    for channel in [channel, target.endpoint().connect().await] {
        assert!(channel.put("b", "x").await > seen + 1001);
        assert_eq!(channel.get("a").await.unwrap().mod_revision, 2);
    }
}
