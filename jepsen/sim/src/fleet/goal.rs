//! Compares the Engines with what they must have when the faults are over.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use fleet_types::{Health, Phase};
use host::Container;
use host::simulated::{Engine, Program};

use super::processes::Engines;
use super::project::{AUTOSCALED, FILES, JOB, Release, VOLUME, copy_name};

/// A job keeps its last five runs, besides one that goes on. Source: `docs/autoscaling.md`.
const JOB_CONTAINERS_MAX: usize = 6;

/// What the Engines must have. The default is nothing.
#[derive(Clone, Default)]
pub(super) struct Goal<'a> {
    pub release: Option<&'a Release>,
    pub drained: Option<&'a str>,
    /// The numbers of copies of [`AUTOSCALED`] that fit its load.
    pub autoscaled: Option<RangeInclusive<u32>>,
    /// The host of [`VOLUME`]. With `None`, any will do.
    pub volume_host: Option<&'a str>,
}

impl Goal<'_> {
    /// The first thing in which the Engines differ from the goal.
    pub(super) fn difference(&self, engines: &Engines) -> Option<String> {
        self.of_containers(engines).or_else(|| self.of_volumes(engines))
    }

    fn of_containers(&self, engines: &Engines) -> Option<String> {
        let (mut missing, mut runs) = (self.containers(engines), 0);
        for (host, engine) in engines {
            for (container, program) in engine.contents() {
                let problem = if program.name == JOB && self.release.is_some() {
                    runs += 1;
                    (runs > JOB_CONTAINERS_MAX).then_some("is one run too many")
                } else {
                    self.problem(
                        host,
                        (&container, &program),
                        missing.remove(&container.instance).as_ref(),
                    )
                };
                if let Some(problem) = problem {
                    let Container { instance, report, .. } = container;
                    return Some(format!("{instance} on {host} {problem}: {report:?}"));
                }
            }
        }
        missing.keys().next().map(|name| format!("{name} is missing"))
    }

    /// The containers that must exist, by name.
    fn containers(&self, engines: &Engines) -> BTreeMap<String, Program> {
        let mut all = BTreeMap::new();
        let Some(release) = self.release else { return all };
        for (&service, program) in &release.programs {
            let copies = match self.autoscaled.as_ref().filter(|_| service == AUTOSCALED) {
                Some(allowed) => count(engines, service).clamp(*allowed.start(), *allowed.end()),
                None => release.copies(service),
            };
            all.extend(
                (1..=copies).map(|number| (copy_name(service, number), program.of_copy(number))),
            );
        }
        all
    }

    fn problem(
        &self,
        host: &str,
        (container, program): (&Container, &Program),
        wanted: Option<&Program>,
    ) -> Option<&'static str> {
        let (report, exits) = (&container.report, program.exits_after.is_some());
        let works = if exits {
            (report.phase, report.exit_code) == (Phase::Exited, 0)
        } else {
            report.phase == Phase::Running
                && report.health.is_none_or(|health| health == Health::Healthy)
        };
        let may_stay = exits
            || program.name == FILES
            || !program.volumes.is_empty()
            || !program.anonymous.is_empty();
        match wanted {
            None => Some("is left over"),
            Some(wanted) if wanted != program || container.has_temporary_name => {
                Some("is outdated")
            }
            Some(_) if !works => Some("doesn't work"),
            Some(_) if self.drained == Some(host) && !may_stay => Some("is on a drained host"),
            Some(_) => None,
        }
    }

    /// Old data stays until an operator removes it, so it doesn't count. An unfinished copy does.
    fn of_volumes(&self, engines: &Engines) -> Option<String> {
        let mut found = Vec::new();
        // The volumes of copies stay when their service shrinks.
        let may_stay = |name: &str| {
            name.contains(".old-")
                || self.release.is_some() && name.starts_with(super::copies::STEM)
        };
        for (host, engine) in engines {
            let names = engine.volumes().into_iter().filter(|name| !may_stay(name));
            found.extend(names.map(|name| (host.as_str(), name)));
        }
        let is_right = match (self.release, found.as_slice()) {
            (Some(_), [(host, name)]) => {
                name == VOLUME && self.volume_host.is_none_or(|wanted| wanted == *host)
            }
            (release, found) => release.is_none() && found.is_empty(),
        };
        (!is_right).then(|| format!("the hosts have the wrong volumes: {found:?}"))
    }
}

/// The number of a service's containers on all hosts.
fn count(engines: &Engines, service: &str) -> u32 {
    let all = engines.values().flat_map(Engine::contents);
    all.map(|(_, program)| u32::from(program.name == service)).sum()
}
