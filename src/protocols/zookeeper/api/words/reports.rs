//! The words that report figures and settings.
//!
//! `srvr` shows the role, latencies and counts, and `stat` adds the clients. `conf` shows the settings, `envi` the system, and
//! `dirs` the size of the data on disk.

use std::fmt::Display;
use std::fs;
use std::path::Path;

use base::environment::host_name;
use base::telemetry::{open_files_threshold, resident_bytes};

use crate::{Mode, Server};

/// Clients choose features by the first number. Parsers expect a date, which is that of ZooKeeper 3.8.0.
pub(super) const VERSION: &str =
    concat!("3.8.0-portolan-", env!("CARGO_PKG_VERSION"), ", built on 2022-02-25 08:49 UTC");
/// How deep the size of a folder is counted.
const FOLDER_DEPTH_MAX: usize = 6;

/// Lines with a key and a value.
pub(super) struct Report {
    pub(super) text: String,
    pub(super) pairs: Vec<(String, String)>,
    separator: &'static str,
}

impl Report {
    fn new(separator: &'static str) -> Self {
        Self { text: String::new(), pairs: Vec::new(), separator }
    }

    fn add(&mut self, key: &str, value: impl Display) {
        let value = value.to_string();
        self.text.extend([key, self.separator, &value, "\n"]);
        self.pairs.push((key.to_owned(), value));
    }
}

fn mode(server: &Server) -> &'static str {
    match server.ensemble().mode() {
        Mode::Standalone => "standalone",
        Mode::Leader => "leader",
        Mode::Follower => "follower",
        Mode::Observer => "observer",
        Mode::Looking => "leaderelection",
    }
}

/// The answer to `srvr`, or with a list of clients that to `stat`.
pub(super) fn summary(server: &Server, clients: &str) -> String {
    let (traffic, load, mode) = (server.statistics().totals().traffic, server.load(), mode(server));
    let (fastest, slowest) = (traffic.fastest.as_millis(), traffic.slowest.as_millis());
    let mut report = Report::new(": ");
    report.add("Zookeeper version", VERSION);
    report.text.push_str(clients);
    report.add("Latency min/avg/max", format!("{fastest}/{}/{slowest}", traffic.average()));
    report.add("Received", traffic.received);
    report.add("Sent", traffic.sent);
    report.add("Connections", load.connections);
    report.add("Outstanding", load.outstanding);
    let tree = server.tree().read();
    report.add("Zxid", format!("{:#x}", tree.zxid()));
    report.add("Mode", mode);
    report.add("Node count", tree.node_count());
    report.text
}

pub(super) fn monitor(server: &Server) -> Report {
    let (totals, load) = (server.statistics().totals(), server.load());
    let mut report = Report::new("\t");
    report.add("zk_version", VERSION);
    report.add("zk_server_state", mode(server));
    add_ensemble(server, &mut report);
    report.add("zk_avg_latency", totals.traffic.average());
    report.add("zk_max_latency", totals.traffic.slowest.as_millis());
    report.add("zk_min_latency", totals.traffic.fastest.as_millis());
    report.add("zk_packets_received", totals.traffic.received);
    report.add("zk_packets_sent", totals.traffic.sent);
    report.add("zk_num_alive_connections", load.connections);
    report.add("zk_outstanding_requests", load.outstanding);
    report.add("zk_watch_count", load.watches);
    report.add("zk_connection_rejected", totals.rejected);
    report.add("zk_auth_failed_count", totals.auth_failed);
    report.add("zk_uptime", server.statistics().uptime().as_millis());
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        report.add("zk_open_file_descriptor_count", files.count());
        report.add("zk_max_file_descriptor_count", open_files_threshold(0));
    }
    let tree = server.tree().read();
    report.add("zk_znode_count", tree.node_count());
    report.add("zk_ephemerals_count", tree.ephemeral_count());
    report.add("zk_approximate_data_size", tree.data_bytes());
    report.add("zk_global_sessions", tree.session_count());
    report.add("zk_local_sessions", 0);
    report
}

fn add_ensemble(server: &Server, report: &mut Report) {
    let ensemble = server.ensemble();
    let (state, followers) = match ensemble.mode() {
        Mode::Standalone | Mode::Looking => return,
        Mode::Leader => ("leading", ensemble.followers()),
        Mode::Follower => ("following", None),
        Mode::Observer => ("observing", None),
    };
    report.add("zk_peer_state", format!("{state} - broadcast"));
    let voters = ensemble.config().matches(":participant").count();
    if voters > 0 {
        report.add("zk_quorum_size", voters);
    }
    if let Some(crate::Followers { all, synced_voters, synced_observers }) = followers {
        report.add("zk_learners", all);
        // This is the name up to ZooKeeper 3.5, which many dashboards still read.
        report.add("zk_followers", all);
        report.add("zk_synced_followers", synced_voters);
        report.add("zk_synced_observers", synced_observers);
        // The leader has no queue for `sync`, which is a read.
        report.add("zk_pending_syncs", 0);
    }
}

pub(super) fn configuration(server: &Server) -> String {
    let (options, ensemble) = (server.options(), server.ensemble());
    let mut report = Report::new("=");
    for (key, value) in ensemble.settings() {
        report.add(&key, value);
    }
    let (data, log) = folder_sizes(server);
    report.add("dataDirSize", data);
    report.add("dataLogSize", log);
    report.add("tickTime", options.tick.as_millis());
    report.add("maxClientCnxns", options.connections_per_address_max);
    report.add("minSessionTimeout", options.session_timeout_min.as_millis());
    report.add("maxSessionTimeout", options.session_timeout_max.as_millis());
    report.add("serverId", ensemble.id());
    if !matches!(ensemble.mode(), Mode::Standalone) {
        report.text.extend(["membership: \n", &ensemble.config()]);
    }
    report.text
}

pub(super) fn environment() -> Report {
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease");
    let mut report = Report::new("=");
    report.text.push_str("Environment:\n");
    report.add("zookeeper.version", VERSION);
    report.add("host.name", host_name().as_deref().unwrap_or("<NA>"));
    for key in ["version", "vendor", "home", "class.path", "library.path", "io.tmpdir", "compiler"]
    {
        report.add(&format!("java.{key}"), "<NA>");
    }
    report.add("os.name", "Linux");
    report.add("os.arch", std::env::consts::ARCH.replace("x86_64", "amd64"));
    report.add("os.version", kernel.as_deref().map_or("<NA>", str::trim));
    for key in ["user.name", "user.home", "user.dir"] {
        report.add(key, "<NA>");
    }
    if let Some(bytes) = resident_bytes() {
        report.add("os.memory.total", format!("{}MB", bytes >> 20));
    }
    report
}

pub(super) fn folders(server: &Server) -> String {
    let (data, log) = folder_sizes(server);
    format!("datadir_size: {data}\nlogdir_size: {log}\n")
}

pub(super) fn folder_sizes(server: &Server) -> (u64, u64) {
    let options = &server.options().words;
    let data = options.data_dir.as_ref().map_or(0, |folder| folder_size(folder, 0));
    (data, options.log_dir.as_ref().map_or(data, |folder| folder_size(folder, 0)))
}

/// Links are not followed, and a file that is removed meanwhile counts as empty.
fn folder_size(folder: &Path, depth: usize) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_file() => found.len(),
        Ok(found) if found.is_dir() && depth < FOLDER_DEPTH_MAX => {
            folder_size(&entry.path(), depth + 1)
        }
        _ => 0,
    };
    fs::read_dir(folder).map_or(0, |entries| entries.flatten().map(size).sum())
}
