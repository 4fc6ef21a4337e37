//! Decides for a bind mount whether it travels with its service, or keeps the service on a host.
//!
//! What can be written is data, and exists once, on the home host. A path of the project that no service writes
//! travels. A small one is part of the template, so it outlives the loss of any host, and a large one is a tree
//! that the hosts send to each other.
//!
//! The limit for a small path is 1 MiB. A path that keeps changing while `up` reads it can't be sent, so its service runs on the
//! home host. A global service gets a separate instance of a writable file on each host, which starts with the file's content.
//!
//! A large path never passes through the servers' Raft log. The home host and two other servers keep it in their data directories, so
//! that the service can still start when the home host is lost. `up` says why a path can't be synced.

use std::collections::BTreeSet;
use std::path::Path;

use compose::{Mount, MountType};
use engines::files::Place;
use fleet_types::HomeNeed;
use fleet_types::template::{Delivery, DeliveryKind, Entry, Original};

use super::draft::{Draft, Result, is_global};
use super::pack::{PackError, pack};
use super::standby::standby_rule;

/// Paths that serve as well on any host.
const EVERYWHERE: [&str; 5] =
    ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo", "/dev/null", "/dev/urandom"];
/// Paths that hold no data of a service.
const SYSTEM: [&str; 5] = ["/proc", "/sys", "/dev", "/run", "/var/run"];

const READ_ONLY_HINT: &str = "if the service only reads it, add :ro, and it can run on any host";

/// Whether a path is a file, or a folder with something in it.
fn has_content(path: &str) -> bool {
    Path::new(path).is_file() || std::fs::read_dir(path).is_ok_and(|mut all| all.next().is_some())
}

pub(super) fn is_engine_socket(mount: &Mount) -> bool {
    mount.r#type == MountType::Bind && mount.source.ends_with("/docker.sock")
}

/// Whether a path is one of those that a standby keeps, or is inside one.
pub(crate) fn is_kept(kept: &BTreeSet<String>, path: &Path) -> bool {
    kept.iter().any(|outer| path.starts_with(outer))
}

/// The name of a path as seen from a folder, such as `./data` or `../shared`.
pub(crate) fn relative_name(folder: &Path, path: &str) -> String {
    let mut folders = folder.ancestors().enumerate();
    match folders.find_map(|(up, folder)| Some((up, Path::new(path).strip_prefix(folder).ok()?))) {
        Some((0, rest)) => format!("./{}", rest.display()),
        Some((up, rest)) => format!("{}{}", "../".repeat(up), rest.display()),
        None => path.to_owned(),
    }
}

/// Why a path of the project doesn't travel.
enum Stays {
    /// A container may write it.
    Written(String),
    /// It has nothing yet, so something will fill it.
    Empty(&'static str),
    /// Nothing writes it, but it can't be sent.
    Unsendable(String),
}

impl Draft<'_> {
    /// Returns the path that the Engine mounts, and notes what that means for the placement. `None` if the mount has
    /// become a delivery.
    pub(super) fn add_bind(&mut self, key: &str, mount: &Mount) -> Result<Option<String>> {
        let source = &mount.source;
        if !mount.relative {
            self.note_absolute(mount);
            return Ok(Some(source.clone()));
        }
        let (name, is_on_home) = (self.shown(source), self.context.is_folder_on_home);
        let Err(stays) = self.add_delivery(&name, mount) else { return Ok(None) };
        // The other hosts of a global service would not have what is sent to the home host.
        let place = self.context.place.as_ref().filter(|_| is_on_home || !is_global(self.service));
        let path = match (&stays, place) {
            (Stays::Empty(_) | Stays::Unsendable(_), _) | (_, None) if is_on_home => source.clone(),
            (Stays::Written(_) | Stays::Empty(_), Some(place)) => {
                let data = self.whole.data.entry(name.clone()).or_default();
                data.source.clone_from(source);
                data.services.insert(self.name.to_owned());
                let is_own = *place == Place::Project(self.project.working_dir.clone());
                if is_own { source.clone() } else { place.path(&name).display().to_string() }
            }
            (Stays::Written(why) | Stays::Unsendable(why), _) => {
                return Err(self.refuse(key, &self.needs_folder(&name, why)));
            }
            (Stays::Empty(why), None) => {
                return Err(self.refuse(key, &self.needs_folder(&name, why)));
            }
        };
        let hint = match stays {
            Stays::Unsendable(why) => Some(why),
            // A standby has the path too, so the service doesn't depend on the home host.
            Stays::Written(_) if matches!(standby_rule(self.project), Ok(Some(_))) => None,
            Stays::Written(_)
                if !mount.read_only && has_content(source) && self.sharer(mount).is_none() =>
            {
                Some(READ_ONLY_HINT.to_owned())
            }
            _ => None,
        };
        if let Some(hint) = hint.filter(|_| !self.context.kept_home.contains(self.name)) {
            self.warn(key, &format!("{name} keeps it on {}; {hint}", self.context.home));
        }
        self.record.placement.keep_home_for_mount(&name);
        Ok(Some(path))
    }

    fn note_absolute(&mut self, mount: &Mount) {
        let source = &mount.source;
        let is_below =
            |roots: &[&str]| roots.iter().any(|root| Path::new(source).starts_with(root));
        if !is_below(&EVERYWHERE) {
            self.use_host_for(HomeNeed::Mount, format!("mounts {source}"));
            // A constraint may allow several hosts, but the data is on one.
            if !mount.read_only && !is_below(&SYSTEM) && self.record.placement.home.is_none() {
                self.stay(format!("writes to {source}"));
            }
        }
    }

