//! Carries out one comparison of a name with its zone, and stores the result.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use base::time::wall_seconds;
use client::{Client, Operation, StoreError};
use fleet_types::ingress::{Conflict, ENTRANCE, Entrance, Zone};

use super::listing::Listing;
use super::mark::Claimant;
use super::plan::{Plan, Step, Wish, plan};
use super::survey::survey;
use crate::store;
use crate::zones::{Editor, ZoneError};

/// The pause after a change, after a failure, and while records of others are in the way.
pub(super) const CHANGE_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(10);
const BLOCKED_PAUSE: Duration = Duration::from_secs(30);
/// The longest pause, however many names have a problem.
const PAUSE_MAX: Duration = Duration::from_mins(15);
/// How often a change of an entrance begins anew if others change it at the same moment.
const ATTEMPTS_MAX: usize = 5;

/// Changes entrances for as long as the leadership lasts.
#[derive(Clone)]
pub(super) struct Writer {
    pub client: Client,
    pub guard: Operation,
    /// The name of this server.
    pub leader: String,
}

/// One comparison of a name with its zone.
pub(super) struct Update {
    pub zone_name: String,
    pub zone: Zone,
    pub claimant: Claimant,
    pub wish: Wish,
    /// `None` for a name without routes.
    pub listing: Option<Listing>,
    /// The host of each address in the cluster.
    pub hosts: BTreeMap<IpAddr, String>,
    pub has_new_ttl: bool,
    /// Whether a command has asked for it before it began.
    pub is_check: bool,
    /// The factor for the pause after a problem.
    pub slowdown: u32,
}

#[derive(Debug, thiserror::Error)]
enum UpdateError {
    #[error(transparent)]
    Zone(#[from] ZoneError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Update {
    /// Notes what a plan may leave in the zone, before its first step (pure).
    pub(super) fn note_intent(&self, entrance: &mut Entrance, plan: &Plan) {
        for address in &plan.addresses {
            entrance.made.entry(*address).or_insert_with(|| self.host_at(*address));
        }
        if plan.addresses.is_empty() {
            // The mark may go before the addresses, which then count as unconfirmed.
            entrance.published.clear();
        }
        if !plan.addresses.is_empty() && !plan.waits {
            entrance.is_proxied = plan.is_proxied;
        }
        entrance.may_hide_wildcard |= plan.hides_wildcard;
    }

    /// Notes that a plan was carried out (pure).
    pub(super) fn note_result(&self, entrance: &mut Entrance, plan: &Plan, now: u64) {
        self.note_intent(entrance, plan);
        entrance.made.retain(|address, _| plan.addresses.contains(address));
        if let Some(listing) = &self.listing {
            entrance.published.clone_from(&listing.published);
            entrance.failed.clone_from(&listing.failed);
            entrance.unreached.clone_from(&listing.unreached);
        }
        if plan.waits && plan.conflict.is_none() {
            // The addresses are still those of the source.
            entrance.published.clear();
        }
        for addresses in entrance.published.values_mut() {
            addresses.retain(|address| plan.addresses.contains(address));
        }
        entrance.published.retain(|_, addresses| !addresses.is_empty());

        entrance.is_unchecked &= !self.is_check;
        entrance.foreign.clone_from(&plan.foreign);
        entrance.is_alias = plan.alias.is_some();
        entrance.alias.clone_from(&plan.alias);
        entrance.conflict = plan.conflict.clone().filter(|_| self.listing.is_some());
        entrance.problem = entrance.conflict.as_ref().map(|conflict| self.advice(conflict));
        if !plan.waits && entrance.consent == self.wish.consent {
            entrance.consent = None;
        }
        entrance.note_ttl(self.zone.ttl, now);
    }

    fn host_at(&self, address: IpAddr) -> String {
        self.hosts.get(&address).cloned().unwrap_or_default()
    }

    fn advice(&self, conflict: &Conflict) -> String {
        if self.claimant.has_old_servers {
            return format!(
                "{conflict}. A hand-over needs a later release on all servers; finish the upgrade first"
            );
        }

        let command = format!("\"portolan ingress dns take {}\"", self.wish.name);
        match conflict {
            Conflict::Cluster { owner, .. } => format!(
                "{conflict}. To take all its visitors from that cluster, run {command}, or add the TXT record \"{}\" to the name",
                self.claimant.hand_over(Some(owner))
            ),
            Conflict::Records(_) => format!(
                "{conflict}. To replace them without downtime, run {command}, or add the TXT record \"{}\" to the name",
                self.claimant.hand_over(None)
            ),
            // A TXT record would hide the wildcard before the name has an address.
            Conflict::Wildcard { .. } => {
                format!("{conflict}. To lead them to this cluster, run {command}")
            }
        }
    }
}

impl Writer {
    /// Writes nothing if the record stays the same, or is gone.
    pub(super) async fn change(
        &self,
        name: &str,
        change: impl Fn(&mut Entrance),
    ) -> Result<(), StoreError> {
        let entrances = store::records::<Entrance>(&self.client, ENTRANCE);
        // The leader's loop and administrators write the same record.
        for _ in 0..ATTEMPTS_MAX {
            let Some(stored) = entrances.get(name).await? else { return Ok(()) };
            let mut entrance = stored.value.clone();
            change(&mut entrance);
            if entrance == stored.value {
                return Ok(());
            }

            let operations = [self.guard.clone(), entrances.save(name, Some(&stored), &entrance)];
            if self.client.transact(operations).await?.is_applied() {
                return Ok(());
            }
        }
        Err(StoreError::Contended)
    }

