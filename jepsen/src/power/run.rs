//! Cuts the power repeatedly and verifies the data after each cut.

use std::net::Ipv4Addr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use super::load::{Signals, Written, write_during};
use super::options::{Control, Options, Report};
use crate::lab::LabError;
use crate::lab::disk::{Disk, DiskFault, PowerCutLoss};
use crate::lab::network::{HOSTS_MAX, Network};
use crate::lab::process::Daemon;
use crate::random::Random;

/// The size of each disk. Only the parts that were written use memory.
const DISK_MEBIBYTES: usize = 512;
/// This many writes must be acknowledged before each cut, within [`WRITES_TIMEOUT`].
const WRITES_BEFORE_CUT: u64 = 40;
const WRITES_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum random delay between those writes and the cut.
const CUT_DELAY_MAX: Duration = Duration::from_millis(400);
/// How long the servers may take until all of them accept writes again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The duration of a flush, similar to a spinning disk's. It lets cuts happen during a flush.
const FLUSH_US: u64 = 2_000;
/// How long a cut waits for unflushed writes if it is meant to interrupt a flush.
const FLUSH_WAIT_TIMEOUT: Duration = Duration::from_millis(200);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_micros(200);
/// The maximum number of findings in a report.
const FINDINGS_MAX: usize = 100;
const KEYS_LISTED_MAX: usize = 5;

struct Run<'a> {
    options: &'a Options,
    /// The daemons are declared before the disks and the network, so that they are dropped first.
    daemons: Vec<Daemon>,
    disks: Vec<Disk>,
    network: Network,
    addresses: Vec<Ipv4Addr>,
    random: Random,
    report: Report,
}

/// Performs the requested number of power cuts. It stops early if the servers don't recover.
///
/// # Errors
///
/// Fails if the lab fails. Violations by the system under test are listed in the report.
pub fn run(options: &Options) -> Result<Report, LabError> {
    if options.nodes == 0 || options.nodes > HOSTS_MAX.min(7) {
        return Err(LabError::new("power cuts", format!("{} servers, 1 to 7", options.nodes)));
    }
    let started = now();
    let mut run = Run::new(options)?;
    let mut all: Vec<(String, Written)> = Vec::new();
    let recovered = run.wait_for_recovery()?;
    if recovered {
        for cut in 0..options.cuts {
            let prefix = format!("power/{cut}/");
            let written = run.cut(&prefix)?;
            run.report.cuts += 1;
            let recovered = run.wait_for_recovery()?;
            if recovered {
                run.report.unknown_present += run.verify_keys(&prefix, &written)?;
                run.verify_replicas_agree()?;
            }
            all.push((prefix, written));
            if !recovered {
                break;
            }
        }
    }
    // Verify that later cuts did not lose data that had survived earlier ones.
    for (prefix, written) in all.iter().take(all.len().saturating_sub(1)) {
        run.verify_keys(prefix, written)?;
    }
    run.report.unknown = count(&all, false);
    run.report.acknowledged = count(&all, true);
    run.report.took_ms = ms_since(started);
    Ok(run.report)
}

fn count(all: &[(String, Written)], acknowledged: bool) -> u64 {
    let written = all.iter().flat_map(|(_, written)| written.values());
    let number = written.filter(|(_, was_acknowledged)| *was_acknowledged == acknowledged).count();
    u64::try_from(number).unwrap_or(u64::MAX)
}

