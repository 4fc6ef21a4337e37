//! Carries out `start_join_wan` and `retry_join_wan`.
//!
//! As in Consul, one address that answers satisfies an option. The others are still tried, because the first
//! is often a server of the own datacenter. A join needs a leader on both sides, so it runs after the start.

use std::time::Duration;

use config::WanOptions;
use datacenters::{Datacenters, LinkError, Refusal};
use futures::future::{join_all, try_join};

use crate::NodeError;

/// After one address has answered, the pause for the others grows up to this time.
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// Returns when all addresses are joined, or with the reason why the server has to stop.
pub(super) async fn join(links: &Datacenters, wan: &WanOptions) -> Result<(), NodeError> {
    let pause = wan.retry_interval;
    let start = Joining { links, option: "start_join_wan", attempts_max: 1, pause };
    let retry = Joining { option: "retry_join_wan", attempts_max: wan.retry_max, ..start };
    try_join(start.run(&wan.start_join), retry.run(&wan.retry_join)).await.map(drop)
}

struct Joining<'a> {
    links: &'a Datacenters,
    option: &'static str,
    /// How often an address may fail; 0 for no limit.
    attempts_max: u64,
    pause: Duration,
}

struct Target {
    address: String,
    is_done: bool,
    failures: u64,
    last_error: String,
}

impl Joining<'_> {
    async fn run(&self, addresses: &[String]) -> Result<(), NodeError> {
        let target =
            |address| Target { address, is_done: false, failures: 0, last_error: String::new() };
        let mut targets: Vec<_> = addresses.iter().cloned().map(target).collect();
        let mut pause = self.pause;
        loop {
            let attempts: Vec<_> = targets.iter_mut().map(|target| self.attempt(target)).collect();
            join_all(attempts).await;
            let is_satisfied = targets.is_empty() || targets.iter().any(|target| target.is_done);
            if !targets.iter().any(|target| self.is_open(target)) {
                return if is_satisfied { Ok(()) } else { Err(self.failure(targets)) };
            }
            tokio::time::sleep(pause).await;
            if is_satisfied {
                pause = (pause * 2).min(PAUSE_MAX).max(self.pause);
            }
        }
    }

    fn is_open(&self, target: &Target) -> bool {
        !target.is_done && (self.attempts_max == 0 || target.failures < self.attempts_max)
    }

    async fn attempt(&self, target: &mut Target) {
        if !self.is_open(target) {
            return;
        }
        let Err(error) = self.links.retry_join(&target.address).await else {
            target.is_done = true;
            return;
        };
        match &error {
            // An administrator of the other datacenter must not be able to stop this server.
            LinkError::Refused(Refusal::Unlinked) => target.is_done = true,
            // Neither an election nor a rolling upgrade is a failure of the address.
            LinkError::OldServers | LinkError::Refused(Refusal::Version) => {}
            error => target.failures += u64::from(!error.is_transient()),
        }
        let error = error.to_string();
        if error != target.last_error {
            tracing::warn!(address = target.address, "{} has failed: {error}", self.option);
            target.last_error = error;
        }
    }

    fn failure(&self, targets: Vec<Target>) -> NodeError {
        let causes: Vec<_> = targets.into_iter().map(|target| target.last_error).collect();
        NodeError::Alone(format!(
            "no address of {} could be joined: {}",
            self.option,
            causes.join("; ")
        ))
    }
}
