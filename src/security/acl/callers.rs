//! Remembers which callers send what, so that `portolan secure -acl` can show which of them are or would be
//! refused.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use base::limits::CALLERS_SEEN_MAX;
use base::time;
use client::Secret;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

/// Maximum length of a text that a caller has chosen, in characters.
const TEXT_CHARS_MAX: usize = 60;

/// One request.
#[derive(Clone, Copy, Debug)]
pub struct Sighting<'a> {
    /// The caller's address.
    pub address: IpAddr,
    /// Its header `User-Agent`.
    pub program: &'a [u8],
    /// The method.
    pub method: &'a str,
    /// The path of the route.
    pub route: &'a str,
    /// The rest of the path, unless that may be a secret.
    pub rest: &'a str,
    /// The token, if the request or the agent has one.
    pub token: Option<&'a str>,
}

/// The requests of one caller to one route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Seen {
    /// The caller's address.
    pub address: String,
    /// Its header `User-Agent`.
    pub program: String,
    /// The method and the path of the first one.
    pub request: String,
    /// Whether they had a token that the servers don't know. Otherwise they had none.
    pub has_unknown_token: bool,
    /// How many there were.
    pub count: u64,
    /// The seconds since the last one.
    pub age: u64,
}

impl Seen {
    /// The prefix of the answers to a survey, for a [`client::Collection`].
    pub const PREFIX: &str = "acl/seen/";
}

#[derive(Debug)]
struct Kind {
    seen: Seen,
    token: Option<Secret>,
    count: AtomicU64,
    /// In seconds since 1970.
    last: AtomicU64,
}

/// The kinds of requests that an agent has seen last.
#[derive(Debug, Default)]
pub(super) struct Callers {
    hasher: RandomState,
    kinds: RwLock<HashMap<u64, Kind>>,
}

impl Callers {
    pub(super) fn note(&self, it: Sighting<'_>) {
        let key = self.hasher.hash_one((it.address, it.program, it.method, it.route, it.token));
        let now = time::wall_seconds();
        if let Some(kind) = self.kinds.read().get(&key) {
            kind.count.fetch_add(1, Ordering::Relaxed);
            kind.last.store(now, Ordering::Relaxed);
            return;
        }
        let short = |text: &str| text.chars().take(TEXT_CHARS_MAX).collect::<String>();
        let seen = Seen {
            address: it.address.to_canonical().to_string(),
            program: short(&String::from_utf8_lossy(it.program)),
            request: format!("{} {}{}", it.method, it.route, short(it.rest)),
            ..Seen::default()
        };
        let token = it.token.map(|token| Secret(token.to_owned()));
        let mut kinds = self.kinds.write();
        if kinds.len() >= CALLERS_SEEN_MAX {
            // Callers with a token go first, because most tokens are right.
            let worth = |kind: &Kind| (kind.token.is_none(), kind.last.load(Ordering::Relaxed));
            let least = kinds.iter().min_by_key(|(_, kind)| worth(kind)).map(|(key, _)| *key);
            least.map(|key| kinds.remove(&key));
        }
        kinds
            .insert(key, Kind { seen, token, count: AtomicU64::new(1), last: AtomicU64::new(now) });
    }

    /// All kinds with their tokens, the latest first.
    pub(super) fn all(&self) -> Vec<(Seen, Option<Secret>)> {
        let (now, kinds) = (time::wall_seconds(), self.kinds.read());
        let shown = kinds.values().map(|kind| {
            let count = kind.count.load(Ordering::Relaxed);
            let age = now.saturating_sub(kind.last.load(Ordering::Relaxed));
            let has_unknown_token = kind.token.is_some();
            (Seen { has_unknown_token, count, age, ..kind.seen.clone() }, kind.token.clone())
        });
        let mut shown: Vec<_> = shown.collect();
        shown.sort_by(|(one, _), (other, _)| {
            (one.age, &one.request).cmp(&(other.age, &other.request))
        });
        shown
    }
}
