//! The token of a request, and its rights at this agent.

use std::sync::Arc;

use acl::{ANONYMOUS_SECRET, Level, Resolver, Resource, Rights};
use axum::http::header::AUTHORIZATION;
use base::model::Unavailable;
use client::{Client, Credential};

use crate::call::Call;
use crate::error::Failure;

/// With this header, the token decides even on the admin socket of a server. The command line sends it with
/// each token, so that `-token` means the same for root as for all others.
const ONLY_TOKEN: &str = "x-portolan-only-token";
/// The routes for data that no host may reach by itself.
const NOT_OF_HOSTS: [&str; 6] =
    ["/v1/kv/", "/v1/txn", "/v1/session/", "/v1/query", "/v1/snapshot", "/v1/acl/"];

/// A caller whose rights are those of a token. It outlives its request, for answers that stream.
#[derive(Clone)]
pub(crate) struct Bearer {
    acl: Resolver,
    token: Option<String>,
    /// The rule that the route needs.
    need: Option<(Resource, Level)>,
    /// The rights with which the handler has begun.
    pub(super) admitted: Option<Arc<Rights>>,
}

impl Bearer {
    /// The rights, if the agent can tell without asking. The inner `None` means that tokens don't count.
    #[expect(clippy::option_option, reason = "unknown and unlimited differ")]
    pub(super) fn cached(&self) -> Option<Option<Arc<Rights>>> {
        if !self.acl.mode().is_on {
            return Some(None);
        }
        self.acl.cached(&self.acl.credential(self.token.as_deref())).map(Some)
    }

    /// The present rights; `None` if tokens don't count. Fails if they lack what the route needs.
    pub(crate) async fn rights(&self) -> Result<Option<Arc<Rights>>, Unavailable> {
        let rights = match self.cached() {
            Some(rights) => rights,
            None => {
                Some(Box::pin(self.acl.rights(&self.acl.credential(self.token.as_deref()))).await?)
            }
        };
        self.check(rights)
    }

    pub(super) fn check(
        &self,
        rights: Option<Arc<Rights>>,
    ) -> Result<Option<Arc<Rights>>, Unavailable> {
        match (&rights, self.need) {
            (Some(rights), Some((Resource::Agent, level))) => {
                rights.require(Resource::Agent, &self.acl.settings().node, level)?;
            }
            (Some(rights), Some((Resource::Deploy, Level::Read))) => {
                rights.require_projects(self.admitted.as_deref())?;
            }
            (Some(rights), Some((resource, level))) => rights.require(resource, "", level)?,
            (None, Some((Resource::Deploy, _))) => {
                return Err(Unavailable::Denied(
                    "Permission denied: tokens don't count in this cluster".to_owned(),
                ));
            }
            _ => {}
        }
        Ok(rights)
    }

    /// Ends when the token is deleted or has expired, or has lost what the route needs.
    pub(crate) async fn revoked(self) -> Unavailable {
        loop {
            let changed = self.acl.changed();
            if let Err(denied) = self.rights().await {
                return denied;
            }
            changed.await;
        }
    }
}

impl Call {
    /// The token in the request. Source: Consul, in its order.
    pub(crate) fn token(&self) -> Option<&str> {
        let header = |name| std::str::from_utf8(self.headers.get(name)?.as_bytes()).ok();
        let bearer = || {
            let (scheme, token) = header(AUTHORIZATION.as_str())?.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then_some(token)
        };
        let given =
            |token: Option<_>| token.map(str::trim).filter(|token: &&str| !token.is_empty());
        given(self.params.get("token"))
            .or_else(|| given(header("x-consul-token")))
            .or_else(|| given(bearer()))
    }

    /// Whether the request has a token that is a secret.
    pub(super) fn has_own_token(&self) -> bool {
        self.token().is_some_and(|token| token != ANONYMOUS_SECRET)
    }

    /// Whether the caller has only the rights of a default, in a cluster in which a token can deploy. Such a
    /// caller must learn no secret of a token.
    pub(crate) fn lacks_secret(&self) -> bool {
        let guards = &self.common.guards;
        guards.acl.as_ref().is_some_and(|acl| acl.mode().is_on)
            && guards.identity.as_ref().is_some_and(|it| it.stage() != access::Stage::Open)
            && !self.has_own_token()
            && !(guards.fleet().is_ok() && self.is_admin())
    }

    /// Whether the caller acts as the administrator of this host, and not with a token.
    pub(crate) fn is_admin(&self) -> bool {
        let guards = &self.common.guards;
        let ignores_token = || guards.replica.is_some() && !self.headers.contains_key(ONLY_TOKEN);
        guards.is_admin_socket && !self.is_remote() && (self.token().is_none() || ignores_token())
    }

    /// The caller, unless it has all rights at this agent, or another datacenter decides about it.
    pub(crate) fn bearer(&self, need: Option<(Resource, Level)>) -> Option<Bearer> {
        let acl =
            self.common.guards.acl.clone().filter(|_| !self.is_admin() && !self.is_remote())?;
        Some(Bearer { acl, token: self.token().map(str::to_owned), need, admitted: None })
    }

    /// The credential for the servers; `None` if they need none.
    pub(crate) fn credential(&self) -> Option<Credential> {
        if self.is_remote() {
            return Some(self.remote_credential());
        }
        let guards = &self.common.guards;
        // The servers may begin to count tokens before an agent without a replica hears of it.
        let acl = guards.acl.as_ref().filter(|acl| {
            acl.may_count() || (guards.replica.is_none() && acl.can_send_token(self.token()))
        })?;
        match (self.is_admin(), &guards.replica) {
            (true, Some(_)) => None,
            (true, None) if !NOT_OF_HOSTS.iter().any(|it| self.route.starts_with(it)) => {
                Some(Credential::Host)
            }
            _ => Some(acl.credential(self.token())),
        }
    }

    /// A client with the credential of this request.
    pub(crate) fn acting_client(&self) -> Option<Client> {
        if self.is_remote() {
            return Some(self.client().clone());
        }
        Some(self.backends.client.on_behalf_of(self.credential()?))
    }

    /// Fails with 403 unless the caller may do that at this agent.
    pub(crate) fn require(
        &self,
        resource: Resource,
        name: &str,
        level: Level,
    ) -> Result<(), Failure> {
        let Some(rights) = &self.rights else { return Ok(()) };
        rights.require(resource, name, level).map_err(|denied| Unavailable::from(denied).into())
    }

    /// Whether the caller may see an item of a list. If not, a header says that the list lacks something.
    pub(crate) fn sees(&self, may_read: impl FnOnce(&Rights) -> bool) -> bool {
        let sees = self.rights.as_deref().is_none_or(may_read);
        if !sees {
            self.client().note_filtered();
        }
        sees
    }

    /// Looks up the rights again, after the request has waited.
    pub(crate) async fn refresh_rights(&mut self) -> Result<(), Failure> {
        if let Some(bearer) = self.bearer(None) {
            self.rights = bearer.rights().await?;
        }
        Ok(())
    }
}
