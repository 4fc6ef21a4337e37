//! Starts with etcd's flags, certificates and data folders.

use std::fs;

use rustix::process::Signal;
use tls::issue::{self, Subject};
use tokio::net::UnixDatagram;
use tokio::process::Command;

use super::members::insist;
use super::process::{LIMIT, Member, initial_cluster};
use crate::etcd::harness::{Etcdctl, Release};
use crate::harness::command;

#[tokio::test]
async fn every_flag_in_the_help_of_etcd_is_known() {
    let (Some(new), Some(old)) = (Release::v3_5(), Release::v3_4()) else { return };
    let (_, ours) = command(&["etcd", "--help"], &[]).await;
    let flags = |help: &str| -> Vec<String> {
        let names =
            help.lines().filter_map(|line| line.strip_prefix("  --")?.split([' ', '=']).next());
        names
            .map(|name| name.trim_start_matches("experimental-").replace("catch-up", "catchup"))
            .collect()
    };
    for real in [new, old] {
        let help = Command::new(real.program("etcd")).arg("--help").output().await.unwrap();
        let mut theirs = flags(&String::from_utf8_lossy(&help.stdout));
        assert!(theirs.len() > 70);
        theirs.retain(|name| !flags(&ours).contains(name));
        assert!(theirs.is_empty(), "{theirs:?}");
    }
    assert!(command(&["etcd", "-version"], &[]).await.1.starts_with("etcd Version: 3.5."));
    assert_eq!(command(&["etcd", "--no-such-flag"], &[]).await.0, 2);
}

#[tokio::test]
async fn the_folder_of_a_single_member_is_taken_over_without_loss() {
    let Some(real) = Release::v3_5() else { return };
    let (mut member, etcd) = (Member::new(), real.program("etcd"));
    let etcdctl = real.etcdctl(member.endpoint());
    member.start_program(&etcd, &["--wal-dir=wal", "--backend-batch-interval=1h"]).is_ready().await;
    etcdctl.ok(&["put", "key", "old"]).await;
    let (members, before) =
        (etcdctl.ok(&["member", "list"]).await, etcdctl.json(&["get", "key"]).await);
    member.stop(Signal::KILL).await;
    member.start(&["--wal-dir=wal"]).fails_with("etcdctl snapshot save").await;
    member.start_program(&etcd, &["--wal-dir=wal"]).is_ready().await;
    // etcd handles signals only from this line on.
    member.logs("notifying init daemon").await;
    etcdctl.ok(&["get", "key"]).await;
    member.stop(Signal::TERM).await;
    member.start(&[]).fails_with("its log is missing").await;

    let systemd = UnixDatagram::bind(member.path("notify")).unwrap();
    member.start(&["--wal-dir=wal"]);
    let mut report = [0; 7];
    tokio::time::timeout(LIMIT, systemd.recv(&mut report)).await.unwrap().unwrap();
    assert_eq!(&report, b"READY=1");
    let after = etcdctl.json(&["get", "key"]).await;
    assert_eq!(
        (&after["kvs"], &after["header"]["cluster_id"]),
        (&before["kvs"], &before["header"]["cluster_id"])
    );
    assert_eq!(etcdctl.ok(&["member", "list"]).await, members);
    etcdctl.ok(&["put", "key", "new"]).await;
    member.stop(Signal::KILL).await;
    member.start(&["--wal-dir=wal"]).is_ready().await;
    assert_eq!(etcdctl.ok(&["get", "key"]).await, "key\nnew");
    assert_eq!(member.stop(Signal::INT).await, Some(0));

    assert!(!member.path("data/member/snap/db").exists());
    assert_ne!(member.start_program(&etcd, &["--wal-dir=wal"]).exit_code().await, Some(0));
    member.start(&["--wal-dir=wal"]).is_ready().await;
    member.stop(Signal::TERM).await;
    fs::remove_dir(member.path("wal/ffffffffffffffff-ffffffffffffffff.wal")).unwrap();
    fs::rename(
        member.path("data/member/snap/db.before-portolan"),
        member.path("data/member/snap/db"),
    )
    .unwrap();
    member.start_program(&etcd, &["--wal-dir=wal", "--enable-v2"]).is_ready().await;
    member.logs("notifying init daemon").await;
    assert_eq!(etcdctl.ok(&["get", "key"]).await, "key\nold");
    etcdctl.v2().ok(&["set", "key", "v2"]).await;
    member.stop(Signal::TERM).await;
    member.start(&["--wal-dir=wal"]).fails_with("etcd has run in this folder").await;
    for ours in ["data/member/portolan", "wal/portolan"] {
        fs::remove_dir_all(member.path(ours)).unwrap();
    }
    member.start(&["--wal-dir=wal"]).fails_with("v2 API").await;
}

