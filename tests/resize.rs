//! Grows a cluster from one server to five and shrinks it to three under a write load. Servers
//! leave by command and by SIGKILL, and no acknowledged write may be lost.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_RESIZE_WRITERS` | the number of writers (16); if it is set, they must reach 1,000 writes a second |
//!
//! `make long NAME=resize` runs it with 64 writers against the release program.

use std::time::Duration;

use serde_json::Value;
use tokio::process::Command;
use tokio::time::Instant;

use crate::harness::{
    Agent, Cluster, Load, free_address, is_consul, program, report_time, setting, skip, until,
};

/// The number of writers, unless `PORTOLAN_RESIZE_WRITERS` is set.
const WRITERS: usize = 16;
/// The minimum rate of acknowledged writes per second in a measuring run.
const RATE_MIN: f64 = 1000.0;
/// The longest allowed time without an acknowledged write.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The number of writes between two steps. It is enough to trigger a snapshot.
const WRITES_BETWEEN: u64 = 300;
/// The same number in a measuring run.
const WRITES_BETWEEN_MEASURED: u64 = 5000;
/// The log is kept short, so that every new server needs a snapshot.
const SHORT_LOG: &str =
    r#"raft_snapshot_threshold = 200 raft_snapshot_interval = "1ms" raft_trailing_logs = 50"#;
/// A server that is healthy for this long becomes a voter.
const STABLE: &str = r#"autopilot { server_stabilization_time = "500ms" }"#;
const LIMIT: Duration = Duration::from_mins(2);

/// A cluster that is resized under load.
struct Resizing {
    cluster: Cluster,
    load: Load,
    writes_between: u64,
    /// The steps with their times, so that a pause can be attributed to a step.
    steps: Vec<(Instant, String)>,
}

impl Resizing {
    fn note(&mut self, step: String) {
        println!("resize: {step}");
        self.steps.push((Instant::now(), step));
    }

    /// Adds a server, which must catch up by snapshot.
    async fn grow(&mut self, name: &str) {
        self.note(format!("{name} joins"));
        let took = self.cluster.grow(name, &[SHORT_LOG, STABLE]).await;
        let new = self.cluster.servers.last_mut().expect("the server was added");
        let snapshots = new.logged("snapshot arrives").len();
        assert!(snapshots > 0, "{name} caught up without a snapshot");
        self.note(format!("{name} votes {took:?} after its start, with {snapshots} snapshots"));
        self.wait_for_writes().await;
    }

    /// Removes a server from the list, so that the writers stop using it.
    fn remove_server(&mut self, index: usize) -> Agent {
        let gone = self.cluster.servers.remove(index);
        self.load.set_servers(&self.cluster.addresses());
        gone
    }

    /// Makes a server leave, through HTTP or through the command line.
    async fn leave(&mut self, index: usize, by_command: bool) {
        let mut leaving = self.remove_server(index);
        self.note(format!("{} leaves", leaving.name()));
        if by_command {
            let output = Command::new(program())
                .args(["leave", &format!("-http-addr={}:8500", leaving.address())])
                .output()
                .await
                .expect("the program starts");
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        } else {
            leaving.http().put_ok("/v1/agent/leave", "").await;
        }
        let took = self.cluster.wait_for_voters().await;
        let status = leaving.wait_for_exit().await;
        assert!(status.success(), "{}: {status}", leaving.name());
        self.note(format!("{} is no longer a voter, {took:?} after the request", leaving.name()));
        self.wait_for_writes().await;
    }

    /// Kills a server and adds a replacement. With `force_leave` an operator removes the dead
    /// server; otherwise the leader detects the failure itself.
    async fn replace_killed(&mut self, index: usize, name: &str, force_leave: bool) {
        let mut dying = self.remove_server(index);
        dying.kill().await;
        self.note(format!("{} was killed", dying.name()));
        self.wait_for_writes().await;
        if force_leave {
            let path = format!("/v1/agent/force-leave/{}", dying.name());
            let http = self.cluster.servers[0].http();
            // Retry, because force-leave has no effect until the member is considered failed.
            let forced = || async {
                http.put_ok(&path, "").await;
                let members = http.get("/v1/agent/members").await.json();
                let members = members.as_array().cloned().unwrap_or_default();
                let left = |member: &Value| member["Name"] == dying.name() && member["Status"] == 3;
                members.iter().any(left).then_some(())
            };
            until("the dead server has left", LIMIT, forced).await;
        }
        self.grow(name).await;
    }

    async fn wait_for_writes(&self) {
        self.load.wait_for_writes(self.writes_between).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn from_one_to_five_and_back_to_three() {
    let name = "from_one_to_five_and_back_to_three";
    if is_consul() {
        return skip(name, "the real Consul exposes no hash of its state");
    }
    let configured: Option<usize> =
        setting("PORTOLAN_RESIZE_WRITERS").map(|text| text.parse().expect("a number of writers"));
    let cluster = Cluster::start_at(&[free_address()], &[SHORT_LOG, STABLE]).await;
    let load = Load::start(configured.unwrap_or(WRITERS), &cluster.addresses());
    let writes_between =
        if configured.is_some() { WRITES_BETWEEN_MEASURED } else { WRITES_BETWEEN };
    let mut resizing = Resizing { cluster, load, writes_between, steps: Vec::new() };
    resizing.wait_for_writes().await;
    for name in ["c2", "c3", "c4", "c5"] {
        resizing.grow(name).await;
        resizing.load.set_servers(&resizing.cluster.addresses());
    }

    let follower = resizing.cluster.followers().await[0];
    resizing.replace_killed(follower, "c6", false).await;
    let leader = resizing.cluster.leader().await;
    resizing.replace_killed(leader, "c7", true).await;

    let leader = resizing.cluster.leader().await;
    resizing.leave(leader, false).await;
    let follower = resizing.cluster.followers().await[0];
    resizing.leave(follower, true).await;

    let Resizing { cluster, load, steps, .. } = resizing;
    let record = load.stop().await;
    println!("resize: {}", record.summary());
    println!("resize: the servers agree: {}", cluster.wait_for_same_state(LIMIT).await);
    record.verify(&cluster.addresses()).await;
    let (pause, ended) = record.longest_pause;
    let during = steps.iter().rfind(|(at, _)| *at < ended).map(|(_, step)| step.as_str());
    report_time(&format!("the longest pause of writes, after {during:?}"), pause, PAUSE_MAX);
    if configured.is_some() {
        assert!(record.rate() >= RATE_MIN, "{}", record.summary());
    }
}
