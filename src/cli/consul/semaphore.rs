//! The semaphore of `lock -n`, which at most `n` sessions hold at a time. It uses the same keys as
//! Consul, so that clients of both programs exclude each other.
//!
//! Each contender, a client that holds or wants a slot, has its own key, `<prefix>/<session>`. The
//! contender's session holds this key, and the key is deleted with the session. The key
//! `<prefix>/.lock` lists the holders and is changed only by check-and-set. A holder without a
//! contender key has died, and its slot is free.
//!
//! Source: Consul, Go API, "Semaphore".

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cli_base::path::ApiPath;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::key_lock::{KeyLock, Pair, WAIT, join_key};

/// The flags of keys that belong to semaphores, as in Consul.
const SEMAPHORE_FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;

/// A semaphore, and the session that acquires one of its slots.
pub(super) struct Semaphore {
    /// The key that lists the holders, and the session.
    lock: KeyLock,
    /// The prefix, without slashes at its ends.
    prefix: String,
    /// Maximum number of holders, above 0.
    limit: i64,
}

/// The value of the key `.lock`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Slots {
    #[serde(default)]
    limit: i64,
    /// The sessions that hold a slot. The values of the map have no meaning. In JSON, null stands
    /// for an empty map.
    #[serde(default, deserialize_with = "empty_if_null")]
    holders: BTreeMap<String, bool>,
}

/// The state of the semaphore at one index.
struct Status {
    slots: Slots,
    /// The index of the key `.lock`; 0 if the key does not exist.
    modify_index: u64,
    /// The sessions with a contender key.
    alive: BTreeSet<String>,
    /// The index of the prefix.
    index: u64,
}

fn empty_if_null<'de, D: serde::Deserializer<'de>>(
    from: D,
) -> Result<BTreeMap<String, bool>, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

impl Slots {
    /// Parses the key `.lock`. If this key is missing or empty, all slots are free.
    fn of(pair: Option<&Pair>, limit: i64) -> Result<Self> {
        if pair.is_some_and(|pair| pair.flags != SEMAPHORE_FLAGS) {
            bail!("Existing key does not match semaphore use");
        }
        let Some(value) = pair.and_then(|pair| pair.value.as_deref()) else {
            return Ok(Self { limit, holders: BTreeMap::new() });
        };
        let value = BASE64_STANDARD.decode(value).context("lock decoding failed")?;
        serde_json::from_slice(&value).context("lock decoding failed")
    }
}

impl Status {
    /// Removes the holders whose session has ended.
    fn prune(&mut self) {
        self.slots.holders.retain(|session, _| self.alive.contains(session));
    }
}

impl Semaphore {
    /// A semaphore with `limit` slots. `lock` names the key that lists the holders.
    pub(super) fn new(lock: KeyLock, prefix: &str, limit: i64) -> Self {
        Self { lock, prefix: prefix.trim_matches('/').to_owned(), limit }
    }

    /// The key that lists the holders, and the session.
    pub(super) fn lock(&self) -> &KeyLock {
        &self.lock
    }

    /// Acquires a slot. Returns false if no slot was acquired within `timeout`. A `timeout` of zero
    /// means no limit.
    ///
    /// # Errors
    ///
    /// If the key does not belong to a semaphore, if the semaphore has another limit, or if the
    /// session has ended.
    pub(super) async fn acquire(&self, timeout: Duration) -> Result<bool> {
        let deadline = (!timeout.is_zero()).then(|| Instant::now() + timeout);
        let left = || deadline.map_or(WAIT, |deadline| deadline - Instant::now());
        let session = &self.lock.session;
        self.contend().await.context("failed to make contender entry")?;
        let limit = usize::try_from(self.limit).unwrap_or(usize::MAX);
        let mut index = 0;
        loop {
            let mut status = self.status(index, WAIT.min(left())).await?;
            let (stored, wanted) = (status.slots.limit, self.limit);
            if stored != wanted {
                bail!("semaphore limit conflict (lock: {stored}, local: {wanted})");
            }
            if !status.alive.contains(session) {
                bail!("the contender entry is gone");
            }
            status.prune();
            let full = status.slots.holders.len() >= limit;
            if !full {
                status.slots.holders.insert(session.clone(), true);
                let swapped = self.swap(&status).await;
                if swapped.context("failed to update lock")? {
                    return Ok(true);
                }
            }
            if left().is_zero() {
                return Ok(false);
            }
            // If a slot was free, another contender was faster. Then read the status again without
            // waiting.
            index = if full && status.index >= index { status.index } else { 0 };
        }
    }

