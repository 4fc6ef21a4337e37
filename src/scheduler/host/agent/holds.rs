//! Decides when the reason of a wait goes into a report, and into the log.
//!
//! Each step of an order is a short wait. To report them all would double the writes of a deployment, and `status` would
//! show problems that are none. So a reason is reported only when it has lasted.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::Duration;

use base::time;
use fleet_types::Status;
use fleet_types::reasons::Hold;
use tokio::time::Instant;

/// How long a container waits for the same thing until its report says so.
pub(super) const HOLD_GRACE: Duration = Duration::from_secs(3);

/// The waits of all containers, by project and then by name.
#[derive(Default)]
pub(super) struct Holds(BTreeMap<String, BTreeMap<String, Wait>>);

struct Wait {
    hold: Hold,
    shown_at: Instant,
    is_logged: bool,
}

impl Holds {
    /// Takes the reasons of short waits out of a new status. Returns when the next one will have lasted.
    pub(super) fn hide_short(&mut self, project: &str, status: &mut Status) -> Option<Instant> {
        let now = time::now();
        let mut earlier = self.0.remove(project).unwrap_or_default();
        let mut waits = BTreeMap::new();
        for (name, report) in &mut status.reports {
            let Some(hold) = report.hold.as_ref().and_then(|reason| reason.kind.clone()) else {
                continue;
            };
            let mut wait = match earlier.remove(name) {
                Some(wait) if is_same_wait(&wait.hold, &hold) => Wait { hold, ..wait },
                _ => Wait { hold, shown_at: now + HOLD_GRACE, is_logged: false },
            };

            if now < wait.shown_at {
                report.hold = None;
            } else if !wait.is_logged {
                log(project, name, &wait.hold);
                wait.is_logged = true;
            }
            waits.insert(name.clone(), wait);
        }

        let next = waits.values().map(|wait| wait.shown_at).filter(|at| now < *at).min();
        if !waits.is_empty() {
            self.0.insert(project.to_owned(), waits);
        }
        next
    }
}

/// Each call is a wait of its own. The details of other waits may change, as when the data of a standby is on its way to being open.
fn is_same_wait(earlier: &Hold, present: &Hold) -> bool {
    match (earlier, present) {
        (Hold::Call(earlier), Hold::Call(present)) => earlier == present,
        _ => discriminant(earlier) == discriminant(present),
    }
}

fn log(project: &str, name: &str, hold: &Hold) {
    // A large deployment has thousands of ordinary waits.
    if hold.is_ordinary() {
        tracing::debug!(project, name, reason = %hold, "a container waits");
    } else {
        tracing::warn!(project, name, reason = %hold, "this host holds the start of a container back");
    }
}
