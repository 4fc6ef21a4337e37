//! What both sides of a new connection check and store, and the part of the listener in that.
//!
//! A known link connects with the records that each server has already, so it needs no quorum on either side.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::time;
use client::Operation;
use serde::{Deserialize, Serialize};

use crate::admission::{Candidate, Reason, admit};
use crate::error::LinkError;
use crate::limits::SERVERS_MAX;
use crate::records::{INVITATIONS, Invited, LINKS, Link, Records, UNLINKED, Unlinked};
use crate::state::{Inner, Target};
use crate::wire::{Basis, Hello, Incoming, LinkKey, Peer, Refusal};

/// What the dialling server says besides the name of its datacenter.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Greeting {
    /// Its number in Raft, by which its own cluster recognizes it before there is a key.
    pub(crate) server: u64,
    /// The number of the connection.
    pub(crate) number: u64,
    /// Whether an operator has asked for the link just now.
    pub(crate) is_command: bool,
    /// Whether a listener that is yielding would be of no use.
    pub(crate) needs_majority: bool,
    /// After a command, the keys of the datacenters that it knows, by name.
    pub(crate) known: BTreeMap<String, String>,
}

/// The other side of a new connection.
pub(crate) struct Contact {
    pub(crate) name: String,
    pub(crate) key: String,
    pub(crate) address: String,
    pub(crate) reason: Reason,
    pub(crate) greeting: Greeting,
    /// If this side has dialled, the addresses that the link has to store.
    pub(crate) dialled: Option<Vec<String>>,
}

impl Contact {
    pub(crate) fn new(peer: &Peer, reason: Reason) -> Self {
        Self {
            name: peer.hello.datacenter.clone(),
            key: peer.key.clone(),
            address: peer.address.to_string(),
            reason,
            greeting: Greeting::deserialize(&peer.hello.about).unwrap_or_default(),
            dialled: None,
        }
    }
}

impl Inner {
    pub(crate) fn hello(&self, greeting: &Greeting) -> Hello {
        let about = serde_json::to_value(greeting).expect("its map has text as keys");
        Hello { datacenter: self.options.datacenter.clone(), about }
    }

    /// The changes of the records that a connection needs; none for a known link.
    pub(crate) fn plan_link(
        &self,
        records: &Records,
        contact: &Contact,
    ) -> Result<Vec<Operation>, LinkError> {
        let Contact { name, key, reason, .. } = contact;
        let is_name_up = matches!(self.target(name), Some(Target::Up(_)));
        let candidate = Candidate { name, key, reason, is_name_up, known: &contact.greeting.known };
        let kind = admit(&records.topology, &candidate)?;
        let known = records.topology.link_with(name, key);
        let mut link = known.cloned().unwrap_or_else(|| new_link(records, contact));
        (link.kind, link.is_refused) = (kind, false);
        for address in contact.dialled.iter().flatten().rev() {
            if !link.addresses.contains(address) {
                link.addresses.insert(0, address.clone());
            }
        }
        link.addresses.truncate(SERVERS_MAX);
        let mut operations = Vec::new();
        if let Reason::LinkThere(id) = reason {
            let stored =
                records.invitations.get(id).filter(|stored| admits(&stored.value, contact));
            let stored = stored.ok_or(Refusal::Invitation)?;
            self.check_guest(&stored.value, name)?;
            let used =
                Invited { used_by: Some((name.clone(), key.clone())), ..stored.value.clone() };
            operations.push(self.collection(INVITATIONS).save(id, Some(stored), &used));
        }
        if known != Some(&link) {
            operations.push(self.collection(LINKS).save(name, records.links.get(name), &link));
            let unlinked = self.collection::<Unlinked>(UNLINKED);
            operations.push(unlinked.expect(name, records.unlinked.get(name)));
            operations.push(unlinked.remove(name));
        }
        Ok(operations)
    }

    /// A guest chooses its own name, and the primary gets the replication token. So an operator has to name that one.
    fn check_guest(&self, invitation: &Invited, name: &str) -> Result<(), Refusal> {
        let own = &self.options.datacenter;
        let why = match &invitation.guest {
            Some(guest) if guest != name => {
                format!("the invitation is for {guest}. To link {name}")
            }
            None if name == self.options.primary => format!(
                "{name} is the name of the primary datacenter of {own}, which must be invited by name. \
                 If this is another cluster, rename it. If it is the primary"
            ),
            _ => return Ok(()),
        };
        Err(Refusal::Other(format!("{why}, run \"portolan datacenter invite {name}\" in {own}")))
    }

