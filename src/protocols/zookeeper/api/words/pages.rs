//! The same figures for ZooKeeper's `AdminServer` and for its provider for Prometheus.
//!
//! These ports have no authentication, so no page shows a path, a session or a client, and none changes anything.
//!
//! As in ZooKeeper, a server without a majority answers a command with the status 200 and an `error`. The page for Prometheus
//! has the numbers of `mntr`, without the prefix `zk_`.

use serde_json::{Value, json};

use super::answer::{NOT_SERVING, in_turn};
use super::reports::{self, Report, VERSION};
use crate::{Mode, Server};

struct Command {
    /// The answer has the first of these.
    names: &'static [&'static str],
    needs_quorum: bool,
    answer: fn(&Server) -> Value,
}

#[rustfmt::skip]
const COMMANDS: &[Command] = &[
    Command { names: &["ruok"], needs_quorum: true, answer: |_| json!({}) },
    Command { names: &["is_read_only", "isro"], needs_quorum: true, answer: |_| json!({ "read_only": false }) },
    Command { names: &["leader", "lead"], needs_quorum: true, answer: leader },
    Command { names: &["server_stats", "srvr"], needs_quorum: true, answer: statistics },
    Command { names: &["stats", "stat"], needs_quorum: true, answer: statistics },
    Command { names: &["configuration", "conf", "config"], needs_quorum: true, answer: configuration },
    Command { names: &["dirs"], needs_quorum: true, answer: folders },
    Command { names: &["zabstate"], needs_quorum: false, answer: state },
    Command { names: &["monitor", "mntr"], needs_quorum: false, answer: |server| figures(reports::monitor(server)).collect() },
    Command { names: &["environment", "env", "envi"], needs_quorum: false, answer: |_| reports::environment().pairs.into_iter().collect() },
];

/// The JSON for a command of the `AdminServer`, if there is one of this name. The empty name lists them.
pub async fn admin_command(server: &Server, name: &str) -> Option<String> {
    if name.is_empty() {
        return Some(
            COMMANDS.iter().map(|command| command.names[0]).collect::<Value>().to_string(),
        );
    }
    let command = COMMANDS.iter().find(|command| command.names.contains(&name))?;
    let make = move |server: &Server| {
        let is_refused = command.needs_quorum && server.ensemble().mode() == Mode::Looking;
        let mut page = if is_refused { json!({}) } else { (command.answer)(server) };
        page["command"] = command.names[0].into();
        page["error"] = is_refused.then_some(NOT_SERVING.trim_end()).into();
        // Probes search for `"error" : null`, with the space that Jackson writes.
        let text = format!("{page:#}");
        text.lines().map(|line| line.replacen("\": ", "\" : ", 1) + "\n").collect()
    };
    Some(in_turn(server, make).await)
}

/// The numbers of `mntr` in the format of Prometheus.
pub async fn prometheus_page(server: &Server) -> String {
    in_turn(server, |server| {
        let numbers = figures(reports::monitor(server)).filter(|(_, value)| value.is_number());
        let lines = numbers.map(|(name, value)| format!("# TYPE {name} gauge\n{name} {value}\n"));
        lines.collect::<Vec<_>>().concat()
    })
    .await
}

fn figures(report: Report) -> impl Iterator<Item = (String, Value)> {
    report
        .pairs
        .into_iter()
        .map(|(key, text)| (key.trim_start_matches("zk_").to_owned(), typed(text)))
}

fn typed(text: String) -> Value {
    text.parse().map_or(Value::String(text), Value::Number)
}

fn leader(server: &Server) -> Value {
    let ensemble = server.ensemble();
    let (id, host) = ensemble.leading_server().unzip();
    json!({ "is_leader": ensemble.mode() == Mode::Leader, "leader_id": id, "leader_ip": host })
}

fn state(server: &Server) -> Value {
    let (is_voting, state) = match server.ensemble().mode() {
        Mode::Leader | Mode::Follower => (true, "broadcast"),
        Mode::Observer => (false, "broadcast"),
        Mode::Standalone | Mode::Looking => (false, ""),
    };
    json!({ "voting": is_voting, "zabstate": state })
}

fn statistics(server: &Server) -> Value {
    let mut all: Value = figures(reports::monitor(server)).collect();
    all["num_alive_client_connections"] = all["num_alive_connections"].clone();
    all["last_processed_zxid"] = server.tree().read().zxid().into();
    json!({ "version": VERSION, "read_only": false, "node_count": all["znode_count"], "server_stats": all })
}

fn configuration(server: &Server) -> Value {
    let options = server.options();
    let settings = server.ensemble().settings().into_iter();
    let settings: Value = settings.map(|(key, text)| (key, typed(text))).collect();
    json!({
        "client_port": settings["clientPort"],
        "data_dir": settings["dataDir"],
        "data_log_dir": settings["dataLogDir"],
        "tick_time": options.tick.as_millis(),
        "max_client_cnxns": options.connections_per_address_max,
        "min_session_timeout": options.session_timeout_min.as_millis(),
        "max_session_timeout": options.session_timeout_max.as_millis(),
        "server_id": server.ensemble().id(),
    })
}

fn folders(server: &Server) -> Value {
    let (data, log) = reports::folder_sizes(server);
    json!({ "datadir_size": data, "logdir_size": log })
}
