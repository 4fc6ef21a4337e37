//! The sessions of a project.
//!
//! An ordinary session ends when its agent fails or leaves, although the container runs on. So a project's session is a
//! lease, which depends on nothing in the catalog. No query returns leases. Each one therefore locks a record below the
//! project's prefix, which describes it and shows that it is the project's.
//!
//! Only a TTL ends a lease when its host is lost. A session without one gets a TTL that the client doesn't see, and the
//! agent renews it while the container runs.

use std::sync::Arc;
use std::time::Duration;

use base::model::{
    AGENT_CHECK, Answer, Command, Index, KvEntry, Query, RESERVED_PREFIX, Read, ReadOptions,
    Refusal, Reply, Session, SessionId, SessionSpec, Unavailable, Written,
};
use client::{Client, Collection, Outcome, Stored};
use fleet_types::project_store;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::names::other_id;
use super::scope::{Result, out_of_scope};
use crate::call::wrong_answer;

/// How many sessions a project may have. Each new one reads the records of all.
pub(super) const SESSIONS_MAX: usize = 256;
/// The TTL of a session that names none, in milliseconds, and how often the agent renews it.
const HIDDEN_TTL_MS: u64 = 30_000;
const RENEW_INTERVAL: Duration = Duration::from_secs(10);

/// The record of a session, named by its id. The names of the fields are the stored format.
#[derive(Serialize, Deserialize)]
struct SessionRecord {
    /// The session as the project sees it.
    spec: SessionSpec,
    /// The id of the container that has created it.
    container: String,
}

/// The sessions of a project, for one of its containers. Arguments are the ids that the project sees.
#[derive(Clone)]
pub(super) struct Sessions {
    client: Client,
    project: String,
    node: String,
    container: String,
}

impl Sessions {
    pub(super) fn new(client: &Client, project: &str, node: &str, container: &str) -> Self {
        Self {
            client: client.clone(),
            project: project.to_owned(),
            node: node.to_owned(),
            container: container.to_owned(),
        }
    }

    fn records(&self) -> Collection<SessionRecord> {
        Collection::new(&self.client, &project_store::sessions(&self.project))
    }

    /// Answers a query about sessions, and refuses all others.
    pub(super) async fn read(&self, query: &Query, options: ReadOptions) -> Result<Read> {
        let prefix = format!("{RESERVED_PREFIX}{}", project_store::sessions(&self.project));
        let records = match query {
            Query::Session(id) => Query::Kv(format!("{prefix}{id}")),
            Query::Sessions | Query::NodeSessions(_) => Query::KvTree(prefix),
            _ => return Err(out_of_scope()),
        };
        let read = self.client.read(records, options).await?;
        let Answer::Kv(entries) = &*read.answer else { wrong_answer() };
        let mut found: Vec<_> = entries.iter().filter_map(session_of).collect();
        if let Query::NodeSessions(node) = query {
            found.retain(|session| session.spec.node.eq_ignore_ascii_case(node));
        }
        Ok(Read { answer: Arc::new(Answer::Sessions(found)), ..read })
    }

    /// The project's session with this id, and the index of that answer.
    pub(super) async fn find(&self, id: SessionId) -> Result<(Option<Arc<Session>>, Index)> {
        let read = self.read(&Query::Session(id), ReadOptions::default()).await?;
        let Answer::Sessions(found) = &*read.answer else { wrong_answer() };
        Ok((found.first().cloned(), read.index))
    }

    /// The reply has the id of the lease.
    pub(super) async fn create(&self, wanted: SessionSpec) -> Result<Written> {
        let mut checks = wanted.node_checks.iter().chain(wanted.checks.iter().flatten());
        if checks.any(|check| check != AGENT_CHECK)
            || wanted.service_checks.as_ref().is_some_and(|checks| !checks.is_empty())
            || !wanted.node.eq_ignore_ascii_case(&self.node)
        {
            let why = "Permission denied: a session of x-store can't name a check or another node; give it a TTL";
            return Err(Unavailable::Denied(why.to_owned()));
        }
        let records = self.records();
        let all = records.list().await?;
        // A session that releases its keys at its end leaves its record behind.
        let ended = all.iter().filter(|(_, record)| record.lease().is_none());
        let mut operations: Vec<_> = ended.map(|(name, _)| records.remove(name)).collect();
        if all.len() - operations.len() >= SESSIONS_MAX {
            return Err(Unavailable::TooMany(format!(
                "sessions; a project may have {SESSIONS_MAX}"
            )));
        }
        let id = SessionId::new_lease();
        let spec =
            SessionSpec { id: other_id(id), node_checks: Vec::new(), checks: None, ..wanted };
        let lease = SessionSpec {
            id,
            node: format!("{RESERVED_PREFIX}{}", project_store::root(&self.project)),
            ttl_ms: spec.ttl_ms.or(Some(HIDDEN_TTL_MS)),
            ..spec.clone()
        };
        let created = self.client.write(Command::SessionCreate(lease)).await?;
        let record = SessionRecord { spec, container: self.container.clone() };
        operations.push(records.hold(&record.spec.id.to_string(), &record, id));
        Ok(match self.client.transact(operations).await? {
            Outcome::Applied(index) => Written { index, ..created },
            Outcome::Refused => {
                Written { reply: Reply::Refused(Refusal::NoSuchSession(id)), ..created }
            }
        })
    }

    pub(super) async fn renew(&self, id: SessionId) -> Result<Option<Arc<Session>>> {
        let (Some(session), _) = self.find(id).await? else { return Ok(None) };
        Ok(self.client.renew(other_id(id)).await?.map(|_lease| session))
    }

    pub(super) async fn destroy(&self, id: SessionId) -> Result<Written> {
        match self.find(id).await? {
            (Some(_), _) => self.client.write(Command::SessionDestroy(other_id(id))).await,
            (None, index) => Ok(Written { reply: Reply::Done, index }),
        }
    }

    /// Keeps this container's sessions without a TTL alive until the future is dropped.
    pub(super) async fn keep_alive(&self) {
        loop {
            if let Ok(Err(error)) = timeout(RENEW_INTERVAL, self.renew_hidden()).await {
                tracing::debug!(project = self.project, %error, "can't renew the sessions of a container");
            }
            sleep(RENEW_INTERVAL).await;
        }
    }

    pub(super) async fn renew_hidden(&self) -> Result<()> {
        let mut own = self.records().list().await?;
        own.retain(|_, record| {
            record.value.container == self.container && record.value.spec.ttl_ms.is_none()
        });
        let leases: Vec<_> = own.values().filter_map(Stored::lease).collect();
        for lease in leases {
            self.client.renew(lease).await?;
        }
        Ok(())
    }
}

/// The session of a record, unless it has ended.
fn session_of(entry: &Arc<KvEntry>) -> Option<Arc<Session>> {
    entry.session?;
    let spec = Stored::<SessionRecord>::decode(Arc::clone(entry)).ok()?.value.spec;
    Some(Arc::new(Session {
        spec,
        sequence: 0,
        deadline: None,
        create: entry.create,
        modify: entry.modify,
    }))
}
