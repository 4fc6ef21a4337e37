//! Reads the Engine's description of a container (pure).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bollard::models::{
    ContainerInspectResponse, ContainerStateStatusEnum, ContainerSummary, HealthStatusEnum,
    RestartPolicyNameEnum,
};
use fleet_types::{Exit, Health, Phase, Report, labels};
use host_data::volumes::Gate;
use serde::{Deserialize, Serialize};

use super::replaced::MountedOriginal;
use super::serving::Wiring;
use crate::runtime::Container;

/// How long a restarted container must run until it no longer counts as crashing, in seconds. The
/// Engine resets its pauses after the same time.
const STEADY_SECONDS: u64 = 10;
/// For how long a report remembers restarts and a lack of memory, in seconds.
const MEMORY_SECONDS: u64 = 60;
/// How long before the Engine's start a container may have ended and still count as stopped by the
/// shutdown, in seconds.
const DOWNTIME_SECONDS_MAX: u64 = 600;

/// How long after a user's signal an exit counts as its effect, in seconds.
const STOP_SECONDS_MAX: u64 = 600;
/// The signals with which users ask a program for something other than its end, unless one is its stop signal.
const RELOAD_SIGNALS: [(&str, &str); 4] =
    [("1", "HUP"), ("10", "USR1"), ("12", "USR2"), ("28", "WINCH")];

/// The exit code after SIGKILL.
const KILLED: i64 = 137;

/// What the label [`labels::MOUNTS`] holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MountNotes {
    /// The targets of the anonymous volumes. The Engine takes inherited ones for named volumes.
    pub(super) anonymous: BTreeSet<String>,
    /// The anonymous volumes of its predecessors that it doesn't mount, by target. A rollback needs them.
    pub(super) unmounted: BTreeMap<String, String>,
    pub(super) writable: Vec<WritableFile>,
    pub(super) has_secrets: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) originals: Vec<MountedOriginal>,
    /// Whether it mounts data with `x-standby`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) uses_standby: bool,
    /// Whether its anonymous volumes are among that data. The Engine's volumes are then only bound to it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_pooled_anonymous: bool,
}

impl MountNotes {
    /// The names of the anonymous volumes that the next container has to get, by target. Those in the pool find it by themselves.
    fn own_volumes(&self, found: &ContainerInspectResponse) -> BTreeMap<String, String> {
        if self.has_pooled_anonymous {
            return BTreeMap::new();
        }

        let mut volumes = anonymous_volumes(found);
        volumes.retain(|target, _| self.anonymous.contains(target));
        volumes.extend(self.unmounted.clone());
        volumes
    }

    /// See [`Container::bound_paths`]. A travelling file is written again before each start.
    fn bound_paths(&self, found: &ContainerInspectResponse) -> BTreeSet<String> {
        if self.uses_standby {
            return BTreeSet::new();
        }

        let mounts = found.mounts.iter().flatten();
        let binds = mounts.filter(|mount| mount.rw == Some(true) && mount.name.is_none());
        let travels = |path: &String| self.writable.iter().any(|file| file.path == Path::new(path));
        let sources = binds.filter_map(|mount| mount.source.clone());
        sources.filter(|path| !path.is_empty() && !travels(path)).collect()
    }
}

/// A travelling file that the container may change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct WritableFile {
    /// What the user calls it.
    pub(super) name: String,
    /// Where it is on this host.
    pub(super) path: PathBuf,
    /// The hash of the template's content.
    pub(super) hash: String,
}

