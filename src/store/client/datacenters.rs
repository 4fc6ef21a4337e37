//! Requests for other datacenters, and what is known about these.
//!
//! An agent sends such a request to one of its own servers, which passes it to its [`Links`]. The order of
//! variants and fields in [`Forwarded`] is the wire format. A [`Datacenter`] travels as JSON, so it may grow.

use std::time::Duration;

use base::model::{Member, ReadOptions, Unavailable};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::credential::{Action, Credential};
use super::enrolment::Secret;
use super::requests::{Request, Response};

/// A request for another datacenter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Forwarded {
    /// The datacenter that carries it out.
    pub datacenter: String,
    /// Only a token counts there. With any other credential, the request is anonymous.
    pub credential: Credential,
    /// What is asked.
    pub call: LinkCall,
}

/// All that one datacenter can ask of another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum LinkCall {
    /// What a token may ask for.
    Act(Action),
    /// Asks for the leader and the servers. Answer: [`Response::Status`].
    Status,
    /// Work for the gossip there, such as an event. The node encodes it. Answer: [`Response::Encoded`].
    Gossip(Secret),
}

impl LinkCall {
    /// The options, if this is a read.
    pub fn read_options(&self) -> Option<&ReadOptions> {
        match self {
            Self::Act(Action::Read(_, options) | Action::Ask(_, options)) => Some(options),
            _ => None,
        }
    }

    /// The same, for a caller that shortens the wait.
    pub fn read_options_mut(&mut self) -> Option<&mut ReadOptions> {
        match self {
            Self::Act(Action::Read(_, options) | Action::Ask(_, options)) => Some(options),
            _ => None,
        }
    }

    /// Whether this is a blocking read.
    pub fn blocks(&self) -> bool {
        self.read_options().and_then(|options| options.after).is_some_and(|index| index.0 > 0)
    }

    /// See [`Request::is_repeatable`].
    pub fn is_repeatable(&self) -> bool {
        self.read_options().is_some()
            || matches!(
                self,
                Self::Status | Self::Act(Action::Renew(_) | Action::Health | Action::Execute(_))
            )
    }
}

impl Request {
    /// This request for another datacenter. `None` if links don't carry its kind.
    pub(super) fn forwarded_to(self, datacenter: &str) -> Option<Self> {
        let (credential, call) = match self.on_behalf_of(&Credential::Anonymous) {
            Self::As(credential, action) => (credential, LinkCall::Act(action)),
            Self::Status => (Credential::Anonymous, LinkCall::Status),
            forwarded @ Self::Forward(_) => return Some(forwarded),
            _ => return None,
        };
        let datacenter = datacenter.to_owned();
        Some(Self::Forward(Box::new(Forwarded { datacenter, credential, call })))
    }
}

/// Another datacenter, as the servers of this one know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Datacenter {
    /// Its name.
    pub name: String,
    /// Whether requests reach it.
    pub is_up: bool,
    /// For how long `is_up` has had its value, as far as the answering server has seen.
    pub since: Duration,
    /// Whether this datacenter has a link of its own to it, which may be down.
    pub is_linked: bool,
    /// The linked datacenter that passes requests on; `None` if they go there directly.
    pub via: Option<String>,
    /// The server of this datacenter that holds the connection.
    pub holder: Option<String>,
    /// The round trip of the whole way, as it was last measured.
    pub round_trip: Option<Duration>,
    /// Why the link has last failed.
    pub last_error: Option<String>,
    /// Its servers, each with its address and port for links. They have failed while it is down.
    pub servers: Vec<Member>,
}

/// The links of a server to other datacenters.
pub trait Links: Send + Sync + 'static {
    /// Has another datacenter carry out a request. Dropping the future also ends a wait there. Fails with
    /// [`Unavailable::NoPath`] if its name is unknown.
    fn forward(&self, request: Forwarded) -> BoxFuture<'_, Result<Response, Unavailable>>;

    /// All other datacenters, the nearest first.
    fn datacenters(&self) -> Vec<Datacenter>;

    /// Answers the [`Request::Holder`] of another server of this datacenter.
    fn answer_server(&self, message: Bytes) -> BoxFuture<'_, Result<Response, Unavailable>>;
}