    /// Releases the slot if this session still holds it, and deletes the contender key.
    pub(super) async fn release(&self) -> Result<()> {
        let session = &self.lock.session;
        loop {
            let mut status = self.status(0, WAIT).await?;
            let held = status.slots.holders.remove(session);
            if held.is_none() || self.swap(&status).await.context("failed to update lock")? {
                break;
            }
        }
        self.lock.api.delete(self.contender_path(), &[]).await.map(drop)
    }

    /// Deletes the key `.lock`, unless another session holds a slot. Returns false if the key still
    /// exists.
    pub(super) async fn clean_up(&self) -> Result<bool> {
        let mut status = self.status(0, WAIT).await?;
        if status.modify_index == 0 {
            return Ok(true);
        }
        status.prune();
        if !status.slots.holders.is_empty() {
            return Ok(false);
        }
        let index = status.modify_index.to_string();
        let deleted = self.lock.api.delete(self.lock.path(), &[("cas", &index)]).await;
        deleted.and_then(|answer| answer.flag()).context("failed to remove semaphore")
    }

    /// Waits until this session no longer holds its slot, and returns the reason.
    pub(super) async fn watch(&self) -> String {
        let session = &self.lock.session;
        let held = async |after| {
            let (pairs, at) = self.pairs(after, WAIT).await?;
            // If `.lock` cannot be parsed, other clients cannot read that this session holds a
            // slot. So the slot is lost.
            let held = self.parse(&pairs, at).is_ok_and(|status| {
                status.slots.holders.contains_key(session) && status.alive.contains(session)
            });
            Ok((held, at))
        };
        self.lock.watch(held, "the session no longer holds its slot").await
    }

    /// Creates the contender key.
    async fn contend(&self) -> Result<()> {
        let (session, flags) = (self.lock.session.as_str(), SEMAPHORE_FLAGS.to_string());
        let query = [("flags", flags.as_str()), ("acquire", session)];
        if !self.lock.api.put(self.contender_path(), &query, Vec::new()).await?.flag()? {
            bail!("<nil>"); // as Consul, which prints an error that is nil
        }
        Ok(())
    }

    /// Writes the slots, unless another client has changed them since they were read. Returns false
    /// if the slots were not written.
    async fn swap(&self, status: &Status) -> Result<bool> {
        let (flags, index) = (SEMAPHORE_FLAGS.to_string(), status.modify_index.to_string());
        let query = [("flags", flags.as_str()), ("cas", index.as_str())];
        let body = serde_json::to_vec(&status.slots)?;
        self.lock.api.put(self.lock.path(), &query, body).await?.flag()
    }

    /// The path of the contender key.
    fn contender_path(&self) -> ApiPath {
        ApiPath::named("kv/", &join_key(&self.prefix, &self.lock.session))
    }

    /// Reads the status. If `after` is not 0, first waits for a change after this index, for at
    /// most `wait`.
    async fn status(&self, after: u64, wait: Duration) -> Result<Status> {
        let (pairs, at) = self.pairs(after, wait).await.context("failed to read prefix")?;
        self.parse(&pairs, at)
    }

    /// Reads the key `.lock` and the contender keys.
    async fn pairs(&self, after: u64, wait: Duration) -> Result<(Vec<Pair>, u64)> {
        self.lock.read(&join_key(&self.prefix, ""), &[("recurse", "")], after, wait).await
    }

