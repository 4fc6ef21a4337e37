//! `volume backup`.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal as _, Read, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use base::atomic_file::sync_folder_of;
use cli_base::columns::shown;
use cli_base::console::Console;
use cli_base::target::Target;
use engines::volumes::Packed;
use flate2::Compression;
use flate2::write::GzEncoder;
use fleet_types::volumes::{Intent, Kind, Step, VolumeChange};
use parking_lot::Mutex;

use super::bar::{Bar, copy};
use super::client::{Client, interruptible};

/// Writes a volume to a tar archive.
///
/// The archive keeps owners, modes, links and extended attributes.
///
/// The file "-" is standard output. A name that ends with .gz or .tgz is compressed.
///
/// The archive is of one moment. The host copies the volume while its users run, and pauses them while it copies the files
/// that have changed meanwhile. This needs as much free space as the volume has data. To a database, such an archive looks
/// like a power cut.
///
/// The file gets its name only when it is complete, and then replaces any file with that name. Only its owner can read it. A
/// command that is killed leaves FILE.ID.partial behind, and services stopped by --stop start again 30 s later. If a backup
/// to standard output fails, the archive lacks its end, so "volume restore" refuses it.
#[derive(Debug, clap::Args)]
pub(crate) struct Backup {
    #[command(flatten)]
    target: Target,
    /// The volume's host, if several have one with this name.
    #[arg(long, value_name = "name")]
    host: Option<String>,
    /// Stop the users for the whole backup, in place of the short pause. This needs no free space.
    #[arg(long)]
    stop: bool,
    /// The volume and the file.
    #[arg(value_name = "VOLUME FILE")]
    pub(super) args: Vec<String>,
}

/// How many of the last bytes are written only when the backup has succeeded. They have the archive's end.
const HELD_BYTES: usize = 16 * 1024;

/// A file that lacks the last [`HELD_BYTES`]. Cheap to clone.
#[derive(Clone)]
struct Lagging {
    file: Arc<File>,
    held: Arc<Mutex<Vec<u8>>>,
}

impl From<File> for Lagging {
    fn from(file: File) -> Self {
        Self { file: Arc::new(file), held: Arc::default() }
    }
}

impl Write for Lagging {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut held = self.held.lock();
        held.extend_from_slice(bytes);
        let due = held.len().saturating_sub(HELD_BYTES);
        self.file.write_all(&held[..due])?;
        held.drain(..due);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Where a backup goes. A plain file gets its name only when it is complete.
struct Destination {
    out: Lagging,
    /// Its name until then, and afterwards.
    names: Option<(PathBuf, PathBuf)>,
}

impl Destination {
    fn open(name: &str) -> io::Result<Self> {
        if name == "-" {
            return Ok(Self {
                out: File::from(io::stdout().as_fd().try_clone_to_owned()?).into(),
                names: None,
            });
        }
        if std::fs::metadata(name).is_ok_and(|it| !it.is_file()) {
            return Ok(Self {
                out: OpenOptions::new().write(true).open(name)?.into(),
                names: None,
            });
        }
        let path = std::fs::canonicalize(name).or_else(|_| std::path::absolute(name))?;
        let partial =
            path.with_added_extension(format!("{:08x}.partial", base::time::random() >> 32));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial)?;
        Ok(Self { out: file.into(), names: Some((partial, path)) })
    }

    fn complete(&self) -> io::Result<()> {
        (&*self.out.file).write_all(&self.out.held.lock())?;
        let Some((partial, path)) = &self.names else { return Ok(()) };
        self.out.file.sync_all()?;
        std::fs::rename(partial, path)?;
        sync_folder_of(path)
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        if let Some((partial, _)) = &self.names {
            drop(std::fs::remove_file(partial)); // a complete one has another name
        }
    }
}

