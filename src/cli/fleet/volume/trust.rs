//! `volume trust`.

use anyhow::Result;
use cli_base::columns::shown;
use cli_base::console::Console;
use cli_base::target::Target;
use fleet_types::volumes::VolumeChange;

use super::client::Client;
use super::inventory::confirm;

/// Continues with one replica's data.
///
/// Another replica may have newer data.
///
/// This is for a service with x-per-replica that has no primary, because the host of its newest volume is gone for good.
/// The application still has to elect the replica. An empty volume stops waiting for a primary.
#[derive(Debug, clap::Args)]
pub(crate) struct Trust {
    #[command(flatten)]
    target: Target,
    /// Don't ask.
    #[arg(long)]
    yes: bool,
    /// A volume of that replica.
    #[arg(value_name = "VOLUME")]
    pub(super) args: Vec<String>,
}

impl Trust {
    pub(super) async fn run(&self, name: &str, console: &mut Console<'_>) -> Result<()> {
        let client = Client::open(&self.target)?;
        let volume = client.find(name, None).await?;
        let name = shown(name);
        if volume.is_newest {
            return console.print(format_args!("{name} is the newest volume already."));
        }

        let risk = if volume.is_empty {
            format!(
                "{name} is EMPTY. If its replica is elected, it replaces the data of the others."
            )
        } else {
            format!("Writes that {name} lacks are lost as soon as the other replicas follow it.")
        };
        console.print_error(risk)?;
        if !self.yes {
            confirm(&format!("Go on with {name}?"), console)?;
        }

        client.change(&VolumeChange::Trust(volume.name)).await?;
        console.print(format_args!("The replica with {name} may start and lead. If the application doesn't elect it by itself, do that with its tools."))
    }
}
