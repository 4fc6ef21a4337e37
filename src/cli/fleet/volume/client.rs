//! The requests of the commands for volumes, and how they wait.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::target::Target;
use deploy::Fleet;
use engines::volumes::Remote;
use fleet_types::Wanted;
use fleet_types::api::{ContainerView, ProjectView};
use fleet_types::volumes::{
    RENEWAL_INTERVAL, Role, Step, Transfer, Transfers, VolumeChange, VolumeView,
};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

const PATH: &str = "internal/compose/volumes";
/// The pause between two reads while a command waits. It grows with the time that has passed.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// How long the server may fail to answer meanwhile, as during an election.
const OUTAGE_MAX: Duration = Duration::from_secs(45);
/// How long a command waits for the users of a volume to start again. They may have to get their images.
const START_MAX: Duration = Duration::from_mins(10);

/// The connection to a server, and through it to the hosts.
pub(super) struct Client {
    api: Api,
    pub fleet: Arc<Fleet>,
}

impl Client {
    pub(super) fn open(target: &Target) -> Result<Self> {
        let api = target.open()?;
        Ok(Self { fleet: Arc::new(Fleet::new(api.clone(), target.is_remote()?)), api })
    }

    /// For a command that reads and writes no file.
    pub(super) fn of(api: &Api) -> Self {
        Self { fleet: Arc::new(Fleet::new(api.clone(), false)), api: api.clone() }
    }

    pub(super) fn host(&self, host: &str) -> Remote {
        Remote::new(Arc::<Fleet>::clone(&self.fleet), host)
    }

    pub(super) async fn volumes(&self) -> Result<Vec<VolumeView>> {
        self.api.get_json(PATH, &[]).await
    }

    pub(super) async fn transfers(&self) -> Result<Transfers> {
        self.api.get_json(PATH, &[("transfers", "")]).await
    }

    pub(super) async fn change(&self, change: &VolumeChange) -> Result<Transfer> {
        let answer = self.api.put(PATH, &[], serde_json::to_vec(change)?).await?;
        Ok(answer.json::<Option<Transfer>>()?.unwrap_or_default())
    }

    /// The volume on this host, or else the one that its users get, or else the only one with its name.
    pub(super) async fn find(&self, name: &str, host: Option<&str>) -> Result<VolumeView> {
        let mut found = self.volumes().await?;
        found.retain(|it| it.name == name && host.is_none_or(|host| it.host == host));
        if found.iter().any(|it| it.role == Role::Current) {
            found.retain(|it| it.role == Role::Current);
        }
        match (found.pop(), found.pop(), host) {
            (Some(only), None, _) => Ok(only),
            (Some(one), Some(other), _) => {
                let (one, other) = (shown(&one.host), shown(&other.host));
                bail!("Both {other} and {one} have a volume {name}; choose with --host")
            }
            (None, _, Some(host)) => bail!("{host} has no volume {name}"),
            (None, _, None) => {
                bail!("No host has a volume {name}; \"portolan volume ls\" lists them")
            }
        }
    }

    /// Waits until a transfer has come to one of the `awaited` steps. Its failure is an error.
    pub(super) async fn reach(&self, id: u64, awaited: &[Step]) -> Result<Step> {
        let (began, mut answered) = (Instant::now(), Instant::now());
        loop {
            match self.transfers().await {
                Ok(all) => {
                    let found = all.list.into_iter().find(|it| it.id == id);
                    let transfer = found.context("The servers no longer know this transfer")?;
                    if awaited.contains(&transfer.step) {
                        return Ok(transfer.step);
                    } else if let Step::Failed(why) = &transfer.step {
                        bail!("{}", failure(&transfer, why));
                    }
                    answered = Instant::now();
                }
                Err(error) if answered.elapsed() > OUTAGE_MAX => {
                    return Err(
                        error.context("The outcome is unknown; \"portolan volume ls\" shows it")
                    );
                }
                Err(_) => {}
            }
            sleep((began.elapsed() / 25).clamp(PAUSE, PAUSE_MAX)).await;
        }
    }

