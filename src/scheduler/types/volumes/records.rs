//! What the store has of transfers. All of it is one record, so that each change sees all others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;
use record::{Raw, Record as _};
use serde::{Deserialize, Serialize};

use super::anonymous::MovedReplica;
use crate::api::Decision;
use crate::records::VolumeHost;
use crate::state::State;

/// The record's key below `sched/`.
pub const KEY: &str = "transfer/all";

/// How often the command of a backup or a restore says that it is still there.
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
/// The file beside a volume's data that has its *stamp*: the time at which its host has last seen it in use, in seconds since
/// 1970. The store keeps the newest stamp, so a volume with an older one or with none is not the one that was in use.
pub const STAMP_FILE: &str = "portolan-stamp";
/// Maximum number of transfers that have ended and are still listed.
const ENDED_MAX: usize = 20;

/// All transfers, and what they have left behind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Transfers {
    /// Those under way, and the last that have ended, the oldest first.
    pub list: Vec<Transfer>,
    /// By host: the volumes of which it may have a copy that is out of date.
    pub leftovers: BTreeMap<String, BTreeSet<String>>,
    /// By host: the volumes whose data an administrator has given up, while an instance there still needs it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub forgotten: BTreeMap<String, BTreeSet<String>>,
}

/// A move, a restore, or a backup for which the users stop.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Transfer {
    /// A random number.
    pub id: u64,
    /// What it does.
    pub kind: Kind,
    /// The volumes. A restore has only one.
    pub volumes: BTreeSet<String>,
    /// For a [`Conversion`](super::Conversion), which is a move within one host: the new name of each volume that it
    /// copies. `volumes` also has these names, and those of all other copies, which become old data.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub renames: BTreeMap<String, String>,
    /// Further services that count as users, as `PROJECT/SERVICE`, because their data is in no named volume.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub services: BTreeSet<String>,
    /// The replicas that a move takes along with their anonymous volumes. It may have these and no named volume.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<MovedReplica>,
    /// The host that has them before; `None` for a new volume.
    pub from: Option<String>,
    /// The host that has them afterwards.
    pub to: String,
    /// How far it is.
    pub step: Step,
    /// When it began, in seconds since 1970.
    pub began: u64,
    /// How often its command has said that it is still there.
    pub renewals: u64,
    /// For a restore: the inode of the folder with the new data.
    pub inode: u64,
    /// Whether a restore may stop the users.
    pub replaces: bool,
    /// Whether an administrator has given it up.
    pub is_cancelled: bool,
    /// The volumes of which no user has `userns_mode: host`. Only their owners are translated from an Engine
    /// without `userns-remap` to one with it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub remappable: BTreeSet<String>,
}

/// What a [`Transfer`] does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The leader copies volumes to another host.
    #[default]
    Move,
    /// The command sends an archive, which takes the place of the data.
    Restore,
    /// The command reads the data.
    Backup,
}

/// How far a [`Transfer`] is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// The archive of a restore arrives. The users still run.
    Receiving,
    /// The users stop.
    #[default]
    Stopping,
    /// They have stopped, and the data is copied, read or replaced.
    Working,
    /// It has succeeded.
    Done,
    /// It was given up, for this reason.
    Failed(String),
}

impl std::fmt::Display for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Move => "move",
            Self::Restore => "restore",
            Self::Backup => "backup",
        })
    }
}

impl Transfer {
    /// Whether it is under way.
    pub fn is_open(&self) -> bool {
        !matches!(self.step, Step::Done | Step::Failed(_))
    }

    /// Whether the users of its volumes must not run.
    pub fn holds(&self) -> bool {
        matches!(self.step, Step::Stopping | Step::Working)
    }

    /// Whether the volumes get another host, or their first one.
    pub fn relocates(&self) -> bool {
        self.from.as_ref() != Some(&self.to)
    }

    /// Whether it is a conversion.
    pub fn converts(&self) -> bool {
        !self.renames.is_empty()
    }

    /// The volumes whose data arrives, each with the name that it has afterwards.
    pub fn arrivals(&self) -> Vec<(&String, &String)> {
        if self.converts() {
            self.renames.iter().collect()
        } else {
            self.all_volumes().into_iter().map(|volume| (volume, volume)).collect()
        }
    }

    /// Its named and anonymous volumes. Replicas may share one of the latter through `volumes_from`.
    pub fn all_volumes(&self) -> BTreeSet<&String> {
        let anonymous = self.replicas.iter().flat_map(|replica| replica.volumes.values());
        self.volumes.iter().chain(anonymous).collect()
    }

