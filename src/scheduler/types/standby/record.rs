//! The record of a project's standby. It outlasts `down`, as the data does. The names of the fields are the stored format.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::report::SnapshotId;
use super::rule::Rule;

/// A host. A later host with the same name doesn't have its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Machine {
    /// Its name.
    pub name: String,
    /// Its node id.
    pub id: String,
}

/// A piece of a project's data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// A named volume, by its full name.
    Volume(String),
    /// A writable bind mount, by its absolute path. No such path is inside another one.
    Path(String),
    /// The anonymous volumes of all replicas of a service.
    Anonymous {
        /// The service.
        service: String,
        /// A service that was removed and comes again gets another id, and so empty volumes.
        id: u64,
    },
}

impl std::fmt::Display for Part {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::Path(path) => f.write_str(path),
            Self::Anonymous { service, .. } => write!(f, "the anonymous volumes of {service}"),
        }
    }
}

/// Which hosts have a project's data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent, and a stored format")]
pub struct Standby {
    /// A random number. The data of an earlier standby of this project has another one.
    pub id: u64,
    /// Grows with each change of this record. A report names the one that its host has carried out.
    pub revision: u64,
    /// The revision of the last change of `parts` or of the epoch. An earlier report says nothing about these.
    pub settled: u64,
    /// What the file asks for.
    pub rule: Rule,
    /// Begins with 1, and grows with each change of the active host.
    pub epoch: u64,
    /// Grows with the epoch, with each change of the standby host, and when `after` or `max_loss` changes. A failover needs a
    /// standby host that has heard the active one in this generation, because only then are its fencing rules known.
    pub generation: u64,
    /// The host that runs the services.
    pub active: Machine,
    /// The snapshot with which this epoch has begun. `None` in the first one.
    pub base: Option<SnapshotId>,
    /// The last times at which the active host has opened its data although the standby host didn't answer.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gap>,
    /// The host that takes over.
    pub standby: Option<Machine>,
    /// The host that becomes the standby host when it has a snapshot.
    pub candidate: Option<Machine>,
    /// Why the standby host could not run the services, or without one, why no host fits.
    pub misfit: Option<String>,
    /// The hosts that have lost their role, and have yet to delete their snapshots. A host deletes nothing without this.
    pub released: Vec<Machine>,
    /// The data that has the standby. It is empty until the first conversion is complete.
    pub parts: BTreeSet<Part>,
    /// The parts that were added too late to be in the snapshot of a failover, until they have moved in again.
    pub lost_parts: BTreeSet<Part>,
    /// Whether `up --convert` has allowed that, although they will be empty.
    pub may_replace_lost_parts: bool,
    /// The labels of each named volume, for the host that has to create it.
    pub labels: BTreeMap<String, BTreeMap<String, String>>,
    /// The services with data, each with its parts. A part that is not among `parts` has yet to move in.
    pub users: BTreeMap<String, BTreeSet<Part>>,
    /// The other paths that services mount on the home host. They are not sent, so the standby host needs its own.
    pub other_paths: BTreeSet<String>,
    /// The data that is moving in or out.
    pub conversion: Option<Conversion>,
    /// The host that a command has asked to become the active one.
    pub wanted: Option<String>,
    /// A random number, while a planned move waits until the standby host has read all of its copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scrub: Option<u64>,
    /// The planned move to the standby host that is under way.
    pub switch: Option<Switch>,
    /// Whether a user has confirmed a failover in this epoch, whatever it loses.
    pub is_failover_confirmed: bool,
    /// Why the last conversion or planned move has failed.
    pub failure: Option<String>,
    /// Whether that was a conversion. Only a command repeats one.
    pub has_conversion_failed: bool,
    /// When that was, in seconds since 1970.
    pub failed_at: u64,
    /// The last failover. A planned move is none.
    pub failover: Option<Failover>,
    /// Whether the data has moved out. The record is deleted when no host is left among `released`.
    pub has_ended: bool,
}

impl Standby {
    /// Whether a service has data here, and so runs on the active host.
    pub fn is_user(&self, service: &str) -> bool {
        self.users.get(service).is_some_and(|parts| !parts.is_disjoint(&self.parts))
    }

