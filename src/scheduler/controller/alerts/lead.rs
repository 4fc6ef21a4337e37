//! The work of Raft's leader: keeps the ledger, and empties the outboxes.

use std::collections::BTreeMap;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::model::{Feature, MemberStatus, ServerConditions, ServerStanding};
use base::telemetry::LastProblem;
use base::time;
use client::{Client, Raw, StoreError, Stored, Watcher};
use fleet_types::State;
use fleet_types::limits::RETRY_PAUSE;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::courier::{Attempt, Couriers, FAREWELL_MAX};
use super::find::{Facts, find};
use super::records::{Form, Ledger, Message, Webhook, Webhooks, ledgers, webhooks};
use super::run::{Alerter, Known, TICK};
use super::send::send;
use super::timing::{Step, Timing};
use crate::store;

/// How long a new leader leaves the messages alone that it has found. The last one may be about to store
/// that it has sent them.
const HANDOVER: Duration = Duration::from_secs(4);
/// How often Alertmanager gets all open alerts. It forgets them when it restarts.
const REPETITION: Duration = Duration::from_mins(1);
/// How often the leader reads the samples.
const SAMPLING: Duration = Duration::from_secs(2);

/// Leads whenever this server leads Raft and there is a webhook.
pub(super) async fn run(alerter: &Alerter, mut known: Known, mut shutdown: Shutdown) {
    let mut couriers = Couriers::default();
    let work = async {
        while known
            .wait_for(|read| read.as_ref().is_some_and(|webhooks| !webhooks.is_empty()))
            .await
            .is_ok()
        {
            if let Some(number) = led_term(alerter).await {
                Term::begin(alerter, number).await.run(&mut known, &mut couriers).await;
            }
            tokio::select! {
                () = sleep(RETRY_PAUSE) => {}
                _ = couriers.finished() => {}
            }
        }
    };
    tokio::select! {
        () = work => {}
        () = shutdown.wait() => {}
    }
    let finish = async {
        while !couriers.is_idle() {
            couriers.finished().await;
        }
    };
    drop(timeout(FAREWELL_MAX, finish).await);
}

/// Raft's term, if this server leads.
async fn led_term(alerter: &Alerter) -> Option<u64> {
    let status = alerter.admin.client.status().await.ok()?;
    status.is_leader.then_some(status.term)
}

struct Term<'a> {
    alerter: &'a Alerter,
    number: u64,
    watcher: Watcher<Raw>,
    state: State,
    timing: Timing,
    began: Instant,
    sampled: Option<Instant>,
    /// The ids of the messages that the last leader may have sent.
    inherited: Vec<String>,
}

impl<'a> Term<'a> {
    async fn begin(alerter: &'a Alerter, number: u64) -> Self {
        let mut term = Self {
            alerter,
            number,
            watcher: store::records(&alerter.admin.client, "").watch(),
            state: State::default(),
            timing: Timing::default(),
            began: time::now(),
            sampled: None,
            inherited: Vec::new(),
        };
        term.follow().await;
        let all = webhooks(&alerter.admin.client).list().await.unwrap_or_default();
        term.inherited =
            all.into_values().filter_map(|stored| Some(stored.value.outbox.first?.id)).collect();
        term
    }

    /// Waits for changes, and takes them in. Cancel safe.
    async fn follow(&mut self) {
        for change in self.watcher.next().await {
            store::follow(&mut self.state, &self.watcher, &change.name);
        }
    }

    /// Returns when this server no longer leads, or when the last webhook is gone.
    async fn run(mut self, known: &mut Known, couriers: &mut Couriers) {
        let (mut next_look, mut last_problem) = (time::now(), LastProblem::default());
        while led_term(self.alerter).await == Some(self.number) {
            match known.borrow_and_update().as_ref() {
                Some(all) if !all.is_empty() => self.dispatch(all, couriers),
                _ => return couriers.retain(&Webhooks::new()),
            }
            if time::now() >= next_look {
                match self.look().await {
                    Ok(()) => last_problem.clear(),
                    Err(error) if last_problem.is_new(&error.to_string()) => {
                        tracing::info!(%error, "cannot keep the alerts up to date; trying again");
                    }
                    Err(_) => {}
                }
                next_look = time::now() + TICK;
            }
            loop {
                tokio::select! {
                    () = sleep_until(next_look) => break,
                    _ = known.changed() => break,
                    _ = couriers.finished() => break,
                    () = self.follow() => {}
                }
            }
        }
    }

