//! A lock on a key. The command `lock` acquires it with a session, keeps the session alive, and
//! notices when the lock is lost.

use std::time::Duration;

use anyhow::{Result, bail};
use cli_base::api::{Api, Query};
use cli_base::known_error::KnownError;
use cli_base::path::ApiPath;
use reqwest::Method;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

/// The flags of keys that are locks, as in Consul. A key with other flags is not overwritten.
const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;

/// The session's TTL: the session ends this long after its last renewal.
pub(super) const SESSION_TTL: Duration = Duration::from_secs(15);

/// The pause between two renewals.
const RENEW_EVERY: Duration = Duration::from_millis(7500);

/// Maximum wait of one blocking query.
pub(super) const WAIT: Duration = Duration::from_secs(15);

/// The pause before another attempt, after a failure and while the lock delay of the last holder
/// lasts.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The fields of a key that locks need.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Pair {
    pub(super) key: String,
    #[serde(default)]
    pub(super) flags: u64,
    #[serde(default)]
    pub(super) session: String,
    /// The value in base64; `None` if it is empty.
    #[serde(default)]
    pub(super) value: Option<String>,
    #[serde(default)]
    pub(super) modify_index: u64,
}

/// The key of a lock and the session that acquires it.
pub(super) struct KeyLock {
    pub(super) api: Api,
    pub(super) key: String,
    pub(super) session: String,
    /// How many times in a row reading the key may fail before the lock counts as lost.
    pub(super) monitor_retry: u32,
}

/// Joins a prefix and a name into a key. Consul removes empty, `.` and `..` parts of the prefix.
/// This program must use the same key, because only clients with the same key exclude each other.
///
/// Source: Go standard library, `path.Join`.
pub(super) fn join_key(prefix: &str, name: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in prefix.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.push(name);
    parts.join("/")
}

impl KeyLock {
    /// Acquires the lock. Returns false if the lock was not acquired within `timeout`. A `timeout`
    /// of zero means no limit.
    pub(super) async fn acquire(&self, timeout: Duration) -> Result<bool> {
        let deadline = (!timeout.is_zero()).then(|| Instant::now() + timeout);
        let left = || deadline.map_or(WAIT, |deadline| deadline - Instant::now());
        let mut index = 0;
        loop {
            let wait = WAIT.min(left());
            let (pair, at) = self.read_key(index, wait).await?;
            if pair.as_ref().is_some_and(|pair| pair.flags != LOCK_FLAGS) {
                bail!("Existing key does not match lock use");
            }
            let free =
                pair.is_none_or(|pair| pair.session.is_empty() || pair.session == self.session);
            if free && self.write("acquire").await? {
                return Ok(true);
            }
            if left().is_zero() {
                return Ok(false);
            }
            // The key is free, but could not be acquired: the lock delay of its last holder has not
            // ended.
            if free {
                sleep(RETRY_PAUSE.min(left())).await;
            }
            index = if free || at < index { 0 } else { at };
        }
    }

    pub(super) async fn release(&self) -> Result<()> {
        self.write("release").await.map(drop)
    }

    /// Deletes the key, unless another session holds it. Returns false if the key still exists.
    pub(super) async fn clean_up(&self) -> Result<bool> {
        let (pair, _) = self.read_key(0, WAIT).await?;
        let Some(pair) = pair else { return Ok(true) };
        if pair.flags != LOCK_FLAGS {
            bail!("Existing key does not match lock use");
        }
        if !pair.session.is_empty() {
            return Ok(false);
        }
        let index = pair.modify_index.to_string();
        self.api.delete(self.path(), &[("cas", &index)]).await?.flag()
    }

    /// Writes the key. `verb` is `acquire` or `release`.
    async fn write(&self, verb: &str) -> Result<bool> {
        let flags = LOCK_FLAGS.to_string();
        let query = [("flags", flags.as_str()), (verb, self.session.as_str())];
        self.api.put(self.path(), &query, Vec::new()).await?.flag()
    }

