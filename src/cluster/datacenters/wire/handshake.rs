//! The steps in which two servers prove who they are, and accept or refuse each other.

use std::net::SocketAddr;
use std::time::Duration;

use client::Secret;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::timeout;

use super::connection::{Connection, Driver};
use super::error::{Refusal, WireError};
use super::key::LinkKey;
use super::session::Session;
use super::shared::{Basis, Shared, SharedProof};

/// The version of the protocol. A greeting lists all that its sender has, and the highest common one counts.
const VERSION: u32 = 1;
/// How long the dialer waits for the other side's greeting, and then for its decision.
const DIAL_TIME_MAX: Duration = Duration::from_secs(10);
/// Maximum length of a datacenter's name, which is a label in DNS.
const NAME_BYTES_MAX: usize = 63;

/// How a server introduces itself. The dialer sends it before it knows who listens, so it holds no secret.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Hello {
    pub(crate) datacenter: String,
    /// Anything that the caller wants to add, up to 16 KiB.
    pub(crate) about: Value,
}

/// What a dialer proves besides its link key.
#[derive(Clone, Debug)]
pub(crate) enum Proof {
    Key,
    Invitation(Secret),
    Shared,
}

/// The server at the other end.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) hello: Hello,
    /// The public link key, whose private key it has proved.
    pub(crate) key: String,
    pub(crate) address: SocketAddr,
    pub(crate) basis: Basis,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Greeting {
    versions: Vec<u32>,
    hello: Hello,
    key: String,
    signature: String,
    invitation: Option<String>,
    shared: Option<SharedProof>,
}

impl Greeting {
    fn new(session: &Session, key: &LinkKey, hello: &Hello) -> Self {
        let (key, signature) = (key.public(), session.own.sign(key));
        Self { versions: vec![VERSION], hello: hello.clone(), key, signature, ..Self::default() }
    }

    fn check(self, session: &Session, shared: &Shared) -> Result<Peer, Refusal> {
        let name = &self.hello.datacenter;
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
        shared.check_address(session.address.ip())?;
        if !self.versions.contains(&VERSION) {
            return Err(Refusal::Version);
        }
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            let rule =
                format!("a datacenter's name has 1 to {NAME_BYTES_MAX} of a-z, 0-9, - and _");
            return Err(Refusal::Other(rule));
        }
        if !session.other.is_signed(&self.key, &self.signature) {
            return Err(Refusal::WrongKey);
        }
        let basis = match &self.shared {
            Some(proof) => shared.check(&session.other, proof, name)?,
            None if self.invitation.is_some() => Basis::Invitation,
            None => Basis::Key,
        };
        Ok(Peer { hello: self.hello, key: self.key, address: session.address, basis })
    }
}

/// One attempt to reach a server.
#[derive(Clone, Copy)]
pub(crate) struct Dial<'a> {
    /// `HOST:PORT`.
    pub(crate) address: &'a str,
    pub(crate) key: &'a LinkKey,
    pub(crate) hello: &'a Hello,
    /// The link key that the other side must have. Only [`Proof::Shared`] works without one.
    pub(crate) pinned: Option<&'a str>,
    pub(crate) proof: &'a Proof,
    pub(crate) shared: &'a Shared,
}

/// Connects to a server and exchanges the greetings.
pub(crate) async fn dial(dial: Dial<'_>) -> Result<Pending, WireError> {
    timeout(DIAL_TIME_MAX, Box::pin(dial.greet())).await.unwrap_or(Err(WireError::Timeout))
}

impl Dial<'_> {
    async fn greet(self) -> Result<Pending, WireError> {
        let is_join = matches!(self.proof, Proof::Shared);
        if is_join {
            self.shared.check_joinable().map_err(WireError::Rejected)?;
        }
        let mut session = Session::connect(self.address).await?;
        self.shared.check_address(session.address.ip()).map_err(WireError::Rejected)?;
        let mut own = Greeting::new(&session, self.key, self.hello);
        match self.proof {
            Proof::Key => {}
            Proof::Invitation(secret) => own.invitation = Some(session.own.prove(&secret.0)),
            Proof::Shared => own.shared = Some(self.shared.prove(&session.own)),
        }
        session.send(own).await?;
        let mut answer: Greeting = session.receive().await?;
        // A listener must not avoid the check by leaving its proof out.
        answer.shared = is_join.then(|| answer.shared.take().unwrap_or_default());
        match answer.check(&session, self.shared) {
            Ok(peer) if peer.basis == Basis::Certificate && self.pinned.is_none() => {
                Err(session.refuse(Refusal::GossipKey).await)
            }
            Ok(peer) if self.pinned.map_or(is_join, |key| key == peer.key) => {
                Ok(Pending { session, peer })
            }
            Ok(_) => Err(session.refuse(Refusal::WrongKey).await),
            Err(refusal) => Err(session.refuse(refusal).await),
        }
    }
}

/// A caller that has introduced itself, and has learned nothing yet.
pub(crate) struct Incoming {
    pending: Pending,
    invitation: Option<String>,
    own_proof: Option<SharedProof>,
}

impl Incoming {
    pub(super) async fn receive(mut session: Session, shared: &Shared) -> Result<Self, WireError> {
        let greeting: Greeting = session.receive().await?;
        let (invitation, is_join) = (greeting.invitation.clone(), greeting.shared.is_some());
        match greeting.check(&session, shared) {
            Ok(peer) => {
                let own_proof = is_join.then(|| shared.prove(&session.own));
                Ok(Self { pending: Pending { session, peer }, invitation, own_proof })
            }
            Err(refusal) => Err(session.refuse(refusal).await),
        }
    }

    pub(crate) fn peer(&self) -> &Peer {
        &self.pending.peer
    }

    /// Whether the caller has the secret of this invitation.
    pub(crate) fn proves(&self, secret: &Secret) -> bool {
        let binding = &self.pending.session.other;
        self.invitation.as_ref().is_some_and(|proof| binding.is_proved(&secret.0, proof))
    }

    pub(crate) async fn refuse(self, refusal: Refusal) {
        self.pending.refuse(refusal).await;
    }

    /// Introduces this server, and waits until the caller has accepted it.
    pub(crate) async fn answer(self, key: &LinkKey, hello: &Hello) -> Result<Pending, WireError> {
        let Self { mut pending, own_proof, .. } = self;
        let own = Greeting { shared: own_proof, ..Greeting::new(&pending.session, key, hello) };
        pending.session.send(own).await?;
        pending.session.receive::<IgnoredAny>().await?;
        Ok(pending)
    }
}

/// A connection that waits for the decision of this side.
#[derive(Debug)]
pub(crate) struct Pending {
    session: Session,
    peer: Peer,
}

impl Pending {
    pub(crate) fn peer(&self) -> &Peer {
        &self.peer
    }

    pub(crate) async fn refuse(self, refusal: Refusal) {
        self.session.refuse(refusal).await;
    }

    /// Returns when both sides have accepted. The listener decides last.
    pub(crate) async fn accept(self) -> Result<(Connection, Driver), WireError> {
        let mut session = self.session;
        session.send(()).await?;
        if session.is_dialer() {
            let decision = timeout(DIAL_TIME_MAX, session.receive::<IgnoredAny>()).await;
            decision.unwrap_or(Err(WireError::Timeout))?;
        }
        Ok(Connection::new(session.stream, session.round_trip))
    }
}
