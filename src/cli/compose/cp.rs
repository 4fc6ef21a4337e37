//! `compose cp`: copies files between this machine and containers, by the rules of `docker cp`.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail};
use bollard::Docker;
use bollard::query_parameters::{
    ContainerArchiveInfoOptions, DownloadFromContainerOptions, UploadToContainerOptions,
};
use cli_base::columns::printable;
use cli_base::console::{Console, DONE};
use deploy::Fleet;
use engines::Engines as _;
use fleet_types::api::ContainerView;
use futures::StreamExt as _;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::archive::{Part, PartReader, Target, pack};
use super::containers::{Selection, engine_error, host_is_down, is_missing};
use super::invocation::{Invocation, ProgressStyle};
use super::terminal;

/// The bits of a folder and of a link in the modes that an Engine reports. Source: Go, `fs.FileMode`.
const FOLDER: u32 = 1 << 31;
const LINK: u32 = 1 << 27;

/// How many parts of an archive wait between the network and the disk.
const PARTS_MAX: usize = 8;

/// Copies files to or from containers.
///
/// One of the two paths has the form SERVICE:PATH. The other one can be -, for a tar archive on standard
/// input or output. A source that ends with /. stands for the content of a folder.
#[derive(Debug, clap::Args)]
pub(super) struct Cp {
    /// Include the containers that "run" has made.
    #[arg(long)]
    all: bool,
    /// Keep the owners of files that come from a container. Files that go into one get its user.
    #[arg(short, long)]
    archive: bool,
    /// If the source is a symbolic link, copy what it points to.
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Number of the replica. By default, files go to all replicas and come from the first.
    #[arg(long, value_name = "number")]
    index: Option<u32>,
    pub(super) source: String,
    pub(super) destination: String,
}

/// The service and the path of `SERVICE:PATH`; `None` for a path of this machine.
fn in_service(argument: &str) -> Option<(&str, &str)> {
    argument.split_once(':').filter(|_| !argument.starts_with(['/', '.']))
}

/// The last part of a path; `None` if the path stands for the content of a folder.
fn last_name(path: &str) -> Option<&str> {
    let name = path.trim_end_matches('/').rsplit('/').next();
    name.filter(|name| !matches!(*name, "" | "." | ".."))
}

/// A container with the client of its Engine.
struct Remote<'a> {
    engine: Docker,
    id: &'a str,
}

impl<'a> Remote<'a> {
    async fn connect(fleet: &Fleet, container: &'a ContainerView) -> Result<Self> {
        if !container.is_host_up {
            return Err(host_is_down(container));
        }
        let engine = fleet.connect(&container.host).await.map_err(engine_error)?;
        Ok(Self { engine, id: &container.report.id })
    }

    /// The path, or with `follows` that to which it links, and whether that is a folder if it exists.
    async fn find(&self, path: &str, follows: bool) -> Result<(String, Option<bool>)> {
        let stat = async |path: &str| {
            let options = ContainerArchiveInfoOptions { path: path.to_owned() };
            match self.engine.get_container_archive_info(self.id, Some(options)).await {
                Err(error) if is_missing(&error) => Ok(None),
                // A server refuses a download for the same reason, and names it there.
                Err(
                    error @ bollard::errors::Error::DockerResponseServerError {
                        status_code: 403,
                        ..
                    },
                ) => {
                    let options = DownloadFromContainerOptions { path: path.to_owned() };
                    let mut archive = self.engine.download_from_container(self.id, Some(options));
                    Err(engine_error(archive.next().await.and_then(Result::err).unwrap_or(error)))
                }
                // The answer has no body, so it has no reason either.
                Err(bollard::errors::Error::DockerResponseServerError { status_code, .. }) => {
                    Err(anyhow!("the Engine can't look at {path} (status {status_code})"))
                }
                found => found.map(Some).map_err(engine_error),
            }
        };
        let (path, found) = match stat(path).await? {
            // The Engine has resolved the whole chain of links.
            Some(link) if follows && link.file_mode & LINK != 0 => {
                let found = stat(&link.link_target).await?;
                (link.link_target, found)
            }
            found => (path.to_owned(), found),
        };
        Ok((path, found.map(|stat| stat.file_mode & FOLDER != 0)))
    }
}

