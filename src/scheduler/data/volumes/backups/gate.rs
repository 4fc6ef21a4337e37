//! Keeps the Engine from starting containers outside the cluster's networks after a boot.
//!
//! The network driver can refuse the containers in networks. The others mount a link, and can't start while it leads nowhere. It
//! leads to a folder on the disk until the host has a guarded container, or makes its first backup. From then on it leads to one in
//! memory, which the agent creates after each boot, once the Engine has made its own attempts.
//!
//! A host that makes backups also waits until a server has answered. If it was removed, it deletes the containers of the projects
//! that it has backed up. If it joins again, its volumes become old data.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, ContainerCreateResponse, ContainerInspectResponse, HostConfig, Mount,
    MountType, RestartPolicyNameEnum as Policy,
};
use bollard::query_parameters::CreateContainerOptions;
use engines::volumes::Result;

use super::super::shelf::Shelf;
use super::containers::Container;
use crate::files::remove_all;

const LINK: &str = "membership";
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
        let link = data_dir.join(LINK);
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

    /// From now on, the gate is closed after each boot. A closed gate stays closed.
    ///
    /// # Errors
    ///
    /// If the link can't be written.
    pub fn arm(&self) -> io::Result<()> {
        if self.is_closed() { Ok(()) } else { self.point_at(Path::new(IN_MEMORY)) }
    }

    /// Closes an armed gate, as a boot does.
    pub fn close(&self) {
        drop(fs::read_link(&self.0).and_then(|folder| match folder.to_str() {
            Some(IN_MEMORY) => fs::remove_dir(folder),
            _ => Ok(()),
        }));
    }

    /// Whether the host has booted, and the gate has not been opened since.
    pub fn is_closed(&self) -> bool {
        self.0.is_symlink() && !self.0.exists()
    }

    /// Opens the gate, and starts the containers that it has refused, except for those that are left to somebody else.
    ///
    /// # Errors
    ///
    /// If the Engine doesn't answer, or the folder can't be created.
    pub async fn open(
        &self,
        is_left: &(dyn Fn(&ContainerInspectResponse) -> bool + Sync),
    ) -> Result {
        let engine = Shelf::connect()?.engine;
        // The Engine answers only after its own attempts to start containers.
        let containers = Container::all(&engine).await?;
        if self.is_closed() {
            self.point_at(Path::new(IN_MEMORY))?;
        }

        for container in containers {
            if container.is_alive() || container.service().is_none() {
                continue;
            }
            let found = engine.inspect_container(container.id(), None).await?;
            let error = found.state.as_ref().and_then(|state| state.error.as_deref());
            if error.is_some_and(Self::is_refusal)
                && !is_left(&found)
                && let Err(error) = engine.start_container(container.id(), None).await
            {
                tracing::warn!(container = container.name(), %error, "cannot start a container");
            }
        }
        Ok(())
    }

    /// Whether an error of the Engine is about the link.
    pub fn is_refusal(error: &str) -> bool {
        // With `userns-remap`, the error names no path.
        error == "no such file or directory"
            || error.split(['"', '\'', '`', ':', ' ']).any(|word| Path::new(word).ends_with(LINK))
    }

    /// Creates a container, with the gate if it needs one. `has_driver` says that the driver of one of its networks can refuse it.
    ///
    /// # Errors
    ///
    /// If the Engine doesn't create the container.
    pub async fn create_container(
        &self,
        engine: &Docker,
        options: CreateContainerOptions,
        body: ContainerCreateBody,
        has_driver: bool,
    ) -> std::result::Result<ContainerCreateResponse, Error> {
        if !has_driver
            && body.host_config.as_ref().is_some_and(needs_gate)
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
                Err(error) if Self::is_refusal(&error.to_string()) && !self.is_closed() => {}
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
    // A container in the network of another one can't start without that.
    !host.network_mode.as_deref().is_some_and(|mode| mode.starts_with("container:"))
        && matches!(policy, Some(Policy::ALWAYS | Policy::UNLESS_STOPPED | Policy::ON_FAILURE))
        && !targets.contains(&Path::new("/dev"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_container_gets_the_gate_if_the_engine_would_start_it_unchecked() {
        for (mode, policy, binds, expected) in [
            ("host", "always", json!(["data:/data"]), true),
            ("host", "always", json!([]), true),
            ("bridge", "unless-stopped", json!([]), true),
            ("none", "no", json!(["data:/data"]), false),
            ("proxy", "always", json!(["data:/data"]), true),
            ("container:vpn", "always", json!(["data:/data"]), false),
        ] {
            let host =
                json!({"NetworkMode": mode, "RestartPolicy": {"Name": policy}, "Binds": binds});
            assert_eq!(
                needs_gate(&serde_json::from_value(host.clone()).unwrap()),
                expected,
                "{host}"
            );
        }
    }

    #[test]
    fn only_an_error_about_the_link_is_a_refusal() {
        for (error, expected) in [
            ("bind source path does not exist: /var/lib/portolan/membership", true),
            ("error mounting \"/var/lib/portolan/membership\" to rootfs", true),
            ("cannot stat `/var/lib/portolan/membership`: No such file or directory", true),
            ("bind source path does not exist: /srv/membership/photos", false),
        ] {
            assert_eq!(Gate::is_refusal(error), expected, "{error}");
        }
    }
}
