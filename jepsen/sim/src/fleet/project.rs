//! The project that the seeds deploy.

use std::collections::BTreeMap;
use std::time::Duration;

use fleet_types::api::Deployment;
use fleet_types::{Attribute, Autoscale, Condition, Constraint, Cron, Dependency, Restart, Volume};
use host::simulated::Program;
use rand::RngExt as _;
use rand::rngs::StdRng;

use super::features::Features;

pub(super) const PROJECT: &str = "shop";
pub(super) const VOLUME: &str = "shop_data";

/// A database with the named volume.
pub(super) const DATABASE: &str = "db";
/// The name that it gets in a routine.
pub(super) const RENAMED_DATABASE: &str = "pg";
/// Another user of that volume.
pub(super) const BACKUP: &str = "backup";
/// A job that runs once, and that others wait for.
pub(super) const MIGRATION: &str = "migrate";
/// A service with several copies.
pub(super) const WEB: &str = "web";
/// A service of which two copies must never run.
pub(super) const SINGLETON: &str = "cron";
/// A service with an anonymous volume.
pub(super) const CACHE: &str = "cache";

/// A service with `x-autoscale`.
pub(super) const AUTOSCALED: &str = "api";
/// A service with `x-cron`.
pub(super) const JOB: &str = "report";
/// A service that writes to a path of the project.
pub(super) const FILES: &str = "files";
/// A service whose copies have their own volumes.
pub(super) const RING: &str = "ring";
/// The host on which the operator gives the commands.
pub(super) const HOME: &str = "h1";

/// The services that all seeds have.
const BASIC_SERVICES: [&str; 6] = [DATABASE, BACKUP, MIGRATION, WEB, SINGLETON, CACHE];

/// What each copy of [`AUTOSCALED`] should use.
pub(super) const MILLICPUS_A_COPY: u64 = 500;
/// The time between two scheduled times of [`JOB`]. It divides a minute.
pub(super) const JOB_PERIOD: Duration = Duration::from_secs(6);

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
    /// The rule of [`AUTOSCALED`], if the project has that service.
    pub autoscale: Option<Autoscale>,
    /// How often `down` has come before.
    pub downs: u32,
    /// How often that was `down -v`.
    pub purges: u32,
}

impl Release {
    pub(super) fn first(features: Features, rng: &mut StdRng) -> Self {
        let programs = services(features).into_iter().map(|name| (name, first_program(name, rng)));
        let programs = programs.collect();
        let autoscale = features.autoscaling.then(|| Autoscale {
            min: rng.random_range(1..=2),
            max: rng.random_range(4..=6),
            millicpus: Some(MILLICPUS_A_COPY),
            ..Autoscale::default()
        });
        Self { programs, web_copies: rng.random_range(2..=4), autoscale, downs: 0, purges: 0 }
    }

    /// The number of copies that `up` asks for.
    pub(super) fn copies(&self, service: &str) -> u32 {
        match (service, self.autoscale) {
            (WEB, _) => self.web_copies,
            (AUTOSCALED, Some(rule)) => rule.min,
            (RING, _) => self.web_copies.min(4),
            (JOB, _) => 0,
            _ => 1,
        }
    }

    pub(super) fn deployment(&self) -> Deployment {
        let mut deployment = Deployment::default();
        deployment.volumes.insert(VOLUME.to_owned(), Volume::default());
        for (&name, program) in &self.programs {
            let mut definition = program.definition();
            let service = &mut definition.service;
            (service.replicas, service.is_singleton) = (self.copies(name), name == SINGLETON);
            if name == JOB {
                let schedule = format!("*/{} * * * * *", JOB_PERIOD.as_secs());
                service.cron = Some(Cron { schedule, zone: "UTC".to_owned() });
            }
            if name == FILES {
                service.placement.keep_home_for_mount("./files");
            } else if self.programs.contains_key(FILES) && name != WEB && name != RING {
                // Other data, and the container of the migration, must outlast the home host.
                let (attribute, value) = (Attribute::Hostname, HOME.to_owned());
                service.placement.constraints.push(Constraint {
                    attribute,
                    is_equal: false,
                    value,
                });
            }
            service.upkeep.autoscale = self.autoscale.filter(|_| name == AUTOSCALED);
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

/// The name of a copy's container.
pub(super) fn copy_name(service: &str, number: u32) -> String {
    format!("{PROJECT}-{service}-{number}")
}

pub(super) fn services(features: Features) -> Vec<&'static str> {
    if features.routines {
        return vec![DATABASE, RENAMED_DATABASE];
    }
    let optional = [
        features.autoscaling.then_some(AUTOSCALED),
        features.jobs.then_some(JOB),
        features.home.then_some(FILES),
        features.copies.then_some(RING),
    ];
    BASIC_SERVICES.into_iter().chain(optional.into_iter().flatten()).collect()
}

fn first_program(name: &str, rng: &mut StdRng) -> Program {
    let longest_run = match name {
        MIGRATION => Some(2_000),
        // A run may end before the next is due, after that, or even after its host was given up.
        JOB => Some([3_000, 5_000, 12_000, 45_000][rng.random_range(0..4)]),
        _ => None,
    };
    let mut millis = |most: u64| Duration::from_millis(rng.random_range(1..=most));
    let volume = match name {
        DATABASE | BACKUP => Some(VOLUME.to_owned()),
        RING => Some(super::copies::pattern().0),
        _ => None,
    };
    Program {
        name: name.to_owned(),
        version: 0,
        is_broken: false,
        elects: false,
        healthy_after: [DATABASE, WEB, AUTOSCALED].contains(&name).then(|| millis(1_500)),
        exits_after: longest_run.map(&mut millis),
        stops_after: millis(if name == SINGLETON { 2_000 } else { 600 }),
        restart: if longest_run.is_some() { Restart::Never } else { Restart::Always },
        volumes: volume.into_iter().collect(),
        anonymous: (name == CACHE).then(|| "/cache".to_owned()).into_iter().collect(),
        ..Program::default()
    }
}