    /// Creates the status from the key `.lock` and the contender keys.
    fn parse(&self, pairs: &[Pair], index: u64) -> Result<Status> {
        let lock = pairs.iter().find(|pair| pair.key == self.lock.key);
        let slots = Slots::of(lock, self.limit)?;
        let modify_index = lock.map_or(0, |pair| pair.modify_index);
        let sessions = pairs.iter().map(|pair| &pair.session);
        let alive = sessions.filter(|session| !session.is_empty()).cloned().collect();
        Ok(Status { slots, modify_index, alive, index })
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;

    use super::{SEMAPHORE_FLAGS, Slots};
    use crate::table::COMMANDS;

    const CREATED: (u16, &str) = (200, r#"{"ID":"s"}"#);
    const YES: (u16, &str) = (200, "true");

    /// The answer to a request for all keys: `.lock` with this value, and the contender keys of
    /// these sessions.
    fn listing(value: &str, flags: u64, alive: &[&str]) -> String {
        let value = BASE64_STANDARD.encode(value);
        let lock =
            format!(r#"{{"Key":"p/.lock","Flags":{flags},"Value":"{value}","ModifyIndex":5}}"#);
        let keys = alive.iter().map(|session| {
            format!(r#"{{"Key":"p/{session}","Session":"{session}","Value":null}}"#)
        });
        format!("[{}]", std::iter::once(lock).chain(keys).collect::<Vec<_>>().join(","))
    }

    #[test]
    fn keys_of_other_uses_are_not_changed() {
        let free = r#"{"Limit":2,"Holders":{}}"#;
        let rows = [
            (free, 0, &["s"], "Existing key does not match semaphore use"),
            (
                r#"{"Limit":3,"Holders":{}}"#,
                SEMAPHORE_FLAGS,
                &["s"],
                "semaphore limit conflict (lock: 3, local: 2)",
            ),
            ("{}", SEMAPHORE_FLAGS, &["s"], "semaphore limit conflict (lock: 0, local: 2)"),
            (
                "x",
                SEMAPHORE_FLAGS,
                &["s"],
                "lock decoding failed: expected value at line 1 column 1",
            ),
            (free, SEMAPHORE_FLAGS, &["t"], "the contender entry is gone"),
        ];
        for (value, flags, alive, expected) in rows {
            let status = listing(value, flags, alive);
            let answers = [CREATED, YES, (200, status.as_str()), YES];
            let (code, _, err, requests) =
                COMMANDS.run_with(&["lock", "-n=2", "p", "true"], &answers);
            assert_eq!((code, err), (1, format!("Lock acquisition failed: {expected}\n")));
            assert_eq!(requests.last().unwrap(), "PUT /v1/session/destroy/s", "{expected}");
        }
        let (code, _, err, _) =
            COMMANDS.run_with(&["lock", "-n=2", "p", "true"], &[CREATED, (200, "false"), YES]);
        let expected = "Lock acquisition failed: failed to make contender entry: <nil>\n";
        assert_eq!((code, err.as_str()), (1, expected));
    }

    #[test]
    fn acquire_times_out_while_all_slots_are_held() {
        let held = r#"{"Limit":2,"Holders":{"a":true,"b":true}}"#;
        let held = listing(held, SEMAPHORE_FLAGS, &["a", "b", "s"]);
        let answers = [CREATED, YES, (200, held.as_str()), YES];
        let (code, _, err, _) =
            COMMANDS.run_with(&["lock", "-n=2", "-timeout=1ns", "p", "true"], &answers);
        let expected = "Shutdown triggered or timeout during lock acquisition\n";
        assert_eq!((code, err.as_str()), (1, expected));
    }

    #[test]
    fn slot_of_an_ended_session_is_acquired_and_released() {
        let full = r#"{"Limit":2,"Holders":{"a":true,"dead":true}}"#;
        let full = listing(full, SEMAPHORE_FLAGS, &["a", "s"]);
        let mine = r#"{"Limit":2,"Holders":{"a":true,"s":true}}"#;
        let mine = listing(mine, SEMAPHORE_FLAGS, &["a", "s"]);
        let last = listing(r#"{"Limit":2,"Holders":{"a":true}}"#, SEMAPHORE_FLAGS, &[]);
        let answers = [
            CREATED,
            YES,
            (200, full.as_str()),
            // Another contender was faster, so the keys are read again.
            (200, "false"),
            (200, full.as_str()),
            YES,
            (200, mine.as_str()),
            YES,
            YES,
            (200, last.as_str()),
            YES,
            YES,
        ];
        let line =
            ["lock", "-n=2", "-verbose", "-name=n", "-shell=false", "/p/", "no-such-program"];
        let (code, out, err, requests) = COMMANDS.run_with(&line, &answers);
        let expected = "Error starting handler: exec: \"no-such-program\": \
                    executable file not found in $PATH\n";
        assert_eq!((code, err.as_str()), (0, expected));
        let steps = [
            "Setting up semaphore (limit 2) at prefix: p/",
            "Attempting lock acquisition",
            "Starting handler",
            "Child terminated, releasing lock",
            "Cleanup succeeded",
        ];
        assert_eq!(out.lines().collect::<Vec<_>>(), steps);
        let flags = "flags=16210313421097356768";
        let look = "GET /v1/kv/p/?recurse&consistent".to_owned();
        let swap = |value: &str| format!("PUT /v1/kv/p/.lock?{flags}&cas=5 {value}");
        let taken = swap(r#"{"Limit":2,"Holders":{"a":true,"s":true}}"#);
        assert_eq!(
            requests,
            [
                r#"PUT /v1/session/create {"Name":"n","TTL":"15s","Behavior":"delete"}"#.to_owned(),
                format!("PUT /v1/kv/p/s?{flags}&acquire=s"),
                look.clone(),
                taken.clone(),
                look.clone(),
                taken,
                look.clone(),
                swap(r#"{"Limit":2,"Holders":{"a":true}}"#),
                "DELETE /v1/kv/p/s".to_owned(),
                look,
                "DELETE /v1/kv/p/.lock?cas=5".to_owned(),
                "PUT /v1/session/destroy/s".to_owned(),
            ]
        );
    }

    #[test]
    fn losing_the_slot_stops_the_child() {
        let free = r#"[{"Key":"p/s","Session":"s"}]"#;
        let held = r#"{"Limit":2,"Holders":{"a":true,"s":true}}"#;
        let others = r#"{"Limit":2,"Holders":{"a":true}}"#;
        // The session is not listed, its contender key is gone, or `.lock` does not belong to a
        // semaphore.
        let losses = [
            listing(others, SEMAPHORE_FLAGS, &["a", "s"]),
            listing(held, SEMAPHORE_FLAGS, &["a"]),
            listing(held, 0, &["a", "s"]),
        ];
        let other = listing(others, SEMAPHORE_FLAGS, &["a"]);
        let held = listing(held, SEMAPHORE_FLAGS, &["a", "s"]);
        for lost in losses {
            let other = (200, other.as_str());
            let answers = [
                CREATED,
                YES,
                (200, free),
                YES,
                (200, held.as_str()),
                (200, lost.as_str()),
                // There is no slot to release, and the other session still holds its slot.
                other,
                YES,
                other,
                YES,
            ];
            let line = ["lock", "-n=2", "-verbose", "p", "exec sleep 60"];
            let (code, out, err, requests) = COMMANDS.run_with(&line, &answers);
            assert_eq!((code, err.as_str()), (0, "Error running handler: signal: terminated\n"));
            assert!(
                out.contains("Lock lost, killing child: the session no longer holds its slot\n"),
                "{out}"
            );
            assert!(out.ends_with("Cleanup aborted, lock in use\n"), "{out}");
            assert_eq!(requests[5], "GET /v1/kv/p/?recurse&consistent&index=7&wait=15000ms");
        }
    }

    #[test]
    fn empty_holders_have_consuls_form() {
        let slots = Slots::of(None, 2).unwrap();
        assert_eq!(serde_json::to_string(&slots).unwrap(), r#"{"Limit":2,"Holders":{}}"#);
        // Consul's own client panics when it reads this value.
        let null = serde_json::from_str::<Slots>(r#"{"Limit":2,"Holders":null}"#).unwrap();
        assert_eq!(null, slots);
    }
}
