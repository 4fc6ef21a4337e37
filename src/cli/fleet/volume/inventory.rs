//! `volume ls`, `volume rm` and `volume forget`.

use std::io::IsTerminal as _;

use anyhow::{Result, bail};
use bollard::errors::Error::DockerResponseServerError;
use bollard::query_parameters::RemoveVolumeOptions;
use cli_base::columns::{row, shown, table};
use cli_base::console::Console;
use cli_base::listing::Listing;
use cli_base::target::Target;
use engines::Engines as _;
use fleet_types::volumes::{Kind, Role, Step, Transfer, VolumeChange, VolumeView};

use super::client::Client;

/// Lists the named volumes of all hosts.
///
/// It shows the services that use each volume, and its state.
#[derive(Debug, clap::Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    pub(super) args: Vec<String>,
}

/// Deletes an unused volume.
///
/// An example is the old data after a move.
#[derive(Debug, clap::Args)]
pub(crate) struct Rm {
    #[command(flatten)]
    target: Target,
    /// The volume's host, if several have one with this name.
    #[arg(long, value_name = "name")]
    host: Option<String>,
    /// Don't ask before deleting a volume that is not old data.
    #[arg(long)]
    yes: bool,
    /// The volume.
    #[arg(value_name = "VOLUME")]
    pub(super) args: Vec<String>,
}

/// Gives up the data of a lost volume.
///
/// Use it when a service waits for a volume whose host is gone for good, or that its host no longer has. The service then starts with an
/// empty volume. If the host has the volume with older data, the service starts with that data.
///
/// If you have a backup, use "volume restore --host HOST --replace" instead.
#[derive(Debug, clap::Args)]
pub(crate) struct Forget {
    #[command(flatten)]
    target: Target,
    /// Don't ask.
    #[arg(long)]
    yes: bool,
    /// The volume.
    #[arg(value_name = "VOLUME")]
    pub(super) args: Vec<String>,
}

impl Ls {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<()> {
        let volumes = Client::open(&self.target)?.volumes().await?;
        if self.listing.is_json() {
            return console.print(serde_json::to_string_pretty(&volumes)?);
        }
        let mut rows = vec![row(["NAME", "HOST", "USERS", "STATE"])];
        for volume in &volumes {
            let users = if volume.users.is_empty() { "-".to_owned() } else { users(volume) };
            rows.push(
                [&volume.name, &volume.host, &users, &state(volume)].map(|it| shown(it)).into(),
            );
        }
        console.print(table(&rows))
    }
}

fn users(volume: &VolumeView) -> String {
    volume.users.iter().map(String::as_str).collect::<Vec<_>>().join(",")
}

fn state(volume: &VolumeView) -> String {
    let role = match volume.role {
        _ if volume.is_lost => "lost",
        Role::Current if volume.is_newest => "current; newest",
        Role::Current if volume.is_empty => "current; not filled yet",
        Role::Current if volume.is_behind => "current; behind",
        Role::Current => "current",
        Role::Other => "not chosen",
        Role::Old => "old",
        Role::Incoming => "unfinished",
    };
    let news =
        volume.transfer.as_ref().and_then(|transfer @ Transfer { kind, to, step, .. }| {
            let what = match kind {
                Kind::Move if transfer.converts() => "conversion".to_owned(),
                Kind::Move => format!("move to {to}"),
                _ => kind.to_string(),
            };
            Some(match step {
                Step::Receiving => format!("{what}: the archive arrives"),
                Step::Stopping => format!("{what}: the users stop"),
                Step::Working => format!("{what}: under way"),
                Step::Failed(why) => format!("the last {what} was given up: {why}"),
                Step::Done => return None,
            })
        });
    let down = (!volume.is_host_up).then(|| "the host is down".to_owned());
    [Some(role.to_owned()), down, news].into_iter().flatten().collect::<Vec<_>>().join("; ")
}

pub(crate) fn confirm(question: &str, console: &mut Console<'_>) -> Result<()> {
    let mut answer = String::new();
    if std::io::stdin().is_terminal() {
        console.print_error(format_args!("{question} [y/N]"))?;
        std::io::stdin().read_line(&mut answer)?;
    }
    if !matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
        bail!("Nothing has changed. {question} --yes agrees");
    }
    Ok(())
}