impl Backup {
    pub(super) async fn run(
        &self,
        name: &str,
        file: &str,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let unwritable = || format!("{file} can't be written");
        let (client, destination) = (Client::open(&self.target)?, Destination::open(file));
        let destination = destination.with_context(unwritable)?;
        if destination.out.file.is_terminal() {
            bail!("An archive is not for a terminal; name a file, or redirect the output");
        }
        let host = match &self.host {
            Some(host) => host.clone(),
            None => client.find(name, None).await?.host,
        };
        let remote = client.host(&host);
        let found =
            interruptible(async { Ok(remote.inspect(name, Bar::is_visible()).await?) }).await?;
        if !self.stop && !found.pauses_users {
            refuse_running_users(name, &host, found.running.first())?;
        }
        let is_compressed = Path::new(file).extension().is_some_and(|it| it == "gz" || it == "tgz");
        let out = destination.out.clone();
        let download = async {
            let bar = Bar::new(found.bytes);
            let counter = bar.clone();
            let write =
                move |from: &mut dyn Read| write(counter.counting(from), out, is_compressed);
            let packed = bar.during(remote.download(name, write)).await;
            let packed = packed.context("The backup has failed")?;
            if packed.changed > 0 {
                bail!(
                    "Something besides Portolan's containers has changed {name} while it was read"
                );
            }
            Ok((packed, bar))
        };
        let mut paused = None;
        let (packed, bar) = if self.stop {
            let (volumes, host) = ([name.to_owned()].into(), Some(host.clone()));
            let intent = Intent { kind: Kind::Backup, volumes, host, replaces: false };
            let id = paused.insert(client.change(&VolumeChange::Begin(intent)).await?).id;
            let work = async {
                client.reach(id, &[Step::Working]).await?;
                if let Some(other) = remote.inspect(name, false).await?.running.first() {
                    bail!(
                        "{} runs with {name}, and Portolan did not start it; stop it",
                        shown(other)
                    );
                }
                download.await
            };
            let done = client.attend(id, Box::pin(work)).await?;
            client.change(&VolumeChange::Finish(id)).await?;
            done
        } else {
            interruptible(download).await?
        };
        destination.complete().with_context(unwritable)?;
        console.print_error(format_args!(
            "Backed up {name} of {}: {}.",
            shown(&host),
            bar.summary()
        ))?;
        warn(&packed, console)?;
        match paused {
            Some(transfer) => interruptible(client.await_users(&transfer)).await,
            None => Ok(()),
        }
    }
}

/// An agent that can't pause the users of a volume would write a torn archive.
fn refuse_running_users(name: &str, host: &str, user: Option<&String>) -> Result<()> {
    let Some(user) = user else { return Ok(()) };
    bail!(
        "{} runs with {name}, and the agent of {} is too old to pause it; upgrade it, or pass --stop",
        shown(user),
        shown(host)
    )
}

fn write(archive: impl io::BufRead, mut out: Lagging, is_compressed: bool) -> io::Result<()> {
    if !is_compressed {
        return copy(archive, &mut out);
    }
    let mut out = GzEncoder::new(out, Compression::fast());
    copy(archive, &mut out)?;
    out.finish().map(drop)
}

fn warn(packed: &Packed, console: &mut Console<'_>) -> Result<()> {
    let Packed { needs_trust, unlinked, .. } = packed;
    let warnings = [
        needs_trust.as_ref().map(|path| {
            format!("{path} is a link that leads outside the volume, or a device, so a restore needs --trust")
        }),
        (*unlinked > 0).then(|| format!("there are too many hard links; {unlinked} have become copies")),
    ];
    let mut warnings = warnings.into_iter().flatten();
    warnings.try_for_each(|it| console.print_error(format_args!("Warning: {}.", shown(&it))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_gets_its_end_only_when_the_backup_has_succeeded() {
        let (file, archive) = (tempfile::tempfile().unwrap(), vec![7; 3 * HELD_BYTES]);
        let destination = Destination { out: file.into(), names: None };
        let length = || usize::try_from(destination.out.file.metadata().unwrap().len()).unwrap();
        write(&archive[..], destination.out.clone(), false).unwrap();
        assert_eq!(length(), 2 * HELD_BYTES);
        destination.complete().unwrap();
        assert_eq!(length(), archive.len());
    }
}
