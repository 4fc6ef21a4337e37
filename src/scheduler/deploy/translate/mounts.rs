//! The key `volumes` of a service, in the Engine's two forms.
//!
//! Only `Binds` creates a missing folder and relabels for SELinux, and only `Mounts` has the other
//! options. A mount goes to `Binds` if that can express it, as with Docker Compose.

use compose::{BindOptions, ImageOptions, Mount, MountType, TmpfsOptions, VolumeOptions};
use fleet_types::template::NamedVolume;
use fleet_types::{HomeNeed, Placeholders, Volume, labels};

use super::draft::{Draft, Result, object};
use super::shared_volumes::is_remote;

impl Draft<'_> {
    pub(super) fn add_mounts(&mut self) -> Result {
        let service = self.service;
        for (index, mount) in service.volumes.iter().enumerate() {
            let key = format!("volumes.{index}");
            let source = match mount.r#type {
                MountType::Bind => match self.add_bind(&key, mount)? {
                    Some(path) => path,
                    None => continue,
                },
                MountType::Volume if mount.source.is_empty() => {
                    self.stay_with_anonymous(format!(
                        "has an anonymous volume at {}",
                        mount.target
                    ));
                    String::new()
                }
                MountType::Volume => self.add_volume(&mount.source)?,
                MountType::Tmpfs => mount.source.clone(),
                MountType::Image => {
                    self.use_host_for(
                        HomeNeed::Mount,
                        format!("mounts the image {}", mount.source),
                    );
                    mount.source.clone()
                }
                MountType::Npipe | MountType::Cluster => {
                    let why =
                        format!("type: {} is not supported; use a volume", mount.r#type.as_str());
                    return Err(self.refuse(&key, &why));
                }
            };
            self.add_mount(&key, mount, &source)?;
        }
        let tmpfs = service.tmpfs.iter().filter_map(|entry| entry.split(':').next());
        let targets = service.volumes.iter().map(|mount| mount.target.as_str()).chain(tmpfs);
        let covered: Vec<_> = targets.map(std::path::Path::new).collect();
        let mut declared = self.record.image.volumes.iter();
        if let Some(path) = declared.find(|path| !covered.contains(&path.as_ref())) {
            self.stay_with_anonymous(format!("its image keeps data in {path}"));
        }
        self.add_peers()
    }

    fn add_mount(&mut self, key: &str, mount: &Mount, source: &str) -> Result {
        let Mount {
            r#type,
            target,
            read_only,
            consistency,
            bind,
            volume,
            tmpfs,
            image,
            source: _,
            relative: _,
        } = mount;
        let BindOptions { selinux, propagation, create_host_path, recursive } = bind
            .clone()
            .unwrap_or(BindOptions { create_host_path: true, ..BindOptions::default() });
        let VolumeOptions { labels, nocopy, subpath } = volume.clone().unwrap_or_default();
        let TmpfsOptions { size, mode } = tmpfs.clone().unwrap_or_default();
        let ImageOptions { subpath: image_subpath } = image.clone().unwrap_or_default();
        let is_short = !source.is_empty()
            && !source.contains(':')
            && !target.contains(':')
            && match r#type {
                MountType::Bind => {
                    (create_host_path || !selinux.is_empty()) && recursive.is_empty()
                }
                MountType::Volume => labels.is_empty() && subpath.is_empty(),
                _ => false,
            };
        if is_short {
            let access = if *read_only { "ro" } else { "rw" };
            let options = [access, &selinux, &propagation, if nocopy { "nocopy" } else { "" }];
            let options: Vec<_> = options.into_iter().filter(|option| !option.is_empty()).collect();
            self.push("Binds", format!("{source}:{target}:{}", options.join(",")));
            return Ok(());
        } else if !selinux.is_empty() {
            let why =
                "the Engine can't combine selinux with this mount's other options; remove one";
            return Err(self.refuse(key, why));
        }
        let bind = object! {
            "Propagation": propagation,
            "CreateMountpoint": create_host_path && *r#type == MountType::Bind,
            "NonRecursive": recursive == "disabled",
            "ReadOnlyNonRecursive": recursive == "writable",
            "ReadOnlyForceRecursive": recursive == "readonly",
        };
        let mount = object! {
            "Type": r#type.as_str(),
            "Source": source,
            "Target": target,
            "ReadOnly": read_only,
            "Consistency": consistency,
            "BindOptions": bind,
            "VolumeOptions": object! { "NoCopy": nocopy, "Labels": labels, "Subpath": subpath },
            "TmpfsOptions": object! { "SizeBytes": size.0, "Mode": mode },
            "ImageOptions": object! { "Subpath": image_subpath },
        };
        self.push("Mounts", mount);
        Ok(())
    }

    /// Adds a named volume to the template and the deployment, and returns its full name.
    fn add_volume(&mut self, key: &str) -> Result<String> {
        let compose::Volume { name, driver, driver_opts, external, labels: mut all, extensions: _ } =
            self.project.volumes.get(key).cloned().unwrap_or_default();
        let mut name = if name.is_empty() { format!("{}_{key}", self.project.name) } else { name };
        self.check_shared(key, &name)?;
        let is_remote = self.project.volumes.get(key).is_some_and(is_remote);
        if let Some(path) =
            driver_opts.get("device").filter(|device| !is_remote && device.starts_with('/'))
        {
            if !self.context.is_folder_on_home && self.is_in_project(path) {
                let why = self.needs_folder(&self.shown(path), "the volume is bound to it");
                return Err(self.refuse_top(&format!("volumes.{key}.driver_opts"), &why));
            }
            self.use_host(format!("its volume {key} is bound to {path}"));
        }
        if let Some(pattern) = self.copy_pattern(key, &name)? {
            name.clone_from(&pattern.0);
            let volume = Volume { is_external: external, is_remote, has_plugin: false };
            self.whole.deployment.volumes.insert(pattern.name(1), volume.clone());
            self.record.placement.copy_volumes.insert(pattern, volume);
        } else if Placeholders::are_in(&name) {
            // The service's record stores this text, and other words would make a new version of the project.
            self.stay(format!("each copy has its own volume {key}"));
            let what = "its name has a placeholder, so its host is known only while its container \
                        exists, and `down -v` doesn't delete it";
            self.warn_top(&format!("volumes.{key}"), what);
        } else {
            let volume = Volume { is_external: external, is_remote, has_plugin: false };
            self.whole.deployment.volumes.insert(name.clone(), volume);
            self.record.placement.volumes.insert(name.clone());
        }
        all.insert(labels::COMPOSE_PROJECT.to_owned(), self.project.name.clone());
        all.insert(labels::COMPOSE_VOLUME.to_owned(), key.to_owned());
        let volume =
            NamedVolume { is_external: external, driver, options: driver_opts, labels: all };
        self.template.volumes.insert(name.clone(), volume);
        Ok(name)
    }
}
