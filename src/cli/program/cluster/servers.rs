//! Decides whether a host that has joined becomes a server.
//!
//! The host takes a lock in the cluster, counts the servers that are alive, and becomes one if
//! there are fewer than three. So twelve hosts can join at the same time, and the next host that
//! joins replaces a lost server. The leader removes that one when the new server votes.

use std::time::Duration;

use anyhow::{Result, bail};
use base::limits::FIRST_SERVERS;
use cli_base::api::Api;
use cli_base::path::ApiPath;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

/// How long the service may take until it answers, and the cluster until it has a leader.
pub(super) const ANSWER_MAX: Duration = Duration::from_mins(1);
/// The pause between two questions.
pub(super) const PAUSE: Duration = Duration::from_millis(200);
/// How long a host waits for others that become servers at the same time.
const TURN_MAX: Duration = Duration::from_mins(3);
/// How long gossip may take to report a silent server as failed.
const DETECTION_MAX: Duration = Duration::from_secs(20);
/// The key of the lock that hosts hold while they become servers. It is deleted after that.
const LOCK: &str = "kv/portolan/becoming-a-server";

/// The servers as the leader sees them.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Health {
    servers: Vec<Server>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Server {
    #[serde(rename = "ID")]
    id: String,
    serf_status: String,
    healthy: bool,
}

/// The servers that are alive. Waits for a leader if there is none at the moment.
async fn living_servers(api: &Api) -> Result<Vec<Server>> {
    let ask = async || {
        let answer = api.send(reqwest::Method::GET, "operator/autopilot/health", &[], Vec::new());
        let answer = answer.await?;
        // This status says that a server is not healthy.
        let answer = if answer.status == 429 { answer } else { answer.expect_ok()? };
        answer.json::<Health>()
    };
    let mut servers = repeat_until_answered(ask).await?.servers;
    servers.retain(|server| server.serf_status == "alive");
    Ok(servers)
}

/// Repeats a request that fails, for [`ANSWER_MAX`] at most.
async fn repeat_until_answered<T>(ask: impl AsyncFn() -> Result<T>) -> Result<T> {
    let until = Instant::now() + ANSWER_MAX;
    loop {
        match ask().await {
            Err(_) if Instant::now() < until => sleep(PAUSE).await,
            answer => return answer,
        }
    }
}

/// Whether the cluster has enough servers. If this depends on a server that is not healthy, waits
/// until that one is healthy or failed.
async fn has_enough(api: &Api) -> Result<bool> {
    let until = Instant::now() + DETECTION_MAX;
    loop {
        let servers = living_servers(api).await?;
        let healthy = servers.iter().filter(|server| server.healthy).count();
        if healthy >= FIRST_SERVERS || servers.len() < FIRST_SERVERS || Instant::now() > until {
            return Ok(servers.len() >= FIRST_SERVERS);
        }
        sleep(PAUSE).await;
    }
}

/// Takes the lock under which this host becomes a server. Returns the session that holds the lock,
/// or `None` if the cluster has enough servers.
pub(super) async fn take_lock(api: &Api) -> Result<Option<String>> {
    if has_enough(api).await? {
        return Ok(None);
    }
    let request = json!({"Name": "portolan cluster join", "TTL": "120s", "Behavior": "delete",
        "LockDelay": "0s"});
    // The catalog gets a new node a moment after it has joined.
    let create = async || api.put("session/create", &[], request.to_string().into_bytes()).await;
    let session: Value = repeat_until_answered(create).await?.json()?;
    let session = session["ID"].as_str().unwrap_or_default().to_owned();
    let until = Instant::now() + TURN_MAX;
    while Instant::now() < until {
        let is_taken = api.put(LOCK, &[("acquire", &session)], Vec::new()).await?.flag()?;
        if has_enough(api).await? {
            break;
        }
        if is_taken {
            return Ok(Some(session));
        }
        api.put(ApiPath::named("session/renew/", &session), &[], Vec::new()).await?;
        sleep(PAUSE).await;
    }
    release(api, &session).await?;
    Ok(None)
}

/// Ends the session, which also deletes the lock.
pub(super) async fn release(api: &Api, session: &str) -> Result<()> {
    api.put(ApiPath::named("session/destroy/", session), &[], Vec::new()).await.map(drop)
}

/// Waits until the leader has added this host to the servers. Returns how many of them are alive.
pub(super) async fn wait_until_server(api: &Api) -> Result<usize> {
    let agent: Value = api.get_json("agent/self", &[]).await?;
    let until = Instant::now() + ANSWER_MAX;
    loop {
        let servers = living_servers(api).await?;
        if servers.iter().any(|server| agent["Config"]["NodeID"] == server.id) {
            return Ok(servers.len());
        }
        if Instant::now() > until {
            bail!(
                "The leader has not added this server yet; `portolan operator raft list-peers` shows it"
            );
        }
        sleep(PAUSE).await;
    }
}
