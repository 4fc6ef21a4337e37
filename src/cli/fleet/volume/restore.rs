//! `volume restore`.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;

use anyhow::{Context as _, Result, bail};
use cli_base::amounts::decimal;
use cli_base::columns::shown;
use cli_base::console::Console;
use cli_base::target::Target;
use engines::volumes::Upload;
use fleet_types::volumes::{Intent, Kind, Step, VolumeChange};

use super::bar::Bar;
use super::client::Client;
use super::decompress::decompress;
use super::relocate::going_on;

/// Restores a volume from a tar archive.
///
/// The archive may be compressed with gzip, zstd, xz or bzip2.
///
/// The file "-" is standard input. The volume changes only when the whole archive has arrived and was
/// accepted. Data that it had stays as the volume NAME.old-TIME.
///
/// The compression is detected from the content, and a gzip file may be padded with zeros. With --folder, an entry outside
/// that directory is an error. An archive is always refused if a path or hard link leads outside the volume, or if a path
/// goes through a symbolic link.
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    target: Target,
    /// The folder of the archive that has the volume's content, such as "data" after "tar -c /data". An archive with
    /// only one folder at its top needs this flag; "." keeps that folder.
    #[arg(long, value_name = "name")]
    folder: Option<String>,
    /// The host for a new volume, or for one whose host is gone; by default the volume's host.
    #[arg(long, value_name = "name")]
    host: Option<String>,
    /// Take the place of the data that the volume has, and stop its users for that moment.
    #[arg(long)]
    replace: bool,
    /// Accept devices, and symbolic links that lead outside the volume. No link is followed.
    #[arg(long)]
    trust: bool,
    /// The volume and the file.
    #[arg(value_name = "VOLUME FILE")]
    pub(super) args: Vec<String>,
}

impl Restore {
    pub(super) async fn run(
        &self,
        name: &str,
        file: &str,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let input = match file {
            "-" => io::stdin().as_fd().try_clone_to_owned().map(File::from),
            _ => File::open(file),
        };
        let input = input.with_context(|| format!("{file} can't be read"))?;
        if input.is_terminal() {
            bail!("An archive doesn't come from a terminal; name a file, or redirect the input");
        }
        let (client, length) = (Client::open(&self.target)?, input.metadata()?.len());
        let (volumes, host) = ([name.to_owned()].into(), self.host.clone());
        let intent = Intent { kind: Kind::Restore, volumes, host, replaces: self.replace };
        let host = client.change(&VolumeChange::Try(intent.clone())).await?.to;
        let (remote, place) = (client.host(&host), shown(&host));
        let found = remote.inspect(name, false).await?;
        if found.has_data && !self.replace {
            bail!(
                "{name} on {place} has data; --replace takes its place, and keeps it under another name"
            );
        } else if let Some(other) = found.foreign.iter().find(|it| found.running.contains(it)) {
            bail!("{} runs with {name}, and Portolan did not start it; stop it", shown(other));
        } else if self.folder.is_some() && !found.takes_uploads {
            bail!("The agent of {place} is too old for --folder; upgrade it");
        } else if length > found.free {
            bail!(
                "The archive has {}, and {place} has only {} free",
                decimal(length),
                decimal(found.free)
            );
        }
        let transfer =
            client.change(&VolumeChange::Begin(Intent { host: Some(host), ..intent })).await?;
        let (bar, id, incoming) = (Bar::new(length), transfer.id, transfer.incoming(name));
        let archive = bar.counting(input);
        let folder = self.folder.clone().unwrap_or_default();
        let is_remappable = transfer.remappable.contains(name);
        let upload = Upload { incoming, is_trusted: self.trust, folder, is_remappable };
        let upload = remote.upload(upload, &found, |to| decompress(archive, to));
        let upload = async {
            let uploaded = bar.during(upload).await.context("Nothing was restored")?;
            if let (Some(folder), None) = (&uploaded.only_folder, &self.folder) {
                bail!(
                    "Nothing was restored, because all entries of the archive lie in the folder {folder:?}. Pass \
                     --folder {folder:?} if its content belongs at the top of the volume, or --folder . to keep the folder"
                );
            }
            Ok(uploaded)
        };
        let uploaded = client.attend(id, Box::pin(upload)).await?;
        let summary = bar.summary();
        let rest = async {
            client.change(&VolumeChange::Install(id, uploaded.inode)).await?;
            client.reach(id, &[Step::Done]).await?;
            console
                .print(format_args!("Restored {name} on {place} from an archive of {summary}."))?;
            if let Some(from) =
                transfer.from.as_ref().filter(|it| found.has_data || **it != transfer.to)
            {
                let from = shown(from);
                console.print(format_args!("The earlier data stays on {from}, as {name}.old-TIME in \"portolan volume ls\"."))?;
            }
            client.await_users(&transfer).await
        };
        going_on(rest).await
    }
}
