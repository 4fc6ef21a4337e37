//! Moves the database's volume and the cache's anonymous volume between hosts, and has the rules for the former.
//!
//! During the faults, moves begin and are cancelled at random, and any of them may fail. After the faults,
//! one more move must succeed.

use std::collections::BTreeSet;
use std::time::Duration;

use base::time;
use controller::{Admin, AdminError};
use fleet_types::volumes::{Intent, Kind, VolumeChange};
use host::simulated::{Run, Write};
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep, sleep_until};

use super::oracle::Oracle;
use super::processes::Engines;
use super::project::{CACHE, VOLUME, copy_name};

/// An operator who gives only the commands `volume move` and `volume cancel`.
pub(super) struct Mover {
    pub admin: Admin,
    pub engines: Engines,
    pub rng: StdRng,
}

impl Mover {
    /// Asks for moves until `end`. Many are refused, for example because one is under way.
    pub(super) async fn run(&mut self, end: Instant) {
        while time::now() < end {
            let to = self.choose_host(None);
            let begun =
                [self.begin(VOLUME, &to).await, self.begin(&copy_name(CACHE, 1), &to).await];
            let pause = Duration::from_millis(self.rng.random_range(500..6_000));
            sleep_until(end.min(time::now() + pause)).await;
            for id in begun.into_iter().flatten().flatten() {
                if !self.rng.random_ratio(1, 3) {
                    continue;
                }
                let answer = self.admin.change_volumes(&VolumeChange::Cancel(id)).await;
                tracing::info!(id, ?answer, "cancelling a move");
            }
        }
    }

    /// Begins a move that nothing stands in the way of, and returns the new host.
    pub(super) async fn begin_last(&mut self, drained: Option<&str>) -> Result<String, String> {
        let to = self.choose_host(drained);
        let began = time::now();
        // A host may not have its lease again yet.
        while let Err(error) = self.begin(VOLUME, &to).await {
            if began.elapsed() > Duration::from_mins(1) {
                return Err(format!("after the faults, a move to {to} is refused: {error}"));
            }
            sleep(Duration::from_secs(1)).await;
        }
        Ok(to)
    }

    async fn begin(&self, name: &str, to: &str) -> Result<Option<u64>, AdminError> {
        let volumes = [name.to_owned()].into();
        let host = Some(to.to_owned());
        let intent = Intent { kind: Kind::Move, volumes, host, replaces: false };
        let answer = self.admin.change_volumes(&VolumeChange::Begin(intent)).await;
        tracing::info!(name, to, ?answer, "asking for a move");
        Ok(answer?.map(|transfer| transfer.id))
    }

    /// Chooses a host without the volume if there is one.
    fn choose_host(&mut self, excluded: Option<&str>) -> String {
        let mut hosts: Vec<_> = self.engines.iter().collect();
        let any = hosts[0].0;
        hosts.retain(|(host, engine)| {
            Some(host.as_str()) != excluded && !engine.volumes().contains(VOLUME)
        });
        let chosen = hosts.get(self.rng.random_range(0..hosts.len().max(1)));
        chosen.map_or(any, |(host, _)| host).clone()
    }
}

/// The writes that a run has completed before this moment.
fn writes_before(run: &Run, moment: Instant) -> impl Iterator<Item = Write> {
    let first = (run.started < moment).then_some(Write::First(run.id.clone()));
    let last = run.ended.filter(|(at, _)| *at < moment).map(|_| Write::Last(run.id.clone()));
    first.into_iter().chain(last)
}

impl Oracle<'_> {
    fn users(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(|run| run.found.contains_key(VOLUME))
    }

    pub(super) fn users_on_two_hosts(&self) -> Option<String> {
        self.users().find_map(|run| {
            let other = self.users().find(|other| {
                let runs_on = other.ended.is_none_or(|(at, _)| at > run.started);
                other.host != run.host && other.started <= run.started && runs_on
            })?;
            let (other, run) = (self.describe(other), self.describe(run));
            Some(format!("{VOLUME} was in use on two hosts: {other}, and {run}"))
        })
    }

    /// Each user finds all that was written before its start, back to the last `down -v`.
    pub(super) fn lost_write(&self) -> Option<String> {
        self.users().find_map(|run| {
            let purges = self.release(run).purges;
            let mut writers = self.users().filter(|writer| self.release(writer).purges == purges);
            let found: &BTreeSet<Write> = &run.found[VOLUME];
            let writer = writers.find(|writer| {
                writes_before(writer, run.started).any(|write| !found.contains(&write))
            })?;
            let (run, writer) = (self.describe(run), self.describe(writer));
            Some(format!("{run} found {VOLUME} without a write of {writer}"))
        })
    }

    /// How often the users have gone on with the volume's data on another host.
    pub(super) fn moves(&self) -> usize {
        let has_moved = |(one, next): &(&Run, &Run)| {
            one.host != next.host && one.data[VOLUME] == next.data[VOLUME]
        };
        self.users().zip(self.users().skip(1)).filter(has_moved).count()
    }
}