    pub(crate) async fn store_link(&self, contact: &Contact) -> Result<(), LinkError> {
        let before = self.records();
        if !self.plan_link(&before, contact)?.is_empty() {
            self.change(|records| self.plan_link(records, contact)).await?;
        }
        if before.topology.link_with(&contact.name, &contact.key).is_none() {
            tracing::info!(
                datacenter = contact.name,
                address = contact.address,
                "linked a datacenter"
            );
        }
        Ok(())
    }

    /// Answers a server that has dialled this one.
    pub(crate) async fn welcome(self: Arc<Self>, incoming: Incoming) {
        let mut contact = Contact::new(incoming.peer(), Reason::Reconnect);
        let key = match self.examine(&incoming, &mut contact).await {
            Ok(key) => key,
            Err(error) => return incoming.refuse(error.refusal()).await,
        };
        let hello = self.hello(&Greeting::default());
        let Ok(pending) = incoming.answer(&key, &hello).await else { return };
        if let Err(error) = self.store_link(&contact).await {
            return pending.refuse(error.refusal()).await;
        }
        if let Ok((connection, driver)) = pending.accept().await {
            self.hold(contact, connection, driver);
        }
    }

    /// Finds the reason of a caller. Returns this datacenter's key if the handshake goes on, so that a
    /// stranger causes no record.
    async fn examine(
        &self,
        incoming: &Incoming,
        contact: &mut Contact,
    ) -> Result<LinkKey, LinkError> {
        let mut records = self.records();
        let has_own_name = contact.name == self.options.datacenter;
        let is_own = |number: u64| self.servers().iter().any(|server| server.raft == number);
        if has_own_name {
            let is_itself = is_own(contact.greeting.server);
            return Err(if is_itself { Refusal::Itself } else { Refusal::SameName }.into());
        }
        self.check_fitness(&contact.greeting)?;
        let is_known = records.topology.link_with(&contact.name, &contact.key).is_some();
        if !is_known || contact.greeting.is_command {
            records = self.refresh().await?;
        }
        contact.reason = match incoming.peer().basis {
            Basis::Key => Reason::Reconnect,
            Basis::Certificate if !is_known => return Err(Refusal::GossipKey.into()),
            Basis::Shared if contact.greeting.is_command => Reason::JoinThere,
            Basis::Shared | Basis::Certificate => Reason::AutomaticJoin,
            Basis::Invitation => {
                let found = records.invitations.iter().find(|(_, stored)| {
                    admits(&stored.value, contact) && incoming.proves(&stored.value.secret)
                });
                Reason::LinkThere(found.ok_or(Refusal::Invitation)?.0.clone())
            }
        };
        match self.plan_link(&records, contact) {
            // The caller stores that it was unlinked, so it is notified only after this side has proven its key.
            Ok(_) | Err(LinkError::Refused(Refusal::Unlinked)) => self.own_key().await,
            Err(error) => Err(error),
        }
    }

    fn check_fitness(&self, greeting: &Greeting) -> Result<(), Refusal> {
        let state = self.state.lock();
        let why = if state.is_stopping {
            "the server is stopping"
        } else if state.is_yielding && greeting.needs_majority {
            "the server has no contact with a majority of its datacenter"
        } else {
            return Ok(());
        };
        Err(Refusal::Unavailable(why.to_owned()))
    }
}

fn admits(invitation: &Invited, contact: &Contact) -> bool {
    let used_by = invitation.used_by.as_ref();
    time::wall_seconds() < invitation.expires
        && used_by.is_none_or(|(name, key)| *name == contact.name && *key == contact.key)
}

/// A link that begins with what is known about its name, so that its servers stay listed and can be dialled.
fn new_link(records: &Records, contact: &Contact) -> Link {
    let (key, dials_first) = (contact.key.clone(), contact.dialled.is_some());
    let mut link = Link { key, dials_first, ..Link::default() };
    if let Some(site) = records.topology.sites.get(&contact.name) {
        link.directory.servers.clone_from(&site.servers);
    }
    if let Some(replaced) = records.topology.links.get(&contact.name) {
        link.addresses.clone_from(&replaced.addresses);
    }
    link
}