impl Rm {
    pub(super) async fn run(&self, name: &str, console: &mut Console<'_>) -> Result<()> {
        let client = Client::open(&self.target)?;
        let check = async || {
            let volume = client.find(name, self.host.as_deref()).await?;
            if !volume.users.is_empty() {
                let (host, users) = (shown(&volume.host), shown(&users(&volume)));
                bail!(
                    "{name} on {host} has the data of {users}; \"portolan compose down -v\" deletes it"
                );
            }
            let is_its = |it: &String| it == name || name.starts_with(&format!("{it}."));
            let transfers = client.transfers().await?.list;
            if let Some(it) =
                transfers.iter().find(|it| it.is_open() && it.volumes.iter().any(is_its))
            {
                bail!("A {} of {} is under way; wait for its end", it.kind, it.names());
            }
            Ok(volume)
        };
        let VolumeView { host, role, is_newest, .. } = check().await?;
        // A volume that the agent can't inspect, as one on a file server, has no standby.
        if client.host(&host).inspect(name, false).await.is_ok_and(|found| found.has_standby) {
            bail!(
                "{name} is among the data of a project with x-standby. To delete it, first end the standby: remove \
                 the key, and run \"portolan compose up -d --convert\""
            );
        }

        if matches!(role, Role::Current | Role::Other) && !self.yes {
            let what =
                if is_newest { "has the newest data of its replicas" } else { "is not old data" };
            confirm(&format!("{name} on {} {what}. Delete its data?", shown(&host)), console)?;
            if check().await?.host != host {
                bail!("{name} has moved meanwhile");
            }
        }
        let engine = client.fleet.connect(&host).await?;
        match engine.remove_volume(name, None::<RemoveVolumeOptions>).await {
            Err(DockerResponseServerError { message, .. }) => bail!("{}", shown(&message)),
            removed => removed?,
        }
        if role == Role::Current {
            // Otherwise the next user of this name would wait for the data.
            client.change(&VolumeChange::Forget(name.to_owned())).await?;
        }
        console.print(format_args!("Deleted {name} on {}.", shown(&host)))
    }
}

impl Forget {
    pub(super) async fn run(&self, name: &str, console: &mut Console<'_>) -> Result<()> {
        let client = Client::open(&self.target)?;
        let mut lost = client.volumes().await?;
        lost.retain(|volume| volume.name == name);
        if lost.is_empty() {
            // The list lacks the record of a volume that was deleted while no service used it.
            client.change(&VolumeChange::Forget(name.to_owned())).await?;
            return console.print(format_args!("Forgot {name}."));
        }
        lost.retain(|volume| volume.is_lost);
        if !lost.is_empty() {
            return self.give_up(&client, name, &lost, console).await;
        }

        let volume = client.find(name, None).await?;
        let host = shown(&volume.host);
        if !volume.is_host_up {
            let users =
                if volume.users.is_empty() { "Its next users".to_owned() } else { users(&volume) };
            console.print_error(format_args!(
                "{name} is on {host}, which is down. {} will start with an EMPTY volume on another host.\n\
                 If {host} returns, it keeps the data as {name}.old-TIME, and no service gets that.",
                shown(&users)
            ))?;
        }
        if !self.yes && !volume.is_host_up {
            confirm("Forget the data?", console)?;
        } else if !self.yes
            && client.fleet.connect(&volume.host).await?.inspect_volume(name).await.is_ok()
        {
            bail!("{host} is up; \"portolan volume move\" takes {name} to another host");
        }
        client.change(&VolumeChange::Forget(name.to_owned())).await?;
        console.print(format_args!("Forgot {name} on {host}."))
    }

    /// Gives up the data that hosts which are up no longer have.
    async fn give_up(
        &self,
        client: &Client,
        name: &str,
        lost: &[VolumeView],
        console: &mut Console<'_>,
    ) -> Result<()> {
        for volume in lost {
            let (users, host) = (shown(&users(volume)), shown(&volume.host));
            console.print_error(format_args!(
                "{users} will start with what {host} has of {name}: an EMPTY volume, or older data."
            ))?;
        }
        if !self.yes {
            confirm("Forget the data?", console)?;
        }
        client.change(&VolumeChange::Forget(name.to_owned())).await?;
        console.print(format_args!("Forgot the data of {name}."))
    }
}
