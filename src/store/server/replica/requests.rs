//! Carries out the requests of clients, which come from this process or from an agent without a replica.
//!
//! The requests that servers send to their leader are a separate protocol (`leader_requests`).

use std::time::Duration;

use base::model::{Consistency, Feature, Index, Query, Unavailable};
use base::time;
use client::{Backend, Request, Response};
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};

use super::access::{Origin, Sender};
use super::handle::Replica;
use super::leader_requests::{LeaderRequest, LeaderResponse};

/// The text in [`Unavailable::NotApplied`] if this server is shutting down. Another server can
/// carry out the request.
pub(super) const STOPPING: &str = "this server is stopping";

/// Whether the text in an [`Unavailable`] is [`STOPPING`]. Servers of all versions send only the text, and a released enum
/// can't get another variant.
pub(super) fn is_stopping(why: &str) -> bool {
    why == STOPPING
}

impl Replica {
    /// Carries out a request of this process or of an agent. Never returns [`Response::Stopping`]
    /// or [`Response::Unavailable`], which only carry errors over the network.
    ///
    /// # Errors
    ///
    /// [`Unavailable`], which says whether the request may have been carried out.
    pub async fn answer(&self, request: Request) -> Result<Response, Unavailable> {
        // Thousands of blocking reads may wait at once. Without the boxes, each of these reads
        // would need as much memory as the largest future here.
        Ok(match request {
            Request::Write(command) => {
                Response::Written(Box::pin(self.inner.write_encoded(command)).await?)
            }
            Request::Read(query, options) => Response::Read(self.read(query, options).await?),
            Request::Changed(query, consistency) => {
                Response::Changed(self.changed(&query, consistency).await?)
            }
            Request::Renew(id) => Response::Renewed(Box::pin(self.renew(id)).await?),
            Request::Status => Response::Status(Box::new(self.status())),
            Request::RemoveServer(id) => Response::Flag(Box::pin(self.remove_server(&id)).await?),
            Request::Transfer(to) => {
                Box::pin(self.transfer_leader(to.as_deref())).await?;
                Response::Flag(true)
            }
            Request::Health => Response::Health(Box::pin(self.health()).await?),
            Request::Conditions => Response::Conditions(Box::pin(self.conditions()).await?),
            Request::Findings => {
                let findings = Box::pin(self.findings()).await;
                Response::Findings(findings.for_earlier_release(time::wall_seconds()))
            }
            Request::AllFindings => Response::Findings(Box::pin(self.findings()).await),
            Request::Verify => Response::Verified(Box::new(Box::pin(self.verify()).await?)),
            Request::Digest => Response::Digest(self.digest().await),
            Request::Enrol(own) => {
                Response::Enrolled(Box::new(Box::pin(self.inner.enrol_itself(&own)).await?))
            }
            Request::Post(host, content) => {
                Box::pin(self.ask_board(LeaderRequest::Post(host, content))).await?
            }
            Request::As(credential, action) => {
                Box::pin(self.act(Sender::new(Origin::Server, credential), action)).await?
            }
            Request::Forward(request) => Box::pin(self.forward(*request)).await?,
            Request::Datacenters => self.datacenters(),
            Request::Holder(message) => self.links()?.answer_server(message).await?,
            Request::Posts(cursor) => {
                Box::pin(self.ask_board(LeaderRequest::Posts(cursor))).await?
            }
        })
    }

    async fn ask_board(&self, request: LeaderRequest) -> Result<Response, Unavailable> {
        match self.inner.ask_leader(&request).await? {
            LeaderResponse::Flag(flag) => Ok(Response::Flag(flag)),
            LeaderResponse::Posts(posts) => Ok(Response::Posts(posts)),
            other => Err(other.unexpected()),
        }
    }
}

impl Backend for Replica {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, Unavailable>> {
        // The same as `answer`, but the frequent requests save its future. That has over 1 KiB, and for each
        // block of that size, glibc's allocator first merges all small free ones.
        match request {
            Request::Read(query, options) if options.after.is_none() => Box::pin(async move {
                self.inner.read_now(&query, options.consistency).await.map(Response::Read)
            }),
            Request::Write(command) => {
                self.inner.write_encoded(command).map_ok(Response::Written).boxed()
            }
            Request::As(credential, action) => {
                self.act(Sender::new(Origin::Server, credential), action).boxed()
            }
            request => self.answer(request).boxed(),
        }
    }

    fn changed_now(&self, query: &Query, consistency: Consistency) -> Option<Index> {
        if consistency == Consistency::Linearizable {
            return None;
        }
        self.changed(query, consistency).now_or_never()?.ok()
    }

    fn last_contact(&self) -> Duration {
        self.inner.last_contact()
    }

    fn leader_changed(&self) -> BoxFuture<'_, ()> {
        Replica::leader_changed(self).boxed()
    }

    fn has_findings(&self) -> bool {
        true
    }

    fn has_all_findings(&self) -> bool {
        true
    }

    fn supports(&self, feature: Feature) -> bool {
        self.inner.supports(feature)
    }
}
