//! The part of the dialling server in a new connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::time;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use crate::admission::Reason;
use crate::error::LinkError;
use crate::handshake::{Contact, Greeting};
use crate::held::Held;
use crate::records::{Records, UNLINKED, Unlinked};
use crate::state::Inner;
use crate::wire::{self, Dial, LinkKey, Pending, Proof, Refusal, WireError};

/// The head start of each address before the next. A server without power never refuses a connection.
const STAGGER: Duration = Duration::from_millis(100);

/// Whom to dial, and why.
pub(crate) struct Attempt<'a> {
    pub(crate) addresses: &'a [String],
    /// The datacenter that has to answer; `None` if an operator has given the addresses.
    pub(crate) name: Option<&'a str>,
    pub(crate) pinned: Option<&'a str>,
    pub(crate) proof: Proof,
    pub(crate) reason: Reason,
    /// Whether the other side may become the primary datacenter.
    pub(crate) accepts_primary: bool,
}

/// A server that has answered. Dropping it leaves no link on either side.
pub(crate) struct Reached {
    pending: Pending,
    /// The public key with which this side has dialled.
    own_key: String,
    number: u64,
}

impl Inner {
    /// Dials all addresses, and returns the first server that answers.
    pub(crate) async fn reach(&self, attempt: &Attempt<'_>) -> Result<Reached, LinkError> {
        let stored = self.records().key.clone();
        let key = &stored.unwrap_or_else(|| LinkKey::from_secret(&self.proposed_key));
        let greeting = self.greeting(attempt);
        let (hello, shared) = (&self.hello(&greeting), &self.options.shared);
        let mut dials = FuturesUnordered::new();
        for (position, address) in (0_u32..).zip(attempt.addresses) {
            let dial =
                Dial { address, key, hello, pinned: attempt.pinned, proof: &attempt.proof, shared };
            dials.push(async move {
                tokio::time::sleep(STAGGER * position).await;
                (address, wire::dial(dial).await)
            });
        }
        let mut errors = Vec::new();
        while let Some((address, answer)) = dials.next().await {
            errors.push(match answer {
                Ok(pending)
                    if attempt.name.is_none_or(|name| name == pending.peer().hello.datacenter) =>
                {
                    return Ok(Reached { pending, own_key: key.public(), number: greeting.number });
                }
                // Two datacenters may use the same private addresses.
                Err(WireError::Refused(Refusal::Itself))
                    if attempt.name.is_some() || attempt.pinned.is_some() =>
                {
                    LinkError::OtherDatacenter(address.clone())
                }
                Ok(_) => LinkError::OtherDatacenter(address.clone()),
                Err(cause) => LinkError::at(address, cause),
            });
        }
        let clearest =
            errors.into_iter().min_by_key(|error| !matches!(error, LinkError::Refused(_)));
        Err(clearest.unwrap_or(LinkError::NoAddress))
    }

    /// Fails if a link with this server would give this datacenter a primary that it doesn't have yet.
    pub(crate) fn refuse_new_primary(&self, reached: &Reached) -> Result<(), LinkError> {
        let Contact { name, key, address, .. } =
            Contact::new(reached.pending.peer(), Reason::LinkHere);
        if name == self.options.primary && self.records().topology.link_with(&name, &key).is_none()
        {
            return Err(LinkError::NewPrimary { name, address });
        }
        Ok(())
    }

    /// Ends the handshake. The listener stores the link first, and then this side.
    pub(crate) async fn complete(
        self: &Arc<Self>,
        attempt: &Attempt<'_>,
        Reached { pending, own_key, number }: Reached,
    ) -> Result<Arc<Held>, LinkError> {
        let given = if attempt.name.is_none() { attempt.addresses } else { &[] };
        let mut contact = Contact::new(pending.peer(), attempt.reason.clone());
        (contact.greeting.number, contact.dialled) = (number, Some(given.to_vec()));
        if let Err(error) = self.plan_link(&self.records(), &contact) {
            pending.refuse(error.refusal()).await;
            return Err(error);
        }
        if self.own_key().await?.public() != own_key {
            return Err(LinkError::Contended);
        }
        let accepted = pending.accept().await;
        if let Err(WireError::Refused(Refusal::Unlinked)) = &accepted {
            self.note_unlinked(&contact).await?;
        }
        let (connection, driver) =
            accepted.map_err(|cause| LinkError::at(&contact.address, cause))?;
        self.store_link(&contact).await?;
        Ok(self.hold(contact, connection, driver))
    }

    async fn note_unlinked(&self, contact: &Contact) -> Result<(), LinkError> {
        let Contact { name, key, .. } = contact;
        // If both sides have unlinked each other, the first join has to count, or neither could ever succeed.
        if contact.reason == Reason::JoinHere {
            let unlinked = self.collection::<Unlinked>(UNLINKED);
            let lift = |records: &Records| {
                Ok(records
                    .topology
                    .bans(name, key)
                    .map(|(name, _)| unlinked.remove(name))
                    .collect())
            };
            self.change(lift).await?;
        }
        self.edit_link(name, key, |link| link.is_refused = true).await
    }

    fn greeting(&self, attempt: &Attempt<'_>) -> Greeting {
        let server = self.server(&self.options.node).map_or(0, |server| server.raft);
        let is_command = matches!(attempt.reason, Reason::JoinHere | Reason::LinkHere);
        let state = self.state.lock();
        let topology = &state.records.topology;
        let keys = topology.sites.iter().map(|(name, site)| (name.clone(), site.key.clone()));
        let last = attempt.name.and_then(|name| state.sites.get(name)?.route.as_ref());
        // A new connection ranks above the one that it replaces, so that one doesn't take the link back.
        let number =
            last.map_or(0, |route| route.way.number).wrapping_add(1 + (time::random() >> 32));
        Greeting {
            server,
            number,
            is_command,
            needs_majority: attempt
                .name
                .is_some_and(|name| state.used.contains_key(name) || topology.is_refused(name)),
            known: if is_command { keys.collect() } else { BTreeMap::new() },
        }
    }
}
