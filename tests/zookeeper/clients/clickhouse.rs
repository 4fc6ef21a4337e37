//! Runs the example of a replicated table from ClickHouse's manual on two replicas.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;
use tokio::process::Command;

use crate::clients::program::Program;
use crate::harness::{Cluster, Http, free_address, skip, until};
use crate::real_clients::peers;
use crate::zookeeper::ensemble::Ensemble;

const LIMIT: Duration = Duration::from_mins(2);
const CREATE: &str = "CREATE TABLE hits (EventDate DateTime, CounterID UInt32, UserID UInt32) \
    ENGINE = ReplicatedMergeTree('/clickhouse/tables/{shard}/hits', '{replica}') \
    PARTITION BY toYYYYMM(EventDate) ORDER BY (CounterID, EventDate, intHash32(UserID)) \
    SAMPLE BY intHash32(UserID)";
const USERS: &str = "SELECT UserID FROM hits ORDER BY UserID";

struct Replica {
    http: Http,
    _program: Program,
}

impl Replica {
    fn start(server: &Path, cluster: &Cluster) -> Self {
        let address = free_address();
        let node = |host| format!("<node><host>{host}</host><port>2181</port></node>");
        let nodes: Vec<_> = cluster.addresses().into_iter().map(node).collect();
        let settings = include_str!("clickhouse.xml")
            .replace("$ADDRESS", &address.to_string())
            .replace("$NODES", &nodes.concat());
        let folder = TempDir::with_prefix("portolan-client-").expect("a temporary folder");
        let program = Program::start_in("ClickHouse", folder, |folder| {
            std::fs::write(folder.join("config.xml"), settings).expect("the settings are written");
            let mut command = Command::new(server);
            command.env_clear().current_dir(folder).arg("--config-file=config.xml");
            command
        });
        Self { http: Http::with_limit(SocketAddr::from((address, 8123)), LIMIT), _program: program }
    }

    /// Repeats a query until it has this result. A table is read-only while ClickHouse reconnects.
    async fn query(&self, query: &str, expected: &str) {
        until(&format!("{query} returns {expected:?}"), LIMIT, || async {
            let reply = self.http.send("POST", "/", &[], query).await.ok()?;
            (reply.status == 200 && reply.text() == expected).then_some(())
        })
        .await;
    }

    async fn insert(&self, user: u32) {
        self.query(&format!("INSERT INTO hits VALUES ('2020-01-01 12:00:00', 1, {user})"), "")
            .await;
    }
}

#[tokio::test]
async fn table_is_replicated_and_deduplicated() {
    let server = peers().join("clickhouse/usr/sbin/clickhouse-server");
    if !server.exists() {
        return skip("zookeeper::clients::clickhouse", "no ClickHouse (tests/peers/get --clients)");
    }
    let mut cluster = Ensemble::start(3, &[]).await.cluster;
    let (first, second) = (Replica::start(&server, &cluster), Replica::start(&server, &cluster));
    first.query(CREATE, "").await;
    second.query(CREATE, "").await;
    first.insert(1).await;
    second.query(USERS, "1").await;

    let leader = cluster.leader().await;
    cluster.servers[leader].kill().await;
    // ClickHouse drops the repeated block, because the tree has its checksum.
    second.insert(1).await;
    second.insert(2).await;
    first.insert(3).await;
    for replica in [&first, &second] {
        replica.query(USERS, "1\n2\n3").await;
    }
    for replica in [&first, &second] {
        replica.query("DROP TABLE hits", "").await;
    }
    let tables = "SELECT count() FROM system.zookeeper WHERE path = '/clickhouse/tables/01'";
    first.query(tables, "0").await;
}
