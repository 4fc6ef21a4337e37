//! The address and the password of each repository.

use std::path::Path;

use fleet_types::backups::{Place, Settings, Target};
use serde::{Deserialize, Serialize};

use super::error::{Result, failure};
use crate::files::hash;

/// restic adds the text behind the colon to the arguments of the program that it starts.
pub(super) const ON_ANOTHER_HOST: &str = "rclone:--";

/// A repository, and what opens it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Repository {
    pub(super) access: Target,
    /// The id of the key for the password, if it is known.
    pub key: String,
    /// Whether not even a lock may be written there.
    pub is_closed: bool,
}

/// The folder at the target with the cluster's repository of a history.
pub(super) fn cluster_folder(history: u32) -> String {
    if history == 1 { "cluster".to_owned() } else { format!("cluster-{history}") }
}

pub(super) fn host_folder(place: &Place) -> String {
    format!("hosts/{}", place.folder())
}

impl Repository {
    /// The repository in a folder at the target, with the password that opens all.
    pub(super) fn at(target: &Target, folder: &str) -> Self {
        Self {
            access: Target { url: format!("{}/{folder}", target.url), ..target.clone() },
            ..Self::default()
        }
    }

    /// The repository of the cluster that writes this history.
    pub fn of_cluster(target: &Target, history: u32) -> Self {
        Self::at(target, &cluster_folder(history))
    }

    /// The repository of a host, with a password that opens none of another host.
    ///
    /// # Errors
    ///
    /// If the place is at the target, and there is none.
    pub fn of_host(settings: &Settings, place: &Place) -> Result<Self> {
        let id = &place.owner.id;
        if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-') {
            return Err(failure(format!("{id:?} is no id of a host")));
        }
        let mut access = match (&place.keeper, &settings.target) {
            (Some(_), _) => Target {
                url: ON_ANOTHER_HOST.to_owned(),
                password: settings.secret.clone(),
                ..Target::default()
            },
            (None, Some(target)) => Self::at(target, &host_folder(place)).access,
            (None, None) => return Err(failure("there is no target for backups")),
        };
        access.password = hash(format!("{id}/{}", access.password).as_bytes());
        Ok(Self { access, ..Self::default() })
    }

    /// Its path, if the target is a folder.
    pub fn path(&self) -> Option<&Path> {
        Some(Path::new(&self.access.url)).filter(|path| path.is_absolute())
    }
}
