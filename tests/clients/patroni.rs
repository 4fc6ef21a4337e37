//! Runs Patroni 3 with our servers as its Consul. There must never be two primaries, even when our
//! leader and its primary are killed. It uses HTTPS and a token. `etcd::clients` runs the same scenario.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::{MissedTickBehavior, interval};

use super::program::{Program, find};
use crate::harness::{Cluster, Http, Login, free_address, is_consul, skip, until};

/// How long it may take to create a database, or copy it from the primary, and start it.
const READY_LIMIT: Duration = Duration::from_mins(2);
/// Patroni's session expires two TTLs of 10 s after its last renewal. Then the other members
/// compete for the lock.
const FAILOVER_LIMIT: Duration = Duration::from_mins(1);
const SAMPLE: Duration = Duration::from_millis(100);

/// The rules that Patroni's documentation names, for the scope `fleet` in its default namespace.
const RULES: &str = r#"service_prefix "fleet" { policy = "write" }
    key_prefix "service/fleet" { policy = "write" } session_prefix "" { policy = "write" }"#;

/// How a Patroni reaches our servers.
#[derive(Clone)]
pub(crate) struct Store {
    /// The section of its configuration, in one line.
    pub(crate) section: String,
    /// How long a primary tries to reach the store before it steps down.
    pub(crate) retry_seconds: u8,
}

/// One Patroni with its PostgreSQL.
struct Member {
    name: String,
    address: Ipv4Addr,
    store: Store,
    program: Option<Program>,
}

impl Member {
    fn new(name: String, store: Store) -> Self {
        Self { name, address: free_address(), store, program: None }
    }

    fn settings(&self, folder: &Path) -> String {
        let Self { name, address, store: Store { section, retry_seconds }, .. } = self;
        let folder = folder.display();
        format!(
            "scope: fleet\nname: {name}\n\
             restapi: {{listen: '{address}:8008', connect_address: '{address}:8008'}}\n\
             {section}\n\
             bootstrap:\n  \
               dcs: {{ttl: 20, loop_wait: 1, retry_timeout: {retry_seconds}, postgresql: {{use_pg_rewind: true}}}}\n  \
               initdb: [{{encoding: UTF8}}, {{locale: C}}, data-checksums, no-sync]\n\
             postgresql:\n  listen: '{address}:5432'\n  connect_address: '{address}:5432'\n  \
               data_dir: {folder}/data\n  bin_dir: /usr/lib/postgresql/15/bin\n  \
               pgpass: {folder}/pgpass\n  \
               authentication:\n    superuser: {{username: postgres, password: a}}\n    \
                 replication: {{username: replicator, password: b}}\n  \
               pg_hba: ['local all all trust', 'host all all 127.0.0.0/8 trust', \
                        'host replication replicator 127.0.0.0/8 trust']\n  \
               parameters: {{unix_socket_directories: '{folder}', fsync: 'off', \
                             shared_buffers: '16MB', max_connections: 20}}\n"
        )
    }

    /// Starts Patroni as the user `postgres`, because PostgreSQL refuses to run as root.
    fn start_in(&mut self, folder: TempDir) {
        let program = Program::start_in(&self.name, folder, |folder| {
            let settings = folder.join("patroni.yml");
            std::fs::write(&settings, self.settings(folder)).expect("the settings are written");
            let script = "chown -R postgres: \"$1\" && chmod 700 \"$1\" && \
                          exec setpriv --reuid=postgres --regid=postgres --init-groups \
                          patroni \"$1/patroni.yml\"";
            let mut command = Command::new("sh");
            command.args(["-c", script, "sh"]).arg(folder).env("PYTHONUNBUFFERED", "1");
            command
        });
        self.program = Some(program);
    }

    fn start(&mut self) {
        self.start_in(TempDir::with_prefix("portolan-client-").expect("a temporary folder"));
    }

    async fn kill(&mut self) -> TempDir {
        self.program.take().expect("the process is running").kill().await
    }

    fn http(&self) -> Http {
        Http::with_limit(SocketAddr::from((self.address, 8008)), Duration::from_secs(2))
    }

    /// Whether Patroni's REST API responds with 200 at this path.
    async fn responds_ok(&self, path: &str) -> bool {
        self.http().try_get(path).await.is_ok_and(|reply| reply.status == 200)
    }
}

/// Samples how many members are primary, and returns the number of samples for each count. Two at
/// once are a split brain.
async fn watch_primaries(clients: Vec<Http>, running: &AtomicBool) -> Vec<usize> {
    let mut ticks = interval(SAMPLE);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut histogram = vec![0; clients.len() + 1];
    while running.load(Ordering::Relaxed) {
        ticks.tick().await;
        let responses = clients.iter().map(|client| async {
            client.try_get("/primary").await.is_ok_and(|reply| reply.status == 200)
        });
        let primaries = join_all(responses).await.into_iter().filter(|yes| *yes).count();
        histogram[primaries] += 1;
    }
    histogram
}

