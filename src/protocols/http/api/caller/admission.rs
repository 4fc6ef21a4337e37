//! Gives a request the rights of its token before its handler runs, and ends it when the token does.

use std::sync::Arc;

use acl::{Level, Resource, Sighting};
use axum::body::Body;
use axum::http::header::USER_AGENT;
use axum::http::{HeaderValue, Method, StatusCode};
use base::limits::TOKEN_BYTES_MAX;
use futures::{FutureExt as _, StreamExt as _};

use super::key_permit::KeyPermit;
use super::rights::{Right, forbidden};
use super::token::Bearer;
use crate::call::{Call, Outcome, Output};
use crate::error::Failure;
use crate::routes::Handler;

/// The routes whose paths name keys, services and nodes, and so no secret.
const WITH_NAMES: [&str; 3] = ["/v1/kv/", "/v1/catalog/", "/v1/health/"];

const NEEDS_SECRET: &str =
    "Permission denied: this needs a token with an 'acl' rule in the request, or sudo on a server";

/// How a request goes on.
pub(crate) enum Admitted {
    /// Its handler may run.
    Now,
    /// Its handler has to run through [`Bearer::run`].
    Through(Bearer),
}

/// Decides what can be decided without waiting.
pub(crate) fn admit(call: &mut Call, right: Right, method: &Method) -> Result<Admitted, Failure> {
    let level = if method == Method::GET { Level::Read } else { Level::Write };
    let need = match right {
        Right::Fleet if level == Level::Write => {
            call.log_command(call.route, method.as_str());
            return Ok(Admitted::Now);
        }
        Right::Open | Right::Fleet => return Ok(Admitted::Now),
        Right::Deploy | Right::Project if call.common.guards.fleet().is_ok() => {
            return Ok(Admitted::Now);
        }
        Right::Deploy => may_deploy(call).map(|()| Some((Resource::Deploy, Level::Write)))?,
        Right::Project => may_deploy(call).map(|()| Some((Resource::Deploy, Level::Read)))?,
        Right::Rule(resource) => Some((resource, level)),
        // A snapshot has the tokens of prepared queries.
        Right::Manager if call.lacks_secret() && !call.is_admin() => {
            return Err(forbidden(NEEDS_SECRET));
        }
        Right::Manager => Some((Resource::Acl, Level::Write)),
        Right::Records => may_reach_records(call).map(|()| None)?,
        Right::Store | Right::Handler => None,
    };
    if call.is_remote() {
        let is_too_long = call.token().is_some_and(|token| token.len() > TOKEN_BYTES_MAX);
        return if is_too_long { Err(forbidden("ACL not found")) } else { Ok(Admitted::Now) };
    }
    let Some(acl) = &call.common.guards.acl else { return Ok(Admitted::Now) };
    let mode = acl.mode();
    let token = call.token();
    if token.is_some_and(|token| token.len() > TOKEN_BYTES_MAX) {
        if mode.is_on {
            return Err(forbidden("ACL not found"));
        }
    } else if (!mode.denies || token.is_none()) && !call.common.guards.is_admin_socket {
        let default = acl.token(acl::AgentToken::Default);
        let has_names = WITH_NAMES.iter().any(|it| call.route.starts_with(it));
        acl.note(Sighting {
            address: call.quota.address,
            program: call.headers.get(USER_AGENT).map_or(&[], HeaderValue::as_bytes),
            method: method.as_str(),
            route: call.route,
            rest: if has_names { &call.rest } else { "" },
            token: token.or(default.as_ref().map(|it| it.0.as_str())),
        });
    }
    if mode.is_on
        && let Some(permit) = KeyPermit::of(call, method)
    {
        call.key_permit = Some(permit);
        return Ok(Admitted::Now);
    }
    call.acting = call.acting_client();
    // A read may wait or stream, also until after tokens have begun to count.
    let may_last = level == Level::Read || matches!(right, Right::Deploy | Right::Project);
    if matches!(right, Right::Store | Right::Records) || !(mode.is_on || may_last) {
        return Ok(Admitted::Now);
    }
    let Some(bearer) = call.bearer(need) else { return Ok(Admitted::Now) };
    match bearer.cached().filter(|_| !may_last) {
        Some(rights) => call.rights = bearer.check(rights)?,
        None => return Ok(Admitted::Through(bearer)),
    }
    Ok(Admitted::Now)
}

/// Fails unless a token could give this caller the right to deploy.
fn may_deploy(call: &Call) -> Result<(), Failure> {
    let guards = &call.common.guards;
    let is_on = guards.acl.as_ref().is_some_and(|acl| acl.mode().is_on);
    match (call.has_own_token(), is_on) {
        (true, true) => {}
        (false, true) if guards.is_tls => {
            return Err(Failure::needs_admin_socket(
                "No token was sent. This needs one with deploy = \"write\", or the admin socket of a server",
            ));
        }
        (true, false) if guards.is_tls => {
            return Err(Failure::needs_admin_socket(
                "Tokens don't count until \"portolan secure --acl\", so this needs the admin socket of a server",
            ));
        }
        _ => return guards.fleet().map(drop),
    }
    match (&guards.replica, guards.is_tls) {
        (Some(_), true) => Ok(()),
        (Some(_), false) => Err(forbidden("A token may deploy only over HTTPS")),
        (None, _) => Err(forbidden("A token may deploy only at the HTTPS port of a server")),
    }
}

/// In a secure cluster, the right to manage tokens leads to a deployment, so no default gives it.
fn may_reach_records(call: &Call) -> Result<(), Failure> {
    let guards = &call.common.guards;
    if guards.fleet().is_ok() && call.is_admin() {
        return Ok(());
    }
    if !call.is_remote() && guards.acl.as_ref().is_none_or(|acl| !acl.mode().is_on) {
        return Err(tokens_disabled());
    }
    let is_harmless = matches!(
        call.route,
        "/v1/acl/token/self" | "/v1/acl/bootstrap" | "/v1/acl/login" | "/v1/acl/replication"
    ) || !call.route.starts_with("/v1/acl/");
    if !is_harmless && call.lacks_secret() {
        return Err(forbidden(NEEDS_SECRET));
    }
    Ok(())
}

/// The answer of the routes for tokens while these don't count.
pub(super) fn tokens_disabled() -> Failure {
    Failure::new(StatusCode::UNAUTHORIZED, "ACL support disabled")
}

impl Bearer {
    /// Runs a handler with the present rights. With `may_end`, it ends as soon as the token may no longer use
    /// the route. An answer that streams always does.
    pub(crate) async fn run(mut self, handler: Handler, mut call: Call, may_end: bool) -> Outcome {
        call.rights = self.rights().await?;
        self.admitted.clone_from(&call.rights);
        let output = match handler {
            Handler::Infallible(run) => run(&call),
            Handler::Immediate(run) => run(&call)?,
            Handler::Async(run) if !may_end => run(call).await?,
            // A read may be dropped at any time.
            Handler::Async(run) => tokio::select! {
                biased;
                outcome = run(call) => outcome?,
                denied = self.clone().revoked() => return Err(denied.into()),
            },
        };
        Ok(self.limit(output))
    }

    fn limit(self, mut output: Output) -> Output {
        let bearer = Arc::new(self);
        let revoked = move || Bearer::clone(&bearer).revoked().map(drop).boxed();
        output.stream =
            output.stream.map(|it| Body::from_stream(it.into_data_stream().take_until(revoked())));
        output.takeover = output.takeover.map(|takeover| takeover.until(revoked));
        output
    }
}