    /// Whether this named volume is among the data.
    pub fn has_volume(&self, name: &str) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Volume(own) if own == name))
    }

    /// The parts that services use, and that have not moved in.
    pub fn missing_parts(&self) -> BTreeSet<Part> {
        self.users.values().flatten().filter(|part| !self.parts.contains(part)).cloned().collect()
    }

    /// The services that use a lost part. Their containers would get an empty folder outside the standby.
    pub fn users_of_lost_parts(&self) -> BTreeSet<String> {
        let lost = &self.lost_parts - &self.parts;
        let users = self.users.iter().filter(|(_, parts)| !parts.is_disjoint(&lost));
        users.map(|(service, _)| service.clone()).collect()
    }

    /// Keeps the lost parts that services still use from moving in, because they would be empty.
    pub fn hold_lost_parts(&mut self) {
        // A part that no service uses stays lost, because a later `up` may mount it again.
        self.lost_parts = &self.lost_parts - &self.parts;
        let Some(names) = self.needed_lost_parts() else {
            self.may_replace_lost_parts = false;
            return;
        };
        if self.may_replace_lost_parts || self.parts.is_empty() {
            return;
        }

        self.failure = Some(format!(
            "the snapshot of the failover is from before the project had {names}. Only the former active host may have that \
             data, so its services wait. \"compose up --convert\" starts them without it"
        ));
        self.has_conversion_failed = true;
    }

    /// Lets the lost parts that services use move in empty. Returns the warning that names them, if there are any.
    pub fn give_up_lost_parts(&mut self) -> Option<String> {
        let names = self.needed_lost_parts()?;
        self.may_replace_lost_parts = true;
        Some(format!(
            "the services start without the data of {names}, which only the former active host may have"
        ))
    }

    /// The names of the lost parts that services use.
    fn needed_lost_parts(&self) -> Option<String> {
        let needed = &self.lost_parts & &self.missing_parts();
        let names: Vec<_> = needed.iter().map(Part::to_string).collect();
        (!names.is_empty()).then(|| names.join(" and "))
    }

    /// Whether the active host's data doesn't descend from a snapshot, although that is of its epoch.
    pub fn has_left_out(&self, snapshot: SnapshotId) -> bool {
        self.gaps.iter().any(|gap| gap.after < snapshot && snapshot < gap.before)
    }

    /// The paths of the bind mounts among the data.
    pub fn paths(&self) -> impl Iterator<Item = &String> {
        self.parts.iter().filter_map(|part| match part {
            Part::Path(path) => Some(path),
            Part::Volume(_) | Part::Anonymous { .. } => None,
        })
    }

    /// Whether a snapshot has all that earlier epochs have kept, so that services may start on it.
    pub fn counts(&self, snapshot: SnapshotId) -> bool {
        snapshot.epoch == self.epoch || Some(snapshot) == self.base
    }
}

/// A time in which the active host has taken no snapshot, as far as its disk knows. If another host has one of this time, that disk
/// was set back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The newest snapshot on that disk.
    pub after: SnapshotId,
    /// No later one has a lower id.
    pub before: SnapshotId,
}

/// Moves data into the standby's storage or out of it, on the active host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Conversion {
    /// A random number. The copies of an earlier conversion never count.
    pub id: u64,
    /// Which way the data goes.
    pub direction: Direction,
    /// The data that is copied. On the way out, all other parts are deleted, as `down -v` asks.
    pub parts: BTreeSet<Part>,
    /// The services that stop. The host removes their containers, and keeps their anonymous volumes for the next ones.
    pub services: BTreeSet<String>,
    /// How far it is.
    pub step: ConversionStep,
    /// When it began, in seconds since 1970.
    pub began: u64,
}

/// Which way a [`Conversion`] goes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// The data gets a standby.
    #[default]
    In,
    /// It becomes plain data again, and the standby ends.
    Out,
    /// The same for `down -v`, which keeps only the bind mounts, and the volumes that the files no longer declare.
    Purge,
}

/// How far a [`Conversion`] is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConversionStep {
    /// The services stop.
    #[default]
    Stopping,
    /// The host copies the data. The original is still the truth, and a failure gives the conversion up.
    Copying,
    /// The copy is the truth. The host puts it in the place of the original, and repeats that until it succeeds.
    Switching,
}

/// A planned move to the standby host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Switch {
    /// A random number.
    pub id: u64,
    /// How far it is.
    pub step: SwitchStep,
    /// When that step began, in seconds since 1970.
    pub since: u64,
    /// Whether the active host [can't serve](super::Handover). If it sends no last snapshot, this may end as a failover.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_handover: bool,
}

/// How far a [`Switch`] is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SwitchStep {
    /// The services stop.
    #[default]
    Stopping,
    /// The active host closes the data, and sends a last snapshot.
    Flushing,
}

/// A takeover from a host that was gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failover {
    /// The host that was lost.
    pub from: String,
    /// The host that has taken over.
    pub to: String,
    /// When, in seconds since 1970.
    pub at: u64,
    /// The time of the data with which the services have started, in milliseconds since 1970. Later writes are lost.
    pub as_of_ms: u64,
    /// Whether a user has confirmed it.
    pub was_confirmed: bool,
}
