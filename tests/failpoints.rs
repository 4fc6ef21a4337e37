//! Aborts the process at each failpoint under a write load, and checks that no acknowledged write
//! is lost.
//!
//! The program of the tests has the feature `failpoints`. `make long NAME=failpoints` goes through all points.
//!
//! | variable | meaning |
//! |---|---|
//! | `PORTOLAN_FAILPOINT` | runs the failpoints with this prefix, or `all`; by default, those on the path of a write |

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use portolan::failpoint::POINTS;
use raft::failpoint::{POINTS as RAFT_POINTS, Point};

use crate::harness::{Cluster, Load, setting, skip, within};

/// Fewer points than this would test too little.
const POINTS_MIN: usize = 40;
/// The failpoints that a short run goes through.
const USUAL_PREFIXES: [&str; 3] = ["store.apply.", "persist.write.", "write.propose."];
const WRITERS: usize = 4;
/// The number of acknowledged writes to wait for before a failpoint is armed.
const WRITES: u64 = 20;
/// How long to wait for a failpoint to be reached. Some are never reached by a write load alone.
const REACHED_LIMIT: Duration = Duration::from_millis(1500);
/// Makes snapshots, purges and new segments frequent, so that their failpoints are reached.
const FREQUENT_SNAPSHOTS: &str =
    r#"raft_snapshot_threshold = 50 raft_snapshot_interval = "1ms" raft_trailing_logs = 10"#;

/// Collects the name of each `failpoint!("…")` below a folder, including duplicates.
fn collect_failpoints(folder: &Path, names: &mut Vec<String>) {
    for entry in std::fs::read_dir(folder).expect("a folder can be listed") {
        let path = entry.expect("an entry can be read").path();
        if path.is_dir() {
            collect_failpoints(&path, names);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let text = std::fs::read_to_string(&path).expect("a source file can be read");
            let uses = text.split("failpoint!(").skip(1);
            let quoted = uses.filter_map(|rest| rest.trim_start().strip_prefix('"'));
            let named = quoted.filter_map(|rest| rest.split('"').next());
            names.extend(named.map(str::to_owned));
        }
    }
}

fn listed(points: &[Point]) -> Vec<String> {
    points.iter().map(|point| point.name.to_owned()).collect()
}

#[test]
fn the_tables_list_all_failpoints_of_the_source() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for (folder, points) in [("src", POINTS), ("raft/src", RAFT_POINTS)] {
        let mut found = Vec::new();
        collect_failpoints(&root.join(folder), &mut found);
        found.sort();
        assert_eq!(
            found,
            listed(points),
            "in {folder}: the table lists each failpoint once, sorted by name"
        );
    }
    let all: BTreeSet<String> =
        [listed(POINTS), listed(RAFT_POINTS)].concat().into_iter().collect();
    assert_eq!(all.len(), POINTS.len() + RAFT_POINTS.len(), "no name is in both tables");
    assert!(all.len() >= POINTS_MIN, "{} points, at least {POINTS_MIN}", all.len());
    for name in &all {
        assert!(name.split('.').count() >= 3, "{name} must have the form module.operation.moment");
    }
}

/// Sends a command to a server's failpoint socket, and returns the first line of the response.
pub(crate) fn send_command(socket: &Path, line: &str) -> String {
    let mut stream = UnixStream::connect(socket).expect("the server listens");
    writeln!(stream, "{line}").expect("the command is sent");
    let mut answer = String::new();
    BufReader::new(stream).read_line(&mut answer).expect("the server responds");
    answer.trim_end().to_owned()
}

fn socket(cluster: &Cluster, at: usize) -> PathBuf {
    cluster.servers[at].data_dir().with_file_name("failpoints")
}

/// Arms a failpoint on each server in turn, and returns how many servers aborted.
async fn die_at(cluster: &mut Cluster, load: &Load, point: &str) -> usize {
    let mut died = 0;
    for at in 0..cluster.servers.len() {
        load.wait_for_writes(WRITES).await;
        let socket = socket(cluster, at);
        assert_eq!(send_command(&socket, &format!("{point}=abort")), "ok", "{point}");
        let server = &mut cluster.servers[at];
        let probe = || std::future::ready(server.has_ended().then_some(()));
        if within(REACHED_LIMIT, probe).await.is_none() {
            assert_eq!(send_command(&socket, &format!("{point}=off")), "ok", "{point}");
            continue;
        }
        died += 1;
        server.wait_for_exit().await;
        server.start();
        server.wait_until_ready().await;
    }
    load.wait_for_writes(1).await;
    died
}

#[tokio::test]
async fn nothing_acknowledged_is_lost_at_any_point() {
    if setting("PORTOLAN_TEST_BINARY").is_some() {
        return skip("failpoints", "only the program of the tests has failpoints");
    }
    let chosen = setting("PORTOLAN_FAILPOINT");
    let is_chosen = |name: &&str| match chosen.as_deref() {
        Some("all") => true,
        Some(prefix) => name.starts_with(prefix),
        None => USUAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix)),
    };
    let mut cluster = Cluster::start_with_failpoints(&[FREQUENT_SNAPSHOTS]).await;
    let load = Load::start(WRITERS, &cluster.addresses());
    let mut never = Vec::new();
    let mut died = 0;
    let all = RAFT_POINTS.iter().chain(POINTS).map(|point| point.name);
    for point in all.filter(is_chosen) {
        match die_at(&mut cluster, &load, point).await {
            0 => never.push(point),
            times => died += times,
        }
    }
    let record = load.stop().await;
    cluster.wait_for_voters().await;
    println!("failpoints: {died} aborts; never reached under load: {never:?}");
    println!("failpoints: {}", record.summary());
    record.verify(&cluster.addresses()).await;
    println!(
        "failpoints: the replicas agree: {}",
        cluster.wait_for_same_state(Duration::from_mins(1)).await
    );
    assert!(died > 0, "no server died at any of the points");
}
