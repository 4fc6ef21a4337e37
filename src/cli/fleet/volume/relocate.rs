//! `volume move` and `volume cancel`.

use anyhow::{Context as _, Result, anyhow, bail};
use cli_base::amounts::decimal;
use cli_base::columns::shown;
use cli_base::console::Console;
use cli_base::target::Target;
use fleet_types::volumes::{Intent, Kind, Step, Transfer, VolumeChange};
use tokio::time::sleep;

use super::bar::Bar;
use super::client::{Client, Interrupted, PAUSE, interruptible};

/// What must stay free on the new host, in bytes.
const RESERVE_BYTES: u64 = 100_000_000;

/// Moves volumes to another host.
///
/// It stops the services that use them, copies and verifies the data, and starts the services on the new host.
/// Their anonymous volumes move too. Name a container in place of the volumes to move it with all its volumes.
///
/// The servers do this, so it goes on after Ctrl-C. If it fails, the users start on the old host again.
/// The old data stays there as the volume NAME.old-TIME.
#[derive(Debug, clap::Args)]
pub(crate) struct Move {
    #[command(flatten)]
    target: Target,
    /// End when the move has begun.
    #[arg(long)]
    detach: bool,
    /// One or more volumes, or one container, and the new host.
    #[arg(value_name = "VOLUME HOST")]
    pub(super) args: Vec<String>,
}

/// Cancels a move, restore or backup.
///
/// The services that use the volume start again.
#[derive(Debug, clap::Args)]
pub(crate) struct Cancel {
    #[command(flatten)]
    target: Target,
    /// The volume, or the container that moves.
    #[arg(value_name = "VOLUME")]
    pub(super) args: Vec<String>,
}

impl Move {
    pub(super) async fn run(
        &self,
        names: &[String],
        to: &str,
        console: &mut Console<'_>,
    ) -> Result<()> {
        move_volumes(&self.target, (names, to), self.detach, console).await
    }
}

/// Moves volumes to a host. Unless it `detaches`, it waits until their users have started there.
pub async fn move_volumes(
    target: &Target,
    (names, to): (&[String], &str),
    detaches: bool,
    console: &mut Console<'_>,
) -> Result<()> {
    let client = Client::open(target)?;
    let (volumes, host) = (names.iter().cloned().collect(), Some(to.to_owned()));
    let intent = Intent { kind: Kind::Move, volumes, host, replaces: false };
    let bytes = measure(&client, &client.change(&VolumeChange::Try(intent.clone())).await?).await?;
    let transfer = client.change(&VolumeChange::Begin(intent)).await?;
    let (names, from) = (transfer.names(), shown(transfer.from.as_deref().unwrap_or_default()));
    console.print(format_args!("Moving {names} ({}) from {from} to {to}.", decimal(bytes)))?;
    for replica in &transfer.replicas {
        for target in replica.volumes.keys() {
            let line =
                format!("This includes the anonymous volume of {} at {target}.", replica.container);
            console.print(shown(&line))?;
        }
    }
    if detaches {
        return Ok(());
    }
    let rest = async {
        client.reach(transfer.id, &[Step::Working, Step::Done]).await?;
        let bar = Bar::new(bytes);
        tokio::select! {
            done = bar.during(client.reach(transfer.id, &[Step::Done])) => done?,
            never = count(&client, &transfer, &bar), if Bar::is_visible() => match never {},
        };
        bar.set(bytes);
        console.print(format_args!("Copied and verified {}.", bar.summary()))?;
        client.await_users(&transfer).await?;
        console.print(format_args!(
                "Moved {names} to {to}. The old data stays on {from} until \"portolan volume rm\"; \"portolan volume ls\" has its name."
            ))
    };
    going_on(rest).await
}

/// Waits for what the servers do, and says after Ctrl-C that they go on.
pub(super) async fn going_on(waiting: impl Future<Output = Result<()>>) -> Result<()> {
    let advice = "The servers go on. \"portolan volume ls\" shows how far they are, and \"portolan volume cancel\" gives up";
    let result = interruptible(Box::pin(waiting)).await;
    result.map_err(|error| if error.is::<Interrupted>() { anyhow!(advice) } else { error })
}

/// Returns the size of the volumes, and refuses what only the hosts know to be impossible.
pub(super) async fn measure(client: &Client, transfer: &Transfer) -> Result<u64> {
    let source = client.host(transfer.from.as_deref().unwrap_or_default());
    let (mut bytes, mut free) = (0, 0);
    for (name, _) in transfer.arrivals() {
        let found = source.inspect(name, true).await?;
        if let Some(other) = found.foreign.first() {
            bail!(
                "{} has {name}, and Portolan did not start it; remove that container",
                shown(other)
            );
        }
        bytes += found.bytes;
        free = client.host(&transfer.to).inspect(name, false).await?.free;
    }
    if bytes + RESERVE_BYTES > free {
        bail!(
            "The data takes {}, and {} has only {} free",
            decimal(bytes),
            transfer.to,
            decimal(free)
        );
    }
    Ok(bytes)
}

/// Asks the new host how much has arrived. The volumes come one after the other.
async fn count(client: &Client, transfer: &Transfer, bar: &Bar) -> std::convert::Infallible {
    let volumes = transfer.all_volumes();
    let (target, mut counts) = (client.host(&transfer.to), vec![0; volumes.len()]);
    loop {
        for (name, count) in volumes.iter().zip(&mut counts) {
            *count =
                target.received(&transfer.incoming(name)).await.ok().flatten().unwrap_or(*count);
        }
        bar.set(counts.iter().sum());
        sleep(2 * PAUSE).await;
    }
}

impl Cancel {
    pub(super) async fn run(&self, name: &str, console: &mut Console<'_>) -> Result<()> {
        let client = Client::open(&self.target)?;
        let mut all = client.transfers().await?.list.into_iter();
        let open = all.find(|transfer| {
            let has_container = transfer.replicas.iter().any(|replica| replica.container == name);
            transfer.is_open() && (transfer.volumes.contains(name) || has_container)
        });
        let Transfer { id, kind, .. } =
            open.with_context(|| format!("Nothing is under way for {name}"))?;
        // The leader can't complete a transfer that has this mark.
        client.change(&VolumeChange::Cancel(id)).await?;
        console.print(format_args!("The {kind} of {name} is given up."))
    }
}