impl<'a> Run<'a> {
    fn new(options: &'a Options) -> Result<Self, LabError> {
        let to_error = |error| LabError::new(options.folder.display(), error);
        std::fs::create_dir_all(&options.folder).map_err(to_error)?;
        let base = options.folder.canonicalize().map_err(to_error)?;
        let network = Network::new(options.nodes)?;
        let addresses: Vec<Ipv4Addr> = network.hosts().iter().map(|host| host.address).collect();
        let (mut disks, mut daemons) = (Vec::new(), Vec::new());
        for (number, host) in network.hosts().iter().enumerate() {
            let folder = base.join(format!("n{}", number + 1));
            let seed =
                Random::substream(options.seed, u64::from(host.address.to_bits())).next_u64();
            let disk = Disk::new(&folder, DISK_MEBIBYTES, seed)?;
            let data = folder.join("data");
            let mut program = options.system.program(options, &addresses, number, &data);
            program.mounts = Some(disk.mounts());
            prepare(options, &disk)?;
            disks.push(disk);
            daemons.push(Daemon::start(host, program)?);
        }
        let report = Report { seed: options.seed, ..Report::default() };
        let random = Random::new(options.seed);
        Ok(Self { options, daemons, disks, network, addresses, random, report })
    }

    /// Cuts the power during a write load, restarts the affected servers, and returns the writes.
    fn cut(&mut self, prefix: &str) -> Result<Written, LabError> {
        let nodes = self.disks.len();
        let all_servers = nodes == 1 || self.random.chance_per_million(500_000);
        let victims: Vec<usize> =
            if all_servers { (0..nodes).collect() } else { vec![self.random.index(nodes)] };
        let losses: Vec<_> =
            victims.iter().map(|_| self.options.mode.loss(&mut self.random)).collect();
        let delay = self.random.duration(Duration::ZERO, CUT_DELAY_MAX);
        let during_flush = self.random.chance_per_million(700_000);
        let (disks, daemons) = (&self.disks, &mut self.daemons);
        let cut_power = |signals: &Signals| {
            let writing = || signals.acknowledged.load(Ordering::Relaxed) >= WRITES_BEFORE_CUT;
            let load_started = poll_until(WRITES_TIMEOUT, POLL_INTERVAL, writing);
            std::thread::park_timeout(delay);
            if during_flush {
                // If no unflushed write appears in time, cut the power anyway.
                poll_until(FLUSH_WAIT_TIMEOUT, FLUSH_POLL_INTERVAL, || {
                    disks[victims[0]].unflushed() > 0
                });
            }
            let lost: Vec<PowerCutLoss> = victims
                .iter()
                .zip(&losses)
                .map(|(victim, loss)| disks[*victim].cut_power(*loss))
                .collect();
            for victim in &victims {
                daemons[*victim].kill();
            }
            (load_started, lost)
        };
        let servers = (self.options.system, self.addresses.as_slice());
        let (written, (load_started, lost)) =
            write_during(servers, &self.network, prefix, cut_power)?;
        if !load_started {
            self.add_finding(format!(
                "{prefix}: {WRITES_BEFORE_CUT} writes take more than {WRITES_TIMEOUT:?}"
            ));
        }
        self.report.full_cluster_cuts += u32::from(all_servers);
        for lost in lost {
            self.report.unflushed += lost.writes;
            self.report.sectors += lost.sectors;
            self.report.sectors_kept += lost.sectors_kept;
        }
        for victim in victims {
            self.disks[victim].repair()?;
            prepare(self.options, &self.disks[victim])?;
            self.daemons[victim].restart()?;
        }
        Ok(written)
    }

    /// Waits until every server accepts a write. Returns false on a timeout.
    fn wait_for_recovery(&mut self) -> Result<bool, LabError> {
        let started = now();
        let system = self.options.system;
        let mut pending = self.addresses.clone();
        let serve = || {
            pending.retain(|server| !system.put(*server, "power-ready", "yes"));
            pending.is_empty()
        };
        let recovered =
            self.network.client().inside(|| poll_until(RECOVERY_TIMEOUT, POLL_INTERVAL, serve))?;
        self.report.longest_recovery_ms = self.report.longest_recovery_ms.max(ms_since(started));
        if !recovered {
            let down = self.daemons.iter_mut().map(Daemon::is_running);
            let running: Vec<bool> = down.collect();
            let cut = self.report.cuts;
            self.add_finding(format!(
                "after cut {cut}: {pending:?} did not recover; running: {running:?}"
            ));
        }
        Ok(recovered)
    }