    fn dispatch(&self, all: &Webhooks, couriers: &mut Couriers) {
        couriers.retain(all);
        for (name, Webhook { form, outbox, .. }) in all {
            let is_due = match &outbox.first {
                Some(first) => {
                    self.began.elapsed() >= HANDOVER || !self.inherited.contains(&first.id)
                }
                None => *form == Form::Alertmanager && !couriers.has_served(name, REPETITION),
            };
            if is_due {
                couriers.offer(name, deliver(self.alerter.admin.client.clone(), name.clone()));
            }
        }
    }

    async fn look(&mut self) -> Result<(), StoreError> {
        let Alerter { admin, members, hosts, .. } = self.alerter;
        let (stored, servers) =
            (ledgers(&admin.client).get("").await?, admin.client.health().await?);
        if self.sampled.is_none_or(|at| at.elapsed() >= SAMPLING) {
            admin.read_samples(&mut self.state).await;
            self.sampled = Some(time::now());
        }
        self.state.servers = (admin.servers)();
        let mut statuses: BTreeMap<_, Option<MemberStatus>> =
            hosts().into_iter().map(|host| (host, None)).collect();
        for member in members() {
            statuses.entry(member.name.clone()).and_modify(|status| *status = Some(member.status));
        }
        let ledger = stored.as_ref().map_or_default(|stored| stored.value.clone());
        let now = time::wall_seconds();
        let server_nodes = &super::keyspaces::server_nodes(&admin.client, &servers).await?;
        let datacenters = &admin.client.datacenters().await?;
        let damage = admin.client.data_findings().await?;
        let facts = Facts {
            state: &self.state,
            members: &statuses,
            servers: &servers,
            lagging: &lagging(admin.client.server_conditions().await?),
            damage: admin.client.supports(Feature::Healing).then_some(&damage),
            server_nodes,
            datacenters,
            reports_sites: admin.client.supports(Feature::EntryFailover),
            reports_standbys: admin.client.supports(Feature::Standby),
            now,
        };
        let step = self.timing.advance(&ledger, &find(facts, &ledger.open), (time::now(), now));
        if step.ledger != ledger && commit(&admin.client, stored.as_ref(), &step).await? {
            self.timing.stored(step.changes.len(), time::now());
            for alert in &step.changes {
                let (kind, text, is_over) =
                    (alert.subject.kind, &alert.text, alert.until.is_some());
                tracing::info!(%kind, text, is_over, "an alert");
            }
        }
        Ok(())
    }
}

/// Returns whether the store has taken the step. A new webhook changes the ledger's version, so the list
/// here is complete.
async fn commit(
    client: &Client,
    read: Option<&Stored<Ledger>>,
    step: &Step,
) -> Result<bool, StoreError> {
    let (records, now) = (webhooks(client), time::wall_seconds());
    let mut operations = vec![ledgers(client).save("", read, &step.ledger)];
    if !step.changes.is_empty() {
        for (name, stored) in records.list().await? {
            let mut webhook = stored.value.clone();
            webhook.outbox.push(&step.changes, now);
            operations.push(records.save(&name, Some(&stored), &webhook));
        }
    }
    Ok(client.transact(operations).await?.is_applied())
}

/// Sends the first message of a webhook, and stores the result. The read is linearizable, so a leader
/// that is cut off sends nothing.
async fn deliver(client: Client, name: String) -> Option<Attempt> {
    let records = webhooks(&client);
    let mut stored = records.get(&name).await.ok()??;
    let message = match &stored.value.outbox.first {
        Some(first) => first.clone(),
        None if stored.value.form == Form::Alertmanager => {
            let open = ledgers(&client).get("").await.ok()?.map(|stored| stored.value.open);
            Message::new(open.unwrap_or_default(), time::wall_seconds())
        }
        None => return None,
    };
    let attempt = Attempt { result: send(&stored.value, &message).await, id: message.id };
    // Until the store has this, another leader would send the message again.
    loop {
        let mut webhook = stored.value.clone();
        webhook.outbox.settle(&attempt.id, attempt.failure(), time::wall_seconds());
        if webhook == stored.value {
            return Some(attempt);
        }
        match client.transact([records.save(&name, Some(&stored), &webhook)]).await {
            Ok(outcome) if outcome.is_applied() => return Some(attempt),
            Ok(_) => {}
            Err(_) => sleep(RETRY_PAUSE).await,
        }
        match records.get(&name).await {
            Ok(Some(present)) if present.value.url == webhook.url => stored = present,
            Err(StoreError::Unavailable(_)) => sleep(RETRY_PAUSE).await,
            _ => return Some(attempt),
        }
    }
}

/// The names of the servers that answer, but have not caught up.
fn lagging(conditions: ServerConditions) -> Vec<String> {
    let lags = |standing| matches!(standing, ServerStanding::Lagging | ServerStanding::Refilling);
    conditions
        .servers
        .into_iter()
        .filter(|server| lags(server.standing))
        .map(|server| server.name)
        .collect()
}
