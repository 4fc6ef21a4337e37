//! Takes samples: reads the counters of the kernel, and compares them with those of the last time.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use fleet_types::{ContainerUse, Disk, HostUse, Phase, Sample, Traffic};
use procfs::{Current as _, Meminfo};
use tokio::time::Instant;

use super::cgroup;
use super::cgroup::{Cgroup, Counters, Mount, Unreadable};
use super::engine::{Engine, Result};
use super::runtime::Docker;
use super::serving::Wiring;
use super::usage::ticks;
use crate::runtime::RuntimeError;

/// A container that runs.
struct Subject {
    id: String,
    project: String,
    instance: String,
    wiring: Wiring,
    counts_connections: bool,
}

/// The counters of a container at one moment.
struct Reading {
    at: Instant,
    cgroup: Cgroup,
    counters: Counters,
    network: Option<[u64; 2]>,
}

/// The same for the host.
#[derive(Clone, Copy)]
struct HostReading {
    at: Instant,
    /// The busy ticks and all ticks of the processors.
    ticks: (u64, u64),
    network: Option<[u64; 2]>,
}

/// What the last sample has read.
#[derive(Default)]
pub(super) struct Meter {
    host: Option<HostReading>,
    /// By id and by the folder of the first process, which changes with each start.
    containers: BTreeMap<(String, PathBuf), std::result::Result<Reading, Unreadable>>,
}

impl Docker {
    /// Sends no request to the Engine: the cache has all that is needed.
    pub(super) async fn measure(&self, counted: &BTreeSet<String>) -> Result<Option<Sample>> {
        let (engine, subjects) = {
            let cache = self.cache.lock();
            let Some(engine) = cache.connected() else { return Ok(None) };
            let running = cache.containers.iter().filter(|(_, cached)| {
                matches!(cached.container.report.phase, Phase::Running | Phase::Paused)
            });
            let subjects = running.map(|(id, cached)| Subject {
                id: id.clone(),
                project: cached.container.project.clone(),
                instance: cached.container.instance.clone(),
                wiring: cached.wiring.clone(),
                counts_connections: counted.contains(&cached.container.instance),
            });
            (engine, subjects.collect::<Vec<_>>())
        };
        let (meter, files) = (Arc::clone(&self.meter), self.options.files.root().to_owned());
        let taken =
            tokio::task::spawn_blocking(move || meter.lock().take(&engine, &files, subjects));
        taken.await.unwrap_or_else(|error| Err(RuntimeError::Failed(error.to_string())))
    }
}

impl Meter {
    fn take(
        &mut self,
        engine: &Engine,
        files: &Path,
        subjects: Vec<Subject>,
    ) -> Result<Option<Sample>> {
        let mut sample = Sample { at: time::wall_millis(), ..Sample::default() };
        let host = self.host(engine)?;
        let (mut before, mut mounts) = (std::mem::take(&mut self.containers), None);
        for subject in subjects {
            let key = (subject.id.clone(), subject.wiring.sockets.clone());
            let last = before.remove(&key);
            let known = last
                .as_ref()
                .and_then(|result| result.as_ref().ok())
                .map(|earlier| earlier.cgroup.clone());
            let now = subject.read(known, &mut mounts);
            match (&last, &now) {
                (Some(Ok(last)), Ok(now)) => {
                    sample.add(&subject.project, &subject.instance, subject.used(last, now));
                }
                // One failure is normal: the container has just ended.
                (Some(Err(_)), Err(why)) => sample.problem = Some(why.to_string()),
                _ => {}
            }
            self.containers.insert(key, now);
        }
        let Some(host) = host else { return Ok(None) };
        sample.host = host;
        // The agent's folder for files exists only when a container needs it.
        let own = files.parent().unwrap_or(files);
        let mut devices = BTreeSet::new();
        for folder in engine.folders.iter().map(PathBuf::as_path).chain([own]) {
            match disk(folder) {
                Ok((device, disk)) => {
                    sample.host.disks.extend(devices.insert(device).then_some(disk));
                }
                Err(error) => {
                    let why = format!("the agent can't measure {}: {error}", folder.display());
                    sample.problem.get_or_insert(why);
                }
            }
        }
        Ok(Some(sample))
    }

    /// What the host uses, without its disks. `None` at the first call.
    fn host(&mut self, engine: &Engine) -> Result<Option<HostUse>> {
        let failed = |why: &str| RuntimeError::Failed(why.to_owned());
        if !engine.is_local {
            return Err(failed("its Docker Engine runs on another machine than the agent"));
        }
        let memory = Meminfo::current().ok();
        let memory =
            memory.and_then(|info| Some(info.mem_total.saturating_sub(info.mem_available?)));
        let (ticks, memory) =
            ticks().zip(memory).ok_or_else(|| failed("the agent can't read /proc"))?;
        let now = HostReading { at: time::now(), ticks, network: host_network() };
        let Some(last) = self.host.replace(now) else { return Ok(None) };
        let (busy, all) =
            (ticks.0.saturating_sub(last.ticks.0), ticks.1.saturating_sub(last.ticks.1));
        Ok(Some(HostUse {
            millicpus: engine.capacity.millicpus * busy.min(all) / all.max(1),
            memory,
            disks: Vec::new(),
            network: traffic(last.network, now.network, now.at - last.at),
        }))
    }
}

