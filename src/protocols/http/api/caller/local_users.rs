//! What a request without a token has to prove in a secure cluster.
//!
//! Every user of a host can connect to its loopback address, so such a connection gives no right. The kernel names its user, and
//! that user decides. Only a few reads that show no key, label or output of a check are open to all. A new route is closed until
//! it is listed as open.
//!
//! An address for other machines, or a Unix socket with a mode that excludes others, is the administrator's choice. Its clients
//! have the rights of Consul's clients. They still can't change hosts and networks, or read the gossip key.
//!
//! An agent that takes the place of Consul has only that last limit, and only if the cluster's record says so.

use access::Identity;
use acl::Resource;
use axum::http::{Method, StatusCode};
use base::admin_socket::{CLIENT_GROUP, GROUP};
use http_server::Peer;
use nix::unistd::{Group, geteuid};

use super::guard::{Denied, decide, look_up};
use super::owner::{Owner, user_of};
use super::permission::{is_open_to_all, may_connect};
use super::rights::Right;
use crate::call::Call;
use crate::context::ListenerState;
use crate::error::Failure;

/// The routes that describe hosts, and that every user may read. Monitoring needs them.
const ABOUT_HOSTS: [&str; 8] = [
    "/metrics",
    "/v1/agent/members",
    "/v1/agent/metrics",
    "/v1/agent/metrics/stream",
    "/v1/agent/self",
    "/v1/catalog/nodes",
    "/v1/coordinate/node/",
    "/v1/coordinate/nodes",
];

/// Who the caller must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// Root, the agent's own user, or a user of Docker.
    Operator,
    /// One of these, a member of [`GROUP`] or [`CLIENT_GROUP`], or another machine.
    Client,
}

impl Proof {
    /// What the caller still has to prove with [`Self::require`]. The most frequent callers are admitted here, without a wait.
    pub(crate) fn missing(call: &Call, right: Right, method: &Method) -> Option<Self> {
        let proof = Self::of_route(call.route, right, method)?;
        if proof == Self::Client && call.connection.is_admitted() {
            return None;
        }

        let guards = &call.common.guards;
        if guards.is_admin_socket || (guards.is_tls && guards.verifies_clients) {
            return None;
        }

        let acl = guards.acl.as_ref()?;
        let is_closed = guards.identity.as_ref().is_some_and(Identity::closes_local_ports);
        let is_limited = is_closed || (proof == Self::Operator && acl.limits_local_users());
        if !is_limited {
            return None;
        }

        let mode = acl.mode();
        if mode.denies || (mode.is_on && call.has_own_token()) {
            return None;
        }

        let peer = call.peer;
        if proof == Self::Client && (!is_local(peer) || user_of(peer).is_ok_and(is_privileged)) {
            call.connection.admit();
            return None;
        }
        Some(proof)
    }

    fn of_route(route: &str, right: Right, method: &Method) -> Option<Self> {
        let reads = method == Method::GET;
        match right {
            Right::Rule(Resource::Keyring) => Some(Self::Operator),
            Right::Rule(_) | Right::Manager if !reads => Some(Self::Operator),
            _ if route == "/v1/agent/token/" => Some(Self::Operator),
            // The writes among these have guards of their own.
            Right::Open | Right::Deploy | Right::Project | Right::Fleet => None,
            Right::Rule(Resource::Operator) if reads => None,
            // These show nothing without a token, and a login is the way to get one.
            Right::Records if reads || route == "/v1/acl/login" => None,
            _ if reads && ABOUT_HOSTS.contains(&route) => None,
            _ => Some(Self::Client),
        }
    }

    /// Looks up the caller, and fails with 403 unless it is the one.
    pub(crate) async fn require(self, call: &Call) -> Result<(), Failure> {
        let text = match self {
            Self::Operator => require_operator(call).await,
            Self::Client => require_client(call).await,
        };
        text.map_err(|text| Failure::new(StatusCode::FORBIDDEN, text))
    }
}

/// Whether the client runs on this host. The addresses decide, because a client can make its socket vanish.
fn is_local(peer: Peer) -> bool {
    match peer {
        Peer::Tcp { client, server } => {
            peer.is_at_loopback()
                || client.ip().to_canonical().is_loopback()
                || client.ip() == server.ip()
        }
        Peer::Unix(_) | Peer::Unknown => true,
    }
}

fn is_privileged(user: u32) -> bool {
    user == 0 || user == geteuid().as_raw()
}

async fn require_operator(call: &Call) -> Result<(), String> {
    let why = match decide(call).await {
        Ok(()) => return Ok(()),
        Err(Denied::User(user)) if is_privileged(user) => return Ok(()),
        Err(Denied::User(user)) => format!("user {user} is neither: use sudo"),
        Err(Denied::Indirect) => "a health check, a watch or a proxy is neither".to_owned(),
        Err(Denied::Remote | Denied::Unknown(_)) => {
            "the caller is no known user of this host: use sudo there, or a token after \"portolan secure --acl\"".to_owned()
        }
    };
    Err(format!("Permission denied: this needs root or a user of Docker, and {why}"))
}

async fn require_client(call: &Call) -> Result<(), String> {
    let who = match look_up(call, decide_for_client).await {
        Ok(()) => {
            call.connection.admit();
            return Ok(());
        }
        Err(Denied::User(user)) => format!("user {user}"),
        Err(_) => "an unknown user".to_owned(),
    };
    Err(format!(
        "Permission denied: {who} is not root, a user of Docker, or in the group {CLIENT_GROUP}. Use sudo, create that group and \
         add the user to it, or use a token after \"portolan secure --acl\""
    ))
}

fn decide_for_client(peer: Peer, listener: &ListenerState) -> Result<(), Denied> {
    if listener.socket.as_deref().is_some_and(|socket| !is_open_to_all(socket)) {
        return Ok(());
    }

    let owner = Owner::of(peer)?;
    let groups = owner.groups();
    let is_member = [GROUP, CLIENT_GROUP]
        .into_iter()
        .filter_map(|name| Group::from_name(name).ok()?)
        .any(|group| groups.contains(&group.gid.as_raw()));
    let engine = listener.guards.engine_socket.as_deref();
    if is_member || engine.is_some_and(|socket| may_connect(socket, owner.user, &groups)) {
        Ok(())
    } else {
        Err(Denied::User(owner.user))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_machine_is_not_local() {
        for (client, server, expected) in [
            ("127.0.0.1:1", "127.0.0.2:2", true),
            ("10.0.0.1:1", "127.0.0.1:2", true),
            ("[::ffff:127.0.0.1]:1", "[::ffff:10.0.0.1]:2", true),
            ("10.0.0.1:1", "10.0.0.1:2", true),
            ("10.0.0.2:1", "10.0.0.1:2", false),
        ] {
            let peer =
                Peer::Tcp { client: client.parse().unwrap(), server: server.parse().unwrap() };
            assert_eq!(is_local(peer), expected, "{client} to {server}");
        }
    }
}