    /// The replicas of a service that it takes along.
    pub fn replicas_of(&self, project: &str, service: &str) -> impl Iterator<Item = &MovedReplica> {
        self.replicas
            .iter()
            .filter(move |replica| replica.project == project && replica.service == service)
    }

    /// The name under which the data of a volume arrives.
    pub fn incoming(&self, volume: &str) -> String {
        format!("{volume}.incoming-{:016x}", self.id)
    }

    /// Its volumes, for a sentence.
    pub fn names(&self) -> String {
        if self.converts() {
            return self.renames.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        }
        if self.volumes.is_empty() && !self.replicas.is_empty() {
            let containers = self.replicas.iter().map(|replica| replica.container.as_str());
            return containers.collect::<Vec<_>>().join(", ");
        }
        let names = if self.volumes.is_empty() { &self.services } else { &self.volumes };
        names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    /// Whether this is one of its further services.
    pub fn names_service(&self, project: &str, service: &str) -> bool {
        self.services.iter().any(|name| name.split_once('/') == Some((project, service)))
    }
}

/// Whether the Engine takes this text as a volume's name. Such a text is no path.
pub fn is_volume_name(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    text.starts_with(|sign: char| sign.is_ascii_alphanumeric()) && text.bytes().all(is_plain)
}

/// The volume and the transfer for which data arrives under this name.
pub fn incoming_for(name: &str) -> Option<(&str, u64)> {
    let (volume, id) = name.rsplit_once(".incoming-").filter(|(_, id)| id.len() == 16)?;
    Some((volume, u64::from_str_radix(id, 16).ok()?))
}

/// The name that data gets which is out of date since this time.
pub fn old_name(volume: &str, seconds: u64) -> String {
    let time = Timestamp::from_second(seconds.cast_signed()).unwrap_or_default();
    format!("{volume}.old-{}", time.strftime("%Y%m%d-%H%M%S"))
}

impl Transfers {
    /// Takes the stored record. Returns whether it could be read.
    pub fn read(&mut self, raw: Option<&Raw>) -> bool {
        raw.map_or(Ok(Self::default()), |raw| Self::decode(&raw.0))
            .map(|transfers| *self = transfers)
            .is_ok()
    }

    /// The transfers that are under way.
    pub fn open(&self) -> impl Iterator<Item = &Transfer> {
        self.list.iter().filter(|transfer| transfer.is_open())
    }

    /// The transfer that keeps the users of a volume stopped.
    pub fn holding(&self, volume: &str) -> Option<&Transfer> {
        self.list.iter().find(|transfer| transfer.holds() && transfer.volumes.contains(volume))
    }

    /// Whether a host's volume of this name, if it has one, is out of date.
    pub fn is_leftover(&self, host: &str, volume: &str) -> bool {
        self.leftovers.get(host).is_some_and(|volumes| volumes.contains(volume))
    }

    /// Whether the containers of a host may start without the data that this volume has had.
    pub fn is_forgotten(&self, host: &str, volume: &str) -> bool {
        self.forgotten.get(host).is_some_and(|volumes| volumes.contains(volume))
    }

    /// Notes that a host's copies of these volumes are out of date.
    pub fn leave(&mut self, host: &str, volumes: impl IntoIterator<Item = String>) {
        self.leftovers.entry(host.to_owned()).or_default().extend(volumes);
    }

    /// Adds a transfer, and forgets the oldest that have ended.
    pub fn add(&mut self, transfer: Transfer) {
        let mut excess = (self.list.len() - self.open().count()).saturating_sub(ENDED_MAX);
        self.list.retain(|transfer| {
            let goes = !transfer.is_open() && excess > 0;
            excess -= usize::from(goes);
            !goes
        });
        self.list.push(transfer);
    }
}

/// The records after a command, or after a step of the leader.
#[derive(Debug, Default)]
pub struct Update {
    /// The new record of all transfers.
    pub transfers: Transfers,
    /// The volumes that get a host, or with `None` are forgotten.
    pub hosts: BTreeMap<String, Option<VolumeHost>>,
    /// The steps in words, each with a project that it concerns.
    pub decisions: Vec<(String, Decision)>,
}

impl Update {
    /// Changes a state as the write changes the store.
    pub fn apply_to(self, state: &mut State) {
        state.transfers = self.transfers;
        for (name, host) in self.hosts {
            match host {
                Some(host) => state.volumes.insert(name, host),
                None => state.volumes.remove(&name),
            };
        }
    }
}
