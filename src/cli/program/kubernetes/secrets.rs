//! `kubernetes secrets`: provides the Secrets of a release that the chart can't look up.
//!
//! `helm template` and Argo CD render the chart without access to Kubernetes, so a secret that the chart generated would
//! differ each time. Each server runs this step before it starts instead. It never changes the content of a Secret.
//! If one is missing:
//!
//! - A server with data restores it from that data. So it doesn't matter whether a tool has pruned the Secret.
//! - The first server generates it, if nothing suggests that any server has data.
//! - All others wait.
//!
//! A Job could do only the second, because it sees no volume. And `kubectl apply` can't update a Job.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use base::atomic_file::AtomicFile;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cli_base::console::{Console, DONE};
use client::Secret;
use config::read_duration;
use node::StoredSecrets;
use node::kubernetes::{ACCOUNT_FOLDER, Kubernetes};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::commands::DATA_DIR;
use crate::validate::random_key;

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// The chart's schema allows no more servers.
const SERVERS_MAX: u32 = 9;
/// The volume claims of a new StatefulSet are created within this time.
const CLAIMS_APART_MILLIS: u64 = 30_000;
/// The chart allows no other port for the servers.
const SERVER_PORT: u16 = 8300;
/// How long another server may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Provides the Secrets of a release, and copies them into this pod.
#[derive(Debug, clap::Args)]
pub(crate) struct Secrets {
    /// Name of the Secret with the authority.
    #[arg(long, value_name = "name")]
    authority: Option<String>,
    /// Name of the Secret with the join secret.
    #[arg(long, value_name = "name")]
    join: Option<String>,
    /// Name of the Secret with the gossip key.
    #[arg(long, value_name = "name")]
    gossip: Option<String>,
    /// Name of this pod.
    #[arg(long, value_name = "name")]
    pod: String,
    /// Labels and annotations of the Secrets, as JSON.
    #[arg(long, value_name = "json", default_value = "{}", value_parser = parse_metadata)]
    metadata: Value,
    /// Folder with one folder for each secret.
    #[arg(long, value_name = "path", default_value = "/etc/portolan")]
    dir: PathBuf,
    /// Data folder of this server.
    #[arg(long = "data-dir", value_name = "path", default_value = DATA_DIR)]
    data_dir: PathBuf,
    /// Folder with the token of the service account.
    #[arg(long, value_name = "path", default_value = ACCOUNT_FOLDER)]
    account: PathBuf,
    /// How long to wait for a Secret. The failure then shows in the pod's status.
    #[arg(long, value_name = "duration", default_value = "3m", value_parser = read_duration)]
    wait: Duration,
}

fn parse_metadata(text: &str) -> Result<Value, serde_json::Error> {
    serde_json::from_str(text).map(Value::Object)
}

/// A kind of secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Authority,
    Join,
    Gossip,
}

impl Part {
    /// Its folder in a pod, and the component in its labels.
    fn name(self) -> &'static str {
        match self {
            Self::Authority => "authority",
            Self::Join => "join",
            Self::Gossip => "gossip",
        }
    }

    /// Its entry in the Secret, and its file in a pod.
    fn entry(self) -> &'static str {
        if self == Self::Gossip { "encrypt.json" } else { "secret" }
    }

    fn content(self, Secret(key): &Secret) -> String {
        if self == Self::Gossip { json!({"encrypt": key}).to_string() } else { key.clone() }
    }

    fn of(self, stored: &StoredSecrets) -> Option<&Secret> {
        match self {
            Self::Authority => stored.authority.as_ref(),
            Self::Join => stored.join.as_ref(),
            Self::Gossip => stored.gossip.as_ref(),
        }
    }
}

/// Why this server doesn't create a Secret that is missing.
#[derive(Debug, thiserror::Error)]
enum Hold {
    #[error(
        "this server has data without it, and a new one would not fit that data. If the cluster is not secure, set \
         secure.enabled=false. Otherwise start a server that has it, or give it in the values"
    )]
    NotInData,
    #[error("waiting until {0}-0 generates it, or a server with data restarts and restores it")]
    NotFirst(String),
    #[error(
        "{0} may have data, which a new one would not fit. Restart that server, which restores it. For a new cluster, \
         delete all volume claims and pods of the servers"
    )]
    OtherServer(String),
}

impl Secrets {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let api = Kubernetes::of_this_pod(&self.account)?;
        let wanted = [
            (Part::Authority, &self.authority),
            (Part::Join, &self.join),
            (Part::Gossip, &self.gossip),
        ];
        let mut pending: Vec<_> =
            wanted.into_iter().filter_map(|(part, name)| Some((part, name.as_deref()?))).collect();
        let mut step = Step { flags: &self, api, stored: None };

        let began = Instant::now();
        let mut reported = String::new();
        while let Some(&(part, name)) = pending.first() {
            let Err(error) = step.provide(part, name, console).await else {
                pending.remove(0);
                continue;
            };
            let text = format!("The Secret {name} is not available: {error:#}");
            if began.elapsed() >= self.wait {
                return console.fail(text);
            }
            if text != reported {
                console.print_error(&text)?;
                reported = text;
            }
            sleep(PAUSE).await;
        }
        Ok(DONE)
    }
}

