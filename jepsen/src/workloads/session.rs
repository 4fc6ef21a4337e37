//! The session workload. Clients create and renew sessions, then destroy them or let them expire,
//! and keep checking whether they are alive.

use std::time::Duration;

use tokio::time::sleep;

use crate::history::{Action, Answer};

use super::driver::Driver;

/// A session's time to live, in milliseconds.
const TTL: u64 = 2_000;
/// How long an abandoned session is polled. It covers twice the TTL, an election and a margin.
const EXPIRY_WAIT: Duration = Duration::from_secs(12);
/// The time between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// A session is renewed fewer times than this before it ends.
const RENEWALS: u64 = 6;

/// Takes one session from its creation to its end.
pub(super) async fn step(driver: &mut Driver) {
    let created = driver.try_act(Action::CreateSession { ttl: TTL }).await;
    let Some(Answer::SessionCreated { session }) = created else { return };
    for _ in 0..driver.below(RENEWALS) {
        sleep(Duration::from_millis(TTL / 4 + driver.below(TTL / 2))).await;
        let info = Action::SessionInfo { session: session.clone() };
        driver.try_act(info).await;
        let renew = Action::Renew { session: session.clone() };
        if driver.try_act(renew).await == Some(Answer::Alive { alive: false }) {
            return;
        }
        if !driver.state.is_running() {
            return;
        }
    }
    if driver.chance(40) {
        driver.try_act(Action::DestroySession { session: session.clone() }).await;
        for action in [
            Action::SessionInfo { session: session.clone() },
            Action::Renew { session: session.clone() },
        ] {
            driver.try_act(action).await;
        }
        return;
    }
    let deadline = tokio::time::Instant::now() + EXPIRY_WAIT;
    while tokio::time::Instant::now() < deadline && driver.state.is_running() {
        let info = Action::SessionInfo { session: session.clone() };
        if driver.try_act(info).await == Some(Answer::Alive { alive: false }) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}
