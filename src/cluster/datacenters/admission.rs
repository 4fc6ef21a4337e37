//! Decides whether another datacenter may have a link. Both sides of a connection ask. No I/O.
//!
//! An invitation without a name admits any datacenter except the one in `primary_datacenter`, because the primary
//! receives the replication token. After an `unlink`, neither earlier invitations nor `retry_join_wan` admit that
//! datacenter again.
//!
//! A link from `join --wan` proves the gossip key or the certificate again for each connection.
//!
//! A datacenter that has lost all its data has a new key, so its name must be unlinked before it is invited again.

use std::collections::BTreeMap;

use crate::limits::DATACENTERS_MAX;
use crate::records::LinkKind;
use crate::sites::Topology;
use crate::wire::Refusal;

/// Why a connection is made. The wire has verified the proof that belongs to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// An invited link is dialled again. Only the keys are proven.
    Reconnect,
    /// A server joins by itself: for an option, for an announcement, or to dial a joined link again.
    AutomaticJoin,
    /// An operator of this datacenter runs `join -wan`.
    JoinHere,
    /// An operator of the other datacenter does so.
    JoinThere,
    /// An operator of this datacenter runs `link`.
    LinkHere,
    /// An operator of the other datacenter does so, with the invitation of this name.
    LinkThere(String),
}

/// The datacenter at the other end.
#[derive(Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) name: &'a str,
    pub(crate) key: &'a str,
    pub(crate) reason: &'a Reason,
    /// Whether requests for this name reach a datacenter at the moment.
    pub(crate) is_name_up: bool,
    /// The keys of the datacenters that it knows, by name.
    pub(crate) known: &'a BTreeMap<String, String>,
}

/// Returns the kind that the link has from now on.
pub(crate) fn admit(topology: &Topology, candidate: &Candidate<'_>) -> Result<LinkKind, Refusal> {
    let Candidate { name, key, reason, is_name_up, known } = *candidate;
    if name == topology.own {
        return Err(Refusal::SameName);
    }
    let kind = match reason {
        Reason::Reconnect | Reason::LinkHere | Reason::LinkThere(_) => LinkKind::Invited,
        Reason::AutomaticJoin | Reason::JoinHere | Reason::JoinThere => LinkKind::Joined,
    };
    if let Some(link) = topology.link_with(name, key) {
        return match reason {
            Reason::Reconnect if link.kind == LinkKind::Joined => Err(Refusal::NotLinked),
            Reason::AutomaticJoin => Ok(link.kind),
            _ => Ok(kind),
        };
    }
    let is_banned = topology.bans(name, key).any(|(_, ban)| match reason {
        Reason::JoinHere | Reason::LinkHere => false,
        Reason::LinkThere(invitation) => ban.invitations.contains(invitation),
        Reason::Reconnect | Reason::AutomaticJoin | Reason::JoinThere => true,
    });
    if is_banned {
        return Err(Refusal::Unlinked);
    }
    if *reason == Reason::Reconnect {
        return Err(Refusal::NotLinked);
    }
    let other_site =
        |name: &str, key: &str| topology.sites.get(name).filter(|site| site.key != key);
    // As in Consul, a rebuilt datacenter joins under its old name. An invitation proves too little for that:
    // any guest could take the name of a datacenter that is down, and receive its tokens.
    let may_replace = kind == LinkKind::Joined && !is_name_up;
    if other_site(name, key).is_some_and(|site| !(site.is_joined && may_replace)) {
        return Err(Refusal::NameTaken);
    }
    if let Some((third, _)) = known.iter().find(|(third, key)| other_site(third, key).is_some()) {
        return Err(Refusal::Other(format!(
            "each side knows a different datacenter with the name {third}; unlink one of these first"
        )));
    }
    if topology.links.len() >= DATACENTERS_MAX && !topology.links.contains_key(name) {
        return Err(Refusal::TooMany);
    }
    Ok(kind)
}
