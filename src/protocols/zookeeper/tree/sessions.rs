//! Sessions: how they begin, move and end.

use std::collections::{BTreeMap, BTreeSet};

use base::model::ClusterTime;
use serde::{Deserialize, Serialize};
use zookeeper_proto::ErrorCode;

use crate::edit::Edit;
use crate::limits::{EXPIRIES_MAX, EXTENSIONS_MAX, RECONNECT_MS, SESSION_SLACK_MS, SESSIONS_MAX};
use crate::{Connect, ConnectRefusal, EventKind, SessionKey, Tree, rows};

/// An id is this plus the zxid of the opening. So it is never used twice, and looks like one of ZooKeeper's.
const FIRST_ID: i64 = 1 << 56;

/// A session that has not ended.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Session {
    /// The epoch of its last connection.
    pub epoch: u64,
    /// How long the client may be silent.
    pub timeout_ms: u32,
    /// When it ends unless it is touched.
    pub deadline: ClusterTime,
    password: [u8; 16],
    /// The number of interruptions since the last touch.
    extensions: u8,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Session").field("epoch", &self.epoch).finish_non_exhaustive()
    }
}

impl Session {
    /// Whether the next leader gives it its whole timeout again.
    pub fn outlasts_an_election(&self) -> bool {
        self.extensions < EXTENSIONS_MAX
    }

    /// The deadline never moves back, because a touch from before an election may arrive after the extension.
    fn touched(self, now: ClusterTime) -> Self {
        let deadline =
            ClusterTime(now.0.saturating_add(u64::from(self.timeout_ms) + SESSION_SLACK_MS));
        Self { deadline: deadline.max(self.deadline), extensions: 0, ..self }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    by_id: BTreeMap<i64, Session>,
    deadlines: BTreeSet<(ClusterTime, i64)>,
}

impl Sessions {
    pub(crate) fn insert(&mut self, id: i64, session: Session) {
        if let Some(old) = self.by_id.insert(id, session) {
            self.deadlines.remove(&(old.deadline, id));
        }
        self.deadlines.insert((session.deadline, id));
    }

    fn remove(&mut self, id: i64) {
        if let Some(old) = self.by_id.remove(&id) {
            self.deadlines.remove(&(old.deadline, id));
        }
    }
}

impl Tree {
    /// The session with this id.
    pub fn session(&self, id: i64) -> Option<Session> {
        self.sessions.by_id.get(&id).copied()
    }

    /// All sessions in the order of their ids.
    pub fn sessions(&self) -> impl Iterator<Item = (i64, Session)> {
        self.sessions.by_id.iter().map(|(id, session)| (*id, *session))
    }

    /// The number of sessions.
    pub fn session_count(&self) -> usize {
        self.sessions.by_id.len()
    }

    /// Whether the session exists and has this password.
    pub fn accepts(&self, id: i64, password: &[u8; 16]) -> bool {
        // The comparison of two numbers takes the same time wherever they differ.
        self.session(id).is_some_and(|session| {
            u128::from_le_bytes(session.password) == u128::from_le_bytes(*password)
        })
    }

    pub(crate) fn check_session(&self, key: SessionKey) -> Result<(), ErrorCode> {
        let session = self.session(key.id).ok_or(ErrorCode::SessionExpired)?;
        if session.epoch == key.epoch { Ok(()) } else { Err(ErrorCode::SessionMoved) }
    }

    /// As many of the expired sessions as one operation shall end.
    pub(crate) fn expired_sessions(&self, now: ClusterTime) -> Vec<i64> {
        let (mut ids, mut work) = (Vec::new(), 0);
        for (_, id) in self.sessions.deadlines.range(..=(now, i64::MAX)) {
            ids.push(*id);
            work += 1 + self.owned_by(*id).take(EXPIRIES_MAX).count();
            if work >= EXPIRIES_MAX {
                break;
            }
        }
        ids
    }
}

impl Edit<'_> {
    fn save_session(&mut self, id: i64, session: Session) {
        self.tree.sessions.insert(id, session);
        self.rows.push(rows::session(id, Some(&session)));
    }

    pub(crate) fn connect(&mut self, connect: Connect) -> Result<SessionKey, ConnectRefusal> {
        let (known, password, timeout_ms) = match connect {
            Connect::Open { password, timeout_ms } if self.tree.session_count() < SESSIONS_MAX => {
                (None, password, timeout_ms)
            }
            Connect::Open { .. } => return Err(ConnectRefusal::TooManySessions),
            Connect::Attach { id, password, timeout_ms } if self.tree.accepts(id, &password) => {
                (Some(id), password, timeout_ms)
            }
            Connect::Attach { .. } => return Err(ConnectRefusal::Expired),
        };
        let zxid = self.next_zxid();
        let key = SessionKey {
            id: known.unwrap_or(FIRST_ID.saturating_add(zxid)),
            epoch: zxid.unsigned_abs(),
        };
        let session =
            Session { epoch: key.epoch, timeout_ms, deadline: self.now, password, extensions: 0 };
        self.save_session(key.id, session.touched(self.now));
        if known.is_some() {
            self.announce(EventKind::SessionMoved(key));
        }
        Ok(key)
    }

    pub(crate) fn touch(&mut self, ids: &[i64]) {
        for id in ids {
            if let Some(session) = self.tree.session(*id) {
                self.save_session(*id, session.touched(self.now));
            }
        }
    }

    pub(crate) fn resume(&mut self) {
        let earliest = ClusterTime(self.now.0.saturating_add(RECONNECT_MS));
        for (id, session) in self.tree.sessions().collect::<Vec<_>>() {
            if session.outlasts_an_election() {
                let deadline = session.touched(self.now).deadline.max(earliest);
                self.save_session(
                    id,
                    Session { deadline, extensions: session.extensions + 1, ..session },
                );
            }
        }
    }

    pub(crate) fn expire(&mut self, ids: &[i64]) {
        for id in ids {
            if self.tree.session(*id).is_some_and(|session| session.deadline <= self.now) {
                self.next_zxid();
                self.end_session(*id);
            }
        }
    }

    pub(crate) fn end_session(&mut self, id: i64) {
        for path in self.tree.ephemerals(id, "") {
            self.remove(&path);
        }
        self.tree.sessions.remove(id);
        self.rows.push(rows::session(id, None));
        self.announce(EventKind::SessionEnded(id));
    }
}
