//! Decides which server an agent uses, and whether a failed request may be sent again (pure).

use std::collections::BTreeMap;
use std::time::Duration;

use base::limits;
use base::model::{Member, MemberStatus, host_port};
use base::time;
use tokio::time::Instant;

/// A server that can be used.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    /// The number of the server in Raft.
    pub(super) raft: u64,
    /// The `host:port` of its peer protocol.
    pub(super) address: String,
}

/// The living servers of a data center.
pub(super) fn targets<'a>(
    members: impl IntoIterator<Item = &'a Member>,
    datacenter: &str,
) -> Vec<Target> {
    let servers = members.into_iter().filter(|member| {
        member.is_server()
            && member.status == MemberStatus::Alive
            && member.datacenter == datacenter
    });
    let target = |member: &Member| Target {
        raft: member.raft,
        address: host_port(&member.address, member.server_port),
    };
    servers.map(target).collect()
}

/// The server in use, and the servers that failed recently.
#[derive(Debug, Default)]
pub(super) struct Choice {
    /// The number of the server in use, and the time until which it is used.
    current: Option<(u64, Instant)>,
    /// The numbers of the servers that failed recently, each with the time of its last failure.
    failed: BTreeMap<u64, Instant>,
}

impl Choice {
    /// The server to use; `None` only if `targets` is empty.
    ///
    /// The same server is returned until it fails or leaves, or until its time is over. Then one of
    /// the servers that did not fail recently is chosen at random. If all have failed recently, the
    /// one that failed longest ago is chosen.
    pub(super) fn pick<'a>(
        &mut self,
        targets: &'a [Target],
        now: Instant,
        chance: u64,
    ) -> Option<&'a Target> {
        self.failed.retain(|raft, at| {
            let there = targets.iter().any(|target| target.raft == *raft);
            there && now.duration_since(*at) < limits::AGENT_SERVER_REST
        });
        if let Some((raft, until)) = self.current
            && now < until
            && let Some(target) = targets.iter().find(|target| target.raft == raft)
        {
            return Some(target);
        }
        let fit = |target: &&Target| !self.failed.contains_key(&target.raft);
        let fit: Vec<&Target> = targets.iter().filter(fit).collect();
        let number = u64::try_from(fit.len()).unwrap_or(u64::MAX).max(1);
        let drawn = usize::try_from(chance % number).unwrap_or_default();
        let oldest = || targets.iter().min_by_key(|target| self.failed.get(&target.raft));
        let chosen = fit.get(drawn).copied().or_else(oldest)?;
        let span = limits::AGENT_SERVER_TIME;
        let until = now + span + time::jitter(span, 2, chance.rotate_left(32));
        self.current = Some((chosen.raft, until));
        Some(chosen)
    }

    /// Records that a request to the server `raft` has failed.
    pub(super) fn failed(&mut self, raft: u64, now: Instant) {
        self.failed.insert(raft, now);
        self.current = self.current.filter(|(current, _)| *current != raft);
    }

    /// The number of the server in use, if there is one.
    pub(super) fn current(&self) -> Option<u64> {
        self.current.map(|(raft, _)| raft)
    }
}

/// What is known about a request that a server did not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The server surely did nothing.
    NotApplied,
    /// The server may have carried out the request.
    Unknown,
}

/// If a blocking read fails after more than this time, the server was working normally until then.
const SERVED: Duration = Duration::from_secs(1);

/// Measures how long the attempts of one request have been failing, on all servers together.
#[derive(Debug, Default)]
pub(super) struct FailureStreak {
    /// The start of the time in which all attempts have failed.
    first: Option<Instant>,
}

impl FailureStreak {
    /// Records the start and the end of a failed attempt, and returns how long the request has been
    /// failing. If a blocking read waited on a server for longer than [`SERVED`], that time does
    /// not count, and the streak starts again when the attempt ended.
    pub(super) fn record(
        &mut self,
        (started, ended): (Instant, Instant),
        blocks: bool,
    ) -> Duration {
        let served = blocks && ended.duration_since(started) > SERVED;
        let first = if served { ended } else { self.first.unwrap_or(started) };
        self.first = Some(first);
        ended.duration_since(first)
    }
}

