//! Mistakes that operators make during a recovery.

use rustix::process::Signal;
use tokio::process::Command;

use super::members::insist;
use super::process::{LIMIT, Member, initial_cluster};
use crate::etcd::harness::Release;
use crate::harness::{command, until};

const FORCE: &str = "--force-new-cluster";

#[tokio::test]
async fn forgotten_flags_form_no_second_cluster() {
    let Some(real) = Release::v3_5() else { return };
    let [mut a, mut b] = std::array::from_fn(|_| Member::new());
    let (etcdctl, both) = (real.etcdctl(a.endpoint()), initial_cluster(&[&a, &b]));
    a.start(&[FORCE]).is_ready().await;
    etcdctl.ok(&["member", "add", "b", "--peer-urls", &b.peer_url]).await;
    b.start(&[&both]).fails_with("a running cluster waits for this member").await;
    b.start(&[&both, "--initial-cluster-state=existing"]).is_ready().await;
    insist(&etcdctl, &["put", "key", "kept"]).await;

    b.stop(Signal::KILL).await;
    std::fs::remove_dir_all(b.path("data")).unwrap();
    b.start(&[&both]).fails_with("has already been bootstrapped").await;

    a.stop(Signal::KILL).await;
    a.start(&[FORCE]).fails_with("is still set").await;
    a.start(&[]).logs("starting etcd server").await;
    a.stop(Signal::KILL).await;
    a.start(&[FORCE]).is_ready().await;
    assert_eq!(insist(&etcdctl, &["get", "key"]).await, "key\nkept");
}

#[tokio::test]
async fn a_larger_quota_ends_the_alarm_without_a_write() {
    let Some(real) = Release::v3_5() else { return };
    let mut member = Member::new();
    let (etcdctl, value) = (real.etcdctl(member.endpoint()), "x".repeat(9500));
    member.start(&["--quota-backend-bytes=10000"]).is_ready().await;
    etcdctl.ok(&["put", "a", &value]).await;
    assert!(etcdctl.fails(&["put", "b", &value]).await.contains("space exceeded"));
    member.stop(Signal::TERM).await;
    member.start(&[]).is_ready().await;
    insist(&etcdctl, &["endpoint", "health"]).await;
    assert_eq!(insist(&etcdctl, &["alarm", "list"]).await, "");
}

#[tokio::test]
async fn an_import_explains_a_wrong_port_and_an_outdated_file() {
    let Some(real) = Release::v3_5() else { return };
    let mut member = Member::new();
    member.start_program(&real.program("etcd"), &[]).is_ready().await;
    insist(&real.etcdctl(member.endpoint()), &["put", "key", "old"]).await;
    // etcd handles signals only from this line on.
    member.logs("notifying init daemon").await;
    member.stop(Signal::TERM).await;
    // The port for clients then serves only gRPC.
    let http = format!("--listen-client-http-urls=http://{}:2381", member.address);
    member.start(&[&http]).is_ready().await;
    let [old, copy] = ["data/member/snap/db.before-portolan", "copy"]
        .map(|name| member.path(name).display().to_string());
    until("the old database is renamed", LIMIT, || async { std::fs::metadata(&old).ok() }).await;
    std::fs::copy(&old, &copy).unwrap();
    let both = format!("{},{}", member.peer_url, member.endpoint().url());
    for (file, urls, code, text) in [
        (&old, &both, 1, "lacks all writes since"),
        (&copy, &member.peer_url, 1, "must be the port for etcd's clients"),
        (&copy, &both, 0, "Imported revision"),
    ] {
        let found = command(
            &["etcd", "import", "--overwrite", "--skip-hash-check", "--endpoints", urls, file],
            &[],
        )
        .await;
        assert!(found.0 == code && found.1.contains(text), "{found:?}");
    }
    let found = command(&["snapshot", "restore", "-http-addr", &member.peer_url, &copy], &[]).await;
    assert!(found.0 == 1 && found.1.contains("portolan etcd import"), "{found:?}");

    member.stop(Signal::TERM).await;
    std::fs::copy(&copy, member.path("data/member/snap/db")).unwrap();
    member.start(&[]).fails_with("as after a restore").await;
}

#[tokio::test]
async fn a_copy_of_a_folder_leaves_its_cluster_alone() {
    let Some(real) = Release::v3_5() else { return };
    let [mut a, mut b, mut copy] = std::array::from_fn(|_| Member::new());
    let etcdctl = real.etcdctl(a.endpoint());
    a.start(&[]).is_ready().await;
    etcdctl.ok(&["put", "key", "real"]).await;
    etcdctl.ok(&["member", "add", "b", "--learner", "--peer-urls", &b.peer_url]).await;
    let both = initial_cluster(&[&a, &b]);
    b.start(&[&both, "--initial-cluster-state=existing"]).is_ready().await;
    b.stop(Signal::TERM).await;
    let copied = Command::new("cp").arg("-a").args([b.path("data"), copy.path("data")]).status();
    assert!(copied.await.unwrap().success());
    b.start(&[]).is_ready().await;

    copy.start(&["--initial-advertise-peer-urls", &b.peer_url]).fails_with("is a copy").await;
    copy.start(&[]).logs("waits until its cluster calls it").await;
    copy.stop(Signal::KILL).await;
    copy.start(&[FORCE]).is_ready().await;
    let at_copy = real.etcdctl(copy.endpoint());
    assert_eq!(at_copy.ok(&["put", "--prev-kv", "key", "trial"]).await, "OK\nkey\nreal");
    assert!(at_copy.ok(&["member", "list"]).await.contains(&copy.peer_url));
    assert_eq!(etcdctl.ok(&["get", "key"]).await, "key\nreal");
}
