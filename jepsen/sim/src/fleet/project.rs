//! The project that the seeds deploy.

use std::collections::BTreeMap;
use std::time::Duration;

use host::simulated::Program;
use model::api::Deployment;
use model::{Condition, Dependency, Restart, Volume};
use rand::RngExt as _;
use rand::rngs::StdRng;

pub(super) const PROJECT: &str = "shop";
pub(super) const VOLUME: &str = "shop_data";

/// A database with the named volume.
pub(super) const DATABASE: &str = "db";
/// Another user of that volume.
pub(super) const BACKUP: &str = "backup";
/// A job.
pub(super) const MIGRATION: &str = "migrate";
/// A service with several copies.
pub(super) const WEB: &str = "web";
/// A service of which two copies must never run.
pub(super) const SINGLETON: &str = "cron";
/// A service with an anonymous volume.
pub(super) const CACHE: &str = "cache";

pub(super) const SERVICES: [&str; 6] = [DATABASE, BACKUP, MIGRATION, WEB, SINGLETON, CACHE];

/// Each dependent, its dependency and the condition.
pub(super) const DEPENDENCIES: [(&str, &str, Condition); 4] = [
    (BACKUP, DATABASE, Condition::Started),
    (MIGRATION, DATABASE, Condition::Healthy),
    (WEB, DATABASE, Condition::Healthy),
    (WEB, MIGRATION, Condition::Completed),
];

/// The project as one `up` wants it.
#[derive(Clone, Debug)]
pub(super) struct Release {
    /// The version of each program is the number of the release that last changed it.
    pub programs: BTreeMap<&'static str, Program>,
    pub web_copies: u32,
    /// How often `down` has come before.
    pub downs: u32,
    /// How often that was `down -v`.
    pub purges: u32,
}

impl Release {
    pub(super) fn first(rng: &mut StdRng) -> Self {
        let mut program = |name: &'static str| {
            let mut millis = |most: u64| Duration::from_millis(rng.random_range(1..=most));
            let is_job = name == MIGRATION;
            let has_volume = [DATABASE, BACKUP].contains(&name);
            let program = Program {
                name: name.to_owned(),
                version: 0,
                is_broken: false,
                healthy_after: [DATABASE, WEB].contains(&name).then(|| millis(1_500)),
                exits_after: is_job.then(|| millis(2_000)),
                stops_after: millis(if name == SINGLETON { 2_000 } else { 600 }),
                restart: if is_job { Restart::Never } else { Restart::Always },
                volumes: has_volume.then(|| VOLUME.to_owned()).into_iter().collect(),
                anonymous: (name == CACHE).then(|| "/cache".to_owned()).into_iter().collect(),
            };
            (name, program)
        };
        let programs = SERVICES.map(&mut program).into();
        Self { programs, web_copies: rng.random_range(2..=4), downs: 0, purges: 0 }
    }

    pub(super) fn copies(&self, service: &str) -> u32 {
        if service == WEB { self.web_copies } else { 1 }
    }

    pub(super) fn deployment(&self) -> Deployment {
        let mut deployment = Deployment::default();
        deployment.volumes.insert(VOLUME.to_owned(), Volume::default());
        for (&name, program) in &self.programs {
            let mut definition = program.definition();
            let service = &mut definition.service;
            (service.replicas, service.is_singleton) = (self.copies(name), name == SINGLETON);
            for (_, other, condition) in DEPENDENCIES.into_iter().filter(|(it, ..)| *it == name) {
                let dependency =
                    Dependency { condition, restarts: name == BACKUP, ..Dependency::default() };
                service.depends_on.insert(other.to_owned(), dependency);
            }
            deployment.services.insert(name.to_owned(), definition);
        }
        deployment
    }
}
