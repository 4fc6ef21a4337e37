//! The datacenter that carries out a request.
//!
//! The parameter `dc` is applied before a handler starts, so the handler's client already reaches that datacenter.
//! Such a remote request has no rights at this agent: its token travels with it, and the servers there decide. It
//! also has its own limits, so that a slow datacenter delays no local request.

use axum::http::StatusCode;
use base::limits::NAME_BYTES_MAX;
use client::{Credential, Secret};

use super::admission::tokens_disabled;
use crate::call::{Call, Outcome};
use crate::error::{Advice, Failure};
use crate::routes::Handler;

/// What a route does if `dc` names another datacenter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// That datacenter carries it out.
    Forwarded,
    /// It concerns this agent or all datacenters. Consul's clients send the parameter with every request.
    Ignored,
    /// It fails.
    Refused,
}

/// The first prefix that matches a route decides. All other routes refuse.
const REACH: [(&str, Reach); 24] = [
    ("/v1/kv/", Reach::Forwarded),
    ("/v1/txn", Reach::Forwarded),
    ("/v1/health/", Reach::Forwarded),
    ("/v1/catalog/datacenters", Reach::Ignored),
    ("/v1/catalog/", Reach::Forwarded),
    ("/v1/session/", Reach::Forwarded),
    ("/v1/query", Reach::Forwarded),
    ("/v1/coordinate/datacenters", Reach::Ignored),
    ("/v1/coordinate/", Reach::Forwarded),
    ("/v1/event/fire/", Reach::Forwarded),
    ("/v1/event/list", Reach::Ignored),
    ("/v1/status/", Reach::Forwarded),
    ("/v1/operator/keyring", Reach::Ignored),
    ("/v1/operator/", Reach::Forwarded),
    ("/v1/snapshot", Reach::Forwarded),
    ("/v1/acl/", Reach::Forwarded),
    ("/v1/internal/acl/", Reach::Forwarded),
    ("/v1/internal/ui/", Reach::Forwarded),
    ("/v1/config", Reach::Forwarded),
    ("/v1/connect/", Reach::Forwarded),
    ("/v1/discovery-chain/", Reach::Forwarded),
    ("/v1/agent/", Reach::Ignored),
    ("/metrics", Reach::Ignored),
    ("/ui/", Reach::Ignored),
];

/// Runs the handler of a remote request.
///
/// Consul's servers find most errors with the status 500, so there an unknown datacenter is reported before them.
/// Here the name is looked up only after a failure, because a request that succeeds shall not wait for that.
pub(crate) async fn run_remote(handler: Handler, call: Call) -> Outcome {
    let client = call.client().clone();
    let lacks_route = call.route.contains("/acl/")
        && call.common.guards.acl.as_ref().is_none_or(|acl| !acl.mode().is_on);
    let outcome = match handler {
        Handler::Infallible(run) => Ok(run(&call)),
        Handler::Immediate(run) => {
            call.reach_datacenter().await.map_err(Failure::indexed).and_then(|()| run(&call))
        }
        Handler::Async(run) => run(call).await,
    };
    let Err(failure) = outcome else { return outcome };
    let is_of_servers = failure.status == StatusCode::INTERNAL_SERVER_ERROR || lacks_route;
    if !is_of_servers || failure.advice != Advice::None {
        return Err(failure);
    }
    let Ok(known) = client.datacenters().await else { return Err(failure) };
    Err(if known.iter().any(|other| Some(other.name.as_str()) == client.datacenter()) {
        failure
    } else if lacks_route {
        tokens_disabled()
    } else {
        Failure { with_index: failure.with_index, ..Failure::no_path() }
    })
}

impl Call {
    /// The name of the datacenter that carries out this request.
    pub(crate) fn datacenter(&self) -> &str {
        self.client().datacenter().unwrap_or(&self.options.datacenter)
    }

    /// Whether another datacenter carries out this request.
    pub(crate) fn is_remote(&self) -> bool {
        self.remote.is_some()
    }

    /// The credential for another datacenter, in which tokens may count even if they don't here.
    pub(crate) fn remote_credential(&self) -> Credential {
        match (&self.common.guards.acl, self.token()) {
            (Some(acl), token) => acl.credential(token),
            (None, Some(token)) => Credential::Token(Secret(token.to_owned())),
            (None, None) => Credential::Anonymous,
        }
    }

    /// Applies the parameter `dc`.
    pub(crate) fn choose_datacenter(&mut self) -> Result<(), Failure> {
        let own = &self.options.datacenter;
        let Some(name) = self.params.get("dc").filter(|name| !name.is_empty() && name != own)
        else {
            return Ok(());
        };
        let found = REACH.iter().find(|(prefix, _)| self.route.starts_with(prefix));
        match found.map_or(Reach::Refused, |(_, reach)| *reach) {
            Reach::Forwarded => {
                let name = name.to_owned();
                self.move_to(&name)
            }
            Reach::Ignored => Ok(()),
            Reach::Refused => Err(Failure::bad(format!(
                "This works only in the agent's own datacenter, {own}. Ask an agent of the other datacenter"
            ))),
        }
    }

    /// Lets this datacenter carry out the rest of the request. An empty name changes nothing.
    pub(crate) fn move_to(&mut self, name: &str) -> Result<(), Failure> {
        if name.is_empty() || name == self.datacenter() {
            return Ok(());
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(Failure::no_path());
        }
        self.remote = None;
        if name != self.options.datacenter {
            let client = self.backends.client.on_behalf_of(self.remote_credential());
            self.remote = Some(Box::new(client.in_datacenter(name)));
            self.quota = self.quota.for_remote();
            if let Some(memory) = self.body_memory.take() {
                self.body_memory = Some(memory.moved_to(&self.quota)?);
            }
        }
        self.acting = self.acting_client();
        if self.permit.take().is_some() {
            self.permit = self.find_permit()?;
        }
        Ok(())
    }

    /// Fails if the request is for another datacenter that doesn't answer. Only an answer that needs nothing from
    /// there has to call this.
    pub(crate) async fn reach_datacenter(&self) -> Result<(), Failure> {
        if self.is_remote() {
            self.client().status().await?;
        }
        Ok(())
    }
}