    /// The path of the key in the HTTP API.
    pub(super) fn path(&self) -> ApiPath {
        ApiPath::named("kv/", &self.key)
    }

    /// Reads the key and its index. If `after` is not 0, first waits for a change after this index,
    /// for at most `wait`.
    async fn read_key(&self, after: u64, wait: Duration) -> Result<(Option<Pair>, u64)> {
        let (mut pairs, at) = self.read(&self.key, &[], after, wait).await?;
        Ok((pairs.pop(), at))
    }

    /// Reads a key and its index. If `more` contains `recurse`, reads all keys with this prefix. If
    /// `after` is not 0, first waits for a change after this index, for at most `wait`.
    pub(super) async fn read(
        &self,
        key: &str,
        more: Query<'_>,
        after: u64,
        wait: Duration,
    ) -> Result<(Vec<Pair>, u64)> {
        // The server would replace a wait of 0 with a wait of several minutes.
        let (after, wait) = (after.to_string(), format!("{}ms", wait.as_millis().max(1)));
        let mut query = more.to_vec();
        query.push(("consistent", ""));
        if after != "0" {
            query.extend([("index", after.as_str()), ("wait", wait.as_str())]);
        }
        let path = ApiPath::named("kv/", key);
        let answer = self.api.send(Method::GET, path, &query, Vec::new()).await?;
        let index = answer.index.unwrap_or_default();
        if answer.is_no_key() {
            return Ok((Vec::new(), index));
        }
        Ok((answer.expect_ok()?.stored()?, index))
    }

    /// Waits until the session no longer holds the key, and returns the reason.
    pub(super) async fn watch_key(&self) -> String {
        let held = async |after| {
            let (pair, at) = self.read_key(after, WAIT).await?;
            Ok((pair.is_some_and(|pair| pair.session == self.session), at))
        };
        self.watch(held, "the session no longer holds the key").await
    }

    /// Calls `held` repeatedly until `held` returns false or fails too often. Returns `lost` or the
    /// text of the last error.
    ///
    /// `held` receives the index of the previous answer, and waits for a change after this index.
    /// It returns whether the session holds the lock, and the new index.
    pub(super) async fn watch(
        &self,
        held: impl AsyncFn(u64) -> Result<(bool, u64)>,
        lost: &str,
    ) -> String {
        let (mut index, mut failures) = (0, 0);
        loop {
            match held(index).await {
                Ok((true, at)) => {
                    failures = 0;
                    index = if at < index { 0 } else { at };
                }
                Ok((false, _)) => return lost.to_owned(),
                Err(_) if failures < self.monitor_retry => {
                    failures += 1;
                    sleep(RETRY_PAUSE).await;
                }
                Err(error) => return format!("{error:#}"),
            }
        }
    }

    /// Renews the session at regular intervals. Returns the reason when the session has ended. The
    /// session also counts as ended if it could not be renewed in time.
    pub(super) async fn keep_session(&self) -> String {
        let mut renewed = Instant::now();
        let mut pause = RENEW_EVERY;
        loop {
            sleep(pause).await;
            let sent = Instant::now();
            let path = ApiPath::named("session/renew/", &self.session);
            let left = SESSION_TTL.saturating_sub(renewed.elapsed());
            let answer = self.api.send(Method::PUT, path, &[], Vec::new());
            match tokio::time::timeout(left, answer).await {
                Ok(Ok(answer)) if answer.status == 200 => {
                    renewed = sent;
                    pause = RENEW_EVERY;
                }
                Ok(Ok(answer)) if answer.known_error() == Some(KnownError::NoSession) => {
                    return "the session has ended".to_owned();
                }
                _ if renewed.elapsed() >= SESSION_TTL => {
                    return "the session could not be renewed".to_owned();
                }
                _ => pause = RETRY_PAUSE,
            }
        }
    }
}
