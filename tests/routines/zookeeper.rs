//! The routines of `docs/zookeeper.md`.

use std::net::Ipv4Addr;

use zookeeper_proto::{Client, CreateMode, ErrorCode, Request};

use super::run::{self, Counter, Routine, insist, recipe};
use crate::harness::until;
use crate::zookeeper::process::{LIMIT, Server, participants};

const PAGE: &str = include_str!("../../docs/zookeeper.md");
const NODE: &str = "/counter";

#[tokio::test]
async fn routines_keep_one_ensemble_and_its_writes() {
    run::run::<Server>().await;
}

fn keys(servers: &[&Server]) -> String {
    ["reconfigEnabled=true\nskipACL=yes\nportolan.localReads=false\n", &participants(servers)]
        .concat()
}

/// Runs commands on `server`, with the backup of `source`.
async fn follow(heading: &str, server: &Server, source: &Server) {
    insist(|| {
        let mut command = recipe(PAGE, heading, "/usr/local/bin".as_ref());
        command.env("DATA_DIR", server.path("")).env("LOG_DIR", server.path("wal"));
        command.env("BACKUP", source.path("backup")).env("ID", server.id.to_string());
        command
    })
    .await;
}

async fn reconfigure(servers: &[&Server]) {
    let members = participants(servers).replace('\n', ",");
    let request = Request::Reconfig {
        joining: String::new(),
        leaving: String::new(),
        members,
        config_id: -1,
    };
    let attempt =
        || async { Client::connect(servers[0].address()).await.ok()?.call(&request).await.ok() };
    until("the reconfig succeeds", LIMIT, attempt).await;
}

/// Stops all, so that the first lacks a write.
async fn stop_all([a, b, c]: &mut [Server; 3], counter: &Counter) {
    a.stop().await;
    counter.raise(b).await;
    tokio::join!(b.kill(), c.kill());
}

async fn go_on_alone([a, b, c]: &mut [Server; 3], counter: &Counter) {
    let all = keys(&[a, b, c]);
    counter.raise(a.start("")).await;
    let text = "has replaced this ensemble";
    tokio::join!(b.start(&all).fails_with(text), c.start(&all).fails_with(text));
    a.stop().await.start(&all).logs(":2888").await;
    b.start(&all);
    c.start(&all);
}

impl run::Member for Server {
    fn found() -> [Self; 3] {
        let mut servers = std::array::from_fn(Self::new);
        let all = keys(&servers.each_ref());
        for server in &mut servers {
            server.start(&all);
        }
        servers
    }

    fn host(&self) -> Ipv4Addr {
        self.host
    }

    async fn wait_until_ready(&self) {
        self.answers("mntr", "zk_quorum_size\t3\n").await;
        let votes = || async { self.mode().await.filter(|mode| mode != "observer") };
        until("the server votes", LIMIT, votes).await;
    }

    async fn read(host: Ipv4Addr) -> Option<u64> {
        match Client::connect((host, 2181)).await.ok()?.get(NODE).await {
            Ok((data, _)) => Some(serde_json::from_slice(&data).unwrap()),
            Err(error) => (error.code() == Some(ErrorCode::NoNode)).then_some(0),
        }
    }

    async fn write(host: Ipv4Addr, count: u64) -> Option<()> {
        let mut client = Client::connect((host, 2181)).await.ok()?;
        drop(client.create(NODE, b"0", CreateMode::Persistent).await);
        client.set(NODE, count.to_string().as_bytes()).await.ok().map(drop)
    }

    async fn follow(routine: Routine, servers: &mut [Self; 3], counter: &Counter) {
        let all = keys(&servers.each_ref());
        let saved = counter.floor.get();
        let [a, b, c] = &mut *servers;
        match routine {
            Routine::RemoveAndAdd => {
                reconfigure(&[b, c]).await;
                counter.raise(b).await;
                a.answers("srvr", "Mode: observer").await;
                reconfigure(&[b, c, a]).await;
            }
            Routine::WipeOne => {
                a.kill().await;
                counter.raise(b).await;
                follow("Replace a lost server", a, a).await;
                a.start(&all);
            }
            Routine::WipeMajority => {
                stop_all(servers, counter).await;
                let [a, b, c] = servers;
                a.start(&all).logs(":2888").await;
                b.wipe().start(&all).logs("waits until the ensemble adds it").await;
                c.wipe().start(&all).logs("waits until the ensemble adds it").await;
                a.logs("create the file `force-new-ensemble`").await;
                counter.allow(saved);
                follow("Recover from quorum loss", a, a).await;
            }
            Routine::Force => {
                stop_all(servers, counter).await;
                counter.allow(saved);
                go_on_alone(servers, counter).await;
            }
            Routine::RestoreBackup => {
                follow("Back up", b, b).await;
                a.stop().await;
                follow("Back up a stopped server", a, a).await;
                a.start(&all);
                for source in [&*a, &*b] {
                    counter.raise(c).await;
                    counter.allow(saved);
                    follow("Restore", c, source).await;
                }
            }
            Routine::RestoreFolder => {
                stop_all(servers, counter).await;
                follow("Archive the data directory", &servers[0], &servers[0]).await;
                counter.allow(saved);
                for index in 0..3 {
                    follow("Restore an archive", &servers[index], &servers[0]).await;
                    servers[index].start(&all);
                }
            }
        }
    }
}
