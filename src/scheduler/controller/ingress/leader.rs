//! The leader's part: keeps the records of the entry hosts, and starts orders, probes and copies of the
//! image when they are due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time::{self, wall_seconds};
use client::{Client, Operation, Raw, StoreError};
use engines::{Engines, images};
use fleet_types::ingress::{ACCOUNT, NAME, Name, SETTINGS, Settings, is_crowded};
use fleet_types::{Image, Standing, State, keys};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::acme::Job;
use super::entries::{Site, Sites, entries, ready, sites};
use super::keys::new_account;
use super::probe::probe;

/// Maximum number of tasks of one kind that run at the same time.
const TASKS_MAX: usize = 4;
/// How often the leader looks for due work if no record changes.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How long an order waits for a live entry host that doesn't serve the name, if another one does.
const PATIENCE: Duration = Duration::from_mins(1);
const ADVICE_INTERVAL: Duration = Duration::from_hours(6);
const PROBE_INTERVAL: Duration = Duration::from_mins(5);
/// The pause after a probe or a copy of the image has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of hosts that are asked for the image.
const CANDIDATES_MAX: usize = 20;
/// After this many failures, a probe that succeeds no longer brings the next order forward.
const HURRIED_FAILURES_MAX: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Order,
    Advice,
    Probe,
    Image,
}

/// A kind of work, with the host name or the entry host that it is for.
type Task = (Kind, String);
/// Returns the pause before the same work may run again.
type Work = BoxFuture<'static, Result<Duration, StoreError>>;

/// The ingress during one term of a leader. Its tasks end with it.
pub(crate) struct Lead {
    /// The name of this server.
    name: String,
    client: Client,
    guard: Operation,
    engines: Option<Arc<dyn Engines>>,
    sites: Sites,
    /// The count of changes for which the store has all that follows from them.
    settled: Option<u64>,
    looked_at: Instant,
    /// Since when the order of a name waits for some of its entry hosts.
    waiting: BTreeMap<String, Instant>,
    /// When each task may run again; `None` while it runs.
    pauses: BTreeMap<Task, Option<Instant>>,
    running: JoinSet<(Task, Instant)>,
}

impl Lead {
    pub(crate) fn new(
        name: String,
        client: Client,
        guard: Operation,
        engines: Option<Arc<dyn Engines>>,
    ) -> Self {
        let (sites, waiting, pauses, running) = Default::default();
        let looked_at = time::now();
        Self {
            name,
            client,
            guard,
            engines,
            sites,
            settled: None,
            looked_at,
            waiting,
            pauses,
            running,
        }
    }

    /// Starts the work that is due, and returns the records to write, or with `None` to remove.
    pub(crate) fn review(
        &mut self,
        state: &State,
        stored: impl Fn(&str) -> Option<Raw>,
    ) -> Vec<(String, Option<Raw>)> {
        let has_news = self.settled != Some(state.ingress.changes);
        if !state.unreadable.is_empty() || !has_news && self.looked_at.elapsed() < LOOK_INTERVAL {
            return Vec::new();
        }
        self.looked_at = time::now();
        let mut writes = Vec::new();
        if has_news {
            self.sites = sites(state);
            writes = differences(state, &self.sites, stored);
            self.settled = writes.is_empty().then_some(state.ingress.changes);
        }
        while let Some(Ok((task, until))) = self.running.try_join_next() {
            self.pauses.insert(task, Some(until));
        }
        self.pauses.retain(|_, until| until.is_none_or(|until| until > time::now()));
        self.waiting.retain(|name, _| self.sites.contains_key(name));
        if let Some(settings) = &state.ingress.settings {
            let sites = std::mem::take(&mut self.sites);
            for (name, site) in &sites {
                self.tend(state, settings, name, site);
            }
            self.sites = sites;
            self.deliver_images(state, settings);
        }
        writes
    }

    fn tend(&mut self, state: &State, settings: &Settings, name: &str, site: &Site) {
        let (ready, none, now) = (ready(state, name, site), Name::default(), wall_seconds());
        let record = state.ingress.names.get(name).unwrap_or(&none);
        let may_order = !ready.is_empty() && !state.backups.settings.is_drill;
        let Some(account) = state.ingress.account.as_ref().filter(|_| may_order) else {
            self.waiting.remove(name);
            return;
        };
        let live = site.hosts().into_iter().filter(|host| state.live.contains(*host));
        let late: Vec<_> = live.filter(|host| !ready.contains(host)).collect();
        let is_patient = if late.is_empty() {
            self.waiting.remove(name);
            false
        } else {
            self.waiting.entry(name.to_owned()).or_insert(time::now()).elapsed() < PATIENCE
        };
        let has_problem = |host: &&String| {
            state.ingress.served.get(*host).is_some_and(|served| served.problem.is_some())
        };
        let (client, guard) = (self.client.clone(), self.guard.clone());
        let job = || Job {
            client: client.clone(),
            guard: guard.clone(),
            host: name.to_owned(),
            settings: settings.clone(),
            account: account.key.clone(),
        };
        let is_probed = settings.probes && !name.starts_with('*');
        if is_probed && (!is_patient || late.iter().all(has_problem)) {
            let leader = self.name.clone();
            self.start((Kind::Probe, name), || {
                let known =
                    site.hosts().into_iter().filter_map(|host| state.hosts.get_key_value(host));
                let hosts =
                    known.map(|(host, record)| (host.clone(), record.address.clone())).collect();
                test_name(job(), hosts, leader, record.finding.clone()).boxed()
            });
        }
        let issued = record.certificate.as_ref().filter(|issued| issued.renew_at > now);
        if is_patient || !site.needs_acme() {
            return;
        }
        if record.due_at(&settings.directory) <= now {
            if !is_crowded(&state.ingress.names, name, &settings.directory, now) {
                self.start((Kind::Order, name), || order(job()).boxed());
            }
        } else if let Some(issued) = issued.filter(|issued| issued.directory == settings.directory)
        {
            self.start((Kind::Advice, name), || {
                let (job, issued) = (job(), issued.clone());
                async move { job.ask_for_advice(issued).await.map(|()| ADVICE_INTERVAL) }.boxed()
            });
        }
    }

