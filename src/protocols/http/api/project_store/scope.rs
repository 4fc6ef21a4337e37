//! A store that consists of one project's keys and sessions. It refuses every request that it doesn't know.

use std::sync::Arc;
use std::time::Duration;

use base::codec;
use base::model::{
    Command, Consistency, Feature, Index, KvOp, KvVerb, Query, Read, ReadOptions, Refusal, Reply,
    TxnError, TxnOp, Unavailable, Written,
};
use client::{Backend, Client, Request, Response};
use futures::future::BoxFuture;
use tokio::sync::Mutex;

use super::names::{Names, other_id};
use super::sessions::Sessions;
use super::usage::{Usage, written_bytes};

pub(super) const OUT_OF_SCOPE: &str =
    "Permission denied: x-store reaches only the keys and sessions of its project";

pub(super) type Result<T> = std::result::Result<T, Unavailable>;

pub(super) fn out_of_scope() -> Unavailable {
    Unavailable::Denied(OUT_OF_SCOPE.to_owned())
}

pub(super) struct Scope {
    client: Client,
    names: Names,
    pub(super) sessions: Sessions,
    /// It is locked from the check of a limit until the end of the write, so that parallel requests can't pass the limit.
    usage: Mutex<Usage>,
}

impl Scope {
    pub(super) fn new(client: &Client, project: &str, (node, container): (&str, &str)) -> Self {
        Self {
            client: client.clone(),
            names: Names::of(project),
            sessions: Sessions::new(client, project, node, container),
            usage: Mutex::default(),
        }
    }

    async fn answer(&self, request: Request) -> Result<Response> {
        Ok(match request {
            Request::Write(command) => {
                let command = codec::decode(&command)
                    .map_err(|error| Unavailable::NotApplied(error.to_string()))?;
                Response::Written(self.write(command).await?)
            }
            Request::Read(query, options) => Response::Read(self.read(query, options).await?),
            Request::Renew(id) => Response::Renewed(self.sessions.renew(id).await?),
            Request::Status => Response::Status(Box::new(self.client.status().await?)),
            _ => return Err(out_of_scope()),
        })
    }

    async fn read(&self, query: Query, options: ReadOptions) -> Result<Read> {
        let names = &self.names;
        let query = match query {
            Query::Kv(key) => Query::Kv(names.stored_key(&key)),
            Query::KvTree(prefix) => Query::KvTree(names.stored_key(&prefix)),
            Query::KvKeys { prefix, separator } => {
                Query::KvKeys { prefix: names.stored_key(&prefix), separator }
            }
            Query::Txn(all) => {
                Query::Txn(names.stored_operations(all)?.into_iter().map(TxnOp::Kv).collect())
            }
            other => return self.sessions.read(&other, options).await,
        };
        let mut read = self.client.read(query, options).await?;
        names.show_answer(Arc::make_mut(&mut read.answer));
        Ok(read)
    }

    async fn write(&self, command: Command) -> Result<Written> {
        let mut written = match command {
            Command::Kv(operation) => self.write_keys(vec![TxnOp::Kv(operation)], false).await?,
            Command::Txn(operations) => self.write_keys(operations, true).await?,
            Command::SessionCreate(spec) => {
                let _turn = self.usage.lock().await;
                self.sessions.create(spec).await?
            }
            Command::SessionDestroy(id) => self.sessions.destroy(id).await?,
            _ => return Err(out_of_scope()),
        };
        self.names.show_reply(&mut written.reply);
        Ok(written)
    }

    /// Without `is_transaction`, there is exactly one operation.
    async fn write_keys(&self, operations: Vec<TxnOp>, is_transaction: bool) -> Result<Written> {
        let mut operations = self.names.stored_operations(operations)?;
        for (op, KvOp { verb, .. }) in operations.iter().enumerate() {
            if let KvVerb::Lock { session, .. } = verb
                && let (None, index) = self.sessions.find(other_id(*session)).await?
            {
                let what = Refusal::NoSuchSession(*session);
                let reply = if is_transaction {
                    Reply::Txn(Err(vec![TxnError { op, what }]))
                } else {
                    Reply::Refused(what)
                };
                return Ok(Written { reply, index });
            }
        }
        let mut usage = self.usage.lock().await;
        if operations.iter().any(|operation| written_bytes(operation).is_some()) {
            usage.refresh(&self.client, &self.names.stored_key("")).await?;
            usage.admit(&operations)?;
        }
        let command = if is_transaction {
            Command::Txn(operations.into_iter().map(TxnOp::Kv).collect())
        } else {
            Command::Kv(operations.remove(0))
        };
        self.client.write(command).await
    }
}

impl Backend for Scope {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response>> {
        Box::pin(self.answer(request))
    }

    fn changed_now(&self, _query: &Query, _consistency: Consistency) -> Option<Index> {
        None
    }

    fn last_contact(&self) -> Duration {
        self.client.last_contact()
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.client.leader_changed())
    }

    fn supports(&self, feature: Feature) -> bool {
        self.client.supports(feature)
    }
}
