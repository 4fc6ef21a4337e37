//! `cluster create --restore`: gives the only host of a new cluster all that a lost cluster has backed up.
//!
//! The command can be repeated. The cluster's state is restored only while the new cluster has no projects and no target.

use std::fs::File;
use std::io::IsTerminal as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use base::encoding::decode_text;
use base::environment::all_variables;
use base::time::wall_seconds;
use cli_base::answer::Answer;
use cli_base::api::Api;
use cli_base::console::Console;
use cli_base::payload::Payload;
use cli_fleet::backup::{ask, read_target, recover};
use cli_fleet::hosts::remove_all_but;
use deploy::Fleet;
use engines::backups::{FoundHistory, Histories, ONLY_NAME};
use fleet_types::backups::{BackupCommand, Target, age};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde_json::Value;
use snapshot::{Source, unpack};
use tokio::time::{Instant, sleep};

use super::servers::PAUSE;

/// How long the server may take to get its identity from the restored authority.
const IDENTITY_MAX: Duration = Duration::from_secs(30);

/// Which history is restored.
#[derive(Clone, Copy)]
pub(super) enum WantedHistory {
    Number(u32),
    /// The one that continues all others. If there is none, the user is asked.
    Latest,
    /// Nothing is restored yet, and only the name of the datacenter is needed.
    Any,
}

/// The last backup of a cluster.
pub(super) struct ClusterBackup {
    target: Target,
    /// The file has no name any more.
    archive: File,
    time: u64,
    /// The name that the cluster had. Other datacenters, policies and clients know it by this name.
    pub(super) datacenter: Option<String>,
}

impl ClusterBackup {
    /// This changes nothing on the host, so a wrong address or password can be tried again.
    pub(super) async fn fetch(
        url: &str,
        password_file: Option<&Path>,
        history: WantedHistory,
        console: &mut Console<'_>,
    ) -> Result<Self> {
        let mut target = read_target(url)?;
        read_password(password_file, console)?.trim().clone_into(&mut target.password);
        if target.password.is_empty() {
            bail!(
                "The password of the backups is needed: in --password-file, in RESTIC_PASSWORD, or on standard input"
            );
        }
        let folder = std::env::temp_dir().join(format!("portolan-{}", uuid::Uuid::new_v4()));
        std::fs::DirBuilder::new().mode(0o700).create(&folder)?;
        let read = async {
            let histories = Histories { target: &target, folder: &folder };
            let only =
                if let WantedHistory::Number(number) = history { Some(number) } else { None };
            let FoundHistory { number, last, .. } =
                choose_history(histories.find(only).await?, history, console)?;
            let restic = histories.open(number).await?;
            if restic.has_unreadable_snapshots().await? {
                console.print_error("Warning: a backup of the cluster is damaged, so the state may not be its last one.")?;
            }
            let content = restic.scratch().await?;
            restic.restore(&last.id, &content).await?;
            anyhow::Ok((File::open(content.join(ONLY_NAME))?, last.time()))
        };
        let read = Box::pin(read).await;
        std::fs::remove_dir_all(folder)?;
        let (archive, time) = read.with_context(|| format!("Error reading {}", target.url))?;
        let datacenter = datacenter_of(&archive).context("Error reading the cluster's state")?;
        Ok(Self { target, archive, time, datacenter })
    }

    pub(super) async fn restore(
        self,
        api: &Api,
        is_drill: bool,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        if api.get_json::<Vec<Value>>("agent/members", &[]).await?.len() > 1 {
            bail!(
                "This host is in a cluster with others. There, \"portolan node rm --restore\" brings services back"
            );
        }
        if ask::<Option<String>>(api, &BackupCommand::ShowTarget).await?.is_none() {
            require_empty(api).await?;
            ask::<()>(api, &BackupCommand::PrepareRestore(self.target.clone(), is_drill)).await?;
            let archive = Payload::file(Vec::new(), self.archive)?;
            let answer = api.send(reqwest::Method::PUT, "snapshot", &[], archive).await;
            answer.and_then(Answer::expect_ok).context("Error restoring the cluster's state")?;
            console.print(format_args!(
                "The cluster has its state of {} ago.",
                age(wall_seconds(), self.time)
            ))?;
        }
        if ask::<bool>(api, &BackupCommand::IsDrill).await? != is_drill {
            bail!(
                "This host was restored {} --drill, and stays so",
                if is_drill { "without" } else { "with" }
            );
        }
        if is_drill {
            for note in ask::<Vec<String>>(api, &BackupCommand::DrillNotes).await? {
                console.print(cli_base::columns::shown(&note))?;
            }
        }
        ask::<()>(api, &BackupCommand::MoveTarget(self.target)).await?;
        let (agent, deadline) =
            (api.get_json::<Value>("agent/self", &[]).await?, Instant::now() + IDENTITY_MAX);
        while let Err(error) =
            remove_all_but(api, agent["Config"]["NodeID"].as_str().unwrap_or_default()).await
        {
            if Instant::now() > deadline {
                return Err(error);
            }
            sleep(PAUSE).await;
        }
        // A lost host with this one's name would keep it out of the catalog for a while. The restore has
        // removed the lost servers, but their nodes would stay as critical ones.
        let servers = api.get_json::<Vec<Value>>("catalog/service/consul", &[]).await?;
        for node in api.get_json::<Vec<Value>>("catalog/nodes", &[]).await? {
            let was_server = servers
                .iter()
                .any(|server| server["Node"] == node["Node"] && server["ServiceID"] == "consul");
            if (was_server || node["Node"] == agent["Config"]["NodeName"])
                && node["ID"] != agent["Config"]["NodeID"]
            {
                api.put(
                    "catalog/deregister",
                    &[],
                    serde_json::json!({"Node": node["Node"]}).to_string().into_bytes(),
                )
                .await?;
            }
        }
        ask::<()>(api, &BackupCommand::Rebuild).await?;
        let code = recover(api, None, console).await?;
        cli_fleet::print_dns_records(api, console).await?;
        // From now on, a restore finds this cluster's history.
        let outcomes: Vec<(String, Option<String>)> = ask(api, &BackupCommand::SaveCluster).await?;
        if let Some((job, Some(why))) = outcomes.first() {
            console.print_error(cli_base::columns::shown(&format!(
                "Warning: {job} has failed: {why}"
            )))?;
        }
        console
            .print("\"portolan cluster token\" prints the line with which other hosts join.")
            .map(|()| code)
    }
}

