//! How the copying goes. The leader stores that when it changes, so that each server can report it.

use base::model::{ACL_PREFIX, Index, KvOp, KvVerb};
use client::{Record as _, Secret};
use serde::{Deserialize, Serialize};

use super::copies::PROGRESS;
use crate::records::{COPIES, TOKENS};
use crate::table::Table;

/// How often an unchanged result is stored again, in milliseconds. Source: Consul's blocking reads.
const REFRESH: u64 = 300_000;
/// Maximum length of an error, in characters. Its text may come from the primary.
const ERROR_CHARS_MAX: usize = 300;
/// Maximum number of orphans that a problem names.
const ORPHANS_NAMED_MAX: usize = 3;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Progress {
    index: Index,
    last_success: Option<u64>,
    last_error: Option<u64>,
    /// Why the last attempt has failed.
    error: Option<String>,
    /// Whether the last success has covered all global tokens.
    has_all_tokens: bool,
    /// The lineage of the former primary whose records this datacenter has adopted.
    pub(super) adopted: Option<u64>,
    /// The secret of the configured first token, if this datacenter has made it while it waited for its primary.
    pub(super) provisional: Option<Secret>,
}

impl Progress {
    pub(super) fn after_adoption(&self, lineage: u64) -> Self {
        Self { adopted: Some(lineage), has_all_tokens: self.has_all_tokens, ..Self::default() }
    }

    /// The former primary whose tokens this datacenter replaces. Without a full copy, that one has to keep them.
    pub(super) fn replaced(&self) -> Option<u64> {
        self.adopted.filter(|_| self.has_all_tokens)
    }
}

/// The state of the copying of tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Replication {
    /// Whether tokens count, and another datacenter is the primary.
    pub is_enabled: bool,
    /// Whether there is a direct link to it, which may be down.
    pub is_running: bool,
    /// Whether all global tokens are copied, and not only those that are used here.
    pub copies_tokens: bool,
    /// The primary datacenter. Without one, the datacenter whose copies still count.
    pub source: String,
    /// Its index when the copies were last complete.
    pub index: Index,
    /// When that was, in milliseconds since 1970.
    pub last_success: Option<u64>,
    /// When an attempt has last failed, likewise.
    pub last_error: Option<u64>,
    /// What an operator has to mend.
    pub problem: Option<String>,
}

impl Table {
    /// The state on a server with this other datacenter as its primary.
    pub fn replication(&self, primary: Option<&str>, copies_tokens: bool) -> Replication {
        if !self.is_on() {
            return Replication::default();
        }
        let Some(primary) = primary else {
            let source = self.live_copies().and(self.copies.source());
            let own = &self.settings().datacenter;
            let problem = source.map(|source| {
                format!("the tokens from {source} still work, but get no changes. Set primary_datacenter on all servers: \
                         to {source}, or to {own} to make this datacenter the primary")
            });
            let source = source.unwrap_or_default().to_owned();
            return Replication { source, problem, ..Replication::default() };
        };
        let Progress { index, last_success, last_error, error, .. } = self.copies.progress.clone();
        let is_running = self.has_link(primary);
        let error = match (is_running, self.links.is_empty()) {
            (true, _) => error,
            (false, false) => Some("this datacenter has no direct link to it".to_owned()),
            (false, true) => None,
        };
        let problem = error.map(|why| {
            format!("tokens are not copied from the primary datacenter {primary}: {why}")
        });
        Replication {
            is_enabled: true,
            is_running,
            copies_tokens,
            source: primary.to_owned(),
            index,
            last_success,
            last_error,
            problem: problem.or_else(|| self.orphan_problem()),
        }
    }

    fn orphan_problem(&self) -> Option<String> {
        let all = self.copies.marks.iter().take_while(|(name, _)| !name.starts_with(TOKENS));
        let mut orphans = all.filter(|(_, marks)| marks.record.is_orphan).peekable();
        orphans.peek()?;
        let used = self.used_by_own();
        let used = orphans.filter(|(name, _)| used.contains(*name)).take(ORPHANS_NAMED_MAX);
        let names = used.map(|(name, _)| name.replace('/', " ")).collect::<Vec<_>>().join(", ");
        (!names.is_empty()).then(|| {
            format!("local tokens use records of a primary datacenter that was unlinked or built anew, such as {names}. Give these tokens other policies")
        })
    }

    /// The write that stores the result of an attempt at the time `now`; `None` if that is no news.
    pub fn record_attempt(
        &self,
        result: Result<Index, &impl std::error::Error>,
        has_all_tokens: bool,
        now: u64,
    ) -> Option<KvOp> {
        let old = &self.copies.progress;
        let (new, last) = match result {
            Ok(index) => (
                Progress {
                    index,
                    last_success: Some(now),
                    error: None,
                    adopted: None,
                    has_all_tokens,
                    ..old.clone()
                },
                old.last_success,
            ),
            Err(error) => {
                let text = error.to_string();
                let text = text.chars().filter(|letter| !letter.is_control()).take(ERROR_CHARS_MAX);
                (
                    Progress { last_error: Some(now), error: Some(text.collect()), ..old.clone() },
                    old.last_error,
                )
            }
        };
        let is_due = last.is_none_or(|at| now.abs_diff(at) >= REFRESH);
        let is_due = is_due || new.has_all_tokens != old.has_all_tokens;
        (is_due || new.index != old.index || new.error != old.error).then(|| KvOp {
            key: [ACL_PREFIX, COPIES, PROGRESS].concat(),
            verb: KvVerb::Set { value: new.encode(None), flags: 0 },
        })
    }
}
