//! Limits how often a refused peer is logged, because such a peer tries again and again.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::limits::{LOGGED_REFUSALS_MAX, REFUSAL_LOG_INTERVAL};
use crate::time;

/// Stores which refusals were logged, and when. `C` is the cause of a refusal.
#[derive(Debug)]
pub struct RefusalLog<C> {
    logged: Mutex<BTreeMap<(String, C), Instant>>,
}

impl<C> Default for RefusalLog<C> {
    fn default() -> Self {
        Self { logged: Mutex::default() }
    }
}

impl<C: Ord> RefusalLog<C> {
    /// Whether to log this refusal. It is not logged if the same peer and cause were logged within
    /// the last hour.
    ///
    /// The number of refusals that are logged within an hour is limited. Otherwise an attacker
    /// could fill the log by sending from many forged addresses. The caller limits the length of
    /// the cause.
    pub fn should_log(&self, from: &str, cause: C) -> bool {
        let now = time::now();
        let mut logged = self.logged.lock();
        let key = (from.to_owned(), cause);
        if let Some(at) = logged.get(&key)
            && now.duration_since(*at) < REFUSAL_LOG_INTERVAL
        {
            return false;
        }
        if logged.len() >= LOGGED_REFUSALS_MAX {
            logged.retain(|_, at| now.duration_since(*at) < REFUSAL_LOG_INTERVAL);
        }
        if logged.len() >= LOGGED_REFUSALS_MAX {
            return false;
        }
        logged.insert(key, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::super::error::UnsealError;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn peer_is_logged_once_an_hour_for_each_cause() {
        let log = RefusalLog::default();
        assert!(log.should_log("10.0.0.1", UnsealError::WrongKey));
        assert!(!log.should_log("10.0.0.1", UnsealError::WrongKey));
        assert!(log.should_log("10.0.0.1", UnsealError::Plain));
        assert!(log.should_log("10.0.0.2", UnsealError::WrongKey));
        tokio::time::advance(REFUSAL_LOG_INTERVAL).await;
        assert!(log.should_log("10.0.0.1", UnsealError::WrongKey));
    }

    #[tokio::test(start_paused = true)]
    async fn number_of_logged_peers_is_limited() {
        let log = RefusalLog::default();
        let logged = (0..2 * LOGGED_REFUSALS_MAX)
            .filter(|at| log.should_log(&at.to_string(), UnsealError::WrongKey))
            .count();
        assert_eq!(logged, LOGGED_REFUSALS_MAX);
        tokio::time::advance(REFUSAL_LOG_INTERVAL).await;
        assert!(log.should_log("later", UnsealError::WrongKey));
        assert_eq!(log.logged.lock().len(), 1);
    }
}
