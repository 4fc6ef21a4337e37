//! Decides when a host counts as gone.
//!
//! If many hosts vanish together, the cause is more likely the network or the servers than the hosts. To
//! move their containers would overload the others, so nothing moves until they are back or an
//! administrator drains them. If only several are silent, they are given up in steps ([`Slowdown`]).
//!
//! No host is given up before its lease of 6 s has ended, not even [`State::dead_host`]. Until then it carries out its
//! assignments, and the fences of singletons and standbys count on that time. Nor can any agreement tell a dead host from a
//! virtual machine that is paused for a few seconds.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use fleet_types::limits::{ABSENCE_DELAY, LOSS_DELAY, LOSS_STEP, MANY_SILENT_HOSTS};
use fleet_types::standby::Standby;
use fleet_types::{Loss, Standing, State};

/// The hosts that are lost now, and with `None` those that no longer are.
pub fn find_losses(state: &State) -> BTreeMap<String, Option<Loss>> {
    let is_back = |host: &&String| state.standing(host) != Standing::Lost;
    let mut changes: BTreeMap<_, _> =
        state.losses.keys().filter(is_back).map(|host| (host.clone(), None)).collect();
    let is_paused = !state.down_for.is_empty() && !state.vanished_together().is_empty();
    for (host, down_for) in &state.down_for {
        let is_drained = state.is_drained(host);
        let delay = if state.is_unattended(host) && !is_drained {
            ABSENCE_DELAY
        } else if state.dead_host.as_ref() == Some(host) && state.silent_hosts() == [host] {
            // The delay shows whether other hosts have vanished too, which is known already.
            Duration::ZERO
        } else {
            LOSS_DELAY
        };
        if state.standing(host) == Standing::Down
            && *down_for >= delay
            && (!is_paused || skips_brake(state, host))
        {
            let version = state.host_versions.get(host).copied().unwrap_or_default();
            changes.insert(host.clone(), Some(Loss { version }));
        }
    }
    changes
}

/// Whether a host was drained, or a standby has taken over from it. Its services would be down although their data is ready.
fn skips_brake(state: &State, host: &str) -> bool {
    let has_lost_role = |record: &Standby| {
        record.failover.as_ref().is_some_and(|last| last.from == host)
            && record.released.iter().any(|own| own.name == host)
    };
    state.is_drained(host) || state.standbys.values().any(has_lost_role)
}

/// Spreads the losses over time while many hosts are silent, because each move adds to the load that may have
/// silenced them. It lasts for one more step afterwards, so that the last hosts can come back too.
#[derive(Debug, Default)]
pub struct Slowdown {
    /// When many hosts were last silent; `None` if that is longer ago than a step.
    many_silent_at: Option<Duration>,
    /// When the wait for the next step began.
    waits_since: Duration,
}

impl Slowdown {
    /// Whether losses are being delayed.
    pub fn is_on(&self) -> bool {
        self.many_silent_at.is_some()
    }

    /// Takes the hosts that have to wait out of the result of [`find_losses`].
    /// `now` is the time since the leader began.
    pub fn limit(
        &mut self,
        state: &State,
        now: Duration,
        losses: &mut BTreeMap<String, Option<Loss>>,
    ) {
        self.look(state, now);
        if !self.is_on() {
            return;
        }

        let down_for = |host: &str| state.down_for.get(host).copied().unwrap_or(Duration::ZERO);
        let mut due: Vec<_> = losses
            .extract_if(.., |host, loss| loss.is_some() && !skips_brake(state, host))
            .collect();
        due.retain(|(host, _)| down_for(host) >= LOSS_STEP);
        if due.is_empty() || now < self.waits_since + LOSS_STEP {
            return;
        }

        due.sort_by_key(|(host, _)| Reverse(down_for(host)));
        losses.extend(due.into_iter().take(state.losses_a_step()));
        self.waits_since = now;
    }

    fn look(&mut self, state: &State, now: Duration) {
        self.many_silent_at.take_if(|at| now >= *at + LOSS_STEP);
        if state.down_for.is_empty() {
            return;
        }

        let is_paused = !state.vanished_together().is_empty();
        if is_paused {
            self.waits_since = now;
        }
        if is_paused || state.silent_hosts().len() >= MANY_SILENT_HOSTS {
            self.many_silent_at = Some(now);
        }
    }
}
