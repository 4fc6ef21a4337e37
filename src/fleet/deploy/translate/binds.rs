//! Decides for a bind mount whether it travels with its service, or keeps the service on a host.
//!
//! Configuration travels, and data never does. A path counts as data if it is missing, if it is a
//! folder that a container may write to, or if one service writes what another one mounts.

use std::path::Path;

use compose::{Mount, MountType};
use model::template::{Delivery, DeliveryKind, Entry, Original};

use super::draft::{Draft, Result};
use super::pack::pack;

/// Paths that serve as well on any host.
const EVERYWHERE: [&str; 5] =
    ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo", "/dev/null", "/dev/urandom"];
/// Paths that hold no data of a service.
const SYSTEM: [&str; 5] = ["/proc", "/sys", "/dev", "/run", "/var/run"];

pub(super) fn is_engine_socket(mount: &Mount) -> bool {
    mount.r#type == MountType::Bind && mount.source.ends_with("/docker.sock")
}

impl Draft<'_> {
    /// Adds a bind mount as a delivery and returns true, or else notes what it means for the placement.
    pub(super) fn travels(&mut self, key: &str, mount: &Mount) -> Result<bool> {
        let source = &mount.source;
        let is_below =
            |roots: &[&str]| roots.iter().any(|root| Path::new(source).starts_with(root));
        if !mount.relative {
            if !is_below(&EVERYWHERE) {
                self.use_host(format!("mounts {source}"));
                // A constraint may allow several hosts, but the data is on one.
                if !mount.read_only && !is_below(&SYSTEM) && self.record.placement.home.is_none() {
                    self.stay(format!("writes to {source}"));
                }
            }
            return Ok(false);
        }
        let name = self.shown(source);
        let why = match self.load(mount) {
            Ok(entries) if mount.read_only || Path::new(source).is_file() => {
                let kind =
                    if mount.read_only { DeliveryKind::ReadOnly } else { DeliveryKind::Writable };
                let selinux =
                    mount.bind.as_ref().map(|bind| bind.selinux.clone()).unwrap_or_default();
                let (target, original) = (mount.target.clone(), self.original(source));
                let delivery = Delivery { name, target, kind, selinux, original, entries };
                self.template.deliveries.push(delivery);
                return Ok(true);
            }
            Ok(_) => {
                let cure = "if the service only reads it, add :ro, and it can run on any host";
                self.warn(key, &format!("{name} keeps it on {}; {cure}", self.context.home));
                format!("it is a writable folder ({cure})")
            }
            Err(why) => why,
        };
        if !self.context.is_folder_on_home {
            return Err(self.refuse(key, &self.needs_folder(&name, &why)));
        }
        self.keep_home(format!("mounts {name}"));
        Ok(false)
    }

    /// Reads a relative path, or says why it could not travel even if it were read-only.
    fn load(&self, mount: &Mount) -> std::result::Result<Vec<Entry>, String> {
        let path = Path::new(&mount.source);
        if matches!(path.try_exists(), Ok(false)) {
            return Err("it doesn't exist, so it is a place for data".to_owned());
        } else if let Some(other) = self.sharer(mount) {
            return Err(format!("it is shared with {other}, and written to"));
        } else if mount
            .bind
            .as_ref()
            .is_some_and(|bind| !bind.propagation.is_empty() || !bind.recursive.is_empty())
        {
            return Err("its options concern the mounts of a host".to_owned());
        }
        let entries = pack(path, &self.template.deliveries).map_err(|error| error.to_string())?;
        // The Engine has created it for an earlier `up`, or something will fill it.
        if path.is_dir()
            && entries.len() == 1
            && (self.context.is_folder_on_home || !mount.read_only)
        {
            return Err("it is an empty folder, so it is a place for data".to_owned());
        }
        Ok(entries)
    }

    /// Finds a service that mounts this path, or one above or below it, where one of the two writes.
    fn sharer(&self, mount: &Mount) -> Option<&str> {
        let path = Path::new(&mount.source);
        let is_shared = |other: &Mount| {
            other.r#type == MountType::Bind
                && !std::ptr::eq(other, mount)
                && (other.relative || self.is_in_project(&other.source))
                && !(other.read_only && mount.read_only)
                && (path.starts_with(&other.source) || Path::new(&other.source).starts_with(path))
        };
        let mut all = self.others().into_iter().chain([(self.name, self.service)]);
        all.find(|(_, service)| service.volumes.iter().any(is_shared)).map(|(name, _)| name)
    }

    pub(super) fn is_in_project(&self, path: &str) -> bool {
        Path::new(path).starts_with(&self.project.working_dir)
    }

    pub(super) fn original(&self, path: &str) -> Option<Original> {
        let original = Original { host: self.context.home.clone(), path: path.to_owned() };
        self.context.is_folder_on_home.then_some(original)
    }

    /// A path as the file has it, which is the same wherever the project's folder is.
    pub(super) fn shown(&self, path: &str) -> String {
        let mut folders = self.project.working_dir.ancestors().enumerate();
        match folders
            .find_map(|(up, folder)| Some((up, Path::new(path).strip_prefix(folder).ok()?)))
        {
            Some((0, rest)) => format!("./{}", rest.display()),
            Some((up, rest)) => format!("{}{}", "../".repeat(up), rest.display()),
            None => path.to_owned(),
        }
    }

    pub(super) fn needs_folder(&self, name: &str, why: &str) -> String {
        let home = &self.context.home;
        format!(
            "{name} can't be sent to the fleet: {why}; use a named volume or an absolute path on \
             {home}, or run the command on {home}"
        )
    }
}