    /// Compares the stored keys with the writes. Returns how many writes with an unknown outcome
    /// are present.
    fn verify_keys(&mut self, prefix: &str, written: &Written) -> Result<u64, LabError> {
        let (system, server) = (self.options.system, self.addresses[0]);
        let mut found = Err(String::new());
        let mut read = || {
            found = system.keys(server, prefix);
            found.is_ok()
        };
        self.network.client().inside(|| poll_until(RECOVERY_TIMEOUT, POLL_INTERVAL, &mut read))?;
        let found = match found {
            Ok(found) => found,
            Err(reason) => {
                self.add_finding(format!("{prefix} cannot be read: {reason}"));
                return Ok(0);
            }
        };
        let is_lost = |(key, (value, acknowledged)): &(&String, &(String, bool))| {
            *acknowledged && found.get(*key) != Some(value)
        };
        let lost: Vec<&String> = written.iter().filter(is_lost).map(|(key, _)| key).collect();
        let is_phantom = |(key, value): &(&String, &String)| {
            written.get(*key).is_none_or(|(expected, _)| expected != *value)
        };
        let phantoms: Vec<&String> = found.iter().filter(is_phantom).map(|(key, _)| key).collect();
        let unknown = written.iter().filter(|(_, (_, acknowledged))| !acknowledged);
        let present = unknown.filter(|(key, _)| found.contains_key(*key)).count();
        for (message, keys) in [("acknowledged and lost", lost), ("never written", phantoms)] {
            if !keys.is_empty() {
                let named: Vec<&str> =
                    keys.iter().take(KEYS_LISTED_MAX).map(|key| key.as_str()).collect();
                self.add_finding(format!("{} {message}: {}", keys.len(), named.join(" ")));
            }
        }
        Ok(u64::try_from(present).unwrap_or(u64::MAX))
    }

    /// Verifies that all servers converge to the same state.
    fn verify_replicas_agree(&mut self) -> Result<(), LabError> {
        let (system, addresses) = (self.options.system, &self.addresses);
        let mut digests = Vec::new();
        let same = || {
            digests = addresses.iter().map(|server| system.digest(*server)).collect::<Vec<_>>();
            // Wait only for equal indexes. At the same index the states must already be equal.
            let first = digests.first().cloned().flatten();
            first.is_some_and(|first| {
                digests
                    .iter()
                    .all(|digest| digest.as_ref().is_some_and(|other| other.at == first.at))
            })
        };
        let converged =
            self.network.client().inside(|| poll_until(RECOVERY_TIMEOUT, POLL_INTERVAL, same))?;
        let hashes = digests.iter().flatten().map(|digest| digest.hash.as_str());
        let hashes: std::collections::BTreeSet<&str> = hashes.collect();
        if !converged || hashes.len() != 1 {
            self.add_finding(format!(
                "after cut {}: the servers differ: {digests:?}",
                self.report.cuts
            ));
        }
        Ok(())
    }

    fn add_finding(&mut self, message: String) {
        if self.report.findings.len() < FINDINGS_MAX && !self.report.findings.contains(&message) {
            self.report.findings.push(message);
        }
    }
}

/// Sets the disk's flush delay and applies the negative control.
fn prepare(options: &Options, disk: &Disk) -> Result<(), LabError> {
    disk.fail(DiskFault::SlowFlush { delay_us: FLUSH_US })?;
    match options.control {
        Control::DiskLies => disk.fail(DiskFault::Lies),
        Control::Honest | Control::NoSync => Ok(()),
    }
}

/// Polls until `condition` is true. Returns false if `limit` passes first.
fn poll_until(limit: Duration, pause: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let started = now();
    loop {
        if condition() {
            return true;
        }
        if now().saturating_sub(started) > limit {
            return false;
        }
        std::thread::park_timeout(pause);
    }
}

fn now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}

fn ms_since(started: Duration) -> u64 {
    u64::try_from(now().saturating_sub(started).as_millis()).unwrap_or(u64::MAX)
}
