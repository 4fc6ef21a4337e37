//! The leader's part: keeps the records of the entry hosts, and starts orders, probes, changes of DNS and copies of the
//! image when they are due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::time::{self, wall_seconds};
use bollard::query_parameters::InspectImageOptions;
use client::{Operation, Raw, StoreError};
use engines::{Engines, images};
use fleet_types::ingress::{
    Conflict, IDENTITY, Name, Settings, has_zone_for_challenge, is_crowded,
};
use fleet_types::{Image, Standing, State};
use futures::FutureExt as _;
use tokio::time::Instant;

use super::acme::{HttpFallback, Job};
use super::dns::Keeper;
use super::entries::{Site, Sites, is_kept, ready, sites};
use super::identity::identity;
use super::probe::{Answers, Probe};
use super::records::{Writes, differences};
use super::tasks::{Kind, Tasks};
use crate::server::Server;

/// How often the leader looks for due work if no record changes.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How long an order waits for a live entry host that doesn't serve the name, if another one does.
const PATIENCE: Duration = Duration::from_mins(1);
const ADVICE_INTERVAL: Duration = Duration::from_hours(6);
/// With the time of a probe and the hold of an alert, this stays below a minute.
const PROBE_INTERVAL: Duration = Duration::from_secs(20);
/// The pause after a probe or a copy of the image has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of hosts that are asked for the image.
const CANDIDATES_MAX: usize = 20;
/// After this many failures, a probe that succeeds no longer brings the next order forward.
const HURRIED_FAILURES_MAX: u32 = 20;

/// The ingress during one term of a leader. Its tasks end with it.
pub struct Lead {
    server: Server,
    guard: Operation,
    engines: Option<Arc<dyn Engines>>,
    sites: Sites,
    /// The count of changes, and the servers, for which the store has all that follows from them.
    settled: Option<(u64, BTreeSet<String>)>,
    looked_at: Instant,
    /// Since when the order of a name waits for some of its entry hosts.
    waiting: BTreeMap<String, Instant>,
    answers: Answers,
    dns: Keeper,
    tasks: Tasks,
}

impl Lead {
    /// `guard` is the condition that the leadership lasts.
    pub fn new(server: Server, guard: Operation, engines: Option<Arc<dyn Engines>>) -> Self {
        Self {
            dns: Keeper::new(server.client.clone(), guard.clone(), server.name.clone()),
            server,
            guard,
            engines,
            sites: Sites::new(),
            settled: None,
            looked_at: time::now(),
            waiting: BTreeMap::new(),
            answers: Answers::default(),
            tasks: Tasks::default(),
        }
    }

    /// Starts the work that is due, and returns the records to write, or with `None` to remove.
    pub fn review(&mut self, state: &State, stored: impl Fn(&str) -> Option<Raw>) -> Writes {
        let has_news = self.settled.as_ref().is_none_or(|(changes, servers)| {
            *changes != state.ingress.changes || *servers != state.servers
        });
        if !state.unreadable.is_empty() || !has_news && self.looked_at.elapsed() < LOOK_INTERVAL {
            return Writes::new();
        }
        self.looked_at = time::now();

        // All that follows speaks in the cluster's name. After a restore, that is still the source's.
        if state.ingress.account.is_some()
            && let Some(id) = (self.server.cluster_id)()
        {
            let own = identity(state, &id, wall_seconds());
            if state.ingress.identity.as_ref() != Some(&own) {
                return vec![(IDENTITY.to_owned(), Some(Raw::of(&own)))];
            }
        }

        let mut writes = Writes::new();
        if has_news {
            self.sites = sites(state);
            writes = differences(state, &self.sites, (self.server.is_new_cluster)(), stored);
            self.settled =
                writes.is_empty().then(|| (state.ingress.changes, state.servers.clone()));
        }

        self.tasks.collect();
        self.waiting.retain(|name, _| self.sites.contains_key(name));
        if let Some(settings) = &state.ingress.settings {
            let sites = std::mem::take(&mut self.sites);
            for (name, site) in &sites {
                self.tend(state, settings, name, site);
            }
            self.dns.review(state, &sites, &mut self.tasks);
            self.sites = sites;
            self.deliver_images(state, settings);
        }
        writes
    }

