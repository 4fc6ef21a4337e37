//! `/v1/agent/self`, `version` and `reload`: the configuration and statistics of this agent.
//! Source: Consul HTTP API, "Read Configuration".

use std::collections::BTreeSet;
use std::sync::Arc;

use access::{Identity, Problem};
use axum::http::HeaderValue;
use axum::http::header::USER_AGENT;
use base::model::{CONSUL_VERSION, CheckKind, Member, MemberStatus, host_port};
use client::{ClusterStatus, Links as _};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::agent_members::wan_members;
use super::call::{Call, Outcome, Output};
use super::error::Failure;
use super::wire::{CoordinateJson, MemberJson};

/// `GET /v1/agent/version`.
pub(super) fn version(call: &Call) -> Output {
    // Clients that compare versions ignore what follows the `+`.
    let version = format!("{CONSUL_VERSION}+portolan.{}", env!("CARGO_PKG_VERSION"));
    call.json(&json!({
        "SHA": "",
        "BuildDate": "",
        "HumanVersion": version,
        "FIPS": "",
    }))
}

/// `GET /v1/agent/self`.
pub(super) async fn own(call: Call) -> Outcome {
    let status = match call.options.server_port {
        0 => None, // an agent that is not a server shows only its own state
        _ => Some(call.client().status().await?),
    };
    let options = &call.options;
    let members = call.backends.gossip.current_members();
    let own = members.iter().find(|member| member.id == options.node_id);
    let member = own.map(|member| MemberJson::of(member));
    let mut shown = json!({
        "Config": {
            "Datacenter": options.datacenter,
            "NodeName": options.node_name,
            "NodeID": options.node_id,
            "Revision": "",
            "Server": options.server_port > 0,
            "Version": CONSUL_VERSION,
        },
        "DebugConfig": debug_config(&call),
        "Coord": CoordinateJson::of(&call.backends.gossip.coordinate()),
        "Member": member,
        "Stats": stats(&call, status.as_ref(), &members),
        "Meta": call.backends.agent.node().meta,
    });
    // These fields are extensions of Consul's API.
    let refused = call.backends.gossip.refused_agents();
    if !refused.is_empty() {
        shown["RefusedAgents"] = refused.into();
    }
    if let Some(error) = call.backends.gossip.join_error() {
        shown["JoinError"] = error.into();
        shown["JoinKeyRefused"] = call.backends.gossip.is_key_refused().into();
    }
    if let Some(report) = call.common.guards.identity.as_ref().and_then(Identity::report) {
        let problem = |it: &Problem| json!({"Kind": it.kind(), "Text": it.to_string()});
        let problems: Vec<_> = report.problems.iter().map(problem).collect();
        shown["Identity"] = json!({"Role": report.role, "Key": report.key,
            "Confirmed": report.is_confirmed, "Problems": problems});
    }
    if let Some(acl) = call.common.guards.acl.as_ref() {
        super::acl::describe(&call, acl, &mut shown).await;
        shown["DebugConfig"]["LimitsLocalUsers"] = acl.limits_local_users().into();
    }
    if let Some(warning) = call.common.guards.exposure.lock().clone() {
        shown["Problems"]["Ports"] = json!([warning]);
    }
    if let Some(authority) = call.common.guards.identity.as_ref().and_then(Identity::authority) {
        shown["Identity"]["Authority"] = tls::pem(&authority).into();
    }
    let warnings = call.common.guards.certificates.iter().flat_map(tls::Credentials::warnings);
    let warnings: BTreeSet<_> = warnings.collect();
    if !warnings.is_empty() {
        shown["Problems"]["Certificates"] = json!(warnings);
    }
    super::links::describe_port(&call, &mut shown);
    describe_keyspaces(&call, &mut shown);
    let unapplied = call.backends.agent.unapplied_options();
    if !unapplied.is_empty() {
        shown["UnappliedOptions"] = unapplied.into();
    }
    // Consul's client for Go fails at a field that is no object.
    let program = call.headers.get(USER_AGENT).map(HeaderValue::as_bytes);
    if let Some(fields) = shown.as_object_mut()
        && program.is_some_and(|it| it.starts_with(b"Go-http-client"))
    {
        fields.retain(|_, value| value.is_object() || value.is_null());
    }
    Ok(call.json(&shown))
}

/// Prefixes are parts of keys, and no token of Consul's gives a right to those.
fn describe_keyspaces(call: &Call, shown: &mut Value) {
    if let Some(mut usage) = call.common.guards.etcd.lock().clone() {
        if !call.is_admin() {
            usage.largest_prefixes.clear();
        }
        shown["Etcd"] = json!(usage);
    }
    if let Some(usage) = *call.common.guards.zookeeper.lock() {
        shown["ZooKeeper"] = json!(usage);
    }
}

/// `PUT /v1/agent/reload`: reloads the configuration. Answers when the new configuration is in use.
/// If it can't be used, the answer is an error with the reason.
pub(super) async fn reload(call: Call) -> Outcome {
    let (done, outcome) = oneshot::channel();
    let stopping = || Failure::internal("this agent is stopping");
    call.backends.reload.send(done).await.map_err(|_gone| stopping())?;
    match outcome.await {
        Ok(Ok(())) => Ok(Output::empty()),
        Ok(Err(why)) => Err(Failure::internal(why)),
        Err(_gone) => Err(stopping()),
    }
}

