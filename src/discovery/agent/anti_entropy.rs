//! Anti-entropy: the task that keeps the catalog in line with the local registrations.
//!
//! Changes are pushed at once, and all registrations are compared with the catalog about once a
//! minute. Each agent compares at a random moment, and less often in a large cluster. The size of
//! the cluster comes from gossip, because it would be expensive to read all nodes from the catalog.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::time;
use client::Client;
use tokio::time::{Instant, sleep_until};

use super::bounds;
use super::state::LocalState;
use super::sync;

/// Returns the number of cluster members.
pub(super) type MemberCount = Box<dyn Fn() -> usize + Send + Sync>;

/// The task that keeps the catalog in line with the local registrations.
pub(super) struct AntiEntropy {
    client: Client,
    state: Arc<LocalState>,
    member_count: MemberCount,
    schedule: Schedule,
    /// The last failure that was logged, so that the same failure is not logged twice in a row.
    logged: Option<String>,
}

impl AntiEntropy {
    pub(super) fn new(client: Client, state: Arc<LocalState>, member_count: MemberCount) -> Self {
        Self { client, state, member_count, schedule: Schedule::new(time::now()), logged: None }
    }

    /// Runs until the shutdown.
    pub(super) async fn run(mut self, mut shutdown: Shutdown) {
        tokio::select! {
            () = shutdown.wait() => {}
            () = self.serve() => {}
        }
    }

    async fn serve(&mut self) {
        let client = self.client.clone();
        let mut leader = pin!(client.leader_changed());
        loop {
            let alarm = self.schedule.next(self.state.registry().next_output_due());
            tokio::select! {
                () = leader.as_mut() => {
                    leader.set(client.leader_changed());
                    self.compare_within(bounds::LEADER_SPREAD);
                    continue;
                }
                () = self.state.until_catalog_replaced() => {
                    self.compare_within(bounds::RESTORE_SPREAD);
                    continue;
                }
                () = self.state.push_requested() => {}
                () = sleep_until(alarm) => {}
            }
            self.step().await;
        }
    }

    fn compare_within(&mut self, spread: Duration) {
        self.schedule.compare_within(spread, (self.member_count)(), (time::now(), time::random()));
    }

    /// Compares with the catalog if a comparison is due, and then pushes everything that is
    /// pending.
    async fn step(&mut self) {
        let is_full = self.schedule.is_full_due(time::now());
        let compared = if is_full { self.compare().await } else { Ok(()) };
        let pushed = sync::push(&self.client, &self.state).await;
        self.schedule.pushed(pushed.is_ok(), time::now(), time::random());
        // A push may have nothing to send. Only a comparison shows that a failure is over.
        let failure = compared.and(pushed).err();
        if is_full || failure.is_some() {
            self.log_failure(failure);
        }
    }

    /// Reads the catalog and marks the differences as pending, so that the next push sends them.
    async fn compare(&mut self) -> Result<(), String> {
        let node = self.state.registry().node.name.clone();
        let seen = sync::read_catalog(&self.client, &node).await;
        let members = (self.member_count)();
        self.schedule.compared(seen.is_ok(), members, (time::now(), time::random()));
        let seen = seen.map_err(|unavailable| unavailable.to_string())?;
        let mut registry = self.state.registry();
        let diff = sync::diff(&registry, &seen);
        registry.apply_diff(diff);
        Ok(())
    }

    fn log_failure(&mut self, failure: Option<String>) {
        match (&failure, &self.logged) {
            (Some(why), logged) if logged.as_ref() != Some(why) => {
                tracing::warn!(%why, "cannot synchronize the local registrations with the catalog");
            }
            (None, Some(_)) => {
                tracing::info!("the local registrations are synchronized with the catalog again");
            }
            _ => {}
        }
        self.logged = failure;
    }
}

/// When to compare next, and when to retry a failed push.
#[derive(Debug)]
struct Schedule {
    /// When the next comparison is due.
    full: Instant,
    /// When to retry a failed push; `None` if the last push has succeeded.
    retry: Option<Instant>,
    /// The pause before the next retry.
    retry_wait: Duration,
}

impl Schedule {
    /// The first comparison is due at once.
    fn new(now: Instant) -> Self {
        Self { full: now, retry: None, retry_wait: bounds::PUSH_RETRY_FIRST }
    }

    /// The next time at which there is something to do. `output` is the time at which the next
    /// output of a check must be pushed.
    fn next(&self, output: Option<Instant>) -> Instant {
        let others = [self.retry, output];
        others.into_iter().flatten().fold(self.full, Instant::min)
    }

