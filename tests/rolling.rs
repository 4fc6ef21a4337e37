//! Tests a rolling restart and a rolling replacement of all three servers under a write load. It
//! uses `tests/rolling.sh`, the script that an operator would run.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_ROLLING_ROUNDS` | how often all servers are restarted and replaced (1) |
//!
//! `make long NAME=rolling` does it three times, against the release program.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::harness::{Http, Load, free_address, is_consul, program, setting, skip, until};

const WRITERS: usize = 6;
/// The session's TTL, which is the minimum in Consul and here.
const TTL: &str = "10s";
/// How often the client renews the session.
const RENEWAL: Duration = Duration::from_secs(1);
/// After this timeout the client tries another server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// A server that is healthy for this long becomes a voter.
const STABLE: &str = r#"autopilot { server_stabilization_time = "500ms" }"#;
const LIMIT: Duration = Duration::from_mins(2);

/// The cluster that the script runs. Dropping it kills its servers.
struct ScriptCluster {
    folder: TempDir,
}

impl ScriptCluster {
    fn script(&self, subcommand: &str, addresses: &[Ipv4Addr]) -> Command {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/rolling.sh");
        let mut command = Command::new(script);
        command
            .env("PORTOLAN", program())
            .env("HCL", STABLE)
            .arg(self.folder.path())
            .arg(subcommand);
        command.args(addresses.iter().map(Ipv4Addr::to_string));
        command
    }

    /// Runs one subcommand of the script and waits for it.
    async fn run(&self, subcommand: &str, addresses: &[Ipv4Addr]) {
        let mut command = self.script(subcommand, addresses);
        let began = Instant::now();
        let ended =
            tokio::task::spawn_blocking(move || command.output()).await.expect("the thread runs");
        let ended = ended.expect("the script starts");
        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.success(), "{subcommand}: {stderr}\n{}", self.logs());
        print!("{}", String::from_utf8_lossy(&ended.stdout));
        println!("rolling: {subcommand} of all took {:?}", began.elapsed());
    }

    /// Returns the last lines of each server's log.
    fn logs(&self) -> String {
        let folders = std::fs::read_dir(self.folder.path()).into_iter().flatten().flatten();
        let end = |folder: PathBuf| {
            let log = std::fs::read_to_string(folder.join("log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let from = lines.len().saturating_sub(30);
            format!("--- {}\n{}", folder.display(), lines.get(from..).unwrap_or(&[]).join("\n"))
        };
        folders.map(|folder| end(folder.path())).collect::<Vec<_>>().join("\n")
    }
}

impl Drop for ScriptCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
        // If the script can't be started, it hasn't started any servers either.
        drop(self.script("stop", &[]).status());
    }
}

/// A client that knows several servers, and tries the next one when one fails.
struct Client {
    servers: Vec<Http>,
}

impl Client {
    fn new(addresses: &[Ipv4Addr]) -> Self {
        let at = |address: &Ipv4Addr| SocketAddr::from((*address, 8500));
        let servers =
            addresses.iter().map(|one| Http::with_limit(at(one), REQUEST_TIMEOUT)).collect();
        Self { servers }
    }

    /// Retries until a server responds with 200. Panics on any other status below 500.
    async fn request(&self, method: &str, path: &str, body: &str) -> Value {
        let began = Instant::now();
        loop {
            for server in &self.servers {
                match server.send(method, path, &[], body).await {
                    Ok(reply) if reply.status == 200 => return reply.json(),
                    Ok(reply) if reply.status < 500 => {
                        panic!("{method} {path}: {} {}", reply.status, reply.text());
                    }
                    _ => {}
                }
            }
            assert!(began.elapsed() < LIMIT, "{method} {path}: no server responds");
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// A lock whose session is renewed continuously.
struct HeldLock {
    session: String,
    stop: Arc<AtomicBool>,
    renewing: JoinSet<u64>,
}

impl HeldLock {
    async fn take(addresses: &[Ipv4Addr]) -> Self {
        let client = Client::new(addresses);
        let node = r#"{"Node":"crew","Address":"10.9.9.9"}"#;
        client.request("PUT", "/v1/catalog/register", node).await;
        let body = format!(
            r#"{{"Node":"crew","TTL":"{TTL}","NodeChecks":[],"LockDelay":"0s","Name":"held"}}"#
        );
        let created = client.request("PUT", "/v1/session/create", &body).await;
        let session = created["ID"].as_str().expect("the response has an id").to_owned();
        let taken = client.request("PUT", &format!("/v1/kv/held?acquire={session}"), "mine").await;
        assert_eq!(taken, true);
        let stop = Arc::new(AtomicBool::new(false));
        let (stop_requested, path) = (Arc::clone(&stop), format!("/v1/session/renew/{session}"));
        let mut renewing = JoinSet::new();
        renewing.spawn(async move {
            let mut count = 0;
            while !stop_requested.load(Ordering::Relaxed) {
                // An expired session would give a 404, which panics.
                client.request("PUT", &path, "").await;
                count += 1;
                sleep(RENEWAL).await;
            }
            count
        });
        Self { session, stop, renewing }
    }

    /// Stops renewing, and checks that this session has held the lock all the time.
    async fn verify(self, addresses: &[Ipv4Addr]) {
        self.stop.store(true, Ordering::Relaxed);
        let renewals: u64 = self.renewing.join_all().await.iter().sum();
        let client = Client::new(addresses);
        let entry = client.request("GET", "/v1/kv/held?consistent", "").await;
        assert_eq!(entry[0]["Session"], self.session.as_str(), "{entry}");
        assert_eq!(entry[0]["LockIndex"], 1, "another session held the lock: {entry}");
        println!("rolling: the lock was held over {renewals} renewals of a TTL of {TTL}");
        if setting("PORTOLAN_ROLLING_ROUNDS").is_none() {
            return;
        }
        // The session must still expire once it is no longer renewed.
        let ended = || async {
            let found =
                client.request("GET", &format!("/v1/session/info/{}", self.session), "").await;
            found.as_array().is_some_and(Vec::is_empty).then_some(())
        };
        until("the session ends", LIMIT, ended).await;
    }
}

fn three_addresses() -> Vec<Ipv4Addr> {
    (0..3).map(|_| free_address()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn all_servers_restarted_and_replaced_one_at_a_time() {
    let name = "all_servers_restarted_and_replaced_one_at_a_time";
    if is_consul() {
        return skip(name, "the real Consul exposes no hash of its state");
    }
    let rounds = setting("PORTOLAN_ROLLING_ROUNDS");
    let rounds: usize = rounds.map_or(1, |text| text.parse().expect("a number of rounds"));
    let cluster = ScriptCluster { folder: TempDir::new().expect("a temporary folder") };
    let mut now = three_addresses();
    cluster.run("start", &now).await;
    // The clients know the addresses of the current servers and of all future ones.
    let mut known = now.clone();
    let fresh: Vec<Vec<Ipv4Addr>> = (0..rounds).map(|_| three_addresses()).collect();
    known.extend(fresh.iter().flatten());
    let held = HeldLock::take(&known).await;
    let load = Load::start(WRITERS, &known);
    for next in fresh {
        cluster.run("restart", &[]).await;
        load.wait_for_writes(200).await;
        cluster.run("replace", &next).await;
        now = next;
        load.wait_for_writes(200).await;
    }
    let record = load.stop().await;
    println!("rolling: {}", record.summary());
    record.verify(&now).await;
    held.verify(&now).await;
}