/// A container as the Engine has described it.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Observed {
    pub(super) container: Container,
    pub(super) notes: MountNotes,
    pub(super) wiring: Wiring,
    /// The root folder of its first process, while it has one.
    pub(super) root: Option<PathBuf>,
    /// When it was last started and when it last ended, in seconds since 1970.
    pub(super) started: u64,
    pub(super) finished: u64,
    /// The end of the last run that the agent itself has stopped.
    stopped_at: u64,
    was_out_of_memory: bool,
    /// When the kernel has last killed one of its processes, if that is recent.
    killed_at: Option<u64>,
    /// How often the Engine has restarted it since the last order to start.
    restart_count: u32,
    /// Whether the Engine has given up its restart policy, because the driver of a network or the [`Gate`] has refused it.
    is_refused: bool,
    /// Whether the Engine has failed to start it.
    pub(super) has_error: bool,
    /// Whether its restart policy is `unless-stopped`.
    restarts_unless_stopped: bool,
    /// The name or the number of its stop signal, in upper case. It is empty for the default.
    stop_signal: String,
}

/// What the agent knows of a container's exit besides its description.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ExitSigns {
    /// The code in the Engine's last event `die`.
    pub(super) code: Option<i64>,
    /// When the agent has begun to stop the container, in seconds since 1970.
    pub(super) stop_began: Option<u64>,
    /// When somebody else has last sent it a signal to end, in seconds since 1970.
    pub(super) signalled: Option<u64>,
}

impl ExitSigns {
    /// Takes in the Engine's event `kill`, which `docker stop` causes too.
    pub(super) fn note_signal(&mut self, signal: &str, target: &Observed, now: u64) {
        let stop = target.stop_signal.trim_start_matches("SIG");
        let mut reloads =
            RELOAD_SIGNALS.iter().filter(|(number, name)| stop != *number && stop != *name);
        if self.stop_began.is_none() && !reloads.any(|(number, _)| *number == signal) {
            self.signalled = Some(now);
        }
    }
}

/// When the Engine's containers last had to stop, in seconds since 1970.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outage {
    pub(super) boot: u64,
    /// `None` if the Engine doesn't show when it has started.
    pub(super) engine_start: Option<u64>,
}

pub(super) fn label<'a>(found: &'a ContainerInspectResponse, name: &str) -> Option<&'a str> {
    found.config.as_ref()?.labels.as_ref()?.get(name).map(String::as_str)
}

pub(super) fn name(found: &ContainerInspectResponse) -> &str {
    found.name.as_deref().unwrap_or_default().trim_start_matches('/')
}

