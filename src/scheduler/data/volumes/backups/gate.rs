//! Keeps containers outside the cluster's networks from starting on a host that was removed.
//!
//! After a boot, the Engine starts containers by itself. The network driver can refuse those in networks. The others that have
//! data mount a link, and can't start while it leads nowhere. It leads to a folder on the disk until the host makes its first
//! backup. From then on it leads to one in memory, which the agent creates after each boot unless the host was removed.
//!
//! The link is mounted at `/dev/.portolan-member`, so these containers need the agent after a boot. They wait until a
//! server has answered. A removed host deletes the containers of the projects that it has backed up. If it joins again, its volumes become old
//! data.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, ContainerCreateResponse, HostConfig, Mount, MountType,
    RestartPolicyNameEnum as Policy,
};
use bollard::query_parameters::CreateContainerOptions;
use engines::volumes::Result;

use super::super::shelf::Shelf;
use super::containers::Container;
use crate::files::remove_all;

const IN_MEMORY: &str = "/run/portolan/member";
/// `/dev` is in memory, so this mount leaves no trace in the container's layer.
const IN_CONTAINER: &str = "/dev/.portolan-member";

/// That link.
#[derive(Debug)]
pub struct Gate(PathBuf);

impl Gate {
    /// `files` is the folder with the files of projects.
    pub fn of(files: &Path) -> Self {
        Self::in_folder(&files.with_file_name(""))
    }

    /// The gate of the agent with this data folder.
    pub fn in_folder(data_dir: &Path) -> Self {
        let link = data_dir.join("membership");
        Self(std::path::absolute(&link).unwrap_or(link))
    }

    fn point_at(&self, folder: &Path) -> io::Result<()> {
        fs::create_dir_all(folder)?;
        if fs::read_link(&self.0).is_ok_and(|present| present == folder) {
            return Ok(());
        }
        let new = self.0.with_extension("new");
        remove_all(&new)?;
        symlink(folder, &new)?;
        fs::rename(new, &self.0)?;
        fs::File::open(self.0.with_file_name(""))?.sync_all()
    }

    /// From now on, the gate is closed after each boot.
    pub(super) fn arm(&self) -> io::Result<()> {
        self.point_at(Path::new(IN_MEMORY))
    }

    /// Whether the host has booted, and the gate has not been opened since.
    pub fn is_closed(&self) -> bool {
        self.0.is_symlink() && !self.0.exists()
    }

    /// Opens the gate. Returns whether it was closed.
    ///
    /// # Errors
    ///
    /// If its folder can't be created.
    pub fn open(&self) -> io::Result<bool> {
        if self.is_closed() { self.arm().map(|()| true) } else { Ok(false) }
    }

    /// Starts the containers that the Engine has tried to start while the gate was closed.
    ///
    /// # Errors
    ///
    /// If the Engine doesn't answer.
    pub async fn start_waiting(&self) -> Result {
        let engine = Shelf::connect()?.engine;
        for container in Container::all(&engine).await? {
            if container.is_alive() || container.service().is_none() {
                continue;
            }
            let state = engine.inspect_container(container.id(), None).await?.state;
            if state.and_then(|state| state.error).is_some_and(|error| self.is_named_in(&error))
                && let Err(error) = engine.start_container(container.id(), None).await
            {
                tracing::warn!(container = container.name(), %error, "cannot start a container");
            }
        }
        Ok(())
    }

    fn is_named_in(&self, error: &str) -> bool {
        error.contains(&*self.0.to_string_lossy())
    }

    /// Creates a container, with the gate if it needs one.
    ///
    /// # Errors
    ///
    /// If the Engine doesn't create the container.
    pub async fn create_container(
        &self,
        engine: &Docker,
        options: CreateContainerOptions,
        body: ContainerCreateBody,
    ) -> std::result::Result<ContainerCreateResponse, Error> {
        if body.host_config.as_ref().is_some_and(needs_gate)
            && (self.0.is_symlink() || self.point_at(&self.0.with_extension("open")).is_ok())
        {
            let mut gated = body.clone();
            gated.host_config.get_or_insert_default().mounts.get_or_insert_default().push(Mount {
                typ: Some(MountType::BIND),
                source: Some(self.0.display().to_string()),
                target: Some(IN_CONTAINER.to_owned()),
                read_only: Some(true),
                ..Mount::default()
            });
            match engine.create_container(Some(options.clone()), gated).await {
                // The Engine may not see the folder of an agent that runs in a container.
                Err(error) if self.is_named_in(&error.to_string()) => {}
                created => return created,
            }
        }
        engine.create_container(Some(options), body).await
    }
}

fn needs_gate(host: &HostConfig) -> bool {
    let policy = host.restart_policy.as_ref().and_then(|policy| policy.name);
    let short = host.binds.iter().flatten().filter_map(|bind| bind.split(':').nth(1));
    let long = host.mounts.iter().flatten().filter_map(|mount| mount.target.as_deref());
    let targets: Vec<_> = short.chain(long).map(Path::new).collect();
    matches!(host.network_mode.as_deref(), Some("host" | "none" | "bridge"))
        && matches!(policy, Some(Policy::ALWAYS | Policy::UNLESS_STOPPED | Policy::ON_FAILURE))
        && !targets.is_empty()
        && !targets.contains(&Path::new("/dev"))
}
