//! Answers the calls of other datacenters. The replica decides about all of them, and carries out those for the
//! store. Events and changes of keys go to the gossip.

use std::collections::VecDeque;

use access::{Identity, InputLimits, LinkDenied, Stage};
use acl::{Level, Resource};
use agent::{Agent, restore_event, secure_event};
use base::codec;
use base::limits::SEAL_KEYS_MAX;
use base::model::{Command, Event, Reply, Unavailable};
use client::{Action, Credential, LinkCall, Response, Secret};
use gossip::{DatacenterKeys, ForeignRequest, Gossip, KeyExchange, KeyringOperation};
use parking_lot::Mutex;
use server::replica::Replica;
use uuid::Uuid;

/// Maximum length of a request for the gossip, in bytes. It holds the longest text that the HTTP API takes for a
/// key, sealed with each key of a full ring.
const REQUEST_BYTES_MAX: usize = 512 * 1024;
/// How many unused challenges count. A new one replaces the oldest.
const CHALLENGES_MAX: usize = 1024;
/// The command that ends a restore is shorter than this, in bytes.
const RESTORE_END_BYTES_MAX: usize = 32;

/// The receiver of the calls of all links on one server.
pub(super) struct LinkCalls {
    replica: Replica,
    gossip: Gossip,
    agent: Agent,
    identity: Identity,
    datacenter: String,
    challenges: Mutex<VecDeque<Uuid>>,
}

impl LinkCalls {
    pub(super) fn new(
        replica: Replica,
        gossip: Gossip,
        agent: Agent,
        identity: Identity,
        options: &http_api::Options,
    ) -> Self {
        let http_api::Options { value_bytes_max, session_ttl_min, .. } = *options;
        replica.limit_links(InputLimits { value_bytes_max, session_ttl_min });
        let datacenter = options.datacenter.clone();
        Self { replica, gossip, agent, identity, datacenter, challenges: Mutex::default() }
    }

    pub(super) async fn answer(
        &self,
        credential: Credential,
        call: LinkCall,
    ) -> Result<Response, Unavailable> {
        if let LinkCall::Gossip(request) = &call {
            let answer = Box::pin(self.answer_gossip(credential, request)).await?;
            return Ok(Response::Encoded(answer.into()));
        }
        let is_restore = ends_restore(&call);
        let answer = self.replica.answer_link(credential, call).await;
        let may_be_applied = match &answer {
            Ok(Response::Written(written)) => written.reply != Reply::Flag(false),
            other => matches!(other, Err(Unavailable::Unknown(_))),
        };
        if is_restore && may_be_applied {
            self.gossip.fire(restore_event());
        }
        answer
    }

    async fn answer_gossip(
        &self,
        credential: Credential,
        Secret(request): &Secret,
    ) -> Result<Vec<u8>, Unavailable> {
        let request = Some(request).filter(|request| request.len() <= REQUEST_BYTES_MAX);
        let request = request.and_then(|request| serde_json::from_str(request).ok());
        match request.ok_or(LinkDenied::Invalid("request"))? {
            ForeignRequest::Fire(event) => self.fire(credential, event).await.map(|()| Vec::new()),
            _ if self.is_secure() => Ok(Vec::new()),
            ForeignRequest::Challenge => Ok(self.new_challenge().as_bytes().to_vec()),
            ForeignRequest::Keyring { exchange, sealed } => {
                self.keyring(credential, &exchange, &sealed).await
            }
        }
    }

    async fn fire(&self, credential: Credential, event: Event) -> Result<(), Unavailable> {
        if [restore_event().name, secure_event().name].contains(&event.name) {
            return Err(LinkDenied::StaysInside.into());
        }
        if event.name.is_empty() || !event.fits() {
            return Err(LinkDenied::Invalid("size of the event").into());
        }
        self.replica.permit_link(credential, Resource::Event, &event.name, Level::Write).await?;
        self.agent
            .check_event(&event)
            .map_err(|_invalid| LinkDenied::Invalid("filter of the event"))?;
        self.gossip.fire(Event { ltime: 0, ..event });
        Ok(())
    }

    async fn keyring(
        &self,
        credential: Credential,
        exchange: &KeyExchange,
        sealed: &[Vec<u8>],
    ) -> Result<Vec<u8>, Unavailable> {
        if exchange.datacenter != self.datacenter || !self.take_challenge(exchange.challenge) {
            return Err(LinkDenied::Invalid("challenge any longer; try again").into());
        }
        let opened = self.identity.keyring().keys().into_iter().find_map(|key| {
            let mut copies = sealed.iter().take(SEAL_KEYS_MAX);
            let operation: KeyringOperation = copies.find_map(|copy| exchange.open(&key, copy))?;
            Some((key, operation))
        });
        let Some((key, operation)) = opened else { return Ok(Vec::new()) };
        let level = if operation == KeyringOperation::List { Level::Read } else { Level::Write };
        self.replica.permit_link(credential, Resource::Keyring, "", level).await?;
        // The store is up to date only now.
        if self.is_secure() {
            return Ok(Vec::new());
        }
        let report = self.gossip.keyring(operation).await;
        Ok(exchange.seal(&key, &DatacenterKeys::of(&report)).unwrap_or_default())
    }

    /// A secure cluster replaces its key to lock out a host, so it shares that key with nobody.
    fn is_secure(&self) -> bool {
        self.replica.is_secure() || self.identity.stage() != Stage::Open
    }

    fn new_challenge(&self) -> Uuid {
        let (challenge, mut open) = (Uuid::new_v4(), self.challenges.lock());
        open.truncate(CHALLENGES_MAX - 1);
        open.push_front(challenge);
        challenge
    }

    fn take_challenge(&self, challenge: Uuid) -> bool {
        let mut open = self.challenges.lock();
        let place = open.iter().position(|known| *known == challenge);
        place.and_then(|place| open.remove(place)).is_some()
    }
}

/// Whether the agents have to compare their registrations with the catalog after this call.
fn ends_restore(call: &LinkCall) -> bool {
    let LinkCall::Act(Action::Write(command)) = call else { return false };
    command.len() < RESTORE_END_BYTES_MAX
        && matches!(codec::decode(command), Ok(Command::Restore(_) | Command::RestoreParts { .. }))
}
