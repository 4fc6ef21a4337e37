//! The rights of a caller. They belong to the listener or to a token, and never to an address.

use acl::Resource;
use axum::http::StatusCode;
use http_server::Peer;
use server::replica::Replica;

use crate::context::Guards;
use crate::error::Failure;

/// What a route needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    /// Nothing: it answers on the open port, and ignores tokens.
    Open,
    /// What the server demands for the reads and writes of the handler.
    Store,
    /// A known token, whose rights the handler looks at.
    Handler,
    /// A rule for this resource: `read` for `GET`, and `write` for all other methods.
    Rule(Resource),
    /// The rule `acl = "write"`.
    Manager,
    /// What the server demands for tokens, policies and roles. While tokens don't count, its admin socket.
    Records,
    /// The admin socket of a server, or a token with `deploy = "write"` on its HTTPS port.
    Deploy,
    /// The same, or a token for single projects, which the handler keeps inside of them.
    Project,
    /// The admin socket of a server.
    Fleet,
}

impl Guards {
    /// Fails with 403 if no caller of this listener has the right.
    pub(crate) fn require(&self, right: Right, peer: Peer) -> Result<(), Failure> {
        let is_own = |process| process == std::process::id().cast_signed();
        if self.is_admin_socket && matches!(peer, Peer::Unix(it) if it.pid().is_some_and(is_own)) {
            return Err(forbidden("A check or a watch may not use the admin socket"));
        }
        match right {
            Right::Fleet => self.fleet().map(drop),
            _ => Ok(()), // `token` decides about these
        }
    }

    /// The replica, if the callers of this listener administer the whole cluster.
    pub(crate) fn fleet(&self) -> Result<&Replica, Failure> {
        match (&self.replica, self.is_admin_socket) {
            (Some(replica), true) => Ok(replica),
            (Some(_), false) => Err(Failure::needs_admin_socket(
                "This needs the admin socket. Run the command with sudo, and without --http-addr and \
                 CONSUL_HTTP_ADDR",
            )),
            (None, _) => Err(Failure::needs_admin_socket(
                "This needs the admin socket of a server. Run the command there with sudo, or from \
                 anywhere after \"portolan context add NAME ssh://USER@SERVER\"",
            )),
        }
    }
}

pub(super) fn forbidden(why: &'static str) -> Failure {
    Failure::new(StatusCode::FORBIDDEN, why)
}