    /// Lets a path of the project travel, or says why it doesn't.
    fn add_delivery(&mut self, name: &str, mount: &Mount) -> std::result::Result<(), Stays> {
        let (source, context) = (&mount.source, self.context);
        let options = mount.bind.clone().unwrap_or_default();
        let has_host_options = !options.propagation.is_empty() || !options.recursive.is_empty();
        // A global service has its own data on each host. And a home host of an earlier release has no place for
        // the data of another machine.
        let is_for_each_host = Path::new(source).is_file()
            && (is_global(self.service) || !context.is_folder_on_home && context.place.is_none());
        let path_on_home = context.place.as_ref().map(|place| place.path(name));
        let has_standby = path_on_home.is_some_and(|path| is_kept(&context.standby_paths, &path));
        if let Some(other) = self.sharer(mount) {
            return Err(Stays::Written(format!("it is shared with {other}, and written to")));
        } else if !mount.read_only && (!is_for_each_host || has_host_options) {
            return Err(Stays::Written(format!("it is writable ({READ_ONLY_HINT})")));
        } else if mount.read_only && (context.written.contains(name) || has_standby) {
            return Err(Stays::Written("containers have written it".to_owned()));
        } else if matches!(Path::new(source).try_exists(), Ok(false)) {
            return Err(Stays::Empty("it doesn't exist, so it is a place for data"));
        } else if has_host_options {
            return Err(Stays::Unsendable("its options concern the mounts of a host".to_owned()));
        }
        let (entries, tree) =
            self.load(name, source, mount.read_only).map_err(Stays::Unsendable)?;
        // The Engine has created it for an earlier `up`, or something will fill it.
        if Path::new(source).is_dir() && entries.len() == 1 && context.is_folder_on_home {
            return Err(Stays::Empty("it is an empty folder, so it is a place for data"));
        }
        self.whole.travelling.extend(mount.read_only.then(|| name.to_owned()));
        if mount.read_only {
            self.leave_modes_open(&mount.target);
        }
        if let Some(content) = tree.as_ref().and_then(|id| context.tree_contents.get(id)) {
            self.record.tree_contents.insert(mount.target.clone(), content.clone());
        }
        if let Some(hash) = tree.as_ref().and_then(|id| context.tree_credentials.get(id)) {
            self.record.tree_credentials.insert(name.to_owned(), hash.clone());
        }
        self.template.deliveries.push(Delivery {
            name: name.to_owned(),
            target: mount.target.clone(),
            kind: if mount.read_only { DeliveryKind::ReadOnly } else { DeliveryKind::Writable },
            selinux: options.selinux,
            original: self.original(source),
            entries,
            tree,
        });
        Ok(())
    }

    /// Returns the content of a small path, or with `may_be_tree` the id of a large one's tree.
    fn load(
        &mut self,
        name: &str,
        path: &str,
        may_be_tree: bool,
    ) -> std::result::Result<(Vec<Entry>, Option<String>), String> {
        match (pack(Path::new(path), &self.template.deliveries), &self.context.trees) {
            (Ok(entries), _) => Ok((entries, None)),
            (Err(PackError::TooLarge), Some(trees)) if may_be_tree => {
                self.whole.large.insert(path.to_owned(), name.to_owned());
                // The first translation only finds out which trees are needed.
                let id = trees.get(path).cloned().unwrap_or_else(|| Ok(String::new()));
                Ok((Vec::new(), Some(id.map_err(|error| error.to_string())?)))
            }
            (Err(error @ PackError::TooLarge), None) if may_be_tree => {
                Err(format!("{error}, and not all hosts are upgraded to send more"))
            }
            (Err(error), _) => Err(error.to_string()),
        }
    }

    /// Finds a service that mounts this path, or one above or below it, where one of the two writes.
    fn sharer(&self, mount: &Mount) -> Option<&str> {
        let path = Path::new(&mount.source);
        let is_shared = |other: &Mount| {
            let overlaps = |own: &String| path.starts_with(own) || Path::new(own).starts_with(path);
            let is_written = !other.read_only || !mount.read_only;
            !std::ptr::eq(other, mount)
                && is_written
                && self.project_path(other).is_some_and(overlaps)
        };
        let mut all = self.others().into_iter().chain([(self.name, self.service)]);
        all.find(|(_, service)| service.volumes.iter().any(is_shared)).map(|(name, _)| name)
    }

    /// The path of the project that a mount shows, directly or through a volume that is bound to it.
    fn project_path<'a>(&'a self, mount: &'a Mount) -> Option<&'a String> {
        let path = match mount.r#type {
            MountType::Bind => &mount.source,
            MountType::Volume => {
                self.project.volumes.get(&mount.source)?.driver_opts.get("device")?
            }
            _ => return None,
        };
        (mount.relative || self.is_in_project(path)).then_some(path)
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
        relative_name(&self.project.working_dir, path)
    }

    pub(super) fn needs_folder(&self, name: &str, why: &str) -> String {
        let home = &self.context.home;
        format!(
            "{name} can't be sent to the fleet: {why}; use a named volume or an absolute path on \
             {home}, or run the command on {home}"
        )
    }
}