/// That release doesn't record entries that change no key.
#[tokio::test]
async fn the_folder_of_etcd_3_4_is_taken_over_after_an_orderly_stop() {
    let Some(old) = Release::v3_4() else { return };
    let mut member = Member::new();
    let etcdctl = old.etcdctl(member.endpoint());
    member.start_program(&old.program("etcd"), &[]).is_ready().await;
    member.logs("set the initial cluster version").await;
    etcdctl.ok(&["put", "key", "old"]).await;
    etcdctl.ok(&["lease", "grant", "1000"]).await;
    etcdctl.ok(&["alarm", "list"]).await;
    member.stop(Signal::TERM).await;
    member.start(&[]).is_ready().await;
    assert_eq!(etcdctl.ok(&["get", "key"]).await, "key\nold");
    assert!(etcdctl.ok(&["lease", "list"]).await.starts_with("found 1 leases"));
}

#[tokio::test]
async fn a_cluster_moves_in_through_restored_folders() {
    let Some(real) = Release::v3_5() else { return };
    let mut members = [Member::new(), Member::new()];
    let (all, snapshot) =
        (initial_cluster(&members.each_ref()), members[0].path("snapshot").display().to_string());
    let etcdctl = real.etcdctl(members[0].endpoint());
    for member in &mut members {
        member.start_program(&real.program("etcd"), &[&all]);
    }
    members[0].is_ready().await;
    insist(&etcdctl, &["put", "key", "kept"]).await;
    etcdctl.ok(&["snapshot", "save", &snapshot]).await;
    for member in &mut members {
        member.stop(Signal::KILL).await;
        member.start(&[&all]).fails_with("one of several members").await;
        fs::remove_dir_all(member.path("data")).unwrap();
        let restored = member
            .command(&real.program("etcdutl"), &["snapshot", "restore", &snapshot, &all])
            .output()
            .await;
        assert!(restored.unwrap().status.success());
        member.start(&[]);
    }
    for member in &members {
        member.is_ready().await;
        assert_eq!(
            real.etcdctl(member.endpoint()).ok(&["get", "key", "--consistency=s"]).await,
            "key\nkept"
        );
    }
}

fn secure_member() -> Member {
    let mut member = Member::new();
    member.peer_url = member.peer_url.replace("http", "https");
    member
}

#[tokio::test]
async fn only_members_with_an_allowed_certificate_take_part() {
    let [mut a, mut b, mut stranger] = std::array::from_fn(|_| secure_member());
    let all = initial_cluster(&[&a, &b, &stranger]);
    let authority =
        issue::authority(&Subject { name: "ca".into(), days: 1, ..Subject::default() }).unwrap();
    for (member, name) in [(&mut a, "peer"), (&mut b, "peer"), (&mut stranger, "stranger")] {
        fs::write(member.path("ca"), &authority.certificate).unwrap();
        fs::write(member.path("ca-key"), &authority.key).unwrap();
        let addresses = vec![member.address.into(), [127, 0, 0, 1].into()];
        let subject = Subject { name: name.into(), addresses, days: 1, ..Subject::default() };
        let issued =
            issue::certificate(&subject, &member.path("ca"), &member.path("ca-key")).unwrap();
        fs::write(member.path("cert"), issued.certificate).unwrap();
        fs::write(member.path("key"), issued.key).unwrap();
        member.start(&[
            &all,
            "--peer-cert-file=cert",
            "--peer-key-file=key",
            "--peer-trusted-ca-file=ca",
            "--peer-cert-allowed-cn=peer",
        ]);
    }
    a.is_ready().await;
    b.is_ready().await;
    stranger.logs("waits for a majority").await;
}

#[tokio::test]
async fn members_make_their_own_certificates() {
    let Some(real) = Release::v3_5() else { return };
    let [mut a, mut b] = std::array::from_fn(|_| secure_member());
    let (all, url) = (initial_cluster(&[&a, &b]), format!("https://{}:2379", b.address));
    a.start(&[&all, "--peer-auto-tls"]);
    let file = format!(
        "name: {}\n{}\nlisten-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\nlisten-client-urls: {url}\n\
        data-dir: data\nclient-transport-security:\n  auto-tls: true\npeer-transport-security:\n  auto-tls: true\n",
        b.address,
        all.replace("--initial-cluster=", "initial-cluster: "),
        peer = b.peer_url,
    );
    fs::write(b.path("etcd.yaml"), file).unwrap();
    b.start(&["--config-file=etcd.yaml"]).is_ready().await;
    let trusted =
        format!("--cacert={}", b.path("data/member/portolan/fixtures/client/cert.pem").display());
    let etcdctl = Etcdctl::new(real.program("etcdctl"), &url).with(&[&trusted]);
    insist(&etcdctl, &["put", "key", "value"]).await;

    // An import needs only this port, and leaves the members alone.
    let saved = b.path("saved").display().to_string();
    insist(&etcdctl, &["snapshot", "save", &saved]).await;
    insist(&etcdctl, &["del", "key"]).await;
    let import = ["etcd", "import", "--overwrite", "--endpoints", &url, &saved, &trusted];
    assert!(command(&import[..6], &[]).await.1.contains("certificate"));
    let (code, text) = command(&import, &[]).await;
    assert_eq!(code, 0, "{text}");
    assert_eq!(insist(&etcdctl, &["get", "key"]).await, "key\nvalue");
    assert_eq!(insist(&etcdctl, &["member", "list"]).await.lines().count(), 2);
}
