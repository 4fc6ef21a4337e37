//! What a host and its containers use. Samples are no records, and never reach the Raft log.
//!
//! Each host takes them  and posts them on the board in the memory of Raft's leader. The
//! scheduler's leader reads them there (`controller`), and so does a server for an administrator.
//!
//! A post is a list of encoded parts, of which this version knows the first. The order of the fields in
//! this file is its format. A later version puts its new figures into a further part.
//!
//! The board keeps a sample for three intervals, and a container takes about 70 bytes there. A new leader has the samples again when
//! the hosts have posted their next ones.
//!
//! # What the figures mean
//!
//! - A container's memory leaves out cached files that were not used recently, as in `docker stats`. A host's memory is the total minus
//!   the available memory.
//! - A container's network and disk traffic count from its start. It has no network figure if it uses the network of the host or of
//!   another container.
//! - A host's network traffic is that of its physical devices. Without any, it is that of the device with the widest route.
//! - While an update runs the old and the new container of a replica side by side, the replica shows the sum of both. For memory, it
//!   shows the higher of the two.
//! - An unknown figure is left out, and never shown as 0. A new container has figures after at most four seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The time between two samples of a host.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// With each further number of so many containers, a host waits for one more interval.
const CONTAINERS_AN_INTERVAL: usize = 500;
/// For how many containers one counts whose connections are counted. The kernel searches all its sockets.
const COUNTING_WEIGHT: usize = 5;
/// Maximum number of intervals between two samples. The board keeps a post for three times as long.
pub const INTERVALS_MAX: u32 = 5;

/// A sample, or why the host can't take any.
pub type Measurement = Result<Sample, String>;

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
    /// Why figures are missing.
    pub problem: Option<String>,
}

impl Sample {
    /// The time until the host's next sample.
    pub fn interval(&self) -> Duration {
        let all = self.containers.values().flat_map(BTreeMap::values);
        let work: usize = all.map(|used| used.connections.map_or(1, |_| COUNTING_WEIGHT)).sum();
        let intervals = u32::try_from(work.div_ceil(CONTAINERS_AN_INTERVAL)).unwrap_or(u32::MAX);
        SAMPLE_INTERVAL * intervals.clamp(1, INTERVALS_MAX)
    }

    /// Adds a container. During an update, an instance has two. They share its requests, so their figures
    /// add up, except for the memory: the sum of that would look like a reason for more copies.
    pub fn add(&mut self, project: &str, instance: &str, new: ContainerUse) {
        let all = self.containers.entry(project.to_owned()).or_default();
        let merged = match all.remove(instance) {
            None => new,
            Some(old) => ContainerUse { memory: old.memory.max(new.memory), ..old.plus(&new) },
        };
        all.insert(instance.to_owned(), merged);
    }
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
    /// The traffic of its physical network devices, or else of that of its widest route.
    pub network: Option<Traffic>,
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

impl Disk {
    /// Whether the next image or log may not fit. A large disk still has room at 90 %.
    pub fn is_full(&self) -> bool {
        self.percent() >= 90 && self.free < 1 << 30
    }

    /// How full it is, as `df` counts: what only root may use is left out, and the result is rounded up.
    pub fn percent(&self) -> u64 {
        let (used, free) = (u128::from(self.used), u128::from(self.free));
        u64::try_from((used * 100).div_ceil((used + free).max(1))).unwrap_or(100)
    }
}

/// The bytes that have passed a network device, or were read from and written to block devices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    /// The bytes received or read since the start.
    pub input: u64,
    /// The bytes sent or written since the start.
    pub output: u64,
    /// The bytes received or read in a second.
    pub input_rate: u64,
    /// The bytes sent or written in a second.
    pub output_rate: u64,
}

impl Traffic {
    fn plus(self, other: Self) -> Self {
        Self {
            input: self.input.saturating_add(other.input),
            output: self.output.saturating_add(other.output),
            input_rate: self.input_rate.saturating_add(other.input_rate),
            output_rate: self.output_rate.saturating_add(other.output_rate),
        }
    }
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
    /// The bytes of memory that it may use; `None` if only the host limits them.
    pub memory_limit: Option<u64>,
    /// Its network traffic; `None` also if it is in the network of the host or of another container.
    pub network: Option<Traffic>,
    /// What it reads from and writes to block devices.
    pub disk: Option<Traffic>,
    /// Its processes and threads.
    pub pids: Option<u64>,
}

impl ContainerUse {
    /// What two containers use together. The limit is the higher one.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        fn sum<T: Copy>(one: Option<T>, other: Option<T>, add: fn(T, T) -> T) -> Option<T> {
            one.into_iter().chain(other).reduce(add)
        }
        Self {
            millicpus: self.millicpus.saturating_add(other.millicpus),
            memory: self.memory.saturating_add(other.memory),
            connections: sum(self.connections, other.connections, u32::saturating_add),
            memory_limit: self.memory_limit.zip(other.memory_limit).map(|(a, b)| a.max(b)),
            network: sum(self.network, other.network, Traffic::plus),
            disk: sum(self.disk, other.disk, Traffic::plus),
            pids: sum(self.pids, other.pids, u64::saturating_add),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_does_not_double_the_memory_of_its_instance() {
        let mut sample = Sample::default();
        for (millicpus, memory) in [(100, 70), (200, 50)] {
            sample.add("p", "c", ContainerUse { millicpus, memory, ..ContainerUse::default() });
        }
        let both = &sample.containers["p"]["c"];
        assert_eq!((both.millicpus, both.memory), (300, 70));
    }
}