/// Whether a request may be sent to another server. A request that is not repeatable is sent again
/// only if the failed server certainly did nothing. No request is sent again after it has been
/// failing for `hold`.
pub(super) fn may_retry(
    repeatable: bool,
    failure: Failure,
    failing_for: Duration,
    hold: Duration,
) -> bool {
    (repeatable || failure == Failure::NotApplied) && failing_for < hold
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn three() -> Vec<Target> {
        (1..=3).map(|raft| Target { raft, address: format!("10.0.0.{raft}:8300") }).collect()
    }

    #[test]
    fn a_server_is_used_for_a_while_and_then_another_one_at_random() {
        let (all, now) = (three(), time::now());
        let mut choice = Choice::default();
        let first = choice.pick(&all, now, 7).unwrap().raft;
        for (chance, after) in [(0, 0), (1, 60), (2, 119)] {
            let again = choice.pick(&all, now + Duration::from_secs(after), chance);
            assert_eq!(again.unwrap().raft, first);
        }
        let later = now + limits::AGENT_SERVER_TIME * 2;
        let drawn: BTreeSet<u64> = (0..30)
            .map(|chance| {
                let mut fresh = Choice { current: choice.current, ..Choice::default() };
                fresh.pick(&all, later, chance).unwrap().raft
            })
            .collect();
        assert_eq!(drawn, BTreeSet::from([1, 2, 3]));
    }

    #[test]
    fn agents_change_their_servers_at_different_times() {
        let (all, now) = (three(), time::now());
        let ends = (0..50_u64).map(|chance| {
            let mut choice = Choice::default();
            choice.pick(&all, now, chance.wrapping_mul(0x9e37_79b9_7f4a_7c15)).unwrap();
            choice.current.unwrap().1 - now
        });
        let ends: BTreeSet<Duration> = ends.collect();
        assert!(ends.len() > 40, "{ends:?}");
        assert!(ends.iter().all(|end| {
            *end >= limits::AGENT_SERVER_TIME && *end <= limits::AGENT_SERVER_TIME * 3 / 2
        }));
    }

    #[test]
    fn servers_that_failed_or_left_are_avoided() {
        let (all, now) = (three(), time::now());
        let mut choice = Choice::default();
        let first = choice.pick(&all, now, 0).unwrap().raft;
        choice.failed(first, now);
        for chance in 0..20 {
            let other = choice.pick(&all, now, chance).unwrap().raft;
            assert_ne!(other, first);
            choice.current = None;
        }
        let second = choice.pick(&all, now, 0).unwrap().raft;
        let without: Vec<Target> = all.iter().filter(|it| it.raft != second).cloned().collect();
        let third = choice.pick(&without, now, 0).unwrap().raft;
        assert!(third != first && third != second);
        choice.failed(third, now + Duration::from_secs(1));
        let oldest = choice.pick(&without, now + Duration::from_secs(2), 0).unwrap().raft;
        assert_eq!(oldest, first, "if all have failed, the one that failed longest ago");
        choice.failed(first, now + Duration::from_secs(2));
        assert_eq!(choice.pick(&[], now, 0), None);
        let rested = now + Duration::from_secs(2) + limits::AGENT_SERVER_REST;
        let drawn: BTreeSet<u64> = (0..30)
            .map(|chance| {
                choice.current = None;
                choice.pick(&all, rested, chance).unwrap().raft
            })
            .collect();
        assert_eq!(drawn.len(), 3, "servers whose failure is long ago are used again");
    }

    #[test]
    fn a_blocking_read_that_several_servers_held_did_not_fail_for_long() {
        let start = time::now();
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let mut streak = FailureStreak::default();
        let so_far: Vec<u64> = [(0, 3), (3, 8), (8, 8), (8, 9), (9, 15)]
            .map(|(asked, ended)| streak.record((at(asked), at(ended)), true).as_secs())
            .to_vec();
        assert_eq!(so_far, [0, 0, 0, 1, 0]);
        let mut streak = FailureStreak::default();
        let so_far = [(0, 3), (3, 8)]
            .map(|(asked, ended)| streak.record((at(asked), at(ended)), false).as_secs());
        assert_eq!(
            so_far,
            [3, 8],
            "a request that does not block makes no progress while it hangs"
        );
    }

    #[test]
    fn only_repeatable_requests_are_retried_after_an_unknown_outcome() {
        let (short, hold) = (Duration::from_secs(1), Duration::from_secs(7));
        for (repeatable, failure, failing_for, wanted) in [
            (true, Failure::NotApplied, short, true),
            (true, Failure::Unknown, short, true),
            (false, Failure::NotApplied, short, true),
            (false, Failure::Unknown, short, false),
            (true, Failure::Unknown, hold, false),
            (false, Failure::NotApplied, hold, false),
        ] {
            let retries = may_retry(repeatable, failure, failing_for, hold);
            assert_eq!(retries, wanted, "{repeatable} {failure:?} {failing_for:?}");
        }
    }

    #[test]
    fn only_living_servers_of_the_data_center_are_used() {
        let member = |name: &str, server_port, raft, status| Member {
            id: String::new(),
            name: name.to_owned(),
            address: "10.0.0.1".to_owned(),
            port: 8301,
            server_port,
            datacenter: "dc1".to_owned(),
            expect: 0,
            bootstrapped: false,
            tags: BTreeMap::new(),
            status,
            generation: 1,
            raft,
        };
        let elsewhere =
            Member { datacenter: "dc2".to_owned(), ..member("far", 8300, 9, MemberStatus::Alive) };
        let all = [
            member("server", 8300, 1, MemberStatus::Alive),
            member("agent", 0, 0, MemberStatus::Alive),
            member("failed", 8300, 3, MemberStatus::Failed),
            member("left", 8300, 4, MemberStatus::Left),
            member("leaving", 8300, 5, MemberStatus::Leaving),
            elsewhere,
        ];
        let found = targets(&all, "dc1");
        assert_eq!(found, [Target { raft: 1, address: "10.0.0.1:8300".to_owned() }]);
    }
}
