//! `backup restore`.

use anyhow::{Context as _, Result, bail};
use base::time::wall_seconds;
use cli_base::api::Api;
use cli_base::columns::shown;
use cli_base::console::{Console, DONE};
use cli_base::target::Target;
use fleet_types::backups::{BackupCommand, Part, Saved, age};

use super::client::{ask, await_services, named};
use super::recovery::{agree_to_recovery, recover};
use crate::volume::confirm;

/// Gives a service the data of its last backup, or of the one with this id.
///
/// The service stops when the backup has arrived, and starts again. Its earlier data stays under another name.
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    target: Target,
    /// Restore the services of all hosts that were removed, on other hosts.
    #[arg(long)]
    lost: bool,
    /// Do not ask.
    #[arg(long, alias = "y")]
    yes: bool,
    /// The service, and an id from "backup ls SERVICE".
    #[arg(value_name = "SERVICE ID")]
    args: Vec<String>,
}

impl Restore {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let api = &self.target.open()?;
        match (self.lost, self.args.as_slice()) {
            (true, []) => {
                agree_to_recovery(api, None, self.yes, console).await?;
                recover(api, console).await
            }
            (false, [name]) => self.restore(api, name, None, console).await,
            (false, [name, id]) if !id.is_empty() => {
                self.restore(api, name, Some(id), console).await
            }
            _ => console.wrong_number_of_arguments(usize::from(!self.lost), self.args.len()),
        }
    }

    async fn restore(
        &self,
        api: &Api,
        name: &str,
        id: Option<&str>,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let found = named(api, name).await?;
        let [name] = found.as_slice() else { bail!("Name one of {}", shown(&found.join(", "))) };
        let (mut all, errors): (Vec<Saved>, Vec<String>) =
            ask(api, &BackupCommand::List(name.clone())).await?;
        all.retain(|saved| id.is_none_or(|id| saved.id.starts_with(id)));
        if let Some(error) = errors.first().filter(|_| id.is_none() || all.is_empty()) {
            bail!(
                "Nothing has changed, because {}. With an id, another backup can be restored",
                shown(error)
            );
        } else if id.is_some() && all.len() > 1 {
            bail!("Several backups have an id that begins like this");
        }
        let saved = all.pop().with_context(|| {
            format!("{name} has no such backup; \"portolan backup ls {name}\" lists them")
        })?;
        let (age, has_files) = (
            age(wall_seconds(), saved.time),
            saved.parts.iter().all(|(part, _)| *part != Part::Output),
        );
        if has_files && !self.yes {
            confirm(&format!("Give {name} the data of {age} ago?"), console)?;
        }
        let notes: Vec<String> = ask(api, &BackupCommand::Restore(name.clone(), saved.id)).await?;
        notes.iter().try_for_each(|note| console.print(shown(note)))?;
        if has_files {
            await_services(api, &found).await?;
            console.print(format_args!("{name} has the data of {age} ago."))?;
        }
        Ok(DONE)
    }
}