    /// Does the command's own part of a transfer, and keeps the transfer alive meanwhile. After a failure or a
    /// signal, it gives the transfer up.
    pub(super) async fn attend<T>(
        &self,
        id: u64,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let renewals = async {
            loop {
                sleep(RENEWAL_INTERVAL).await;
                // The leader gives the transfer up if several of these fail.
                if self.change(&VolumeChange::Renew(id)).await.is_err() {
                    self.reach(id, &[Step::Receiving, Step::Stopping, Step::Working]).await?;
                }
            }
        };
        let result = tokio::select! {
            result = interruptible(work) => result,
            failed = renewals => failed,
        };
        if result.is_err() {
            drop(self.change(&VolumeChange::Cancel(id)).await); // otherwise it ends by itself
        }
        result
    }

    /// Waits until the users of a transfer's volumes are as their projects want them.
    pub(super) async fn await_users(&self, transfer: &Transfer) -> Result<()> {
        let is_its =
            |it: &VolumeView| it.host == transfer.to && transfer.volumes.contains(&it.name);
        let users = self.volumes().await?.into_iter().filter(is_its).flat_map(|it| it.users);
        let replicas = transfer.replicas.iter();
        let taken_along =
            replicas.map(|replica| format!("{}/{}", replica.project, replica.service));
        await_start(&self.fleet, users.chain(taken_along).collect::<Vec<_>>()).await
    }
}

/// Notes that a volume was removed on purpose, so that its next users don't wait for its data.
pub async fn forget_removed(target: &Target, name: &str) -> Result<()> {
    Client::open(target)?.change(&VolumeChange::Forget(name.to_owned())).await.map(drop)
}

/// Waits until these services are as their projects want them. Each is `PROJECT/SERVICE`.
pub(crate) async fn await_start(
    fleet: &Fleet,
    users: impl IntoIterator<Item = String>,
) -> Result<()> {
    let deadline = Instant::now() + START_MAX;
    for user in users {
        let (project, service) = user.split_once('/').unwrap_or_default();
        let mut view = fleet.project(project).await?;
        while let Some(project) = view.filter(|it| it.project.services.contains_key(service)) {
            match has_started(&project, service) {
                Ok(true) => break,
                Ok(false) if Instant::now() < deadline => sleep(PAUSE).await,
                Ok(false) => bail!("The data is in place, but {user} has not started yet"),
                Err(why) => bail!("The data is in place, but {}", shown(&why)),
            }
            view = fleet.project_after(&project.name, project.index).await?;
        }
    }
    Ok(())
}

/// An error says why a service doesn't start.
fn has_started(view: &ProjectView, service: &str) -> Result<bool, String> {
    let progress = &view.progress;
    if progress.revision < view.project.revision {
        return Ok(false);
    } else if let Some(why) = progress.blocked.get(service) {
        return Err(format!("{service} can't go on: {why}"));
    } else if progress.busy_services.contains(service) {
        return Ok(false);
    } else if progress.unplaced_services.contains(service) {
        return Err(format!("{service} has no place; \"portolan status\" says why"));
    }

    let mut have_started = true;
    for replica in view.containers.iter().filter(|container| container.instance.service == service)
    {
        let ContainerView { name, is_host_up, instance, report, .. } = replica;
        if let Some(why) = progress.stuck.get(name).filter(|_| progress.held_back.contains(name)) {
            return Err(format!("{name} can't move: {why}"));
        }
        let is_awaited = instance.wanted == Wanted::Run && *is_host_up;
        if is_awaited && let Some(trouble) = view.placed(replica).diagnosis().trouble() {
            return Err(format!("{name} {trouble}"));
        }
        have_started &= !is_awaited || report.order == instance.order;
    }
    Ok(have_started)
}

fn failure(transfer: &Transfer, why: &str) -> String {
    let (kind, names) = (transfer.kind, transfer.names());
    let place = match &transfer.from {
        Some(from) if *from != transfer.to => format!(". The data and its users stay on {from}"),
        _ => String::new(),
    };
    shown(&format!("The {kind} of {names} was given up: {why}{place}"))
}

/// Ends the work with an error at Ctrl-C, so that the command can tidy up.
pub(super) async fn interruptible<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        result = work => return result,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Err(anyhow!(Interrupted))
}

#[derive(Debug, thiserror::Error)]
#[error("Interrupted")]
pub(super) struct Interrupted;
