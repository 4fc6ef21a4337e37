//! Answers with the data of other datacenters.
//!
//! A question takes one round trip. Finding out whether a cached answer is still valid would take that round trip
//! too, so one is used only when the datacenter doesn't answer (`last_known`).
//! These questions have their own bounds and their own turn for
//! large answers, so a slow datacenter takes nothing that a local question waits for.
//!
//! `web.service.dc2.dc.consul` means the same as `web.service.dc2.consul`. The cached answer is used after one second
//! without a response. At most 256 questions wait for one datacenter, and fewer if other datacenters are slow too.
//! Further questions get SERVFAIL immediately.
//!
//! A question carries this agent's DNS token. If the other datacenter doesn't know that token, the response is
//! SERVFAIL. A local token is never sent, so its question is anonymous, and gets NXDOMAIN if the anonymous token may
//! not read the service. In both cases this agent logs a warning, at most every 100 seconds.
//!
//! Reverse lookups never leave the datacenter, so a remote address gets NXDOMAIN, where Consul 1.8 answers SERVFAIL.

use std::sync::Arc;
use std::time::Duration;

use base::model::{Answer, Consistency, Query, Read, Unavailable, shuffle};
use client::{Executed, seen_from_outside};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::answer;
use super::catalog::Catalog;
use super::context::AnswerContext;
use super::fair_semaphore::FairSemaphore;
use super::last_known::LastKnown;
use super::name::Lookup;
use super::resolve::{Resolver, SMALL_ANSWER_MAX, build, instances, unexpected};
use super::response::Response;
use crate::translation::Scope;

/// Maximum number of questions that wait for other datacenters. One [`Awaited`] gets at most half of it.
const WAITING_MAX: usize = 512;
/// How long a question waits for another datacenter. Many clients give up after two seconds.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(1800);
/// How long a question waits for a failover, which may try several. The C library gives up after five seconds.
const FAILOVER_TIME_MAX: Duration = Duration::from_secs(4);

/// What a question waits for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Awaited {
    Datacenter(String),
    Failover,
}

/// The bounds of the questions for other datacenters.
#[derive(Debug)]
pub(super) struct RemoteBounds {
    waiting: Arc<FairSemaphore<Awaited>>,
    large_answers: Mutex<()>,
    last_known: LastKnown,
}

impl RemoteBounds {
    pub(super) fn new() -> Self {
        Self {
            waiting: FairSemaphore::new(WAITING_MAX),
            large_answers: Mutex::default(),
            last_known: LastKnown::new(),
        }
    }

    async fn within(
        &self,
        awaited: Awaited,
        limit: Duration,
        answering: impl Future<Output = Result<Response, Unavailable>>,
    ) -> Result<Response, Unavailable> {
        let full = || Unavailable::TooMany("questions for other datacenters".to_owned());
        let _permit = self.waiting.try_acquire_for(awaited).ok_or_else(full)?;
        timeout(limit, answering).await.map_err(|_elapsed| {
            Unavailable::NotApplied("the other datacenter has not answered in time".to_owned())
        })?
    }

    /// Builds the answer about `count` instances.
    async fn build(&self, count: usize, work: impl FnOnce() -> Response) -> Response {
        let lock =
            if count > SMALL_ANSWER_MAX { Some(self.large_answers.lock().await) } else { None };
        build(&lock, work)
    }
}

impl<C: Catalog> Resolver<C> {
    /// Answers a question about a name in another datacenter.
    pub(super) async fn look_up_in(
        &self,
        datacenter: &str,
        context: AnswerContext<'_>,
        lookup: Lookup,
    ) -> Result<Response, Unavailable> {
        let answering = self.ask_datacenter(self.context_in(datacenter, context), lookup);
        let awaited = Awaited::Datacenter(datacenter.to_owned());
        match self.remote.within(awaited, ANSWER_TIME_MAX, answering).await {
            Err(Unavailable::NoPath) => Ok(answer::nonexistent(context)),
            other => other,
        }
    }

    /// Runs a prepared query of this datacenter again, with its failover.
    pub(super) async fn fail_over(
        &self,
        context: AnswerContext<'_>,
        name: String,
    ) -> Result<Response, Unavailable> {
        let answering = self.execute(None, context, name);
        self.remote.within(Awaited::Failover, FAILOVER_TIME_MAX, answering).await
    }

    async fn ask_datacenter(
        &self,
        context: AnswerContext<'_>,
        lookup: Lookup,
    ) -> Result<Response, Unavailable> {
        let datacenter = context.datacenter;
        match lookup {
            Lookup::Node(name) => {
                let read = self.read_in(datacenter, Query::NodeServices(name)).await?;
                Self::node(context, &read)
            }
            Lookup::Service { name, tag } => {
                let read = self.read_in(datacenter, Query::HealthService(name)).await?;
                let found: Vec<_> =
                    instances(&read)?.iter().filter_map(seen_from_outside).collect();
                let work = || answer::service(context, &found, tag.as_deref());
                Ok(self.remote.build(found.len(), work).await)
            }
            Lookup::PreparedQuery(name) => self.execute(Some(datacenter), context, name).await,
            _ => Ok(answer::nonexistent(context)),
        }
    }

    async fn read_in(&self, datacenter: &str, query: Query) -> Result<Read, Unavailable> {
        let reading = self.catalog.read_in(datacenter, query.clone());
        match self.options.consistency() {
            Consistency::StaleWithin(age_max) if self.options.use_cache => {
                self.remote.last_known.read((datacenter.to_owned(), query), age_max, reading).await
            }
            _ => reading.await,
        }
    }

    /// The order of the answer is random, because coordinates of different datacenters give no distance.
    async fn execute(
        &self,
        stored_in: Option<&str>,
        context: AnswerContext<'_>,
        name: String,
    ) -> Result<Response, Unavailable> {
        let Executed { read, datacenter, .. } = self.catalog.execute(stored_in, name).await?;
        let context = self.context_in(datacenter.as_deref().unwrap_or(context.datacenter), context);
        let result = match &*read.answer {
            Answer::Executed(Ok(result)) => result,
            Answer::Executed(Err(why)) => return Ok(answer::unresolved(context, why)),
            other => return Err(unexpected(other)),
        };
        let mut found = result.instances.clone();
        shuffle(&mut found, context.seed);
        Ok(self.remote.build(found.len(), || answer::prepared_query(context, result, &found)).await)
    }

    /// The context for the data of a datacenter. A failover may lead back to this one.
    fn context_in<'a>(&self, datacenter: &'a str, context: AnswerContext<'a>) -> AnswerContext<'a> {
        let is_own = datacenter == self.options.datacenter;
        let scope = if is_own { Scope::Lan } else { self.catalog.remote_scope() };
        AnswerContext { datacenter, scope, ..context }
    }
}
