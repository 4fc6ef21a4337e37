//! The rights of a caller. They belong to the listener, and never to an address.

use axum::http::StatusCode;

use crate::http::context::Guards;
use crate::http::error::Failure;
use crate::http::server::Peer;
use crate::replica::Replica;

/// What a route needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum Right {
    /// Nothing: it answers on the open port.
    Open,
    /// The admin socket of a server.
    Fleet,
}

impl Guards {
    /// Fails with 403 unless a caller of this listener has the right.
    pub(in crate::http) fn require(&self, right: Right, peer: Peer) -> Result<(), Failure> {
        let is_own = |process| process == std::process::id().cast_signed();
        if self.is_admin_socket && matches!(peer, Peer::Unix(it) if it.pid().is_some_and(is_own)) {
            return Err(forbidden("A check or a watch may not use the admin socket"));
        }
        match right {
            Right::Open => Ok(()),
            Right::Fleet => self.fleet().map(drop),
        }
    }

    /// The replica, if the callers of this listener administer the whole cluster.
    pub(in crate::http) fn fleet(&self) -> Result<&Replica, Failure> {
        match (&self.replica, self.is_admin_socket) {
            (Some(replica), true) => Ok(replica),
            (Some(_), false) => Err(forbidden(
                "This needs the admin socket. Run the command with sudo, and without -http-addr and \
                 CONSUL_HTTP_ADDR",
            )),
            (None, _) => Err(forbidden(
                "This needs the admin socket of a server. Run the command there with sudo, or from \
                 anywhere after \"portolan context add NAME ssh://USER@SERVER\"",
            )),
        }
    }
}

fn forbidden(why: &'static str) -> Failure {
    Failure::new(StatusCode::FORBIDDEN, why)
}
