//! What a host and its containers use. Samples are no records, and never reach the Raft log.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The latest measurement of one host. Rates are averages since the sample before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    /// When it was taken, in milliseconds since 1970 by the host's clock. Only its change counts.
    pub at: u64,
    /// The whole host, also what is not in containers.
    pub host: HostUse,
    /// The containers that run, by project and then by the name of their instance. One whose figures
    /// can't be read, or that has not run for a whole interval, is missing.
    pub containers: BTreeMap<String, BTreeMap<String, ContainerUse>>,
}

/// What a host uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostUse {
    /// Thousandths of a processor.
    pub millicpus: u64,
    /// Bytes of memory that the kernel can't take back.
    pub memory: u64,
    /// The file systems with the Engine's data and with the agent's.
    pub disks: Vec<Disk>,
}

/// A file system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Disk {
    /// A folder on it.
    pub path: String,
    /// The bytes in use.
    pub used: u64,
    /// The bytes that are left for users other than root.
    pub free: u64,
}

/// What a container uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerUse {
    /// Thousandths of a processor.
    pub millicpus: u64,
    /// Bytes of memory, as `docker stats` counts them.
    pub memory: u64,
    /// The open TCP connections that it has accepted, if its instance asks for them.
    pub connections: Option<u32>,
}