#[tokio::test]
async fn patroni_fails_over_and_never_has_two_primaries() {
    let test = "patroni_fails_over_and_never_has_two_primaries";
    if find("patroni").is_none() || find("initdb").is_none() || is_consul() {
        return skip(test, "no Patroni or PostgreSQL 15 here (tests/peers/get --clients)");
    }
    let (mut cluster, login) = Login::start_cluster(RULES).await;
    // Patroni accepts only one address, so the members use followers, which are not killed.
    let others = cluster.followers().await;
    let stores = [0, 1, 0].map(|at| Store {
        section: format!(
            "consul: {{host: '{}:8501', scheme: https, cacert: '{}', token: {}, register_service: true}}",
            cluster.servers[others[at]].address(),
            login.ca_file().display(),
            Login::TOKEN
        ),
        retry_seconds: 5,
    });
    let http = cluster.servers[others[0]].http();
    let stored_primary = async || {
        until("all members are in the catalog", READY_LIMIT, || async {
            let instances = http.get("/v1/catalog/service/fleet").await.json();
            (instances.as_array()?.len() == stores.len()).then_some(())
        })
        .await;
        http.get("/v1/kv/service/fleet/leader?raw").await.text()
    };
    fail_over(&mut cluster, &stores, stored_primary).await;
}

/// Runs the scenario with one member for each of `stores`. `stored_primary` reads Patroni's leader key.
pub(crate) async fn fail_over(
    cluster: &mut Cluster,
    stores: &[Store],
    stored_primary: impl AsyncFn() -> String,
) {
    let member = |(store, number): (&Store, u8)| Member::new(format!("pg{number}"), store.clone());
    let mut members: Vec<Member> = stores.iter().zip(1..).map(member).collect();
    for member in &mut members {
        member.start();
    }
    let running = AtomicBool::new(true);
    let clients = members.iter().map(Member::http).collect();
    let scenario = async {
        kill_leader_then_primary(cluster, &mut members, stored_primary).await;
        running.store(false, Ordering::Relaxed);
    };
    let (histogram, ()) = tokio::join!(watch_primaries(clients, &running), scenario);
    eprintln!("patroni: samples with 0, 1, 2, 3 primaries: {histogram:?}");
    assert!(
        histogram[1] > 0 && histogram[2..].iter().all(|samples| *samples == 0),
        "{histogram:?}"
    );
}

/// Kills our leader, which must not affect Patroni's primary. Then kills the primary, and another
/// member must take over.
async fn kill_leader_then_primary(
    cluster: &mut Cluster,
    members: &mut [Member],
    stored_primary: impl AsyncFn() -> String,
) {
    let (leading, others) = (cluster.leader().await, cluster.followers().await);
    let (first, _) = until("a primary", READY_LIMIT, || primary(members, None)).await;
    for member in members.iter() {
        let replica = || async { member.responds_ok("/health").await.then_some(()) };
        until(&format!("{} runs", member.name), READY_LIMIT, replica).await;
    }
    assert_eq!(stored_primary().await, members[first].name, "the key names the primary");

    cluster.servers[leading].kill().await;
    let ((), took) = until("our servers have a leader again", FAILOVER_LIMIT, || async {
        let reply = cluster.servers[others[0]].http().try_put("/v1/kv/after", "x").await.ok()?;
        (reply.text() == "true").then_some(())
    })
    .await;
    eprintln!("patroni: our leader was killed; writes resumed after {took:?}");
    let (before, _) =
        until("the primary answers", FAILOVER_LIMIT, || last_store_contact(&members[first])).await;
    until("the primary renews its lease", FAILOVER_LIMIT, || async {
        (last_store_contact(&members[first]).await? > before).then_some(())
    })
    .await;
    // A request that times out shows nothing about the role, so the first answer decides.
    let http = members[first].http();
    let role = || async { http.try_get("/primary").await.ok() };
    let (reply, _) = until("the primary reports its role", FAILOVER_LIMIT, role).await;
    assert_eq!(reply.status, 200, "our failover causes no Patroni failover: {}", reply.text());

    let folder = members[first].kill().await;
    let (second, took) =
        until("another primary", FAILOVER_LIMIT, || primary(members, Some(first))).await;
    eprintln!(
        "patroni: {} killed; {} was primary {took:?} later",
        members[first].name, members[second].name
    );
    members[first].start_in(folder);
    let (again, what) = (&members[first], "the old primary comes back as a replica");
    until(what, READY_LIMIT, || async { again.responds_ok("/replica").await.then_some(()) }).await;
}

/// Returns the index of a member that reports to be the primary, ignoring `except`.
async fn primary(members: &[Member], except: Option<usize>) -> Option<usize> {
    for (at, member) in members.iter().enumerate() {
        if Some(at) != except && member.responds_ok("/primary").await {
            return Some(at);
        }
    }
    None
}

/// Returns when a member last reached its store, in seconds since 1970, as it reports it.
async fn last_store_contact(member: &Member) -> Option<u64> {
    let reply = member.http().try_get("/patroni").await.ok()?;
    reply.json()["dcs_last_seen"].as_u64()
}
