//! The leader's work that is more than a write: networks, and images for hosts that lack them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time;
use engines::{Engines, images};
use fleet_types::{Host, Image, Standing, State};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use overlay::Directory;
use planner::Plan;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::networks;

/// Maximum number of images that are copied at the same time.
const COPIES_MAX: usize = 4;
/// Maximum number of hosts that are asked for an image.
const CANDIDATES_MAX: usize = 20;
/// The pause before a chore is repeated.
const PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Chore {
    /// Creates the networks of a revision, when Docker Compose's are out of the way.
    CreateNetworks(u64),
    /// Removes the networks at the end of a revision.
    RemoveNetworks(u64),
    /// Copies an image to a host.
    Deliver { host: String, image: String },
}

/// How an attempt at a chore has ended.
struct Outcome {
    /// The project's revision when the attempt began.
    revision: u64,
    at: Instant,
    result: Result<(), String>,
}

impl Outcome {
    /// Whether it has failed before the last command, whose sender may have removed the cause.
    fn is_stale(&self, revision: u64) -> bool {
        self.result.is_err() && self.revision != revision
    }
}

type Work = BoxFuture<'static, Result<(), String>>;

pub(super) struct Chores {
    networks: Option<Directory>,
    engines: Option<Arc<dyn Engines>>,
    /// By project. A chore that runs has no outcome.
    known: BTreeMap<String, BTreeMap<Chore, Option<Outcome>>>,
    running: JoinSet<(String, Chore, Outcome)>,
}

impl Chores {
    pub(super) fn new(networks: Option<Directory>, engines: Option<Arc<dyn Engines>>) -> Self {
        Self { networks, engines, known: BTreeMap::new(), running: JoinSet::new() }
    }

    /// Starts what a project needs, and corrects its plan by what is not done. A project must not end
    /// before its networks have.
    pub(super) fn review(&mut self, state: &State, plan: &mut Plan) {
        let needed = self.needed(state, plan);
        let known = self.known.entry(plan.project.clone()).or_default();
        let revision = plan.progress.revision;
        known.retain(|chore, outcome| {
            outcome
                .as_ref()
                .is_none_or(|last| needed.contains_key(chore) && !last.is_stale(revision))
        });
        let mut errors = BTreeSet::new();
        for (chore, work) in needed {
            let is_delivery = matches!(chore, Chore::Deliver { .. });
            let is_due = match known.get(&chore) {
                Some(Some(Outcome { result: Ok(()), .. })) if !is_delivery => continue,
                Some(Some(Outcome { at, result, .. })) => {
                    errors.extend(result.clone().err());
                    at.elapsed() >= PAUSE
                }
                Some(None) => false,
                None => true,
            };
            if matches!(chore, Chore::RemoveNetworks(_)) {
                (plan.has_ended, plan.assignments, plan.volumes) = Default::default();
            }
            (plan.progress.is_busy, plan.waits_for_time) = (true, true);
            if is_due && (!is_delivery || self.running.len() < COPIES_MAX) {
                known.insert(chore.clone(), None);
                let project = plan.project.clone();
                self.running.spawn(work.map(move |result| {
                    (project, chore, Outcome { revision, at: time::now(), result })
                }));
            }
        }
        plan.progress.errors.extend(errors);
        if known.is_empty() || plan.has_ended {
            self.known.remove(&plan.project);
        }
    }

    /// Waits until a chore has ended, and returns its project. Cancel safe.
    pub(super) async fn finished(&mut self) -> String {
        loop {
            match self.running.join_next().await {
                Some(Ok((project, chore, outcome))) => {
                    if let Err(error) = &outcome.result {
                        tracing::warn!(project, error, "the scheduler will try again");
                    }
                    self.known.entry(project.clone()).or_default().insert(chore, Some(outcome));
                    return project;
                }
                Some(Err(error)) => tracing::error!(%error, "a task of the scheduler has failed"),
                None => std::future::pending().await,
            }
        }
    }

    fn needed(&self, state: &State, plan: &Plan) -> BTreeMap<Chore, Work> {
        let mut needed = BTreeMap::new();
        let Some(project) = state.projects.get(&plan.project) else { return needed };
        if let Some(directory) = self.networks.clone().filter(|_| !project.networks.is_empty()) {
            let (name, wanted, home) =
                (plan.project.clone(), project.networks.clone(), project.home.clone());
            let former = project.taken_over.as_ref().and_then(|host| state.hosts.get(host));
            let is_free =
                |host: &Host| !wanted.keys().any(|network| host.local_networks.contains(network));
            if plan.has_ended {
                let work = async move {
                    networks::remove(&directory, &name, &wanted)
                        .await
                        .map_err(|error| error.to_string())
                };
                needed.insert(Chore::RemoveNetworks(project.revision), work.boxed());
            } else if !project.is_ending && former.is_some_and(is_free) {
                let preferences =
                    networks::preferences(&wanted, &state.hosts, project.taken_over.as_deref());
                let work = async move {
                    networks::create_patiently(&directory, &home, &wanted, &preferences).await
                };
                needed.insert(Chore::CreateNetworks(project.revision), work.boxed());
            }
        }
        let Some(engines) = &self.engines else { return needed };
        let is_up = |host: &&String| state.standing(host) == Standing::Up;
        let assignments = state.assignments.get(&plan.project);
        for (host, status) in state.statuses.get(&plan.project).into_iter().flatten() {
            for (name, _) in
                status.reports.iter().filter(|(_, report)| report.lacks_image && is_up(&host))
            {
                let instance = assignments.and_then(|all| all.get(host)?.instances.get(name));
                let Some(service) =
                    instance.and_then(|instance| project.services.get(&instance.service))
                else {
                    continue;
                };
                let chore = Chore::Deliver { host: host.clone(), image: service.image.id.clone() };
                let work = || deliver(engines, state, &plan.project, &service.image, host);
                needed.entry(chore).or_insert_with(work);
            }
        }
        needed
    }
}

fn deliver(
    engines: &Arc<dyn Engines>,
    state: &State,
    project: &str,
    image: &Image,
    to: &str,
) -> Work {
    let is_up = |host: &str| state.standing(host) == Standing::Up;
    // The hosts of the project are the most likely ones to have it.
    let hosts = state.assignments.get(project).into_iter().flat_map(BTreeMap::keys);
    let others = hosts.take(CANDIDATES_MAX / 2).chain(state.hosts.keys());
    let mut seen = BTreeSet::new();
    let others = others.filter(|host| is_up(host) && *host != to && seen.insert(*host));
    let platform = |host: &str| state.hosts.get(host).map(|record| &record.platform);
    let mut others: Vec<_> = others.collect();
    others.sort_by_key(|host| platform(host) != platform(to));
    let candidates: Vec<_> = others.into_iter().take(CANDIDATES_MAX).cloned().collect();
    let (engines, mut image, to) = (Arc::clone(engines), image.clone(), to.to_owned());
    if !is_up(&image.source) {
        image.source.clear();
    }
    async move {
        let copied = images::deliver(&*engines, &image, &to, &candidates).await;
        copied.map(drop).map_err(|error| format!("{to} lacks an image: {error}"))
    }
    .boxed()
}
