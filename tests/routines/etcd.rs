//! The routines of `docs/etcd.md`.

use std::fs;
use std::net::Ipv4Addr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::run::{self, Counter, Routine, insist, recipe};
use crate::etcd::command::process::{Member, initial_cluster};
use crate::etcd::harness::Release;

const PAGE: &str = include_str!("../../docs/etcd.md");

#[tokio::test]
async fn routines_keep_one_cluster_and_its_writes() {
    if Release::v3_5().is_some() {
        run::run::<Member>().await;
    }
}

/// Runs commands about `member`, which ask `other` or use its backup.
async fn follow(heading: &str, member: &Member, other: &Member, cluster: &str) {
    let tools = Release::v3_5().unwrap().program("");
    insist(|| {
        let mut command = recipe(PAGE, heading, &tools);
        command.env("NAME", member.address.to_string()).env("PEER_URL", &member.peer_url);
        command.env("DATA_DIR", member.path("data")).env("BACKUP", other.path("backup"));
        command.env("CLUSTER", cluster.trim_start_matches("--initial-cluster="));
        command.env("ETCDCTL_ENDPOINTS", other.endpoint().url());
        command
    })
    .await;
}

async fn add(member: &mut Member, other: &Member, cluster: &str) {
    follow("Replace a lost member", member, other, cluster).await;
    member.start(&[cluster, "--initial-cluster-state=existing"]).is_ready().await;
}

async fn call(host: Ipv4Addr, method: &str, value: &str) -> Option<Value> {
    thread_local!(static CLIENT: reqwest::Client = base::http_client::builder().no_proxy().build().unwrap());
    let body = json!({ "key": "aw==", "value": BASE64_STANDARD.encode(value) }).to_string();
    let request = CLIENT.with(|client| client.post(format!("http://{host}:2379/v3/kv/{method}")));
    let answer = request.body(body).send().await.ok()?.error_for_status().ok()?;
    serde_json::from_slice(&answer.bytes().await.ok()?).ok()
}

async fn lose_majority([a, b, c]: &mut [Member; 3], counter: &Counter, is_wiped: bool) {
    let all = initial_cluster(&[a, b, c]);
    let kept = counter.floor.get();
    a.stop(Signal::TERM).await;
    counter.raise(b).await;
    tokio::join!(b.stop(Signal::KILL), c.stop(Signal::KILL));
    if is_wiped {
        a.start(&[]).logs("starting etcd server").await;
        for member in [&mut *b, &mut *c] {
            fs::remove_dir_all(member.path("data/member")).unwrap();
            member.start(&[&all]).fails_with("has already been bootstrapped").await;
        }
        a.stop(Signal::TERM).await;
    }
    counter.allow(kept);
    a.start(&["--force-new-cluster"]).is_ready().await;
    a.stop(Signal::TERM).await;
    a.start(&[]).is_ready().await;
    counter.raise(a).await;
    if !is_wiped {
        assert_eq!(
            tokio::join!(b.start(&[]).exit_code(), c.start(&[]).exit_code()),
            (Some(0), Some(0))
        );
    }
    add(b, a, &all).await;
    add(c, a, &all).await;
}

impl run::Member for Member {
    fn found() -> [Self; 3] {
        let mut members = std::array::from_fn(|_| Self::new());
        let all = initial_cluster(&members.each_ref());
        for member in &mut members {
            member.start(&[&all]);
        }
        members
    }

    fn host(&self) -> Ipv4Addr {
        self.address
    }

    async fn wait_until_ready(&self) {
        self.is_ready().await;
    }

    async fn read(host: Ipv4Addr) -> Option<u64> {
        let answer = call(host, "range", "").await?;
        let Some(value) = answer["kvs"][0]["value"].as_str() else { return Some(0) };
        Some(serde_json::from_slice(&BASE64_STANDARD.decode(value).unwrap()).unwrap())
    }

    async fn write(host: Ipv4Addr, count: u64) -> Option<()> {
        call(host, "put", &count.to_string()).await.map(drop)
    }

    async fn follow(routine: Routine, members: &mut [Self; 3], counter: &Counter) {
        let all = initial_cluster(&members.each_ref());
        let saved = counter.floor.get();
        let [a, b, c] = &mut *members;
        match routine {
            Routine::RemoveAndAdd => {
                follow("Remove a member", a, b, &all).await;
                assert_eq!(a.exit_code().await, Some(0));
                counter.raise(b).await;
                assert_eq!(a.start(&[]).exit_code().await, Some(0));
                add(a, b, &all).await;
            }
            Routine::WipeOne => {
                a.stop(Signal::KILL).await;
                fs::remove_dir_all(a.path("data/member")).unwrap();
                counter.raise(b).await;
                a.start(&[&all]).fails_with("has already been bootstrapped").await;
                add(a, b, &all).await;
            }
            Routine::WipeMajority => lose_majority(members, counter, true).await,
            Routine::Force => lose_majority(members, counter, false).await,
            Routine::RestoreBackup | Routine::RestoreFolder => {
                if matches!(routine, Routine::RestoreBackup) {
                    follow("Back up", a, a, &all).await;
                    a.stop(Signal::TERM).await;
                } else {
                    a.stop(Signal::TERM).await;
                    follow("Back up a stopped member", a, a, &all).await;
                }
                counter.raise(b).await;
                tokio::join!(b.stop(Signal::KILL), c.stop(Signal::KILL));
                counter.allow(saved);
                for index in 0..3 {
                    follow("Restore", &members[index], &members[0], &all).await;
                    members[index].start(&[]);
                }
            }
        }
    }
}
