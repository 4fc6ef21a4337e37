//! Decides how long calls wait for an agent that doesn't answer.
//!
//! The limits count from the first call of an outage and not for each call. So an Engine with a hundred
//! containers is held up no longer than one with a single container.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::{Instant, timeout};

use super::agent::Probe;

/// How long an agent may take to restart or to start. Docker's own start is delayed by this at most.
const START_MAX: Duration = Duration::from_secs(20);
/// How long an agent that has started may take to open its socket. After that, it has no networks.
const OPEN_MAX: Duration = Duration::from_secs(3);
/// After how many failures an agent is not expected back. The first one may be a crash.
const FAILURES_MAX: u64 = 3;
const SYSTEMCTL_MAX: Duration = Duration::from_secs(2);

/// What systemd says about the agent's service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    /// It is stopped, masked or missing, and nobody has asked to start it.
    Off,
    Running,
    /// It starts or stops, or is about to. `failures` counts the restarts after a failure.
    Changing {
        failures: u64,
    },
    /// systemd doesn't answer.
    Unknown,
}

impl Service {
    pub(super) async fn ask() -> Self {
        let mut command = Command::new("systemctl");
        command.args(["show", "--property=ActiveState,Job,NRestarts", "portolan.service"]);
        match timeout(SYSTEMCTL_MAX, command.stdin(Stdio::null()).kill_on_drop(true).output()).await
        {
            Ok(Ok(output)) => Self::parse(&String::from_utf8_lossy(&output.stdout)),
            _ => Self::Unknown,
        }
    }

    fn parse(text: &str) -> Self {
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        let has_job = value("Job=").is_some_and(|job| !job.is_empty());
        let failures = value("NRestarts=").and_then(|count| count.parse().ok());
        match value("ActiveState=") {
            None => Self::Unknown,
            Some("inactive" | "failed") if !has_job => Self::Off,
            Some("active") if !has_job => Self::Running,
            Some(_) => Self::Changing { failures: failures.unwrap_or_default() },
        }
    }
}

/// The time since a call first had to wait for the agent.
#[derive(Debug, Default)]
pub(super) struct Outage {
    since: Option<Instant>,
    /// Since when the agent runs without a socket.
    closed_since: Option<Instant>,
    /// The lowest count of failures. `systemctl restart` sets it back to zero.
    failures_before: Option<u64>,
    /// Whether the log says that calls are refused.
    pub(super) is_reported: bool,
}

impl Outage {
    pub(super) fn has_begun(&self) -> bool {
        self.since.is_some() || self.is_reported
    }

    /// Whether a call that got no answer `now` waits for the agent.
    pub(super) fn is_worth_waiting(
        &mut self,
        probe: Probe,
        service: Service,
        now: Instant,
    ) -> bool {
        let is_closed = (service, probe) == (Service::Running, Probe::Refused);
        self.closed_since = is_closed.then(|| self.closed_since.unwrap_or(now));
        let is_expected = match service {
            Service::Off => {
                // The next start gets its full time.
                *self = Self { is_reported: self.is_reported, ..Self::default() };
                return false;
            }
            Service::Running => self.closed_since.is_none_or(|since| now - since < OPEN_MAX),
            Service::Changing { failures } => {
                let before = self.failures_before.map_or(failures, |before| before.min(failures));
                self.failures_before = Some(before);
                failures - before < FAILURES_MAX
            }
            Service::Unknown => true,
        };
        now - *self.since.get_or_insert(now) < START_MAX && is_expected
    }
}

#[cfg(test)]
mod tests {
    use super::Probe::{Refused, Unanswered};
    use super::Service::{Changing, Off, Running, Unknown};
    use super::*;

    #[test]
    fn the_state_of_the_service_is_read() {
        for (text, service) in [
            ("NRestarts=0\nActiveState=inactive\nJob=\n", Off),
            ("NRestarts=9\nActiveState=failed\nJob=\n", Off),
            ("NRestarts=0\nActiveState=inactive\nJob=71\n", Changing { failures: 0 }),
            ("NRestarts=4\nActiveState=activating\nJob=\n", Changing { failures: 4 }),
            ("NRestarts=1\nActiveState=active\nJob=\n", Running),
            ("", Unknown),
        ] {
            assert_eq!(Service::parse(text), service, "{text}");
        }
    }

    #[test]
    fn calls_wait_only_for_an_agent_that_is_on_its_way() {
        let after = |failures| Changing { failures };
        let outages: [&[(u64, Probe, Service, bool)]; 5] = [
            // It hangs while it starts, is stopped, and starts again.
            &[
                (0, Refused, after(0), true),
                (19, Refused, after(0), true),
                (20, Refused, after(0), false),
                (90, Refused, after(0), false),
                (91, Refused, Off, false),
                (200, Refused, after(0), true),
            ],
            // It fails again and again, and is then restarted by hand.
            &[
                (0, Refused, after(7), true),
                (1, Refused, after(9), true),
                (2, Refused, after(10), false),
                (9, Refused, after(0), true),
            ],
            // It starts without networks.
            &[
                (0, Refused, after(0), true),
                (5, Refused, Running, true),
                (8, Refused, Running, false),
            ],
            // It hangs while it runs.
            &[
                (0, Unanswered, Running, true),
                (9, Unanswered, Running, true),
                (20, Unanswered, Running, false),
            ],
            &[(0, Refused, Unknown, true), (20, Refused, Unknown, false)],
        ];
        let start = Instant::now();
        for steps in outages {
            let mut outage = Outage::default();
            for &(second, probe, service, waits) in steps {
                let now = start + Duration::from_secs(second);
                assert_eq!(
                    outage.is_worth_waiting(probe, service, now),
                    waits,
                    "{second} in {steps:?}"
                );
            }
        }
    }
}