/// The settings in use, under Consul's names, and the addresses that follow from them.
fn debug_config(call: &Call) -> Value {
    let options = &call.options;
    let mut settings = match &options.settings {
        Value::Object(map) => map.clone(),
        _ => serde_json::Map::new(),
    };
    let host = &options.advertise;
    let address = |port: u16| format!("tcp://{}", host_port(host, port));
    let configured = settings.get("ServerPort").and_then(Value::as_u64);
    let server_port = configured.and_then(|port| u16::try_from(port).ok()).unwrap_or_default();
    for (name, value) in [
        ("AdvertiseAddrLAN", json!(host)),
        ("AdvertiseAddrWAN", json!(host)),
        ("SerfAdvertiseAddrLAN", json!(address(options.serf_port))),
        ("SerfAdvertiseAddrWAN", json!(address(options.serf_wan_port.unwrap_or_default()))),
        ("RPCAdvertiseAddr", json!(address(server_port))),
        ("NodeID", json!(options.node_id)),
        ("Revision", json!("")),
        ("Version", json!(CONSUL_VERSION)),
        ("VersionPrerelease", json!("")),
    ] {
        settings.entry(name).or_insert(value);
    }
    Value::Object(settings)
}

/// Statistics by subsystem. All numbers are text, as in Consul.
fn stats(call: &Call, status: Option<&ClusterStatus>, members: &[Arc<Member>]) -> Value {
    let mut stats = json!({
        "agent": registration_stats(call),
        "build": {"prerelease": "", "revision": "", "version": CONSUL_VERSION},
        "consul": status.map_or_else(|| client_stats(members), |status| server_stats(call, status)),
        "runtime": runtime_stats(),
        "serf_lan": serf_stats(call, &members.iter().map(Arc::as_ref).collect::<Vec<_>>()),
    });
    if let Some(status) = status {
        stats["raft"] = raft_stats(status);
        stats["serf_wan"] = serf_stats(call, &wan_members(call).iter().collect::<Vec<_>>());
    }
    stats
}

/// Statistics of gossip among these members.
fn serf_stats(call: &Call, members: &[&Member]) -> Value {
    let count = |status| members.iter().filter(|it| it.status == status).count().to_string();
    json!({
        "encrypted": call.backends.gossip.is_encrypted().to_string(),
        "failed": count(MemberStatus::Failed),
        "health_score": call.backends.gossip.health_score().to_string(),
        "left": count(MemberStatus::Left),
        "members": members.len().to_string(),
    })
}

/// Statistics about the cluster, if this agent is a server.
fn server_stats(call: &Call, status: &ClusterStatus) -> Value {
    let others =
        call.common.guards.datacenters.as_ref().map_or(0, |links| links.datacenters().len());
    json!({
        "acl": "disabled",
        "bootstrap": (status.servers.len() == 1).to_string(),
        "known_datacenters": (others + 1).to_string(),
        "known_servers": status.servers.len().to_string(),
        "leader": status.is_leader.to_string(),
        "leader_addr": status.leader.clone().unwrap_or_default(),
        "server": "true",
    })
}

/// Statistics about the cluster, if this agent is not a server.
fn client_stats(members: &[Arc<Member>]) -> Value {
    let is_running_server =
        |member: &&Arc<Member>| member.server_port > 0 && member.status == MemberStatus::Alive;
    let servers = members.iter().filter(is_running_server).count();
    json!({"acl": "disabled", "known_servers": servers.to_string(), "server": "false"})
}

fn registration_stats(call: &Call) -> Value {
    let checks = call.backends.agent.checks();
    let count = |ttl: bool| {
        let found = checks.values().filter(|check| (check.kind == CheckKind::Ttl) == ttl);
        found.count().to_string()
    };
    json!({
        "check_monitors": count(false),
        "check_ttls": count(true),
        "checks": checks.len().to_string(),
        "services": call.backends.agent.services().len().to_string(),
    })
}

fn runtime_stats() -> Value {
    let threads = std::thread::available_parallelism().map_or(1, usize::from).to_string();
    let tasks = tokio::runtime::Handle::try_current();
    let tasks = tasks.map_or(0, |runtime| runtime.metrics().num_alive_tasks());
    json!({
        "arch": std::env::consts::ARCH,
        "cpu_count": threads,
        "goroutines": tasks.to_string(),
        "max_procs": threads,
        "os": std::env::consts::OS,
        "version": "",
    })
}

fn raft_stats(status: &ClusterStatus) -> Value {
    let state = match (&status.leader, status.is_leader) {
        (_, true) => "Leader",
        (Some(_), false) => "Follower",
        (None, false) => "Candidate",
    };
    let peers = status.servers.iter().filter(|server| server.voter && server.id != status.id);
    let contact = match &status.leader {
        _ if status.is_leader => "0".to_owned(),
        None => "never".to_owned(),
        Some(_) => format!("{}ms", status.last_contact.as_millis()),
    };
    let servers: Vec<_> = status.servers.iter().map(raft_server).collect();
    json!({
        "applied_index": status.applied.to_string(),
        "commit_index": status.committed.to_string(),
        "fsm_pending": status.committed.saturating_sub(status.applied).to_string(),
        "last_contact": contact,
        "last_log_index": status.last_log.to_string(),
        "last_log_term": status.term.to_string(),
        "last_snapshot_index": status.snapshot.to_string(),
        "last_snapshot_term": "0",
        "latest_configuration": format!("[{}]", servers.join(" ")),
        "latest_configuration_index": "0",
        "num_peers": peers.count().to_string(),
        "protocol_version": "3",
        "protocol_version_max": "3",
        "protocol_version_min": "0",
        "snapshot_version_max": "1",
        "snapshot_version_min": "0",
        "state": state,
        "term": status.term.to_string(),
    })
}

fn raft_server(server: &base::model::Server) -> String {
    let suffrage = if server.voter { "Voter" } else { "Nonvoter" };
    format!("{{Suffrage:{suffrage} ID:{} Address:{}}}", server.id, server.address)
}
