//! The loop of `cluster upgrade` and `cluster reboot`: one host at a time, while the cluster can spare it.

use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::{Instant, sleep};

use super::cluster::Member;
use super::dialog::Dialog;
use super::host::Host;
use super::readiness::{Expectation, Observation};

const PAUSE: Duration = Duration::from_secs(1);
/// How long a wait lasts before its reason is printed.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// The servers come first, because agents may need their new features. The leader is the last server, so that there is one election.
pub(super) fn turn(member: &Member) -> (bool, bool) {
    (!member.is_server(), member.raft.as_deref() == Some("leader"))
}

/// Waits for the cluster, and says why.
#[derive(Clone, Copy)]
pub(super) struct Waiter<'d, 'a, 'b> {
    pub(super) dialog: &'d Dialog<'a, 'b>,
    pub(super) timeout: Duration,
}

impl Waiter<'_, '_, '_> {
    /// Waits until the cluster is whole, and reports the problems that it has already.
    pub(super) async fn begin(self, server: &mut Host) -> Result<Observation> {
        let before = self.until_ready(server, &Expectation::default()).await;
        let before = before.context("No host was changed")?;
        for problem in &before.problems {
            self.dialog
                .print(format_args!("WARNING  the cluster has a problem already: {problem}"))?;
        }
        Ok(before)
    }

    /// Waits until the cluster can spare a host.
    pub(super) async fn until_ready(
        self,
        server: &mut Host,
        expected: &Expectation,
    ) -> Result<Observation> {
        let check = async |server: &mut Host| {
            let observation = Observation::read(server).await?;
            observation.check(expected)?;
            Ok(observation)
        };
        self.until(server, check).await
    }

    /// Repeats a check until it passes. Its error is the reason for the wait.
    pub(super) async fn until<T>(
        self,
        server: &mut Host,
        check: impl AsyncFn(&mut Host) -> Result<T>,
    ) -> Result<T> {
        let began = Instant::now();
        let mut shown = String::new();
        loop {
            let checked = check(server).await;
            let Err(error) = &checked else { return checked };

            // An agent comes back, but a lost connection doesn't.
            if began.elapsed() >= self.timeout || server.shell.define("true").await.is_err() {
                return checked.context("The step \"wait for the cluster\" has failed");
            }
            let reason = format!("{error:#}");
            if began.elapsed() > QUIET_TIME && reason != shown {
                let seconds = self.timeout.saturating_sub(began.elapsed()).as_secs();
                self.dialog
                    .print(format_args!("Waiting for up to {seconds} s, because {reason}"))?;
                shown = reason;
            }
            sleep(PAUSE).await;
        }
    }
}
