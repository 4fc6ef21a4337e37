//! The agents that this member has refused lately. They are no members, so without this list nothing
//! but the log would show an operator that a host is missing.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use base::limits::{REFUSAL_CHARS_MAX, REFUSED_AGENTS_MAX};
use tokio::time::Instant;

/// How long a refusal is kept. By default, an agent tries again every 30 seconds.
const KEPT: Duration = Duration::from_secs(90);

/// The last refusal of each agent, the newest first.
#[derive(Debug, Default)]
pub(super) struct RefusedAgents(VecDeque<(SocketAddr, String, Instant)>);

impl RefusedAgents {
    pub(super) fn add(&mut self, address: SocketAddr, name: &str, why: &str, now: Instant) {
        self.remove(address);
        let text = format!("{name} ({}) is refused: {why}", address.ip());
        self.0.push_front((address, text.chars().take(2 * REFUSAL_CHARS_MAX).collect(), now));
        self.0.truncate(REFUSED_AGENTS_MAX);
    }

    pub(super) fn remove(&mut self, address: SocketAddr) {
        self.0.retain(|(known, ..)| *known != address);
    }

    /// A sentence about each agent.
    pub(super) fn recent(&self, now: Instant) -> Vec<String> {
        let recent = self.0.iter().filter(|(.., at)| now < *at + KEPT);
        recent.map(|(_, text, _)| text.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_limited_and_expire() {
        let (mut refused, now) = (RefusedAgents::default(), base::time::now());
        for host in (0..100).chain([99]) {
            refused.add(([10, 0, 0, host], 8301).into(), "h", "no", now);
        }
        let recent = refused.recent(now);
        assert_eq!(recent[..2], ["h (10.0.0.99) is refused: no", "h (10.0.0.98) is refused: no"]);
        assert_eq!((recent.len(), refused.recent(now + KEPT).len()), (REFUSED_AGENTS_MAX, 0));
    }
}