async fn require_empty(api: &Api) -> Result<()> {
    let keys = api.send(reqwest::Method::GET, "kv/", &[("keys", "")], Vec::new()).await?;
    let has_keys = keys.json::<Vec<String>>().is_ok_and(|keys| !keys.is_empty());
    let agent = api.get_json::<Value>("agent/self", &[]).await?;
    let has_etcd_keys =
        ["Keys", "V2Bytes"].iter().any(|field| agent["Etcd"][field].as_u64() > Some(0));
    if has_keys
        || has_etcd_keys
        || agent["ZooKeeper"]["HasData"] == true
        || !Fleet::new(api.clone(), false).projects().await?.is_empty()
    {
        bail!("The cluster of this host has projects or keys, which a restore would replace");
    }
    Ok(())
}

fn choose_history(
    mut all: Vec<FoundHistory>,
    wanted: WantedHistory,
    console: &mut Console<'_>,
) -> Result<FoundHistory> {
    if let WantedHistory::Number(number) = wanted {
        return all
            .into_iter()
            .find(|history| history.number == number)
            .with_context(|| format!("there is no history {number}"));
    }
    if matches!(wanted, WantedHistory::Any)
        || all.iter().filter(|history| !history.is_continued).count() < 2
    {
        return all.pop().context("there is no backup of a cluster");
    }
    console.print_error("Several clusters have gone on from the same backups:")?;
    for FoundHistory { number, parent, last, .. } in &all {
        let origin = parent
            .map_or("the first cluster".to_owned(), |parent| format!("restored from {parent}"));
        console.print_error(format_args!(
            "  history {number}: {origin}; its state is of {}",
            fleet_types::date(last.time())
        ))?;
    }
    let mut answer = String::new();
    if std::io::stdin().is_terminal() {
        console.print_error("Which one is restored?")?;
        std::io::stdin().read_line(&mut answer)?;
    }
    let number = answer
        .trim()
        .parse()
        .ok()
        .context("the histories have diverged; choose one with --history=NUMBER")?;
    choose_history(all, WantedHistory::Number(number), console)
}

/// Only the nodes of servers count, because an external node keeps its datacenter when the cluster is renamed.
fn datacenter_of(archive: &File) -> Result<Option<String>> {
    let source = Source::in_file(archive.try_clone()?, Arc::default(), || ());
    let state = unpack(source, usize::MAX / 2)?.backup;
    let servers = state.services.iter().filter(|service| service.id == "consul");
    let nodes =
        servers.filter_map(|server| state.nodes.iter().find(|node| node.name == server.node));
    let newest = nodes.filter(|node| !node.datacenter.is_empty()).max_by_key(|node| node.modify);
    Ok(newest.map(|node| node.datacenter.clone()))
}

fn read_password(file: Option<&Path>, console: &mut Console<'_>) -> Result<String> {
    if let Some(file) = file {
        let bytes =
            std::fs::read(file).with_context(|| format!("Error reading {}", file.display()))?;
        return Ok(decode_text(bytes)?);
    } else if let Some((_, password)) = all_variables().find(|(name, _)| name == "RESTIC_PASSWORD")
    {
        return Ok(password);
    }
    let (input, mut line) = (std::io::stdin(), String::new());
    let usual = input.is_terminal().then(|| tcgetattr(&input)).transpose()?;
    if let Some(mut hidden) = usual.clone() {
        console.print_error("The password of the backups:")?;
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&input, OptionalActions::Now, &hidden)?;
    }
    let read = input.read_line(&mut line);
    usual.map(|usual| tcsetattr(&input, OptionalActions::Now, &usual)).transpose()?;
    Ok(read.map(|_| line)?)
}