/// Whether the Engine has chosen this name of a volume.
pub(super) fn is_anonymous(volume: &str) -> bool {
    volume.len() == 64 && volume.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The names of a container's anonymous volumes, by their targets.
pub(super) fn anonymous_volumes(found: &ContainerInspectResponse) -> BTreeMap<String, String> {
    let mounts = found.mounts.iter().flatten();
    let volumes = mounts.filter_map(|mount| mount.destination.clone().zip(mount.name.clone()));
    volumes.filter(|(_, name)| is_anonymous(name)).collect()
}

impl Observed {
    /// `now` is in seconds since 1970.
    pub(super) fn new(found: &ContainerInspectResponse, now: u64) -> Self {
        use ContainerStateStatusEnum as Status;
        let text = |name: &str| label(found, name).unwrap_or_default().to_owned();
        let notes: MountNotes = serde_json::from_str(&text(labels::MOUNTS)).unwrap_or_default();
        let state = found.state.clone().unwrap_or_default();
        let started = state.started_at.as_deref().and_then(seconds);
        let phase = match state.status {
            Some(Status::RUNNING | Status::STOPPING) => Phase::Running,
            Some(Status::PAUSED) => Phase::Paused,
            Some(Status::RESTARTING) => Phase::Restarting,
            Some(Status::CREATED) => Phase::Created,
            _ => Phase::Exited,
        };
        let is_young = phase == Phase::Running && now < started.unwrap_or(0) + STEADY_SECONDS;
        let report = Report {
            id: found.id.clone().unwrap_or_default(),
            phase,
            health: health(found),
            exit_code: state.exit_code.unwrap_or(0),
            started_at: state.started_at.filter(|_| started.is_some()).unwrap_or_default(),
            // During `docker rm -f`, the state is `removing`.
            is_stopped: state.status == Some(Status::EXITED),
            is_crashing: phase == Phase::Restarting || (is_young && found.restart_count > Some(0)),
            start_seconds: start_seconds(found),
            ports: ports(found),
            keeps_data: notes
                .anonymous
                .first()
                .map(|at| format!("has an anonymous volume at {at}")),
            unwatched_volumes: notes.own_volumes(found),
            ..Report::default()
        };
        let container = Container {
            project: text(labels::PROJECT),
            instance: text(labels::INSTANCE),
            incarnation: text(labels::INCARNATION),
            has_temporary_name: name(found) != text(labels::INSTANCE),
            is_singleton: text(labels::SINGLETON) == "true",
            was_interrupted: false,
            is_unknown: false,
            bound_paths: notes.bound_paths(found),
            report,
        };
        let policy = found.host_config.as_ref().and_then(|host| host.restart_policy.as_ref()?.name);
        Self {
            container,
            notes,
            wiring: Wiring::of(found),
            root: state.pid.filter(|pid| *pid > 0).map(|pid| format!("/proc/{pid}/root").into()),
            started: started.unwrap_or(0),
            finished: state.finished_at.as_deref().and_then(seconds).unwrap_or(0),
            was_out_of_memory: state.oom_killed == Some(true),
            stopped_at: 0,
            killed_at: None,
            restart_count: found.restart_count.and_then(|count| count.try_into().ok()).unwrap_or(0),
            is_refused: policy.is_some_and(|policy| {
                !matches!(policy, RestartPolicyNameEnum::NO | RestartPolicyNameEnum::EMPTY)
            }) && state
                .error
                .as_deref()
                .is_some_and(|error| overlay::is_refusal(error) || Gate::is_refusal(error)),
            has_error: state.error.is_some_and(|error| !error.is_empty()),
            stop_signal: found
                .config
                .as_ref()
                .and_then(|config| config.stop_signal.as_ref())
                .map_or_default(|name| name.to_uppercase()),
            restarts_unless_stopped: policy == Some(RestartPolicyNameEnum::UNLESS_STOPPED),
        }
    }

    /// A container of which only its line in the Engine's list is known. In doubt, it runs.
    pub(super) fn of_summary(summary: &ContainerSummary) -> Self {
        let text = |name: &str| summary.labels.as_ref()?.get(name).cloned();
        let id = summary.id.clone().unwrap_or_default();
        let container = Container {
            project: text(labels::PROJECT).unwrap_or_default(),
            instance: text(labels::INSTANCE).unwrap_or_default(),
            incarnation: text(labels::INCARNATION).unwrap_or_default(),
            report: Report { id, phase: Phase::Running, ..Report::default() },
            ..Container::default()
        };
        Self { container, ..Self::default() }
    }

    /// Keeps [`Report::is_stopped`] only if nothing but a command has stopped the container. Call it when `was_interrupted`
    /// is known.
    pub(super) fn settle_stop(&mut self, before: Option<&Self>, signs: ExitSigns) {
        // The Engine restarts no singleton, so only the signal tells its stop from a crash.
        let is_effect = |at: u64| at > self.started && self.finished <= at + STOP_SECONDS_MAX;
        let has_crashed = self.container.is_singleton && !signs.signalled.is_some_and(is_effect);

        let Container { report, was_interrupted, .. } = &mut self.container;
        // A prune takes it through the state `removing`.
        let was_stopped = before
            .map(|earlier| &earlier.container.report)
            .is_some_and(|earlier| earlier.is_stopped && earlier.started_at == report.started_at);
        report.is_stopped = (report.is_stopped || was_stopped && report.phase == Phase::Exited)
            && !*was_interrupted
            && !self.has_error
            && !has_crashed;
    }

    /// Adds what the Engine forgets at each start. `was_killed` says that it has reported a lack of memory
    /// since `before`.
    pub(super) fn remember(&mut self, before: Option<&Self>, was_killed: bool, now: u64) {
        let report = &mut self.container.report;
        report.restarts = match before
            .map(|earlier| (earlier.restart_count, &earlier.container.report))
        {
            _ if report.phase == Phase::Running && now >= self.started + MEMORY_SECONDS => 0,
            Some((count, seen)) if !seen.started_at.is_empty() => {
                // The agent restarts a singleton, and the Engine doesn't count that.
                let is_new_run = u32::from(seen.started_at != report.started_at);
                let is_counted = self.restart_count > 0;
                let new =
                    if is_counted { self.restart_count.saturating_sub(count) } else { is_new_run };
                seen.restarts.saturating_add(new)
            }
            _ => self.restart_count,
        };
        let earlier =
            before.and_then(|earlier| earlier.killed_at).filter(|at| now < at + MEMORY_SECONDS);
        self.killed_at = if was_killed { Some(now) } else { earlier };
        report.is_out_of_memory =
            self.killed_at.is_some() || self.was_out_of_memory && report.phase != Phase::Running;
    }

    /// Reports how the last run has ended, unless the agent has stopped it. Call it after [`Self::remember`].
    pub(super) fn note_exit(&mut self, before: Option<&Self>, signs: &mut ExitSigns) {
        let earlier = before.and_then(|earlier| earlier.container.report.last_exit);
        self.stopped_at = before.map_or(0, |earlier| earlier.stopped_at);
        let report = &mut self.container.report;
        report.last_exit = earlier;

        // The Engine forgets the code as soon as it starts the container again.
        let has_ended = matches!(report.phase, Phase::Exited | Phase::Restarting);
        let Some(code) = signs.code.take().or(has_ended.then_some(report.exit_code)) else {
            return;
        };
        if signs.stop_began.take_if(|began| *began <= self.finished).is_some() {
            self.stopped_at = self.finished;
        }

        if self.finished > self.stopped_at && earlier.is_none_or(|exit| exit.at < self.finished) {
            let was_killed = self.killed_at.is_some_and(|at| at >= self.started.min(self.finished));
            // The Engine's flag stays set from the kill of any process, however long ago.
            let is_out_of_memory = match code {
                0 => false,
                KILLED => self.was_out_of_memory || was_killed,
                _ => self.was_out_of_memory && was_killed,
            };
            report.last_exit = Some(Exit { at: self.finished, code, is_out_of_memory });
        }
    }

    /// Whether only the time that has passed changes the report.
    pub(super) fn has_become_steady(&self, now: u64) -> bool {
        let Report { is_crashing, restarts, phase, .. } = self.container.report;
        let has_run = |seconds| phase == Phase::Running && now >= self.started + seconds;
        is_crashing && has_run(STEADY_SECONDS)
            || restarts > 0 && has_run(MEMORY_SECONDS)
            || self.killed_at.is_some_and(|at| now >= at + MEMORY_SECONDS)
    }

    /// Whether the container has exited because of a reboot or the end of the Engine. `before` is what
    /// was last seen of it, and `outage` is given for the first look after connecting.
    pub(super) fn was_interrupted(&self, before: Option<&Self>, outage: Option<Outage>) -> bool {
        let report = &self.container.report;
        let before =
            before.filter(|earlier| earlier.container.report.started_at == report.started_at);
        // The Engine starts such a container before it answers requests, unless a user has stopped it. It takes any
        // signal for a stop, but 255 shows that the container has run until the power was cut.
        let was_stopped_by_hand =
            self.restarts_unless_stopped && !self.has_error && report.exit_code != 255;
        if report.phase == Phase::Exited && self.is_refused {
            return true;
        } else if report.phase != Phase::Exited || self.was_out_of_memory || was_stopped_by_hand {
            return false;
        } else if let Some(seen) =
            before.filter(|earlier| earlier.container.report.phase == Phase::Exited)
        {
            return seen.container.was_interrupted;
        }
        let Some(Outage { boot, engine_start }) = outage else { return false };
        // The Engine reports 255 for a container that it finds dead, and else the signal that it sent.
        let was_killed = matches!(report.exit_code, 255 | 137 | 143);
        let back = boot.max(engine_start.unwrap_or(0));
        if self.started > back {
            return was_killed && engine_start.is_none();
        }
        // A program may answer the signal with any exit code.
        was_killed || before.is_some() || self.finished + DOWNTIME_SECONDS_MAX > back
    }
}

/// The Engine has no result before the first start, and keeps the last one after the end.
fn health(found: &ContainerInspectResponse) -> Option<Health> {
    match found.state.as_ref()?.health.as_ref().and_then(|health| health.status) {
        Some(HealthStatusEnum::HEALTHY) => Some(Health::Healthy),
        Some(HealthStatusEnum::UNHEALTHY)
            if found.id.as_deref().is_some_and(base::pauses::is_excused) =>
        {
            Some(Health::Healthy)
        }
        Some(HealthStatusEnum::UNHEALTHY) => Some(Health::Unhealthy),
        Some(HealthStatusEnum::STARTING) => Some(Health::Starting),
        _ => {
            let kind = found.config.as_ref()?.healthcheck.as_ref()?.test.as_ref()?.first()?;
            (kind != "NONE").then_some(Health::Starting)
        }
    }
}

/// The start period that the file or the image has chosen.
fn start_seconds(found: &ContainerInspectResponse) -> Option<u32> {
    let nanos = found.config.as_ref()?.healthcheck.as_ref()?.start_period?;
    let is_chosen = nanos > 0 && label(found, labels::ADDED_START_PERIOD).is_none();
    is_chosen.then(|| u32::try_from(nanos / 1_000_000_000).unwrap_or(u32::MAX))
}

fn ports(found: &ContainerInspectResponse) -> Vec<String> {
    let all = found.network_settings.iter().flat_map(|settings| settings.ports.iter().flatten());
    let all = all.flat_map(|(inside, bindings)| {
        bindings.iter().flatten().filter_map(move |binding| {
            let (address, port) = (binding.host_ip.as_ref()?, binding.host_port.as_ref()?);
            let address = if address.contains(':') { &format!("[{address}]") } else { address };
            Some(format!("{address}:{port}->{inside}"))
        })
    });
    all.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Reads a time of RFC 3339 as seconds since 1970. The Engine writes "never" as the year 1.
pub(super) fn seconds(text: &str) -> Option<u64> {
    let number = |text: &str, at: usize| text.get(at..at + 2)?.parse::<i64>().ok();
    let [century, year, month, day, hour, minute, second] =
        [0, 2, 5, 8, 11, 14, 17].map(|at| number(text, at));
    // In a year that begins with March, the leap day is the last one.
    let (year, month) = (century? * 100 + year? - i64::from(month? < 3), (month? + 9) % 12);
    let leap_days = year / 4 - year / 100 + year / 400;
    let days = year * 365 + leap_days + (153 * month + 2) / 5 + day? - 719_469;
    let zone =
        text.get(19..)?.trim_start_matches(|sign: char| sign == '.' || sign.is_ascii_digit());
    let offset = number(zone, 1).zip(number(zone, 4)).map_or(0, |(hours, rest)| hours * 60 + rest);
    let offset = if zone.starts_with('-') { -offset } else { offset };
    u64::try_from(((days * 24 + hour?) * 60 + minute? - offset) * 60 + second?).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOON: u64 = 1_709_208_000;

    fn observed(status: &str, code: i64, finished: &str) -> Observed {
        let state = json!({ "Status": status, "ExitCode": code,
            "StartedAt": "2024-02-29T09:00:00.5Z", "FinishedAt": format!("2024-02-29T{finished}:00Z") });
        Observed::new(&serde_json::from_value(json!({ "State": state })).unwrap(), NOON)
    }

    #[test]
    fn only_writable_bind_mounts_are_bound_paths() {
        let mounts = json!([
            {"Source": "/mnt/data", "RW": true},
            {"Source": "/srv/site", "RW": false},
            {"Source": "/var/lib/docker/volumes/data/_data", "Name": "data", "RW": true},
            {"Source": "", "Destination": "/tmp", "RW": true},
        ]);
        let found = serde_json::from_value(json!({"Mounts": mounts})).unwrap();
        assert_eq!(
            Vec::from_iter(Observed::new(&found, NOON).container.bound_paths),
            ["/mnt/data"]
        );
    }

    #[test]
    fn only_the_signal_of_a_user_shows_that_a_singleton_was_stopped() {
        for (what, signal, seconds_before, stop_began, expected) in [
            ("docker stop", "15", 5, None, true),
            ("docker stop with its own signal", "28", 5, None, true),
            ("a crash after a reload", "1", 5, None, false),
            ("a crash long after a signal", "15", 3600, None, false),
            ("the agent's own stop", "15", 5, Some(NOON - 6), false),
        ] {
            let mut signs = ExitSigns { stop_began, ..ExitSigns::default() };
            let mut seen = observed("exited", 0, "12:00");
            (seen.container.is_singleton, seen.stop_signal) = (true, "SIGWINCH".to_owned());
            signs.note_signal(signal, &seen, NOON - seconds_before);
            seen.settle_stop(None, signs);
            assert_eq!(seen.container.report.is_stopped, expected, "{what}");
        }
    }

    #[test]
    fn times_are_read() {
        assert_eq!(seconds("2024-02-29T12:00:00.123456789Z"), Some(NOON));
        assert_eq!(seconds("2024-03-01T01:30:00.1+13:30"), Some(NOON));
        assert_eq!(seconds("2024-02-29T07:00:00-05:00"), Some(NOON));
        assert_eq!(seconds("0001-01-01T00:00:00Z"), None);
        assert_eq!(seconds(""), None);
    }

    #[test]
    fn an_exit_is_an_interruption_only_if_an_outage_explains_it() {
        let reboot = Some(Outage { boot: NOON, engine_start: Some(NOON + 9) });
        let agent_restart = Some(Outage { boot: 5, engine_start: Some(9) });
        let (running, ended) = (observed("running", 0, "00:00"), observed("exited", 0, "11:59"));
        for (case, code, finished, before, outage, expected) in [
            ("power cut", 255, "12:01", None, reboot, true),
            ("clean stop at a reboot", 0, "11:59", None, reboot, true),
            ("seen running before a long outage", 0, "10:00", Some(&running), reboot, true),
            ("finished long before", 0, "09:01", None, reboot, false),
            ("seen finished before", 0, "11:59", Some(&ended), reboot, false),
            ("only the agent was away", 255, "11:59", None, agent_restart, false),
            ("killed while connected", 137, "11:59", Some(&running), None, false),
        ] {
            let found = observed("exited", code, finished).was_interrupted(before, outage);
            assert_eq!(found, expected, "{case}");
        }
    }

    #[test]
    fn a_reboot_does_not_undo_a_stop_by_hand() {
        let reboot = Some(Outage { boot: NOON, engine_start: Some(NOON + 9) });
        for (code, error, expected) in
            [(137, "", false), (137, "the network's driver doesn't answer", true), (255, "", true)]
        {
            let found = json!({ "HostConfig": { "RestartPolicy": { "Name": "unless-stopped" } },
                "State": { "Status": "exited", "ExitCode": code, "Error": error } });
            let seen = Observed::new(&serde_json::from_value(found).unwrap(), NOON);
            assert_eq!(seen.was_interrupted(None, reboot), expected, "{code} {error}");
        }
    }

    #[test]
    fn a_restart_that_the_driver_has_refused_is_owed_at_any_time() {
        for (policy, error, expected) in [
            ("always", "portolan refuses", true),
            ("no", "portolan refuses", false),
            ("always", "no such file", false),
        ] {
            let found = json!({ "HostConfig": { "RestartPolicy": { "Name": policy } },
                "State": { "Status": "exited", "ExitCode": 128, "Error": error } });
            let seen = Observed::new(&serde_json::from_value(found).unwrap(), NOON);
            assert_eq!(seen.was_interrupted(Some(&seen), None), expected, "{policy} {error}");
        }
    }

    #[test]
    fn restarts_and_a_lack_of_memory_are_remembered_for_a_minute() {
        let mut before = None;
        for (started, count, was_killed, now, expected) in [
            ("00:00", 0, false, 0, (0, false)),
            ("00:05", 1, true, 5, (1, true)),
            ("00:09", 3, false, 9, (3, true)),
            ("00:09", 3, false, 65, (3, false)),
            ("00:09", 3, false, 69, (0, false)),
            ("09:00", 4, false, 540, (1, false)),
            ("09:01", 0, false, 541, (2, false)),
        ] {
            let found = json!({ "RestartCount": count,
                "State": { "Status": "running", "StartedAt": format!("2024-02-29T12:{started}Z") } });
            let mut seen = Observed::new(&serde_json::from_value(found).unwrap(), NOON + now);
            seen.remember(before.as_ref(), was_killed, NOON + now);
            let report = &seen.container.report;
            assert_eq!((report.restarts, report.is_out_of_memory), expected, "at {now}");
            assert_eq!(seen.has_become_steady(NOON + now + 60), expected != (0, false));
            before = Some(seen);
        }
    }

    #[test]
    fn an_exit_is_reported_after_the_restart_unless_the_agent_has_stopped_the_container() {
        let mut before = None;
        for (status, finished, code, stop_began, expected) in [
            ("running", "11:58", Some(77), None, Some((NOON - 120, 77))),
            ("running", "11:58", None, None, Some((NOON - 120, 77))),
            ("exited", "11:59", Some(143), Some(NOON - 61), Some((NOON - 120, 77))),
            ("exited", "11:59", None, None, Some((NOON - 120, 77))),
            ("restarting", "12:00", None, None, Some((NOON, 0))),
        ] {
            let mut seen = observed(status, 0, finished);
            seen.note_exit(before.as_ref(), &mut ExitSigns { code, stop_began, signalled: None });
            let exit = seen.container.report.last_exit;
            assert_eq!(exit.map(|exit| (exit.at, exit.code)), expected, "{status} {finished}");
            before = Some(seen);
        }
    }

    #[test]
    fn the_kill_of_another_process_long_ago_is_not_the_cause_of_an_exit() {
        for (code, expected) in [(0, false), (1, false), (KILLED, true)] {
            let mut seen = observed("exited", 0, "11:59");
            seen.was_out_of_memory = true;
            seen.note_exit(None, &mut ExitSigns { code: Some(code), ..ExitSigns::default() });
            assert_eq!(
                seen.container.report.last_exit.unwrap().is_out_of_memory,
                expected,
                "{code}"
            );
        }
    }

    #[test]
    fn a_start_period_counts_unless_portolan_has_added_it() {
        for (labels, expected) in
            [(json!({}), Some(90)), (json!({labels::ADDED_START_PERIOD: "true"}), None)]
        {
            let config =
                json!({"Labels": labels, "Healthcheck": {"StartPeriod": 90_000_000_000_u64}});
            let found = serde_json::from_value(json!({"Config": config})).unwrap();
            assert_eq!(Observed::new(&found, NOON).container.report.start_seconds, expected);
        }
    }

    #[test]
    fn a_restarted_container_counts_as_crashing_for_a_while() {
        let found = json!({ "RestartCount": 2,
            "State": { "Status": "running", "StartedAt": "2024-02-29T12:00:00Z" } });
        let found = serde_json::from_value(found).unwrap();
        let young = Observed::new(&found, NOON + 1);
        assert!(young.container.report.is_crashing && !young.has_become_steady(NOON + 2));
        assert!(young.has_become_steady(NOON + STEADY_SECONDS));
        assert!(!Observed::new(&found, NOON + STEADY_SECONDS).container.report.is_crashing);
    }
}
