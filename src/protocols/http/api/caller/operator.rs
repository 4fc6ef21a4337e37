//! Keeps the changes of hosts and networks, and the gossip key, from clients that have proved nothing.
//!
//! The routes follow from their rights, so a new route for operators is covered without another list.
//!
//! They are open to root, to the agent's own user, to users who may open Docker's socket, and on the admin socket. A new host limits
//! its users from its start, until a server sends it the cluster's setting.

use acl::Resource;
use axum::http::{Method, StatusCode};
use nix::unistd::geteuid;

use super::guard::{Denied, decide};
use super::rights::Right;
use crate::call::Call;
use crate::error::Failure;

/// Whether the request has to pass [`require_operator`] first.
pub(crate) fn needs_operator(call: &Call, right: Right, method: &Method) -> bool {
    let is_of_operators = match right {
        Right::Rule(Resource::Keyring) => true,
        Right::Rule(_) | Right::Manager => method != Method::GET,
        _ => call.route == "/v1/agent/token/",
    };
    let guards = &call.common.guards;
    if !is_of_operators || guards.is_admin_socket || (guards.is_tls && guards.verifies_clients) {
        return false;
    }
    guards.acl.as_ref().is_some_and(|acl| {
        let mode = acl.mode();
        let rules_decide = mode.denies || (mode.is_on && call.has_own_token());
        acl.limits_local_users() && !rules_decide
    })
}

/// Fails with 403 unless the caller is root, a user of Docker, or the user of this agent.
pub(crate) async fn require_operator(call: &Call) -> Result<(), Failure> {
    let why = match decide(call).await {
        Ok(()) => return Ok(()),
        Err(Denied::User(user)) if user == geteuid().as_raw() => return Ok(()),
        Err(Denied::User(user)) => format!("user {user} is neither: use sudo"),
        Err(Denied::Indirect) => "a health check, a watch or a proxy is neither".to_owned(),
        Err(Denied::Remote | Denied::Unknown(_)) => {
            "the caller is no known user of this host: use sudo there, or a token after \"portolan secure --acl\"".to_owned()
        }
    };
    let text = format!("Permission denied: this needs root or a user of Docker, and {why}");
    Err(Failure::new(StatusCode::FORBIDDEN, text))
}
