//! Looks at paths of a host, and copies them to another one, through the hosts' Engines.
//!
//! An Engine reads and writes the mounts of a container as archives, also if that has never run. So each access
//! creates a container with the path as its mount, and removes it again. The container through which a copy
//! arrives stays until the copy is complete. So it marks a path whose copy was interrupted.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use bollard::Docker;
use bollard::errors::Error::DockerResponseServerError;
use bollard::models::ContainerCreateBody;
use bollard::query_parameters::{
    CreateContainerOptions, DownloadFromContainerOptions, ListContainersOptions, ListImagesOptions,
    RemoveContainerOptions, UploadToContainerOptions,
};
use deploy::Fleet;
use engines::{Engines as _, images};
use futures::{StreamExt as _, TryStreamExt as _};
use model::{Image, labels};
use serde_json::json;

use super::containers::engine_error;

/// Where the containers mount a path.
const MOUNT: &str = "/portolan-path";
/// How much of an archive shows whether it has a second entry, in bytes.
const HEAD_BYTES: usize = 128 << 10;

/// What a host has at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Nothing,
    EmptyFolder,
    File,
    Folder,
}

/// The paths of one host.
pub(super) struct HostPaths {
    engine: Docker,
    /// The name or the id of any image that the host has.
    image: String,
}

impl HostPaths {
    /// Connects to a host, and brings it this image.
    pub(super) async fn open(fleet: &Fleet, host: &str, image: Option<&Image>) -> Result<Self> {
        let (engine, hosts) = (fleet.connect(host).await?, fleet.hosts().await?.hosts);
        let up: Vec<_> =
            hosts.into_iter().filter(|(_, own)| own.is_up).map(|(name, _)| name).collect();
        let mut delivered = Ok(0);
        if let Some(image) = image {
            let mut wanted = image.clone();
            if !up.contains(&wanted.source) {
                wanted.source.clear();
            }
            delivered = images::deliver(fleet, &wanted, host, &up).await;
            if let Some(image) = images::find(&engine, image).await? {
                return Ok(Self { engine, image });
            }
        }
        // The image may be lost with the old home host. No container is started, so any other will do.
        let Some(other) = engine.list_images(None::<ListImagesOptions>).await?.pop() else {
            delivered?;
            bail!("it has no image");
        };
        Ok(Self { engine, image: other.id })
    }

    pub(super) async fn look(&self, path: &str) -> Result<Found> {
        let id = match self.mount(path, MOUNT, None).await {
            Ok(id) => id,
            // This is how an Engine refuses a missing source.
            Err(DockerResponseServerError { status_code: 400, message })
                if message.contains("does not exist") =>
            {
                return Ok(Found::Nothing);
            }
            Err(error) => return Err(engine_error(error)),
        };
        let head = self.read_head(&id).await;
        self.remove(&id).await?;
        Ok(classify(&head.with_context(|| format!("Error reading {path}"))?))
    }

    async fn read_head(&self, id: &str) -> Result<Vec<u8>> {
        let options = DownloadFromContainerOptions { path: MOUNT.to_owned() };
        let mut archive = self.engine.download_from_container(id, Some(options));
        let mut head = Vec::new();
        while let Some(part) = archive.next().await {
            head.extend(part.map_err(engine_error)?);
            if head.len() >= HEAD_BYTES {
                break;
            }
        }
        Ok(head)
    }

    /// Copies a file or a folder to the same path of another host, with its owners, modes and times.
    pub(super) async fn copy(&self, path: &str, is_folder: bool, to: &Self) -> Result<()> {
        // A mounted file can't be created or replaced, so the target mounts its folder. The source mounts the
        // file itself, because that may be a symbolic link.
        let (mounted, packed, unpacked) =
            match Path::new(path).parent().zip(Path::new(path).file_name()) {
                Some((folder, name)) if !is_folder => {
                    (folder.display().to_string(), format!("{MOUNT}/{}", name.display()), MOUNT)
                }
                _ => (path.to_owned(), MOUNT.to_owned(), "/"),
            };
        let source = self.mount(path, &packed, None).await.map_err(engine_error)?;
        let copied = async {
            let target = to.mount(&mounted, MOUNT, Some(path)).await.map_err(engine_error)?;
            let options = DownloadFromContainerOptions { path: packed };
            let archive = self.engine.download_from_container(&source, Some(options));
            let body = bollard::body_try_stream(archive.map_err(std::io::Error::other));
            let options =
                UploadToContainerOptions { path: unpacked.to_owned(), ..Default::default() };
            let sent = to.engine.upload_to_container(&target, Some(options), body).await;
            sent.map_err(engine_error)?;
            for mark in to.marks(path).await? {
                to.remove(&mark).await?;
            }
            anyhow::Ok(())
        };
        let copied = Box::pin(copied).await;
        copied.and(self.remove(&source).await)
    }

    /// The ids of the containers that copies of a path have left on this host.
    pub(super) async fn marks(&self, path: &str) -> Result<Vec<String>> {
        let filter = ("label".to_owned(), vec![format!("{}={path}", labels::ARRIVING_PATH)]);
        let options = ListContainersOptions {
            all: true,
            filters: Some([filter].into()),
            ..Default::default()
        };
        let all = self.engine.list_containers(Some(options)).await.map_err(engine_error)?;
        Ok(all.into_iter().filter_map(|container| container.id).collect())
    }

    /// Creates a container with a path at `target`, and returns its id. If something is `arriving` through it, the
    /// path is created.
    async fn mount(
        &self,
        path: &str,
        target: &str,
        arriving: Option<&str>,
    ) -> Result<String, bollard::errors::Error> {
        let host = if arriving.is_some() {
            json!({"NetworkMode": "none", "Binds": [format!("{path}:{target}")]})
        } else {
            let mount = json!({"Type": "bind", "Source": path, "Target": target, "ReadOnly": true});
            json!({"NetworkMode": "none", "Mounts": [mount]})
        };
        let marks = arriving.map(|path| json!({labels::ARRIVING_PATH: path}));
        let body =
            json!({"Image": self.image, "Cmd": ["none"], "Labels": marks, "HostConfig": host});
        let body: ContainerCreateBody = serde_json::from_value(body)?;
        Ok(self.engine.create_container(None::<CreateContainerOptions>, body).await?.id)
    }

    async fn remove(&self, id: &str) -> Result<()> {
        let options = RemoveContainerOptions { v: true, force: true, ..Default::default() };
        self.engine.remove_container(id, Some(options)).await.map_err(engine_error)
    }
}

/// What an archive that begins with these bytes is of.
fn classify(head: &[u8]) -> Found {
    let mut archive = tar::Archive::new(head);
    let mut entries = archive.entries().into_iter().flatten();
    let is_folder =
        matches!(entries.next(), Some(Ok(first)) if first.header().entry_type().is_dir());
    match (is_folder, entries.next()) {
        (false, _) => Found::File,
        (true, Some(_)) => Found::Folder,
        (true, None) => Found::EmptyFolder,
    }
}
