//! The lock workload. A session acquires a lock, uses the protected resource and releases the lock.
//! Some holders stall until their session has expired and then use the resource anyway, which
//! fencing tokens must prevent.

use std::time::Duration;

use tokio::time::sleep;

use crate::history::{Action, Answer, Outcome};

use super::driver::Driver;

/// The number of locks.
const LOCKS: u64 = 4;
/// A session's time to live, in milliseconds.
const TTL: u64 = 2_000;
/// A holder that stalls this long definitely loses its lock. Consul expires a session after twice
/// its TTL.
const STALL: Duration = Duration::from_millis(TTL * 2 + 1_500);
/// The percentage of holders that stall.
const STALL_PERCENT: u32 = 4;
/// The maximum number of times that a holder uses the resource.
const USES: u64 = 3;

/// Whether holders present fencing tokens to the resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fencing {
    Tokens,
    None,
}

/// The state of one client, including its session if it has one.
#[derive(Debug)]
pub(super) struct Holder {
    pub(super) fencing: Fencing,
    pub(super) session: Option<String>,
}

impl Holder {
    pub(super) fn new(fencing: Fencing) -> Self {
        Self { fencing, session: None }
    }

    pub(super) async fn step(&mut self, driver: &mut Driver) {
        let Some(session) = self.live_session(driver).await else { return };
        let key = format!("lock/{}", driver.below(LOCKS));
        let acquire = Action::Acquire { key: key.clone(), session: session.clone() };
        let token = match driver.act(acquire).await {
            Outcome::Ok(Answer::Acquired { token }) => token,
            Outcome::Ok(_) => None,
            Outcome::Failed { .. } | Outcome::Unknown { .. } => {
                // The session may hold the lock now. Abandon it, so that its expiry frees the lock.
                self.session = None;
                None
            }
        };
        let Some(token) = token else {
            return sleep(Duration::from_millis(5 + driver.below(20))).await;
        };
        self.hold(&key, token, &session, driver).await;
        match driver.act(Action::Release { key, session }).await {
            Outcome::Ok(Answer::Written { .. }) => {}
            Outcome::Ok(_) | Outcome::Failed { .. } | Outcome::Unknown { .. } => {
                self.session = None;
            }
        }
    }

    /// Returns the current session, which is renewed occasionally, or creates a new one.
    async fn live_session(&mut self, driver: &mut Driver) -> Option<String> {
        if let Some(session) = self.session.take() {
            if !driver.chance(20) {
                return self.session.insert(session).clone().into();
            }
            let renew = Action::Renew { session: session.clone() };
            if driver.try_act(renew).await == Some(Answer::Alive { alive: true }) {
                self.session = Some(session);
            }
            return self.session.clone();
        }
        if let Some(Answer::SessionCreated { session }) =
            driver.try_act(Action::CreateSession { ttl: TTL }).await
        {
            self.session = Some(session);
        }
        self.session.clone()
    }

    /// Uses the resource while the client believes that it holds the lock. A fenced use is a single
    /// moment at which the resource checks the token. An unfenced use lasts for the whole time.
    async fn hold(&self, key: &str, token: u64, session: &str, driver: &mut Driver) {
        let started = driver.state.now();
        if driver.chance(STALL_PERCENT) {
            sleep(STALL).await;
        }
        for _ in 0..=driver.below(USES) {
            if self.fencing == Fencing::Tokens {
                driver.use_fenced(Action::Use { key: key.to_owned(), token });
            }
            sleep(Duration::from_millis(driver.below(5))).await;
        }
        if self.fencing == Fencing::None {
            let (key, session) = (key.to_owned(), session.to_owned());
            driver.record_unfenced_use(started, Action::UseUnfenced { key, session });
        }
    }
}