    fn tend(&mut self, state: &State, settings: &Settings, name: &str, site: &Site) {
        let Some(account) = &state.ingress.account else { return };
        if state.backups.settings.is_drill {
            return;
        }
        let none = Name::default();
        let record = state.ingress.names.get(name).unwrap_or(&none);

        let ready = ready(state, name, site);
        let live = site.chosen.iter().filter(|host| state.live.contains(*host));
        let late: Vec<_> = live.filter(|host| !ready.contains(host)).collect();
        let is_patient = if late.is_empty() || ready.is_empty() {
            self.waiting.remove(name);
            false
        } else {
            self.waiting.entry(name.to_owned()).or_insert(time::now()).elapsed() < PATIENCE
        };
        let has_problem = |host: &&String| {
            state.ingress.served.get(*host).is_some_and(|served| served.problem.is_some())
        };

        let job = || Job {
            client: self.server.client.clone(),
            guard: self.guard.clone(),
            host: name.to_owned(),
            settings: settings.clone(),
            account: account.key.clone(),
            zones: BTreeMap::new(),
            http: HttpFallback::Impossible,
        };
        if settings.probes
            && has_begun(state, name)
            && (!is_patient || late.iter().all(has_problem))
        {
            self.tasks.start(Kind::Probe, name, || {
                let probe =
                    Probe::new(state, (name, site), &self.server.name, self.answers.clone());
                test_name(job(), probe, record.finding.clone()).boxed()
            });
        }

        // The challenge in a zone needs no entry host.
        let can_answer =
            has_zone_for_challenge(&state.ingress.zones, name) || !ready.is_empty() && !is_patient;
        if !can_answer || !site.needs_acme() || is_behind_wildcard(state, name, site) {
            return;
        }
        let now = wall_seconds();
        let issued = record.certificate.as_ref().filter(|issued| issued.renew_at > now);
        if record.due_at(&settings.directory) <= now {
            if !is_crowded(&state.ingress.names, name, &settings.directory, now) {
                self.tasks.start(Kind::Order, name, || {
                    let http = http_fallback(state, settings, (name, site), &self.server.name);
                    order(Job { zones: state.ingress.zones.clone(), http, ..job() }).boxed()
                });
            }
        } else if let Some(issued) = issued.filter(|issued| issued.directory == settings.directory)
        {
            self.tasks.start(Kind::Advice, name, || {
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
            self.tasks.start(Kind::Image, host, || {
                deliver(Arc::clone(&engines), settings.image.clone(), host.clone(), others).boxed()
            });
        }
    }
}

/// Whether visitors can be expected at a name. A question before its first record would make resolvers remember that
/// it has none.
fn has_begun(state: &State, name: &str) -> bool {
    let Some(entrance) = state.ingress.entrances.get(name) else { return false };
    let awaits_records = is_kept(state, name)
        && entrance.published.is_empty()
        && entrance.problem.is_none()
        && !entrance.is_alias;
    !name.starts_with('*') && !awaits_records
}

/// Whether somebody else's wildcard answers for a name, or may do so. The record of a challenge would make the name exist,
/// and so leave the visitors of that wildcard without an address.
fn is_behind_wildcard(state: &State, name: &str, site: &Site) -> bool {
    if !is_kept(state, name) || site.addresses(state).values().all(Vec::is_empty) {
        return false;
    }
    let Some(entrance) = state.ingress.entrances.get(name) else { return true };
    match &entrance.conflict {
        Some(conflict) => matches!(conflict, Conflict::Wildcard { .. }),
        // Until the name has its own records, the challenge would also hide a wildcard that leads here.
        None => {
            entrance.made.is_empty()
                && !entrance.is_alias
                && entrance.unreached.is_empty()
                && entrance.problem.is_none()
        }
    }
}

fn http_fallback(
    state: &State,
    settings: &Settings,
    (name, site): (&str, &Site),
    leader: &str,
) -> HttpFallback {
    if name.starts_with('*') || ready(state, name, site).is_empty() {
        HttpFallback::Impossible
    } else if settings.probes {
        HttpFallback::IfReached(Arc::new(Probe::new(
            state,
            (name, site),
            leader,
            Answers::default(),
        )))
    } else {
        HttpFallback::Untested
    }
}

async fn order(job: Job) -> Result<Duration, StoreError> {
    job.obtain().await.map(|()| LOOK_INTERVAL)
}

/// Probes a name, and writes only a result that differs from the `known` one.
async fn test_name(job: Job, probe: Probe, known: Option<String>) -> Result<Duration, StoreError> {
    let finding = probe.run().await;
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
        let found = async {
            engines.connect(&source).await?.inspect_image(&name, None::<InspectImageOptions>).await
        }
        .await;
        let Some(id) = found.ok().and_then(|found| found.id) else { continue };
        let image = Image { name: name.clone(), id, source, ..Image::default() };
        match images::deliver(&*engines, &image, &to, &[]).await {
            Ok(_) => break,
            Err(error) => tracing::warn!(host = to, %error, "an entry host lacks Caddy's image"),
        }
    }
    Ok(RETRY_INTERVAL)
}