impl Cp {
    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let ((service, path), is_upload) =
            match [&self.source, &self.destination].map(|argument| in_service(argument)) {
                [Some(source), None] => (source, false),
                [None, Some(destination)] => (destination, true),
                [Some(_), Some(_)] => bail!("copying between services is not supported"),
                [None, None] => bail!("one of the two paths must have the form SERVICE:PATH"),
            };
        if [path, &self.source, &self.destination].contains(&"") {
            bail!("a path can't be empty");
        }
        let (name, fleet) = (invocation.project_name()?, invocation.fleet()?);
        let view = fleet.deployed(&name).await?;
        let index = self.index.filter(|index| *index > 0);
        let selection =
            Selection { services: vec![service.to_owned()], index, has_one_offs: self.all };
        let mut containers = selection.existing(&view)?;
        // A copy whose host is down comes last, so that it keeps no other from its files.
        containers.sort_by_key(|container| !container.is_host_up);
        if !is_upload {
            containers.truncate(1);
        } else if self.source == "-" && containers.len() > 1 {
            bail!("standard input can go to only one container; choose it with --index");
        }
        for container in containers {
            let there = format!("{}:{path}", container.name);
            let (from, to) =
                if is_upload { (&self.source, &there) } else { (&there, &self.destination) };
            if invocation.dry_run {
                invocation.remark(&format!("Would copy {from} to {to}"), console)?;
                continue;
            }

            let copy = async {
                let remote = Remote::connect(&fleet, container).await?;
                if is_upload {
                    self.upload(&remote, path).await
                } else {
                    self.download(&remote, path, console).await
                }
            };
            Box::pin(copy).await.with_context(|| format!("Error copying {from} to {to}"))?;
            if invocation.progress() != ProgressStyle::Quiet && to != "-" {
                invocation.remark(&format!("Copied {from} to {to}"), console)?;
            }
        }
        Ok(DONE)
    }

    async fn download(
        &self,
        from: &Remote<'_>,
        path: &str,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let name = last_name(path);
        let asked = if name.is_some() {
            path.to_owned()
        } else {
            format!("{}/.", path.trim_end_matches('/'))
        };
        let (path, is_folder) = from.find(&asked, self.follow_link).await?;
        let is_folder = is_folder.context("the container has no such file or folder")?;
        let options = DownloadFromContainerOptions { path };
        let mut archive = from.engine.download_from_container(from.id, Some(options));
        if self.destination == "-" {
            while let Some(part) = archive.next().await {
                console.out.write_all(&part.map_err(engine_error)?)?;
            }
            return Ok(());
        }
        let path = local_target(&self.destination, name, is_folder)?;
        let target = Target { path, replaces_name: name.is_some(), keeps_owners: self.archive };
        let (sender, parts) = mpsc::channel(PARTS_MAX);
        let unpacking = spawn_blocking(move || target.unpack(PartReader::new(parts)));
        while let Some(part) = archive.next().await {
            let part = part.map_err(|error| io::Error::other(engine_error(error)));
            if sender.send(part).await.is_err() {
                break;
            }
        }
        drop(sender);
        // The text can have names that the container has chosen.
        let plain = |error: io::Error| {
            let text = format!("{:#}", anyhow::Error::from(error));
            anyhow!(printable(&text).collect::<String>())
        };
        match unpacking.await?.map_err(plain)? {
            0 => Ok(()),
            count => {
                console.print_error(format_args!("Warning: left out {count} devices or pipes"))
            }
        }
    }

    async fn upload(&self, to: &Remote<'_>, asked: &str) -> Result<()> {
        let (path, is_folder) = to.find(asked, true).await?;
        if self.source == "-" {
            if is_folder != Some(true) {
                bail!("an archive needs an existing folder as its destination");
            }
            return self.send(to, path, terminal::input()?).await;
        }
        let source = if self.follow_link {
            fs::canonicalize(&self.source)?
        } else {
            PathBuf::from(&self.source)
        };
        let has_folder = fs::symlink_metadata(&source)?.is_dir();
        let (folder, name) = match is_folder {
            Some(true) => (path.as_str(), last_name(&self.source).unwrap_or(".")),
            Some(false) if has_folder => bail!("a folder can't replace a file"),
            None if !has_folder && asked.ends_with('/') => {
                bail!("the container has no such folder")
            }
            _ => {
                let name = last_name(&path).context("the container has no such folder")?;
                let folder = path.trim_end_matches('/').strip_suffix(name).unwrap_or_default();
                (if folder.is_empty() { "/" } else { folder }, name)
            }
        };
        let ((sender, parts), name) = (mpsc::channel(PARTS_MAX), name.to_owned());
        let packing = spawn_blocking(move || pack(&source, &name, &sender));
        let sent = self.send(to, folder.to_owned(), parts).await;
        match packing.await? {
            // Otherwise the Engine has stopped reading, and says why.
            Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
            _ => sent,
        }
    }

    async fn send(
        &self,
        to: &Remote<'_>,
        path: String,
        mut parts: mpsc::Receiver<Part>,
    ) -> Result<()> {
        let options = UploadToContainerOptions {
            path,
            no_overwrite_dir_non_dir: Some("true".to_owned()),
            copy_uidgid: self.archive.then(|| "true".to_owned()),
        };
        // The parts pass through this future, so that their sender stops when the Engine answers early.
        let (mut relay, body) = futures::channel::mpsc::channel(0);
        let feed = async move {
            while let Some(part) = parts.recv().await {
                if futures::SinkExt::send(&mut relay, part).await.is_err() {
                    break;
                }
            }
            drop(relay);
            std::future::pending().await
        };
        let upload =
            to.engine.upload_to_container(to.id, Some(options), bollard::body_try_stream(body));
        tokio::select! {
            sent = upload => sent.map_err(engine_error),
            never = feed => never,
        }
    }
}

/// The path that a source gets on this machine. `name` is `None` for the content of a folder.
fn local_target(destination: &str, name: Option<&str>, is_folder: bool) -> Result<PathBuf> {
    // A link that the user names is followed, unlike those in an archive.
    match fs::canonicalize(destination) {
        Ok(path) if path.is_dir() => Ok(name.map_or_else(|| path.clone(), |name| path.join(name))),
        Ok(_) if is_folder => bail!("a folder can't replace a file"),
        Ok(path) if path.is_file() => Ok(path),
        Ok(_) => bail!("the destination is neither a file nor a folder"),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        Err(_) if !is_folder && destination.ends_with('/') => bail!("there is no such folder"),
        // This drops a slash at the end, with which the system would follow a link from the archive.
        Err(_) => Ok(Path::new(destination).components().collect()),
    }
}