/// One run of the command.
struct Step<'a> {
    flags: &'a Secrets,
    api: Kubernetes,
    /// The secrets in this server's data. They are read once, and only if needed, because that loads the whole state.
    stored: Option<StoredSecrets>,
}

impl Step<'_> {
    /// Creates the Secret if it is missing, and writes its file.
    async fn provide(&mut self, part: Part, name: &str, console: &mut Console<'_>) -> Result<()> {
        let path = format!("{}/{name}", self.path("secrets"));
        let secret = if let Some(secret) = self.api.get(&path).await? {
            secret
        } else {
            self.create(part, name, console).await?;
            self.api.get(&path).await?.context("it was deleted just now")?
        };

        // A Secret that an earlier chart has rendered is no longer among the manifests, and must not be pruned.
        if let Some(changes) = protection(&secret, &self.flags.metadata) {
            self.api.merge(&path, &changes).await?;
        }

        let entry = part.entry();
        let content = secret["data"][entry].as_str();
        let content = content.with_context(|| format!("it has no entry {entry}"))?;
        let content = BASE64_STANDARD.decode(content).ok().context("its entry is no base64")?;
        let file = self.flags.dir.join(part.name()).join(entry);
        let written = AtomicFile::new(&file).private().write(content);
        written.with_context(|| file.display().to_string())
    }

    async fn create(&mut self, part: Part, name: &str, console: &mut Console<'_>) -> Result<()> {
        let has_data = node::identity::has_log(&self.flags.data_dir);
        let key = if has_data {
            self.stored_key(part)?
        } else {
            self.confirm_new_cluster().await?;
            Secret(random_key()?)
        };

        let mut metadata = self.flags.metadata.clone();
        metadata["name"] = name.into();
        metadata["labels"]["app.kubernetes.io/component"] = part.name().into();
        let data = json!({part.entry(): BASE64_STANDARD.encode(part.content(&key))});
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data});
        if self.api.create(&self.path("secrets"), &secret).await? {
            let how = if has_data { "from the data of this server" } else { "for a new cluster" };
            console.print(format_args!("Created the Secret {name} {how}."))?;
        }
        Ok(())
    }

    fn stored_key(&mut self, part: Part) -> Result<Secret> {
        if self.stored.is_none() {
            self.stored = Some(node::stored_secrets(&self.flags.data_dir)?);
        }
        let key = self.stored.as_ref().and_then(|stored| part.of(stored));
        Ok(key.ok_or(Hold::NotInData)?.clone())
    }

    /// Fails unless this is the first server of a cluster in which no other can have data.
    ///
    /// In a new cluster, all volume claims are of the same age, and no server runs before the Secrets exist.
    async fn confirm_new_cluster(&self) -> Result<()> {
        let pod = &self.flags.pod;
        let (servers, number) = pod.rsplit_once('-').context("this is no pod of a StatefulSet")?;
        if number != "0" {
            return Err(Hold::NotFirst(servers.to_owned()).into());
        }

        let own_claim = self.claim_created(pod).await?.context("this pod has no volume claim")?;
        for number in 1..SERVERS_MAX {
            let other = format!("{servers}-{number}");
            let Some(claim) = self.claim_created(&other).await? else { continue };
            let is_older = claim + CLAIMS_APART_MILLIS < own_claim;
            if is_older || is_running(&format!("{other}.{servers}")).await {
                return Err(Hold::OtherServer(other).into());
            }
        }
        Ok(())
    }

    /// When the volume claim of a pod was created, in milliseconds.
    async fn claim_created(&self, pod: &str) -> Result<Option<u64>> {
        let path = format!("{}/data-{pod}", self.path("persistentvolumeclaims"));
        let Some(claim) = self.api.get(&path).await? else { return Ok(None) };
        let time = claim["metadata"]["creationTimestamp"].as_str().unwrap_or_default();
        let millis = base::rfc3339::parse(time).ok().context("a volume claim has no valid age")?;
        Ok(Some(millis))
    }

    fn path(&self, collection: &str) -> String {
        format!("/api/v1/namespaces/{}/{collection}", self.api.namespace())
    }
}

async fn is_running(host: &str) -> bool {
    let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect((host, SERVER_PORT))).await;
    matches!(connected, Ok(Ok(_)))
}

/// The patch that gives a Secret the annotations of `metadata`, unless it has them. It also removes the annotation by
/// which `kubectl apply --prune` recognises its objects.
fn protection(secret: &Value, metadata: &Value) -> Option<Value> {
    let mut wanted = metadata["annotations"].as_object().cloned().unwrap_or_default();
    wanted.insert("kubectl.kubernetes.io/last-applied-configuration".to_owned(), Value::Null);
    wanted.retain(|key, value| secret["metadata"]["annotations"][key.as_str()] != *value);
    (!wanted.is_empty()).then(|| json!({"metadata": {"annotations": wanted}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_annotations_are_patched_and_only_once() {
        let metadata = json!({"annotations": {"keep": "yes"}});
        let applied = "kubectl.kubernetes.io/last-applied-configuration";
        let rendered = json!({"metadata": {"annotations": {applied: "{}"}}, "data": {"a": "b"}});
        let patch = json!({"metadata": {"annotations": {applied: null, "keep": "yes"}}});
        assert_eq!(protection(&rendered, &metadata), Some(patch));
        assert_eq!(protection(&json!({"metadata": metadata}), &metadata), None);
    }
}