    fn deliver_images(&mut self, state: &State, settings: &Settings) {
        let Some(engines) = self.engines.clone() else { return };
        let is_up = |host: &&String| state.standing(host) == Standing::Up;
        for (host, served) in &state.ingress.served {
            let is_entry = || self.sites.values().any(|site| site.hosts().contains(host));
            if served.lacks_image.as_ref() != Some(&settings.image) || !is_up(&host) || !is_entry()
            {
                continue;
            }
            // Other entry hosts and the servers are the most likely ones to have it.
            let likely = state.ingress.served.keys().chain(&state.servers);
            let mut seen = BTreeSet::from([host]);
            let others =
                likely.chain(state.hosts.keys()).filter(|host| is_up(host) && seen.insert(host));
            let platform = |host: &str| state.hosts.get(host).map(|record| &record.platform);
            let alike = others.filter(|other| platform(other) == platform(host));
            let others = alike.take(CANDIDATES_MAX).cloned().collect();
            self.start((Kind::Image, host), || {
                deliver(Arc::clone(&engines), settings.image.clone(), host.clone(), others).boxed()
            });
        }
    }

    /// Starts a task unless it runs or pauses.
    fn start(&mut self, (kind, name): (Kind, &str), work: impl FnOnce() -> Work) {
        let task = (kind, name.to_owned());
        let busy =
            self.pauses.iter().filter(|((other, _), until)| *other == kind && until.is_none());
        if self.pauses.contains_key(&task) || busy.count() >= TASKS_MAX {
            return;
        }
        self.pauses.insert(task.clone(), None);
        self.running.spawn(work().map(|result| {
            let pause = result.unwrap_or_else(|error| {
                tracing::debug!(name = task.1, %error, "the ingress will try again");
                LOOK_INTERVAL
            });
            (task, time::now() + pause)
        }));
    }
}

/// The records that differ from what follows from the projects.
pub(super) fn differences(
    state: &State,
    sites: &Sites,
    stored: impl Fn(&str) -> Option<Raw>,
) -> Vec<(String, Option<Raw>)> {
    let (records, mut writes) = (&state.ingress, Vec::new());
    if !sites.is_empty() && records.account.is_none() {
        writes.extend(
            new_account().ok().map(|account| (ACCOUNT.to_owned(), Some(Raw::of(&account)))),
        );
    }
    let Some(settings) = &records.settings else {
        let first = (SETTINGS.to_owned(), Some(Raw::of(&Settings::default())));
        writes.extend((!sites.is_empty()).then_some(first));
        return writes;
    };
    let wanted = entries(state, sites, settings, stored);
    let key = |rest: &String| format!("{}{rest}", keys::ENTRY);
    let changed = wanted.iter().filter(|(rest, raw)| records.entries.get(*rest) != Some(raw));
    writes.extend(changed.map(|(rest, raw)| (key(rest), Some(raw.clone()))));
    let gone = records.entries.keys().filter(|rest| !wanted.contains_key(*rest));
    writes.extend(gone.map(|rest| (key(rest), None)));
    let now = wall_seconds();
    let spent = records
        .names
        .iter()
        .filter(|(host_name, name)| !sites.contains_key(*host_name) && name.is_spent(now));
    writes.extend(spent.map(|(name, _)| (format!("{NAME}{name}"), None)));
    writes
}

async fn order(job: Job) -> Result<Duration, StoreError> {
    job.obtain().await.map(|()| LOOK_INTERVAL)
}

/// Probes a name, and writes only a result that differs from the `known` one.
async fn test_name(
    job: Job,
    hosts: BTreeMap<String, String>,
    leader: String,
    known: Option<String>,
) -> Result<Duration, StoreError> {
    let finding = probe(&job.host, &hosts, &leader).await;
    if finding != known {
        job.update(|name| {
            let is_mended = finding.is_none() && name.finding.is_some();
            name.is_hurried |= is_mended && (1..HURRIED_FAILURES_MAX).contains(&name.failures);
            name.finding.clone_from(&finding);
        })
        .await?;
    }
    Ok(if finding.is_some() { RETRY_INTERVAL } else { PROBE_INTERVAL })
}

/// Copies the image with this name from the first of the `others` that has it.
async fn deliver(
    engines: Arc<dyn Engines>,
    name: String,
    to: String,
    others: Vec<String>,
) -> Result<Duration, StoreError> {
    for source in others {
        let found = async { engines.connect(&source).await?.inspect_image(&name).await }.await;
        let Some(id) = found.ok().and_then(|found| found.id) else { continue };
        let image = Image { name: name.clone(), id, source, ..Image::default() };
        match images::deliver(&*engines, &image, &to, &[]).await {
            Ok(_) => break,
            Err(error) => tracing::warn!(host = to, %error, "an entry host lacks Caddy's image"),
        }
    }
    Ok(RETRY_INTERVAL)
}
