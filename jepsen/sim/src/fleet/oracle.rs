//! Judges what the Engines have run (pure). Each function returns the first violation of one rule.

use std::collections::BTreeMap;

use host::simulated::{Engine, Run};
use model::{Condition, Health, Phase};
use tokio::time::Instant;

use super::project::{DATABASE, DEPENDENCIES, MIGRATION, PROJECT, Release, SINGLETON, VOLUME};
use super::record::Record;

pub(super) struct Oracle<'a> {
    /// The runs of all hosts, in the order of their starts.
    pub runs: &'a [Run],
    pub record: &'a Record,
    pub began: Instant,
}

impl Oracle<'_> {
    pub(super) fn violations(&self) -> Vec<String> {
        let rules = [
            self.write_of_earlier_leader(),
            self.split_data(),
            self.overlap(SINGLETON),
            self.overlap(DATABASE),
            self.repeated_migration(),
            self.early_start(),
        ];
        rules.into_iter().flatten().collect()
    }

    pub(super) fn describe(&self, run: &Run) -> String {
        let Run { instance, host, program, .. } = run;
        let (from, to) = (run.started - self.began, run.ended.map(|(at, _)| at - self.began));
        format!("{instance} (version {}) on {host} from {from:?} to {to:?}", program.version)
    }

    fn of<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a Run> {
        self.runs.iter().filter(move |run| run.program.name == service)
    }

    /// The release that has brought the version of a run. `down` changes all versions.
    fn release(&self, run: &Run) -> &Release {
        &self.record.releases[run.program.version as usize]
    }

    fn write_of_earlier_leader(&self) -> Option<String> {
        self.record.leader_writes.iter().find_map(|(fence, index)| {
            let (later, name) = self.record.takeovers.range(..*index).next_back()?;
            (later > fence).then(|| {
                format!("the leader of {fence:?} wrote at {index:?}, after {name} took over at {later:?}")
            })
        })
    }

    /// A named volume lasts until `down -v`, and an anonymous one until `down`.
    fn split_data(&self) -> Option<String> {
        let mut first_users = BTreeMap::new();
        for run in self.runs {
            for (volume, data) in &run.data {
                let release = self.release(run);
                let life = if volume == VOLUME { release.purges } else { release.downs };
                let first = *first_users.entry((volume, life)).or_insert(run);
                if first.data[volume] != *data {
                    let (run, first) = (self.describe(run), self.describe(first));
                    return Some(format!("{run} has another volume {volume} than {first}"));
                }
            }
        }
        None
    }

    fn overlap(&self, service: &str) -> Option<String> {
        let mut pairs = self.of(service).zip(self.of(service).skip(1));
        let (one, next) =
            pairs.find(|(one, next)| one.ended.is_none_or(|(at, _)| at > next.started))?;
        Some(format!("two ran at once: {}, and {}", self.describe(one), self.describe(next)))
    }

    fn repeated_migration(&self) -> Option<String> {
        self.record.stored_ends.iter().find_map(|((incarnation, revision), stored)| {
            let ended = self.of(MIGRATION).find(|run| run.incarnation == *incarnation)?;
            let done = (self.release(ended).downs, *revision);
            let next = self.of(MIGRATION).find(|run| run.started > *stored)?;
            let mut commands = self.record.reruns.iter().filter(|it| it.sent <= next.started);
            let is_asked = commands.any(|it| (it.downs, it.revision) > done);
            (!is_asked).then(|| {
                format!(
                    "no command asks for {} after {}",
                    self.describe(next),
                    self.describe(ended)
                )
            })
        })
    }

    /// The dependency must have met its condition with the version of the dependent's release, or a later one.
    fn early_start(&self) -> Option<String> {
        DEPENDENCIES.into_iter().find_map(|(dependent, dependency, condition)| {
            let met_at = |run: &Run| match condition {
                Condition::Started => Some(run.started),
                Condition::Healthy => run.healthy,
                Condition::Completed => run.ended.filter(|(_, code)| *code == 0).map(|(at, _)| at),
            };
            let early = self.of(dependent).find(|run| {
                let needed = self.release(run).programs[dependency].version;
                let recent = self.of(dependency).filter(|it| it.program.version >= needed);
                !recent.filter_map(met_at).any(|at| at <= run.started)
            })?;
            Some(format!("{} did not wait for {dependency}: {condition:?}", self.describe(early)))
        })
    }
}

/// How the Engines differ from the project. Without one, they must be empty.
pub(super) fn difference(
    engines: &BTreeMap<String, Engine>,
    wanted: Option<&Release>,
    drained: Option<&str>,
) -> Option<String> {
    let mut missing = BTreeMap::new();
    if let Some(release) = wanted {
        for (service, program) in &release.programs {
            let names = (1..=release.copies(service)).map(|it| format!("{PROJECT}-{service}-{it}"));
            missing.extend(names.map(|name| (name, program)));
        }
    }
    for (host, engine) in engines {
        for (container, program) in engine.contents() {
            let (report, is_job) = (&container.report, program.exits_after.is_some());
            let works = if is_job {
                (report.phase, report.exit_code) == (Phase::Exited, 0)
            } else {
                report.phase == Phase::Running
                    && report.health.is_none_or(|it| it == Health::Healthy)
            };
            let may_stay = is_job || !program.volumes.is_empty() || !program.anonymous.is_empty();
            let problem = match missing.remove(&container.instance) {
                None => "is left over",
                Some(wanted) if *wanted != program || container.has_temporary_name => "is outdated",
                Some(_) if !works => "doesn't work",
                Some(_) if drained == Some(host.as_str()) && !may_stay => "is on a drained host",
                Some(_) => continue,
            };
            return Some(format!("{} on {host} {problem}: {report:?}", container.instance));
        }
    }
    let volumes: usize = engines.values().map(|engine| engine.volumes().len()).sum();
    let missing = missing.keys().next().map(|name| format!("{name} is missing"));
    missing.or_else(|| {
        (volumes != usize::from(wanted.is_some())).then(|| format!("{volumes} hosts have {VOLUME}"))
    })
}