impl Subject {
    /// The table of mounts has lines for each container, so it is read only if a cgroup is not `known`.
    fn read(
        &self,
        known: Option<Cgroup>,
        mounts: &mut Option<Vec<Mount>>,
    ) -> std::result::Result<Reading, Unreadable> {
        let (sockets, read) =
            (&self.wiring.sockets, |path| fs::read_to_string(path).unwrap_or_default());
        let cgroup = if let Some(cgroup) = known {
            cgroup
        } else {
            let mounts =
                mounts.get_or_insert_with(|| cgroup::mounts(&read("/proc/self/mountinfo".into())));
            Cgroup::find(&read(sockets.with_file_name("cgroup")), &self.id, mounts)?
        };
        let (at, counters) = (time::now(), cgroup.read()?);
        let network = (!self.wiring.is_guest).then(|| transferred(sockets, |name| name != "lo"));
        Ok(Reading { at, cgroup, counters, network: network.flatten() })
    }

    fn used(&self, last: &Reading, now: &Reading) -> ContainerUse {
        let (span, counters) = (now.at - last.at, now.counters);
        ContainerUse {
            millicpus: rate(last.counters.cpu_micros, counters.cpu_micros, span) / 1000,
            memory: counters.memory,
            connections: self.counts_connections.then(|| self.wiring.clients()).flatten(),
            memory_limit: counters.memory_limit,
            network: traffic(last.network, now.network, span),
            disk: traffic(last.counters.disk, counters.disk, span),
            pids: counters.pids,
        }
    }
}

/// How much a counter has grown in a second.
fn rate(last: u64, now: u64, span: Duration) -> u64 {
    let grown = u128::from(now.saturating_sub(last));
    u64::try_from(grown * 1_000_000 / span.as_micros().max(1)).unwrap_or(u64::MAX)
}

fn traffic(last: Option<[u64; 2]>, now: Option<[u64; 2]>, span: Duration) -> Option<Traffic> {
    let ([last_input, last_output], [input, output]) = (last?, now?);
    let (input_rate, output_rate) =
        (rate(last_input, input, span), rate(last_output, output, span));
    Some(Traffic { input, output, input_rate, output_rate })
}

/// The bytes that the devices of a namespace have received and sent; `None` if `counts` accepts no device.
fn transferred(folder: &Path, counts: impl Fn(&str) -> bool) -> Option<[u64; 2]> {
    let table = fs::read_to_string(folder.join("dev")).ok()?;
    let devices = table.lines().filter_map(|line| {
        let (_, numbers) = line.rsplit_once(':').filter(|(name, _)| counts(name.trim()))?;
        let mut numbers = numbers.split_ascii_whitespace();
        Some([numbers.next()?.parse::<u64>().ok()?, numbers.nth(7)?.parse().ok()?])
    });
    devices
        .reduce(|sum, device| [sum[0].saturating_add(device[0]), sum[1].saturating_add(device[1])])
}

/// Bridges, tunnels and the devices of containers would count the same packets again.
fn host_network() -> Option<[u64; 2]> {
    let folder = Path::new("/proc/net");
    let has = |name: &str, file| Path::new("/sys/class/net").join(name).join(file).exists();
    transferred(folder, |name| has(name, "device")).or_else(|| {
        // The host is a container itself. Its widest route leads to the other hosts.
        let routes = procfs::net::route().ok()?;
        // The routes that hold the places of the cluster's networks have no device.
        let widest = routes.iter().filter(|route| route.iface != "*").min_by_key(|route| {
            (!route.mask.is_unspecified() && has(&route.iface, "bridge"), route.mask)
        })?;
        transferred(folder, |name| name == widest.iface)
    })
}

/// The file system of a folder, with the number of its device.
fn disk(folder: &Path) -> std::io::Result<(u64, Disk)> {
    let found = rustix::fs::statvfs(folder)?;
    let disk = Disk {
        path: folder.display().to_string(),
        used: found.f_blocks.saturating_sub(found.f_bfree).saturating_mul(found.f_frsize),
        free: found.f_bavail.saturating_mul(found.f_frsize),
    };
    Ok((fs::metadata(folder)?.dev(), disk))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_is_summed_over_devices_and_never_negative() {
        let folder = tempfile::tempdir().unwrap();
        let table = "Inter-| Receive | Transmit\n face |bytes packets|bytes packets\n\
            lo: 900 1 0 0 0 0 0 0 900 1 0 0 0 0 0 0\n\
            eth0:1000 1 0 0 0 0 0 0 20 1 0 0 0 0 0 0\n  eth1: 100 1 0 0 0 0 0 0 2 1 0 0 0 0 0 0\n";
        fs::write(folder.path().join("dev"), table).unwrap();
        let now = transferred(folder.path(), |name| name != "lo");
        let expected = Traffic { input: 1100, output: 22, input_rate: 500, output_rate: 0 };
        assert_eq!(traffic(Some([100, 50]), now, Duration::from_secs(2)), Some(expected));
        assert_eq!(transferred(folder.path(), |_| false), None);
    }
}
