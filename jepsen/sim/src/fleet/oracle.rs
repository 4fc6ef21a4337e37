//! Judges what the Engines have run (pure). Each function returns the first violation of one rule.

use std::collections::BTreeMap;

use fleet_types::Condition;
use host::simulated::Run;
use tokio::time::Instant;

use super::project::{DATABASE, DEPENDENCIES, JOB, MIGRATION, RING, Release, SINGLETON, VOLUME};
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
            self.record.refused_plan.clone(),
            self.record.outdated_report.clone(),
            self.run_away_from_home(),
            self.split_data(),
            self.copy_without_its_data(),
            self.overlap(SINGLETON),
            self.overlap(DATABASE),
            self.repeated_migration(),
            self.early_start(),
            self.copy_beyond_max(),
            self.repeated_run(),
            self.overlap(JOB),
            self.unscheduled_run(),
            self.users_on_two_hosts(),
            self.lost_write(),
        ];
        rules.into_iter().flatten().collect()
    }

    pub(super) fn describe(&self, run: &Run) -> String {
        let Run { instance, host, program, .. } = run;
        let (from, to) = (run.started - self.began, run.ended.map(|(at, _)| at - self.began));
        format!("{instance} (version {}) on {host} from {from:?} to {to:?}", program.version)
    }

    pub(super) fn of<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a Run> {
        self.runs.iter().filter(move |run| run.program.name == service)
    }

    /// The release that has brought the version of a run. `down` changes all versions.
    pub(super) fn release(&self, run: &Run) -> &Release {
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
        for run in self.runs.iter().filter(|run| run.program.name != RING) {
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

    pub(super) fn overlap(&self, service: &str) -> Option<String> {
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