    /// Returns the pause before the next comparison may begin.
    pub(super) async fn compare(self, update: Update) -> Result<Duration, StoreError> {
        let name = &update.wish.name;
        let (problem, pause) = match self.carry_out(&update).await {
            Ok(plan) => {
                self.change(name, |entrance| update.note_result(entrance, &plan, wall_seconds()))
                    .await?;
                if plan.conflict.is_none() {
                    return Ok(CHANGE_PAUSE);
                }
                (None, BLOCKED_PAUSE)
            }
            Err(UpdateError::Store(error)) => return Err(error),
            Err(UpdateError::Zone(error @ ZoneError::Busy(pause))) => {
                (Some(error.to_string()), RETRY_PAUSE.max(pause))
            }
            Err(error) => (Some(format!("the leader {} says: {error}", self.leader)), RETRY_PAUSE),
        };

        if problem.is_some() {
            let note = |entrance: &mut Entrance| {
                entrance.problem.clone_from(&problem);
                entrance.conflict = None;
                entrance.is_unchecked = false;
            };
            self.change(name, note).await?;
        }
        Ok(pause.saturating_mul(update.slowdown).min(PAUSE_MAX))
    }

    async fn carry_out(&self, update: &Update) -> Result<Plan, UpdateError> {
        let name = &update.wish.name;
        let editor = Editor::open(&update.zone_name, &update.zone).await?;
        let plan = plan(
            &survey(&editor, &update.zone_name, &update.wish).await?,
            &update.claimant,
            &update.wish,
        );

        if !plan.steps.is_empty() {
            // A server that has stood still may have lost its leadership, and the zone wouldn't refuse it.
            let outcome =
                self.client.transact([self.guard.clone()]).await.map_err(StoreError::from)?;
            if !outcome.is_applied() {
                return Err(StoreError::Contended.into());
            }
            self.change(name, |entrance| update.note_intent(entrance, &plan)).await?;
            take_steps(&editor, name, &plan.steps).await?;
        }
        if update.has_new_ttl && !plan.waits && !plan.addresses.is_empty() {
            renew_ttl(&editor, name, &plan.addresses).await?;
        }
        Ok(plan)
    }
}

pub(super) async fn take_steps(
    editor: &Editor<'_>,
    name: &str,
    steps: &[Step],
) -> Result<(), ZoneError> {
    for step in steps {
        match step {
            Step::Add(record) => {
                editor.add(name, record).await?;
                if let Some(address) = record.address() {
                    tracing::info!(name, %address, "added an address to DNS");
                }
            }
            Step::Remove(record) => {
                editor.remove(name, record).await?;
                if let Some(address) = record.address() {
                    tracing::info!(name, %address, "removed an address from DNS");
                }
            }
            Step::Replace(record, text) => editor.replace(name, record, text).await?,
        }
    }
    Ok(())
}

/// Gives these addresses of a name the zone's TTL.
pub(super) async fn renew_ttl(
    editor: &Editor<'_>,
    name: &str,
    addresses: &BTreeSet<IpAddr>,
) -> Result<(), ZoneError> {
    for record in editor.list(name).await? {
        if record.address().is_some_and(|address| addresses.contains(&address)) {
            editor.renew_ttl(name, &record).await?;
        }
    }
    Ok(())
}
