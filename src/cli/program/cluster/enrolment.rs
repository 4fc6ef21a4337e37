//! Waits until a host that has joined knows what it is in its cluster.

use std::time::Duration;

use anyhow::{Result, bail};
use cli_base::api::Api;
use client::Role;
use serde::Deserialize;
use status::OwnIdentity;
use tokio::time::{Instant, sleep};

use super::servers::{ANSWER_MAX, PAUSE};

/// How long a refusal may last that has a passing cause, such as a predecessor that still seems alive.
const REFUSAL_MAX: Duration = Duration::from_secs(8);

/// What a cluster makes of a new host.
pub(super) enum Admission {
    /// The cluster is not secure.
    Open,
    /// The host waits for approval. The text says what to do.
    Waiting(String),
    Member(Role),
}

/// The last part of the join line is not that of the cluster.
#[derive(Debug, thiserror::Error)]
#[error("This host can't join: {0}")]
pub(super) struct WrongLine(String);

/// The data folder has an identity that the cluster has removed.
#[derive(Debug, thiserror::Error)]
#[error("This host was removed from the cluster.")]
pub(super) struct WasRemoved;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Agent {
    identity: Option<OwnIdentity>,
}

/// The agent may start again meanwhile, as a server.
pub(super) async fn await_admission(api: &Api) -> Result<Admission> {
    let (began, mut last) = (Instant::now(), "the agent does not answer".to_owned());
    while began.elapsed() < ANSWER_MAX {
        // Only in a cluster that is not secure does a host without an identity get this answer.
        let has_networks = api.get("internal/network/", &[]).await.is_ok();
        match api.get_json::<Agent>("agent/self", &[]).await.map(|agent| agent.identity) {
            Ok(None) if has_networks => return Ok(Admission::Open),
            Ok(Some(identity)) => {
                if let Some(wrong) = identity.problem("line") {
                    bail!(WrongLine(wrong.text.clone()));
                }
                if identity.problem("removed").is_some() {
                    bail!(WasRemoved);
                }
                if let Some(waiting) = identity.problem("waiting") {
                    let (text, key) = (&waiting.text, &identity.key);
                    return Ok(Admission::Waiting(format!(
                        "The cluster is secure: {text}. Its key is {key}."
                    )));
                }
                if let Some(role) = identity.role.filter(|_| identity.confirmed) {
                    return Ok(Admission::Member(role));
                }
                if let Some(problem) = identity.problems.first() {
                    last.clone_from(&problem.text);
                    if !matches!(problem.kind.as_str(), "unconfirmed" | "clock")
                        && began.elapsed() > REFUSAL_MAX
                    {
                        break;
                    }
                }
            }
            Ok(None) | Err(_) => {}
        }
        sleep(PAUSE).await;
    }
    bail!("The agent runs, but has no identity: {last}")
}