    fn is_full_due(&self, now: Instant) -> bool {
        self.full <= now
    }

    /// Schedules a comparison at a random time within `spread`, which grows with the cluster so
    /// that the agents do not all compare at once. Does nothing if a comparison is due within that
    /// time anyway.
    fn compare_within(&mut self, spread: Duration, members: usize, (now, chance): (Instant, u64)) {
        let spread = spread * scale(members);
        if self.full > now + spread {
            self.full = now + time::jitter(spread, 1, chance);
        }
    }

    /// Schedules the next comparison after a comparison has ended. `done` is false if it has
    /// failed.
    fn compared(&mut self, done: bool, members: usize, (now, chance): (Instant, u64)) {
        let wait = if done { interval(members) } else { bounds::FULL_SYNC_RETRY };
        self.full = now + wait + time::jitter(wait, bounds::FULL_SYNC_JITTER_PART, chance);
    }

    /// Schedules a retry if the push has failed, which means that `done` is false.
    fn pushed(&mut self, done: bool, now: Instant, chance: u64) {
        if done {
            (self.retry, self.retry_wait) = (None, bounds::PUSH_RETRY_FIRST);
            return;
        }
        let wait = self.retry_wait;
        self.retry = Some(now + wait + time::jitter(wait, bounds::FULL_SYNC_JITTER_PART, chance));
        self.retry_wait = (wait * 2).min(bounds::FULL_SYNC_RETRY);
    }
}

/// The interval between two comparisons in a cluster with this number of members.
fn interval(members: usize) -> Duration {
    bounds::FULL_SYNC_INTERVAL * scale(members)
}

/// The factor by which intervals grow in a cluster with this number of members. Source: Consul,
/// anti-entropy.
fn scale(members: usize) -> u32 {
    members.div_ceil(bounds::FULL_SYNC_NODES).max(1).next_power_of_two().ilog2() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_grows_with_the_cluster() {
        for (nodes, times) in [(0, 1), (128, 1), (129, 2), (256, 2), (257, 3), (512, 3), (8192, 7)]
        {
            assert_eq!(interval(nodes), bounds::FULL_SYNC_INTERVAL * times, "{nodes} members");
        }
    }

    #[test]
    fn a_new_leader_never_delays_the_comparison() {
        let now = time::now();
        let mut table = Schedule::new(now);
        assert!(table.is_full_due(now));
        table.compared(true, 3, (now, 0));
        assert_eq!(table.next(None), now + bounds::FULL_SYNC_INTERVAL);
        table.compare_within(bounds::LEADER_SPREAD, 3, (now, u64::MAX / 2));
        assert!(table.next(None) <= now + bounds::LEADER_SPREAD);
        let first = table.next(None);
        for _ in 0..1_000 {
            table.compare_within(bounds::LEADER_SPREAD, 3, (now, 0));
        }
        assert_eq!(table.next(None), first, "many changes in a row cause no further comparison");
        table.compared(false, 3, (now, 0));
        assert_eq!(table.next(None), now + bounds::FULL_SYNC_RETRY);
    }

    #[test]
    fn comparisons_spread_wider_in_a_larger_cluster() {
        let now = time::now();
        let latest = |members: usize| {
            let next = |chance: u64| {
                let mut table = Schedule::new(now);
                table.compared(true, members, (now, 0));
                let chance = chance.wrapping_mul(0x9e37_79b9_7f4a_7c15);
                table.compare_within(bounds::LEADER_SPREAD, members, (now, chance));
                table.next(None) - now
            };
            (0..200).map(next).max().unwrap_or_default()
        };
        let (few, many) = (latest(3), latest(8192));
        assert!(few <= bounds::LEADER_SPREAD, "{few:?}");
        assert!(many > bounds::LEADER_SPREAD * 5 && many <= bounds::LEADER_SPREAD * 7, "{many:?}");
    }

    #[test]
    fn a_failed_push_is_retried_less_and_less_often() {
        let now = time::now();
        let mut table = Schedule::new(now);
        table.compared(true, 3, (now, 0));
        let mut waits = Vec::new();
        for _ in 0..6 {
            table.pushed(false, now, 0);
            waits.push((table.next(None) - now).as_secs());
        }
        assert_eq!(waits, [1, 2, 4, 8, 15, 15]);
        table.pushed(true, now, 0);
        assert_eq!(table.next(None), now + bounds::FULL_SYNC_INTERVAL);
    }
}
